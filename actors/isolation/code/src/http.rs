//! The HTTP service.

mod evaluator;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Bytes;
use axum::extract::{ConnectInfo, DefaultBodyLimit, FromRequest, Request, State};
use axum::http::{StatusCode, header};
use axum::middleware::map_request;
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Json, Router};
use serde_json::{Map, Value, json};
use thiserror::Error;
use tokio::sync::Mutex;
use tokio::time::Instant;
use umbel_config::secret::Secret;
use umbel_derive::DebugAsDisplay;
use umbel_http::__private::CancelAtHangUp;
use umbel_http::{Bearer, BearerError, HttpOptions, HttpServer, Metrics, Routes, StartError};
use umbel_isolation::__private::is_private;

use crate::format::{self, Validation, Wishes};
use crate::runner::QUEUE_WAIT;
use crate::{Code, Run, RunError, Streams};

const BODY_BYTES_MAX: usize = 4 << 20;

/// The time for which one health check answers all requests. `/health` needs no token.
const HEALTH_LASTS: Duration = Duration::from_secs(1);

/// The options of [`Code::serve`].
#[derive(Debug)]
pub struct ServeOptions {
    /// The address to listen on. Default: `127.0.0.1:8000`.
    pub listen: String,
    /// The bearer token for running and validating code. [`Code::serve`] requires it except on loopback.
    pub token: Option<Secret>,
    /// The content of `/metrics`. Default: the server installs a recorder, unless the process has one.
    pub metrics: Option<Metrics>,
}

impl Default for ServeOptions {
    fn default() -> Self {
        Self { listen: "127.0.0.1:8000".into(), token: None, metrics: None }
    }
}

