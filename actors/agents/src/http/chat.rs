//! Agents as models, in the chat protocol of OpenAI.

mod answer;
mod attempts;
mod format;
mod request;
mod schema;

use std::sync::Arc;

use axum::body::Bytes;
use axum::extract::rejection::BytesRejection;
use axum::extract::{DefaultBodyLimit, Path, State};
use axum::http::{HeaderMap, HeaderValue};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Json, Router};
use futures_util::FutureExt;
use serde_json::{Value, json};
use umbel_http::__private::CancelAtHangUp;

use self::answer::Failure;
use self::attempts::Attempts;
use self::format::Format;
use self::request::Chat;
use crate::Agents;
use crate::runtime::handle::{guest_prefix, of_request};
use crate::trail::digest;

/// Maximum size of a request. The largest attachments need 11 MiB in Base64.
const REQUEST_BYTES_MAX: usize = 16 << 20;

const REPEATED: &str = "this request repeats an attempt whose answer is not here, and whose tools may have run; \
    check their effects before a new call, and send an Idempotency-Key to make repetitions safe";

pub(super) fn routes(agents: &Agents) -> Router {
    Router::new()
        .route("/v1/chat/completions", post(complete).with_state((agents.clone(), Arc::default())))
        .layer(DefaultBodyLimit::max(REQUEST_BYTES_MAX))
        .route("/v1/models", get(models))
        .route("/v1/models/{*id}", get(model))
        .with_state(agents.clone())
}

async fn models(State(agents): State<Agents>) -> Json<Value> {
    let setup = agents.0.setup();
    let kinds = setup.kinds.keys().map(|it| described(it));
    Json(json!({ "object": "list", "data": Vec::from_iter(kinds) }))
}

async fn model(
    State(agents): State<Agents>,
    Path(id): Path<String>,
) -> Result<Json<Value>, Failure> {
    let (kind, key) = id.split_once('/').unwrap_or((&*id, "any"));
    agents.get(kind, key)?;
    Ok(Json(described(&id)))
}

fn described(id: &str) -> Value {
    json!({ "id": id, "object": "model", "created": 0, "owned_by": "umbel" })
}

async fn complete(
    State((agents, attempts)): State<(Agents, Arc<Attempts>)>,
    _: CancelAtHangUp,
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
    let id = id.unwrap_or_default();
    let number = headers.get("x-stainless-retry-count").filter(|_| id.is_empty());
    let has_tools = !agent.kind.own.is_empty() || !agent.kind.agent.patterns.is_empty();
    let prompt = chat.prompt(!agent.is_single_turn()).map_err(Failure::invalid)?.id(id);
    let format = Format::of(&agent, &prompt);
    let (created, form) = (agents.0.system.clock().now().as_secs(), chat.form());
    let head = json!({ "id": random, "created": created, "model": chat.model });
    drop(chat);
    let work =
        async move { answer::of(of_request(agent.begin(prompt).await?), head, form, format).await };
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
