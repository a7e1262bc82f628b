//! The tolerant reader of chat answers.

use std::collections::BTreeSet;

use serde_json::{Map, Value, json};

use super::OPAQUE;
use super::tags::Tags;
use crate::models::events::{Events, Progress};
use crate::{Answer, CachedTokens, Finish, ModelError, TextSink, ToolCall, Usage};

/// The names that servers give to the reasoning. vLLM sends the same text under both.
const REASONING: [&str; 2] = ["reasoning_content", "reasoning"];

/// The reasons for an end that the server's failure has caused.
const FAILURES: [&str; 5] =
    ["error", "abort", "insufficient_system_resource", "network_error", "malformed_function_call"];

pub(super) async fn read(
    mut events: Events,
    progress: &Progress,
    text: TextSink<'_>,
) -> Result<Answer, ModelError> {
    let mut parts = Parts::default();
    loop {
        match events.read().await {
            Ok(Some(event)) => parts.add(&event, text),
            Ok(None) if events.is_whole() => break,
            // After the finish reason, only the count of tokens can be missing.
            Ok(None) | Err(ModelError::Cut { .. } | ModelError::Aborted { .. })
                if !parts.reason.is_empty() =>
            {
                break;
            }
            Ok(None) => return Err(progress.cut()),
            Err(why) => return Err(why),
        }
        progress.report(parts.bytes(), parts.calls.len())?;
    }
    parts.finish(progress, text)
}

/// An answer so far.
#[derive(Default)]
struct Parts {
    answer: Answer,
    cached: CachedTokens,
    tags: Tags,
    /// For each call, the index that the server gave to it, and its opaque fields.
    calls: Vec<(Option<u64>, Map<String, Value>)>,
    /// The fields in which the reasoning came.
    names: BTreeSet<&'static str>,
    /// OpenRouter's `reasoning_details`.
    details: Vec<Value>,
    /// Gemini's `extra_content` of the message.
    extra: Option<Value>,
    opaque_bytes: usize,
    has_choice: bool,
    reason: String,
}

impl Parts {
    fn add(&mut self, event: &Value, sink: TextSink<'_>) {
        self.answer.usage = usage(&event["usage"]).or(self.answer.usage);
        self.cached = cached(&event["usage"], self.cached);
        let choice = &event["choices"][0];
        self.has_choice |= choice.is_object();
        let delta = if choice["delta"].is_object() { &choice["delta"] } else { &choice["message"] };
        let texts = listed(&delta["content"]).map(|it| &it["text"]);
        for text in texts.chain([&delta["content"], &delta["refusal"]]).filter_map(filled) {
            let text = self.tags.push(text);
            self.write(&text, sink);
        }
        if filled(&delta["refusal"]).is_some() {
            self.answer.finish = Finish::Refused;
        }
        if let Some(reason) = filled(&choice["finish_reason"]) {
            self.reason = reason.to_lowercase();
        }
        self.answer.reasoning.extend(REASONING.into_iter().find_map(|it| filled(&delta[it])));
        self.names.extend(REASONING.into_iter().filter(|it| filled(&delta[*it]).is_some()));
        listed(&delta["reasoning_details"]).for_each(|it| self.add_detail(it));
        if let Some(extra) = self.counted(&delta["extra_content"]) {
            self.extra = Some(extra);
        }
        // One more than an answer may have, so that the excess is noticed.
        listed(&delta["tool_calls"]).take(129).for_each(|it| self.add_call(it));
    }

    fn write(&mut self, text: &str, sink: TextSink<'_>) {
        if !text.is_empty() {
            self.answer.text.push_str(text);
            sink(text);
        }
    }

