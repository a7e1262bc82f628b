//! Answers that may take longer than the server's deadline, which does not apply to a response's body.

use std::time::Duration;

use axum::Json;
use axum::body::{Body, Bytes};
use axum::http::header;
use axum::response::{IntoResponse, Response};
use futures_util::{StreamExt, stream};
use serde::Serialize;
use serde_json::json;
use tokio::time::timeout;
use umbel_http::Deadline;

use super::body::Refusal;
use crate::sandboxes::SandboxError;

/// The time between two signs of life in a body, which keep proxies from closing the connection.
pub(super) const HEARTBEAT: Duration = Duration::from_secs(10);

/// The time before the deadline at which a response begins.
const MARGIN: Duration = Duration::from_secs(2);

/// Returns the outcome of some work as JSON.
///
/// Shortly before the deadline, the response begins with status 200 and spaces. A failure can then only break
/// it off, so that no client takes it for a success.
pub(super) async fn answer<T: Serialize>(
    deadline: Deadline,
    work: impl Future<Output = Result<T, SandboxError>> + Send + 'static,
) -> Result<Response, Refusal> {
    let mut work = Box::pin(async { work.await.map(|value| json!(value)) });
    let remaining = deadline.remaining();
    let patience = remaining - (remaining / 2).min(MARGIN);
    if let Ok(outcome) = timeout(patience, &mut work).await {
        return Ok(Json(outcome?).into_response());
    }
    let parts = stream::unfold(Some(work), async |work| {
        let mut work = work?;
        Some(match timeout(HEARTBEAT, &mut work).await {
            Ok(outcome) => (outcome.map(|value| value.to_string()), None),
            Err(_) => (Ok(" ".into()), Some(work)),
        })
    });
    Ok(([(header::CONTENT_TYPE, "application/json")], body(parts)).into_response())
}

/// Returns a body of texts. After a failure it has a last line with the reason, and breaks off.
pub(super) fn body(
    parts: impl futures_util::Stream<Item = Result<String, SandboxError>> + Send + 'static,
) -> Body {
    let with_reason = parts.flat_map(|part| {
        let reason = part.as_ref().err().map(|why| json!({ "failure": why.to_string() }));
        stream::iter(reason.map(|line| Ok(format!("{line}\n"))).into_iter().chain([part]))
    });
    Body::from_stream(with_reason.then(async |part| {
        if part.is_err() {
            // The server sends the text so far only when the body has to wait.
            tokio::task::yield_now().await;
        }
        part.map(Bytes::from)
    }))
}