/// Error returned when the HTTP service did not start.
#[derive(DebugAsDisplay, Error)]
#[non_exhaustive]
pub enum ServeError {
    /// The address lacks its host or its port.
    #[error("{0:?} is not an address: write host and port, such as 127.0.0.1:8000")]
    Address(String),
    /// The address is not on loopback, and there is no token.
    #[error("other machines could run code at {0}: set a token, or listen on 127.0.0.1")]
    NoToken(String),
    /// The token is unusable.
    #[error(transparent)]
    Token(#[from] BearerError),
    /// The server cannot listen.
    #[error(transparent)]
    Listen(#[from] StartError),
}

/// The peers that may run code.
#[derive(Clone, Copy, PartialEq)]
enum Peers {
    /// Holders of the token, or else the users of this machine.
    Authorized,
    /// Peers in a private network. They need the token only if there is one.
    Private,
}

struct Service {
    code: Code,
    health: Mutex<Option<(Instant, StatusCode, Value)>>,
}

impl Code {
    /// Serves `POST /run_code`, `POST /validate_code`, `GET /health` and `GET /metrics`.
    ///
    /// # Errors
    /// Returns an error if the address is unusable, or needs a token.
    pub async fn serve(&self, options: ServeOptions) -> Result<HttpServer, ServeError> {
        self.listen(options, Peers::Authorized).await
    }

    /// Serves the routes of [`Code::serve`] to a private network, for clients that cannot send a token.
    ///
    /// Without a token, every peer with a private, link-local or loopback address can run code. Other
    /// peers get the status 403. Behind a proxy, the peer is that proxy.
    ///
    /// # Errors
    /// Returns an error if the address is unusable.
    pub async fn serve_private_network(
        &self,
        options: ServeOptions,
    ) -> Result<HttpServer, ServeError> {
        self.listen(options, Peers::Private).await
    }

    async fn listen(&self, options: ServeOptions, peers: Peers) -> Result<HttpServer, ServeError> {
        if !options.listen.contains(':') {
            return Err(ServeError::Address(options.listen));
        }
        let bearer = options.token.map(Bearer::new).transpose()?;
        let is_local = options.listen.starts_with("localhost:")
            || options.listen.parse().is_ok_and(|address: SocketAddr| address.ip().is_loopback());
        if bearer.is_none() && !is_local && peers == Peers::Authorized {
            return Err(ServeError::NoToken(options.listen));
        }
        let service = Arc::new(Service { code: self.clone(), health: Mutex::default() });
        let routes = Routes::new();
        for (path, handler, bearer) in [
            ("/run_code", post(run), &bearer),
            ("/validate_code", post(validate), &bearer),
            ("/health", get(health), &None),
        ] {
            let mut router =
                Router::new().route("/", handler).layer(DefaultBodyLimit::max(BODY_BYTES_MAX));
            if let Some(bearer) = bearer {
                router = router.layer(bearer.clone());
            }
            if peers == Peers::Private {
                router = router.layer(map_request(admit_private));
            }
            routes
                .mount(path, router.with_state(service.clone()))
                .expect("the paths are valid and distinct")
                .keep();
        }
        let deadline = self.options().limits.time + 2 * QUEUE_WAIT;
        let mut server = HttpServer::builder(routes)
            .listen(options.listen)
            .options(HttpOptions { deadline, ..HttpOptions::default() });
        if let Some(metrics) = options.metrics.or_else(|| Metrics::install().ok()) {
            server = server.metrics(metrics);
        }
        Ok(server.start().await?)
    }
}

async fn admit_private(
    ConnectInfo(peer): ConnectInfo<SocketAddr>,
    request: Request,
) -> Result<Request, Refusal> {
    let details = "only peers in a private network are served";
    let refusal = || Refusal(StatusCode::FORBIDDEN, "Forbidden", details.into());
    is_private(peer.ip()).then_some(request).ok_or_else(refusal)
}

/// Answers each executed run with the status 200, because coze-loop would execute it again otherwise.
async fn run(
    State(service): State<Arc<Service>>,
    // A run keeps nothing, so without its client it would only take a worker from other runs.
    _: CancelAtHangUp,
    request: Request,
) -> Result<Json<Value>, Refusal> {
    let run = parse(request).await?;
    let language = run.language.trim().to_ascii_lowercase();
    let prints_its_value = evaluator::prints_its_value(&run.code);
    let (mut done, files) = if run.wants_files {
        let (done, files) = service.code.run_for_files(run, Streams::default()).await?;
        (done, Some(files))
    } else {
        (service.code.run(run).await?, None)
    };
    if prints_its_value {
        evaluator::recover_value(&mut done, language.parse()?);
    }
    let mut answer = format::answer(service.code.system().random(), &language, &done);
    if let Some(files) = files {
        answer["files"] = format::files(files);
    }
    if let Some((error, details)) = evaluator::failure(&done) {
        (answer["error"], answer["details"]) = (error.into(), details.into());
    }
    Ok(Json(answer))
}

async fn validate(
    State(service): State<Arc<Service>>,
    request: Request,
) -> Result<Json<Validation>, Refusal> {
    let run = parse(request).await?;
    let syntax_error = service.code.validate(&run.language, &run.code).await?;
    Ok(Json(Validation { valid: syntax_error.is_none(), syntax_error }))
}

async fn health(State(service): State<Arc<Service>>) -> (StatusCode, Json<Value>) {
    let mut last = service.health.lock().await;
    if let Some((at, status, answer)) = &*last
        && at.elapsed() < HEALTH_LASTS
    {
        return (*status, Json(answer.clone()));
    }
    let checks = service.code.health().await;
    let (status, word) = match checks.values().filter(|check| check.is_ok()).count() {
        0 => (StatusCode::SERVICE_UNAVAILABLE, "unhealthy"),
        healthy if healthy < checks.len() => (StatusCode::OK, "degraded"),
        _ => (StatusCode::OK, "healthy"),
    };
    let languages = checks.into_iter().map(|(language, check)| {
        (
            language.to_string(),
            check.map_or_else(
                |why| json!({ "error": why }),
                |runtime| json!({ "runtime": runtime }),
            ),
        )
    });
    let layers = service.code.isolation().map(|layers| layers.names());
    let answer = json!({ "status": word, "languages": Map::from_iter(languages), "isolation_layers": layers });
    *last = Some((Instant::now(), status, answer.clone()));
    (status, Json(answer))
}

async fn parse(request: Request) -> Result<Run, Refusal> {
    // Any web page can post to a server on loopback.
    if request.headers().contains_key(header::ORIGIN) {
        return Err(Refusal(
            StatusCode::FORBIDDEN,
            "Forbidden",
            "requests of web pages are refused".into(),
        ));
    }
    let body = Bytes::from_request(request, &()).await;
    let body = body.map_err(|why| Refusal(why.status(), "Unreadable request", why.body_text()))?;
    let invalid = |why: serde_json::Error| {
        Refusal(StatusCode::BAD_REQUEST, "Invalid JSON format", why.to_string())
    };
    let mut run: Run = serde_json::from_slice(&body).map_err(invalid)?;
    run.wants_files = serde_json::from_slice::<Wishes>(&body).map_err(invalid)?.files;
    if run.code.is_empty() { Err(RunError::Empty.into()) } else { Ok(run) }
}

/// An error answer: its status, `error` and `details`.
struct Refusal(StatusCode, &'static str, String);

impl From<RunError> for Refusal {
    fn from(why: RunError) -> Self {
        let (status, error) = match why {
            RunError::Empty => (StatusCode::BAD_REQUEST, "Missing required parameter: code"),
            RunError::UnknownLanguage(_) => (StatusCode::BAD_REQUEST, "Unsupported language"),
            RunError::TooLong(_) => (StatusCode::PAYLOAD_TOO_LARGE, "Request too large"),
            RunError::Busy => (StatusCode::TOO_MANY_REQUESTS, "Too many requests"),
            RunError::Closed => (StatusCode::SERVICE_UNAVAILABLE, "Shutting down"),
            _ => (StatusCode::INTERNAL_SERVER_ERROR, "Execution failed"),
        };
        Self(status, error, why.to_string())
    }
}

impl IntoResponse for Refusal {
    fn into_response(self) -> Response {
        let Self(status, error, details) = self;
        let retry =
            (status == StatusCode::TOO_MANY_REQUESTS).then_some([(header::RETRY_AFTER, "1")]);
        (status, retry, Json(json!({ "error": error, "details": details }))).into_response()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_server_for_a_private_network_refuses_peers_with_public_addresses() {
        let admits = async |ip: &str| {
            let peer = ConnectInfo(SocketAddr::new(ip.parse().unwrap(), 1));
            admit_private(peer, Request::default()).await.is_ok()
        };
        for ip in ["127.0.0.1", "172.18.0.2", "100.64.0.1", "::ffff:10.0.0.1", "fd00::1"] {
            assert!(admits(ip).await, "{ip}");
        }
        for ip in ["203.0.113.1", "172.32.0.1", "100.128.0.1", "::ffff:192.0.2.1", "2001:db8::1"] {
            assert!(!admits(ip).await, "{ip}");
        }
    }
}