    /// Adds a piece of a reasoning block. A signature holds for the whole text, so the pieces are joined.
    fn add_detail(&mut self, piece: &Value) {
        let Value::Object(fields) = piece else { return };
        let continues = |last: &Value| {
            piece["data"].is_null() && ["type", "index"].iter().all(|it| last[it] == piece[it])
        };
        let Some(last) = self.details.last_mut().filter(|it| continues(it)) else {
            let block = self.counted(piece);
            return self.details.extend(block);
        };
        for (name, value) in fields.iter().filter(|(_, it)| !it.is_null() && *it != "") {
            match (&mut last[name], value) {
                (Value::String(text), Value::String(more))
                    if name == "text" || name == "summary" =>
                {
                    self.opaque_bytes += more.len();
                    text.push_str(more);
                }
                (field, value) if *field != *value => {
                    self.opaque_bytes += name.len() + value.to_string().len();
                    field.clone_from(value);
                }
                _ => {}
            }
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
        let extra = self.counted(&part["extra_content"]);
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
        let known = self.calls.iter().rposition(|it| index.is_none() || it.0 == index);
        let at = known.filter(|at| !is_another(&calls[*at])).unwrap_or(calls.len());
        if at == calls.len() {
            self.calls.push((index, Map::new()));
            calls.push(ToolCall {
                id: id.filter(|it| it.len() <= 256).unwrap_or("").into(),
                ..ToolCall::default()
            });
        }
        if let Some(name) = name {
            calls[at].name = name.into();
        }
        calls[at].arguments.push_str(&arguments);
        self.calls[at].1.extend(extra.map(|it| ("extra_content".into(), it)));
    }

    /// Returns a copy of an opaque object, and counts it toward the answer's size.
    fn counted(&mut self, value: &Value) -> Option<Value> {
        value.as_object()?;
        self.opaque_bytes += value.to_string().len();
        Some(value.clone())
    }

    fn bytes(&self) -> usize {
        self.answer.bytes() + self.tags.bytes() + self.opaque_bytes
    }

    fn finish(mut self, progress: &Progress, sink: TextSink<'_>) -> Result<Answer, ModelError> {
        if !self.has_choice {
            return Err(ModelError::Unreadable("it has no `choices`; check the URL".into()));
        }
        if let Some(failure) = FAILURES.iter().find(|it| self.reason.contains(*it)) {
            return Err(progress.aborted(format!("the finish reason is `{failure}`")));
        }
        match self.reason.as_str() {
            "tool_calls" if self.calls.is_empty() => {
                return Err(progress.aborted("it announces a call, but has none".into()));
            }
            "length" | "model_length" | "max_tokens" => self.answer.finish = Finish::Length,
            reason if reason.starts_with("content_filter") => self.answer.finish = Finish::Refused,
            _ => {}
        }
        let (reasoning, rest) =
            std::mem::take(&mut self.tags).finish(self.answer.finish != Finish::Length);
        self.answer.reasoning.push_str(&reasoning);
        self.write(&rest, sink);
        let mut message = Map::new();
        message.extend(self.extra.map(|it| ("extra_content".into(), it)));
        if !self.details.is_empty() {
            message.insert("reasoning_details".into(), self.details.into());
        }
        if self.opaque_bytes > 0 || self.names.contains("reasoning") {
            let calls: Vec<_> = self.calls.into_iter().map(|it| it.1).collect();
            let opaque = json!({ "names": self.names, "message": message, "calls": calls });
            self.answer.opaque.insert(OPAQUE.into(), opaque);
        }
        Ok(self.answer.with_cached(self.cached))
    }
}

fn usage(usage: &Value) -> Option<Usage> {
    let input = usage["prompt_tokens"].as_u64().filter(|it| *it > 0)?;
    // xAI and Gemini count reasoning only in the total.
    let rest = usage["total_tokens"].as_u64().map(|it| it.saturating_sub(input));
    Some(Usage { input, output: usage["completion_tokens"].as_u64().max(rest)? })
}

/// Returns the counts of an event, or else the earlier ones. Each has OpenAI's name, and DeepSeek's or Anthropic's.
fn cached(usage: &Value, earlier: CachedTokens) -> CachedTokens {
    let details = &usage["prompt_tokens_details"];
    let count = |names: &[&str]| {
        names.iter().flat_map(|it| [&details[it], &usage[it]]).filter_map(Value::as_u64).max()
    };
    let read = count(&["cached_tokens", "prompt_cache_hit_tokens", "cache_read_input_tokens"]);
    let written = count(&["cache_write_tokens", "cache_creation_input_tokens"]);
    CachedTokens::new(read.unwrap_or(earlier.read), written.unwrap_or(earlier.written))
}

fn listed(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

fn filled(value: &Value) -> Option<&str> {
    value.as_str().filter(|it| !it.is_empty())
}
