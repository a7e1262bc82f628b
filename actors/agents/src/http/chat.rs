//! Agents as models, in the chat protocol of OpenAI.

mod attempts;

use std::sync::Arc;

use axum::body::Bytes;
use axum::extract::State;
use axum::extract::rejection::BytesRejection;
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response, Sse, sse};
use axum::routing::{get, post};
use axum::{Json, Router};
use futures_util::{FutureExt, StreamExt, stream};
use serde::Deserialize;
use serde_json::{Value, json};
use umbel_trail::__private::digest;

use self::attempts::Attempts;
use crate::handle::guest_prefix;
use crate::{AgentError, AgentRef, Agents, End, Event, Outcome, PRIVATE, Prompt, Turn, UNTRUSTED};

const REPEATED: &str = "this request repeats an attempt whose answer is not here, and whose tools may have run; \
    check their effects before a new call, and send an Idempotency-Key to make repetitions safe";

/// A request. Its instructions, tools and parameters are ignored, because the kind has its own.
#[derive(Deserialize)]
struct Chat {
    model: String,
    messages: Vec<Value>,
    user: Option<String>,
    stream: Option<bool>,
}

pub(super) fn routes(agents: &Agents) -> Router {
    Router::new()
        .route("/v1/chat/completions", post(complete).with_state((agents.clone(), Arc::default())))
        .route("/v1/models", get(models))
        .with_state(agents.clone())
}

async fn models(State(agents): State<Agents>) -> Json<Value> {
    let model = |kind| json!({ "id": kind, "object": "model", "created": 0, "owned_by": "umbel" });
    Json(json!({ "object": "list", "data": Vec::from_iter(agents.0.kinds.keys().map(model)) }))
}

async fn complete(
    State((agents, attempts)): State<(Agents, Arc<Attempts>)>,
    headers: HeaderMap,
    body: Result<Bytes, BytesRejection>,
) -> Result<Response, Failure> {
    let body = body.map_err(|why| Failure(why.status(), why.body_text()))?;
    let Json::<Chat>(chat) =
        Json::from_bytes(&body).map_err(|why| Failure(why.status(), why.body_text()))?;
    let ((kind, key), random) = (chat.agent(), format!("chatcmpl-{}", digest::random::<12>()));
    let id = headers.get("idempotency-key").map(|it| it.as_bytes().escape_ascii().to_string());
    let guest = guest_prefix(kind) + &random;
    let agent = agents.get(kind, key.unwrap_or(&guest))?;
    if id.is_some() && agent.is_single_turn() {
        return Err(Failure::invalid(
            "an Idempotency-Key needs a session; set `user`, and use a kind without `single_turn`",
        ));
    }
    let prompt = chat.prompt(!agent.is_single_turn())?;
    let number = headers.get("x-stainless-retry-count").filter(|_| id.is_none());
    let has_tools = !agent.kind.own.is_empty() || !agent.kind.agent.patterns.is_empty();
    let created = agents.0.system.clock().now().as_secs();
    let head = json!({ "id": random, "created": created, "model": chat.model });
    let work = answer(agent, prompt.id(id.unwrap_or_default()), head, chat.stream == Some(true));
    let work = work.map(IntoResponse::into_response).boxed();
    let Some(number) = number else { return Ok(work.await) };
    let digest = digest::plain(body);
    let earlier = if number == "0" { None } else { attempts.take(&digest).await };
    if has_tools && number != "0" && earlier.is_none() {
        return Err(Failure::unanswered(REPEATED.into()));
    }
    let mut response = attempts.run(digest, earlier.unwrap_or(work)).await;
    if has_tools {
        // The refusal of a repetition would hide this answer, which may be that no turn has begun.
        response.headers_mut().insert("x-should-retry", HeaderValue::from_static("false"));
    }
    Ok(response)
}

/// Runs a turn. `body` has the fields that the answer shares with each of its chunks.
async fn answer(
    agent: AgentRef,
    prompt: Prompt,
    mut body: Value,
    is_streamed: bool,
) -> Result<Response, Failure> {
    let turn = agent.begin(prompt).await?;
    if is_streamed {
        body["object"] = "chat.completion.chunk".into();
        return Ok(Chunks { turn, body, step: String::new() }.into_response());
    }
    let outcome = turn.outcome().await?;
    let message = json!({ "role": "assistant", "content": outcome.text });
    body["choices"] =
        json!([{ "index": 0, "message": message, "finish_reason": finish(&outcome)? }]);
    (body["object"], body["outcome"]) = ("chat.completion".into(), json!(outcome));
    Ok(Json(body).into_response())
}

