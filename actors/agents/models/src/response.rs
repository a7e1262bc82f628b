//! The tolerant and bounded reader of answers.

use std::pin::pin;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use futures_util::{StreamExt, stream};
use serde_json::Value;
use sse_stream::SseStream;
use umbel_agents::{Answer, Finish, ModelError, TextSink, ToolCall, Usage};

const EVENT_BYTES_MAX: usize = 1 << 20;
const ANSWER_BYTES_MAX: usize = 4 << 20;
const CALLS_MAX: usize = 128;

pub(crate) struct Body {
    pub(crate) response: reqwest::Response,
    pub(crate) silence_max: Duration,
}

impl Body {
    async fn chunk(&mut self) -> Result<Option<Vec<u8>>, ModelError> {
        let chunk = tokio::time::timeout(self.silence_max, self.response.chunk()).await;
        Ok(chunk
            .ok()
            .and_then(Result::ok)
            .ok_or(ModelError::Cut { after_bytes: 0 })?
            .map(Vec::from))
    }

    /// Reads to the end, or until it has at least `max` bytes.
    pub(crate) async fn up_to(&mut self, max: usize) -> Result<Vec<u8>, ModelError> {
        let mut bytes = Vec::new();
        while bytes.len() < max
            && let Some(chunk) = self.chunk().await?
        {
            bytes.extend(chunk);
        }
        Ok(bytes)
    }
}

pub(crate) async fn read_answer(mut body: Body, text: TextSink<'_>) -> Result<Answer, ModelError> {
    let (mut parts, mut first) = (Parts::default(), body.up_to(1).await?);
    // Some servers ignore `stream`, and some name the wrong content type.
    let is_json = body
        .response
        .headers()
        .get("content-type")
        .is_some_and(|it| it.as_bytes().starts_with(b"application/json"));
    if first.trim_ascii_start().first().map_or(is_json, |it| b"{<".contains(it)) {
        first.extend(body.up_to(ANSWER_BYTES_MAX).await?);
        parts.add(&String::from_utf8_lossy(&first), text)?;
        return parts.finish();
    }
    let unparsed = AtomicUsize::new(0);
    let rest = stream::unfold(Some(body), |body| async {
        let mut body = body?;
        match body.chunk().await.ok()? {
            Some(chunk) => Some((chunk, Some(body))),
            // The last event may lack its empty line.
            None => Some((b"\n\n".to_vec(), None)),
        }
    });
    let chunks = stream::iter([first]).chain(rest).map(|chunk| {
        match unparsed.fetch_add(chunk.len(), Relaxed) {
            ..=EVENT_BYTES_MAX => Ok(std::io::Cursor::new(chunk)),
            _ => Err(std::io::Error::other("an event is longer than 1 MiB")),
        }
    });
    let mut events = pin!(SseStream::from_bytes_stream(chunks));
    while let Some(event) = events.next().await {
        unparsed.store(0, Relaxed);
        let event = event.map_err(|why| ModelError::Unreadable(why.to_string()))?;
        match event.data.as_deref().map_or("", str::trim) {
            "" => {}
            "[DONE]" => return parts.finish(),
            data => parts.add(data, text)?,
        }
    }
    if parts.has_finished { parts.finish() } else { Err(parts.cut()) }
}

/// An answer so far.
#[derive(Default)]
struct Parts {
    answer: Answer,
    /// The index that the server gave to each call.
    indexes: Vec<Option<u64>>,
    has_choice: bool,
    has_finished: bool,
}

impl Parts {
    fn add(&mut self, data: &str, sink: TextSink<'_>) -> Result<(), ModelError> {
        let event: Value = serde_json::from_str(data).map_err(|why| match why.is_eof() {
            true => self.cut(),
            false => ModelError::Unreadable(format!("it is not JSON: {why}")),
        })?;
        if !event["error"].is_null() {
            return Err(ModelError::Unreadable(format!("the server reports {}", event["error"])));
        }
        let usage = &event["usage"];
        if let (Some(input @ 1..), Some(output)) =
            (usage["prompt_tokens"].as_u64(), usage["completion_tokens"].as_u64())
        {
            self.answer.usage = Some(Usage { input, output });
        }
        let choice = &event["choices"][0];
        self.has_choice |= choice.is_object();
        let delta = if choice["delta"].is_object() { &choice["delta"] } else { &choice["message"] };
        let listed = delta["content"].as_array().into_iter().flatten().map(|it| &it["text"]);
        for text in listed.chain([&delta["content"], &delta["refusal"]]).filter_map(filled) {
            self.answer.text.push_str(text);
            sink(text);
        }
        self.answer.reasoning.extend(filled(&delta["reasoning_content"]));
        let reason = filled(&choice["finish_reason"]);
        self.has_finished |= reason.is_some();
        if reason == Some("content_filter") || filled(&delta["refusal"]).is_some() {
            self.answer.finish = Finish::Refused;
        } else if reason == Some("length") {
            self.answer.finish = Finish::Length;
        }
        delta["tool_calls"]
            .as_array()
            .into_iter()
            .flatten()
            .take(CALLS_MAX + 1)
            .for_each(|it| self.add_call(it));
        match self.answer.bytes() > ANSWER_BYTES_MAX || self.indexes.len() > CALLS_MAX {
            true => {
                Err(ModelError::Unreadable("it has more than 4 MiB, or more than 128 calls".into()))
            }
            false => Ok(()),
        }
    }

    fn add_call(&mut self, part: &Value) {
        let (index, id, name) =
            (part["index"].as_u64(), filled(&part["id"]), filled(&part["function"]["name"]));
        let arguments = match &part["function"]["arguments"] {
            Value::Null => String::new(),
            Value::String(text) => text.clone(),
            other => other.to_string(),
        };
        let calls = &mut self.answer.calls;
        // Some servers give all calls the same index, or none. Others repeat the name in every part.
        let is_another = |call: &ToolCall| {
            let is_whole = || {
                !arguments.trim().is_empty()
                    && serde_json::from_str::<Value>(&call.arguments).is_ok()
            };
            !call.name.is_empty()
                && name.is_some_and(|name| {
                    name != call.name || id.map_or_else(is_whole, |id| id != call.id)
                })
        };
        let known = self.indexes.iter().rposition(|it| index.is_none() || *it == index);
        let at = known.filter(|at| !is_another(&calls[*at])).unwrap_or(calls.len());
        if at == calls.len() {
            self.indexes.push(index);
            calls.push(ToolCall {
                id: id.filter(|it| it.len() <= 256).unwrap_or("").into(),
                ..ToolCall::default()
            });
        }
        if let Some(name) = name {
            calls[at].name = name.into();
        }
        calls[at].arguments.push_str(&arguments);
    }

    fn cut(&self) -> ModelError {
        ModelError::Cut { after_bytes: self.answer.bytes() }
    }

    fn finish(self) -> Result<Answer, ModelError> {
        if self.has_choice {
            Ok(self.answer)
        } else {
            Err(ModelError::Unreadable("it has no `choices`; check the URL".into()))
        }
    }
}

fn filled(value: &Value) -> Option<&str> {
    value.as_str().filter(|it| !it.is_empty())
}
