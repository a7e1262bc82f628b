//! The answer to a chat request: whole, in chunks, or an error.

use axum::Json;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response, Sse, sse};
use futures_util::{StreamExt, stream};
use serde_json::{Value, json};

use super::format::{Format, Next};
use super::request::Form;
use crate::decision::expectation::unfenced;
use crate::{AgentError, End, Event, Outcome, Turn, Usage};

/// Returns the answer of a turn. `body` has the fields that the answer shares with each of its chunks.
pub(super) async fn of(
    mut turn: Turn,
    mut body: Value,
    form: Form,
    mut format: Option<Format>,
) -> Result<Response, Failure> {
    if form != Form::Plain {
        body["object"] = "chat.completion.chunk".into();
        return Ok(Chunks { turn: turn.with_details(), body, form, format, step: String::new() }
            .into_response());
    }
    let outcome = loop {
        match judge(format.as_mut(), turn.outcome().await?).await? {
            Next::End(outcome) => break outcome,
            Next::Correction(next) => turn = *next,
        }
    };
    let message = json!({ "role": "assistant", "content": content(&outcome, format.is_some()) });
    body["choices"] =
        json!([{ "index": 0, "message": message, "finish_reason": finish(&outcome)? }]);
    (body["object"], body["usage"]) = ("chat.completion".into(), usage(&outcome));
    body["outcome"] = json!(outcome);
    Ok(Json(body).into_response())
}

async fn judge(format: Option<&mut Format>, outcome: Outcome) -> Result<Next, Failure> {
    match format {
        Some(format) => format.judge(outcome).await,
        None => Ok(Next::End(Box::new(outcome))),
    }
}

/// Returns the text of the answer. A caller that wants JSON gets it without the Markdown that models put around it.
fn content(outcome: &Outcome, is_json: bool) -> &str {
    if is_json && outcome.end == End::Answered {
        unfenced(&outcome.text).trim()
    } else {
        &outcome.text
    }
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
    /// With a format, only the last answer is sent, because the texts of earlier steps would spoil its JSON.
    format: Option<Format>,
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
            Event::Text(text) if self.format.is_none() => {
                self.step += &text;
                return Some(vec![self.chunk(json!({ "content": text }), None)]);
            }
            Event::Ended(outcome) => {
                return Some(self.ended(outcome).await.unwrap_or_else(|why| vec![why.body()]));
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

    /// Returns the chunks for the end of a turn. There are none if a correction follows.
    async fn ended(&mut self, outcome: Outcome) -> Result<Vec<Value>, Failure> {
        match judge(self.format.as_mut(), outcome).await? {
            Next::End(outcome) => self.last(&outcome),
            Next::Correction(turn) => {
                self.turn = turn.with_details();
                Ok(Vec::new())
            }
        }
    }

    /// Returns the last chunks, with the part of the answer that was not streamed.
    fn last(&self, outcome: &Outcome) -> Result<Vec<Value>, Failure> {
        let rest = content(outcome, self.format.is_some()).strip_prefix(&self.step).unwrap_or("");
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
