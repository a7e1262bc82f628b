//! The answer to a chat request: whole, in chunks, or an error.

use axum::Json;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response, Sse, sse};
use futures_util::{StreamExt, stream};
use serde::de::IgnoredAny;
use serde_json::{Value, json};

use super::request::Form;
use crate::expectation::unfenced;
use crate::{AgentError, End, Event, Outcome, Turn, Usage};

/// Returns the answer of a turn. `body` has the fields that the answer shares with each of its chunks.
pub(super) async fn of(
    turn: Turn,
    mut body: Value,
    form: Form,
    is_json: bool,
) -> Result<Response, Failure> {
    if form != Form::Plain {
        body["object"] = "chat.completion.chunk".into();
        return Ok(Chunks { turn: turn.with_details(), body, form, is_json, step: String::new() }
            .into_response());
    }
    let outcome = turn.outcome().await?;
    let message = json!({ "role": "assistant", "content": content(&outcome, is_json)? });
    body["choices"] =
        json!([{ "index": 0, "message": message, "finish_reason": finish(&outcome)? }]);
    (body["object"], body["usage"]) = ("chat.completion".into(), usage(&outcome));
    body["outcome"] = json!(outcome);
    Ok(Json(body).into_response())
}

/// Returns the text of the answer. A caller that wants JSON gets it without the Markdown that models put around it.
fn content(outcome: &Outcome, is_json: bool) -> Result<&str, Failure> {
    if !is_json || outcome.end != End::Answered {
        return Ok(&outcome.text);
    }
    let json = unfenced(&outcome.text).trim();
    serde_json::from_str::<IgnoredAny>(json).map(|_| json).map_err(|why| {
        Failure::unanswered(format!("the turn has ended, but its answer is not JSON: {why}"))
    })
}

fn finish(outcome: &Outcome) -> Result<&'static str, Failure> {
    match &outcome.end {
        End::Answered => Ok("stop"),
        End::Truncated => Ok("length"),
        End::Refused => Ok("content_filter"),
        end => Err(Failure::unanswered(format!("the turn ended without an answer: {end:?}"))),
    }
}

fn usage(outcome: &Outcome) -> Value {
    let Usage { input, output } = outcome.usage;
    json!({
        "prompt_tokens": input,
        "prompt_tokens_details": { "cached_tokens": outcome.cached.read, "cache_write_tokens": outcome.cached.written },
        "completion_tokens": output,
        "total_tokens": input.saturating_add(output),
    })
}

/// A streamed answer. The protocol cannot take text back, so each step and each retry begins a paragraph.
struct Chunks {
    turn: Turn,
    body: Value,
    form: Form,
    /// True if only the last answer is sent, because the texts of earlier steps would spoil its JSON.
    is_json: bool,
    /// The text of the current step that was sent.
    step: String,
}

impl Chunks {
    fn chunk(&self, delta: Value, finish: Option<&str>) -> Value {
        let mut chunk = self.body.clone();
        chunk["choices"] = json!([{ "index": 0, "delta": delta, "finish_reason": finish }]);
        chunk
    }

    /// Returns the chunks for the next event of the turn.
    async fn next(&mut self) -> Option<Vec<Value>> {
        let wait = match self.turn.next().await? {
            Event::Text(text) if !self.is_json => {
                self.step += &text;
                return Some(vec![self.chunk(json!({ "content": text }), None)]);
            }
            Event::Ended(outcome) => {
                return Some(self.last(&outcome).unwrap_or_else(|why| vec![why.body()]));
            }
            Event::Interrupted(why) => {
                return Some(vec![Failure::from(AgentError::Interrupted(why)).body()]);
            }
            Event::ApprovalRequested(it) => {
                Some(("approval", format!("Waiting for an approval of {}.\n", it.tool)))
            }
            Event::ModelUnavailable { .. } => Some(("model", "Waiting for the model.\n".into())),
            Event::Retry | Event::ToolCalled(_) | Event::ToolStarted(_) => None,
            // These also follow the last text, so they begin no paragraph.
            _ => return Some(Vec::new()),
        };
        let has_text = !std::mem::take(&mut self.step).is_empty();
        let paragraph = has_text.then(|| self.chunk(json!({ "content": "\n\n" }), None));
        // Many chat programs show this field beside the answer, and keep it out of the conversation.
        let notice = wait.map(|(cause, text)| {
            let mut chunk = self.chunk(json!({ "reasoning_content": text }), None);
            chunk["waits_for"] = cause.into();
            chunk
        });
        Some(paragraph.into_iter().chain(notice).collect())
    }

    /// Returns the last chunks, with the part of the answer that was not streamed.
    fn last(&self, outcome: &Outcome) -> Result<Vec<Value>, Failure> {
        let rest = content(outcome, self.is_json)?.strip_prefix(&self.step).unwrap_or("");
        let mut chunks = vec![self.chunk(json!({ "content": rest }), Some(finish(outcome)?))];
        chunks[0]["outcome"] = json!(outcome);
        if self.form == Form::StreamedWithUsage {
            let mut chunk = self.body.clone();
            (chunk["choices"], chunk["usage"]) = (json!([]), usage(outcome));
            chunks.push(chunk);
        }
        Ok(chunks)
    }
}

impl IntoResponse for Chunks {
    fn into_response(self) -> Response {
        let first = self.chunk(json!({ "role": "assistant" }), None);
        let others = stream::unfold(self, |mut it| async { Some((it.next().await?, it)) });
        let chunks = stream::iter([first]).chain(others.flat_map(stream::iter));
        let events = chunks.map(|it| sse::Event::default().json_data(it));
        let done = stream::iter([Ok(sse::Event::default().data("[DONE]"))]);
        Sse::new(events.chain(done)).keep_alive(sse::KeepAlive::new()).into_response()
    }
}

/// An error in the form that chat programs show.
pub(super) struct Failure(pub(super) StatusCode, pub(super) String);

impl Failure {
    pub(super) fn invalid(why: &str) -> Self {
        Self(StatusCode::BAD_REQUEST, why.into())
    }

    /// Reports a turn whose tools may have run. After a status of 500 or more, clients would repeat it.
    pub(super) fn unanswered(why: String) -> Self {
        Self(StatusCode::FAILED_DEPENDENCY, why)
    }

    fn body(self) -> Value {
        json!({ "error": { "message": self.1, "type": "agent_error", "code": self.0.as_str() } })
    }
}

impl From<AgentError> for Failure {
    fn from(why: AgentError) -> Self {
        match (why.to_string(), why) {
            (text, AgentError::Interrupted(_)) => Self::unanswered(text),
            (text, other) => Self(other.into_response().status(), text),
        }
    }
}

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        (self.0, Json(self.body())).into_response()
    }
}