impl Chat {
    /// Returns the kind, and the key if the caller has named one.
    fn agent(&self) -> (&str, Option<&str>) {
        match self.model.split_once('/') {
            Some((kind, key)) => (kind, Some(key)),
            None => (&self.model, self.user.as_deref().filter(|it| !it.is_empty())),
        }
    }

    /// Returns the user's last message, or the whole conversation for an agent without a session.
    fn prompt(&self, has_session: bool) -> Result<Prompt, Failure> {
        let answered = self.messages.iter().rposition(|it| it["role"] == "assistant");
        let (earlier, new) = self.messages.split_at(answered.map_or(0, |at| at + 1));
        let new = new.iter().filter(|it| it["role"] == "user").map(text);
        let mut new = new.collect::<Result<Vec<_>, _>>()?;
        // A message without an answer is in the session, too, and its tools may have run.
        let new = if has_session { new.pop().unwrap_or_default() } else { new.join("\n\n") };
        if new.is_empty() {
            return Err(Failure::invalid("`messages` must end with a text of the user"));
        } else if earlier.is_empty() || has_session {
            return Ok(new.into());
        }
        let mut all = String::from("The conversation so far:\n");
        for message in earlier {
            if let Some(role @ ("user" | "assistant")) = message["role"].as_str() {
                all += &format!("{role}: {}\n", json!(text(message)?));
            }
        }
        // The labels of earlier answers are unknown.
        Ok(Prompt::new(format!("{all}\n{new}")).label(PRIVATE).label(UNTRUSTED))
    }
}

fn text(message: &Value) -> Result<String, Failure> {
    let texts: Option<Vec<_>> = match &message["content"] {
        Value::Null => Some(Vec::new()),
        Value::Array(parts) => parts.iter().map(|it| it["text"].as_str()).collect(),
        other => other.as_str().map(|it| vec![it]),
    };
    Ok(texts.ok_or_else(|| Failure::invalid("an agent reads only text"))?.join("\n"))
}

fn finish(outcome: &Outcome) -> Result<&'static str, Failure> {
    match &outcome.end {
        End::Answered => Ok("stop"),
        End::Truncated => Ok("length"),
        End::Refused => Ok("content_filter"),
        end => Err(Failure::unanswered(format!("the turn ended without an answer: {end:?}"))),
    }
}

/// A streamed answer. The protocol cannot take text back, so each step and each retry begins a paragraph.
struct Chunks {
    turn: Turn,
    body: Value,
    /// The text of the current step that was sent.
    step: String,
}

impl Chunks {
    fn chunk(&self, delta: Value, finish: Option<&str>) -> Value {
        let mut chunk = self.body.clone();
        chunk["choices"] = json!([{ "index": 0, "delta": delta, "finish_reason": finish }]);
        chunk
    }

    async fn next(&mut self) -> Option<Value> {
        let text = loop {
            match self.turn.next().await? {
                Event::Text(text) => {
                    self.step += &text;
                    break text;
                }
                Event::Ended(outcome) => {
                    return Some(self.last(&outcome).unwrap_or_else(Failure::body));
                }
                Event::Interrupted(why) => {
                    return Some(Failure::from(AgentError::Interrupted(why)).body());
                }
                Event::Usage(_) | Event::Reasoning(_) => {}
                _ if std::mem::take(&mut self.step).is_empty() => {}
                _ => break "\n\n".into(),
            }
        };
        Some(self.chunk(json!({ "content": text }), None))
    }

    /// Returns the last chunk, with the part of the answer that was not streamed.
    fn last(&self, outcome: &Outcome) -> Result<Value, Failure> {
        let rest = outcome.text.strip_prefix(&self.step).unwrap_or("");
        let mut chunk = self.chunk(json!({ "content": rest }), Some(finish(outcome)?));
        chunk["outcome"] = json!(outcome);
        Ok(chunk)
    }
}

impl IntoResponse for Chunks {
    fn into_response(self) -> Response {
        let first = self.chunk(json!({ "role": "assistant" }), None);
        let others = stream::unfold(self, |mut it| async { Some((it.next().await?, it)) });
        let events =
            stream::iter([first]).chain(others).map(|it| sse::Event::default().json_data(it));
        let done = stream::iter([Ok(sse::Event::default().data("[DONE]"))]);
        Sse::new(events.chain(done)).keep_alive(sse::KeepAlive::new()).into_response()
    }
}

/// An error in the form that chat programs show.
struct Failure(StatusCode, String);

impl Failure {
    fn invalid(why: &str) -> Self {
        Self(StatusCode::BAD_REQUEST, why.into())
    }

    /// Reports a turn whose tools may have run. After a status of 500 or more, clients would repeat it.
    fn unanswered(why: String) -> Self {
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
