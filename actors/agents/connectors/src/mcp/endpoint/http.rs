//! Streamable HTTP without stored sessions.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use axum::Router;
use axum::body::{Body, Bytes};
use axum::extract::{DefaultBodyLimit, State};
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE};
use axum::http::request::Parts;
use axum::http::{HeaderValue, Request, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use futures_util::{FutureExt, StreamExt, stream};
use parking_lot::Mutex;
use rmcp::transport::streamable_http_server::session::never::NeverSessionManager;
use rmcp::transport::streamable_http_server::{StreamableHttpServerConfig, StreamableHttpService};
use serde_json::Value;
use tokio::time::timeout;
use umbel_agents::__private::digest;

use super::handler::{Handler, Signals};

const REQUEST_BYTES_MAX: usize = 4 << 20;

/// Maximum silence in the response to a call. Proxies close silent connections.
const KEEP_ALIVE: Duration = Duration::from_secs(15);

const SESSION: &str = "mcp-session-id";

struct Transport {
    service: StreamableHttpService<Handler, NeverSessionManager>,
    /// The running calls, by a digest of their session and their id. The limit of connections bounds them.
    ///
    /// Before the version 2026-07-28, a client cancels a call by another request. So each such client gets a
    /// random session id, whose only purpose is to keep the ids of different clients apart.
    running: Mutex<BTreeMap<String, Weak<Signals>>>,
}

pub(super) fn routes(handler: Handler) -> Router {
    // The token protects against DNS rebinding, so the server may have any name.
    let config = StreamableHttpServerConfig::default()
        .with_legacy_session_mode(false)
        .with_max_request_body_bytes(REQUEST_BYTES_MAX)
        .with_sse_keep_alive(None)
        .disable_allowed_hosts()
        .enforce_origin_validation();
    let service = StreamableHttpService::new(move || Ok(handler.clone()), Arc::default(), config);
    Router::new()
        .route("/", post(serve))
        .layer(DefaultBodyLimit::max(REQUEST_BYTES_MAX))
        .with_state(Arc::new(Transport { service, running: Mutex::default() }))
}

async fn serve(State(transport): State<Arc<Transport>>, mut parts: Parts, body: Bytes) -> Response {
    let (message, signals): (Value, Arc<Signals>) =
        (serde_json::from_slice(&body).unwrap_or_default(), Arc::default());
    if let Some(session) = parts.headers.get(SESSION) {
        transport.track(session, &message, &signals);
    }
    let is_handshake = message["method"] == "initialize";
    parts.extensions.insert(signals.clone());
    let request = Request::from_parts(parts, Body::from(body));
    let mut response =
        async move { transport.service.handle(request).await.map(Body::new) }.boxed();
    // rmcp may hold back the head until the call ends, which can be after the deadline of the HTTP server.
    let mut response = tokio::select! {
        response = &mut response => response,
        () = signals.begun.notified() => {
            let events = response.map(|it| it.into_body().into_data_stream()).flatten_stream();
            let headers = [(CONTENT_TYPE, "text/event-stream"), (CACHE_CONTROL, "no-cache")];
            (headers, Body::from_stream(events)).into_response()
        }
    };
    if is_handshake {
        let session = digest::random::<16>().parse().expect("digits are valid in a header");
        response.headers_mut().insert(SESSION, session);
    }
    if response.status() == StatusCode::OK { response.map(kept_alive) } else { response }
}

/// Adds a comment after each silence. Each piece of the body is a whole event.
fn kept_alive(body: Body) -> Body {
    Body::from_stream(stream::unfold(body.into_data_stream(), |mut events| async {
        let comment = Some(Ok(Bytes::from_static(b":\n\n")));
        Some((timeout(KEEP_ALIVE, events.next()).await.unwrap_or(comment)?, events))
    }))
}

impl Transport {
    /// Remembers a call, or passes on its cancellation.
    fn track(&self, session: &HeaderValue, message: &Value, signals: &Arc<Signals>) {
        let key = |id: &Value| digest::plain(format!("{session:?} {id}"));
        if message["method"] == "tools/call" {
            let (key, mut running) = (key(&message["id"]), self.running.lock());
            running.retain(|_, it| it.strong_count() > 0);
            running.insert(key, Arc::downgrade(signals));
        } else if message["method"] == "notifications/cancelled" {
            let key = key(&message["params"]["requestId"]);
            if let Some(call) = self.running.lock().remove(&key).and_then(|it| it.upgrade()) {
                call.cancelled.notify_one();
            }
        }
    }
}
