use std::fmt;
use std::future::Future;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use axum::Json;
use axum::extract::Request;
use axum::http::header::{ALLOW, CONNECTION, CONTENT_TYPE, RETRY_AFTER};
use axum::http::{HeaderValue, Method, StatusCode};
use axum::response::{IntoResponse, Response};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use metrics::SharedString;
use serde_json::json;
use tokio::time::timeout;
use tower::Service;

use crate::deadline::RequestTimer;
use crate::event::Retry;
use crate::last_event_id::{repeats_feed, resumes_feed};
use crate::metrics::Metrics;
use crate::origin::foreign_origin;
use crate::phase::Phases;
use crate::problem::Problem;
use crate::readers::{Readers, make_unavailable};
use crate::readiness::Readiness;
use crate::routes::{Found, Generation, RESERVED, Routes};
use crate::tracker::{RequestTracker, TrackedBody};

/// Timeout of the readiness check.
pub(crate) const READY_WITHIN: Duration = Duration::from_secs(5);

/// Time after which a client should retry a request to a suspended prefix. It should be short, so
/// that clients soon notice when the router is back.
const RETRY_AFTER_SECONDS: HeaderValue = HeaderValue::from_static("10");

/// Maximum length of the request path in the text of a 404 response.
const PATH_BYTES_MAX: usize = 200;

pub(crate) type AskReadiness = Arc<dyn Fn() -> BoxFuture<'static, Readiness> + Send + Sync>;

/// Finds the router for each request, and answers the requests without one.
pub(crate) struct Dispatch {
    pub(crate) routes: Routes,
    pub(crate) ready: Option<AskReadiness>,
    pub(crate) metrics: Option<Metrics>,
    pub(crate) deadline: Duration,
    pub(crate) readers: Readers,
    /// True after the shutdown was announced. `/readyz` then responds that the server is not ready.
    pub(crate) is_shutting_down: AtomicBool,
}

impl Dispatch {
    pub(crate) async fn answer(
        &self,
        mut request: Request,
        phases: Arc<Phases>,
    ) -> hyper::Response<TrackedBody> {
        let timer = RequestTimer::start(self.deadline, request.extensions_mut());
        // Read before the table, whose last router may be mounted in between.
        let is_incomplete = self.routes.is_incomplete();
        let own = RESERVED.into_iter().find(|own| *own == request.uri().path());
        let found = match own {
            Some(_) => None,
            None => self.routes.find(request.method(), request.uri(), is_incomplete),
        };
        let (prefix, generation) = match (&found, own) {
            (Some(Found::Mounted(generation)), _) => {
                (SharedString::from_shared(generation.prefix.clone()), Some(generation.clone()))
            }
            (Some(Found::Suspended(prefix)), _) => {
                (SharedString::from_shared(prefix.clone()), None)
            }
            (None, Some(own)) => (SharedString::const_str(own), None),
            (None, None) => (SharedString::const_str("none"), None),
        };
        let request_line = (request.method().clone(), request.uri().clone());
        let mut tracker = RequestTracker::start(prefix, request_line, generation, phases.clone());

        let is_head = request.method() == Method::HEAD;
        let is_get = request.method() == Method::GET;
        // An `EventSource` gives up at status 503. The clients of other streams rely on that status.
        let is_retried = is_get && own.is_none() && resumes_feed(request.headers());
        let is_repetition = is_get && repeats_feed(request.headers(), request.uri());
        let origin = foreign_origin(request.headers());
        let answer = async {
            let response = match (found, own) {
                (Some(Found::Mounted(generation)), _) => routed(&generation, request).await,
                (Some(Found::Suspended(prefix)), _) if &*prefix == "/" => {
                    suspended(&shortened(request.uri().path()))
                }
                (Some(Found::Suspended(prefix)), _) => suspended(&prefix),
                (None, Some(own)) => self.answer_own_path(own, request.method()).await,
                (None, None) if is_incomplete => suspended("the server"),
                (None, None) => not_found(request.uri().path()),
            };
            // A response to HEAD has no body, although its headers may describe one.
            if is_head { response } else { Problem::of(response).await }
        };
        let mut response = Self::within_deadline(&timer, answer, &phases).await;
        if is_get {
            self.readers.admit(&mut response, origin.as_ref(), is_repetition);
        }
        tracker.status = Some(response.status());
        if is_retried && response.status() == StatusCode::SERVICE_UNAVAILABLE {
            make_unavailable(&mut response, Retry::Soon);
        }
        if response.status() == StatusCode::SWITCHING_PROTOCOLS {
            phases.upgrade();
        } else if self.is_shutting_down.load(Ordering::Relaxed) {
            // The client should open its next connection to another server.
            response.headers_mut().insert(CONNECTION, CLOSE);
        }
        response.map(|body| TrackedBody::new(body, tracker))
    }

    /// Returns the response, or an error response if the handler panics or exceeds the deadline.
    async fn within_deadline(
        timer: &RequestTimer,
        answer: impl Future<Output = Response>,
        phases: &Phases,
    ) -> Response {
        match timer.limit(AssertUnwindSafe(answer).catch_unwind()).await {
            Ok(Ok(response)) => response,
            Ok(Err(_)) => Problem::new(StatusCode::INTERNAL_SERVER_ERROR)
                .detail("the handler panicked: see the log of the process")
                .into_response(),
            Err(within) if phases.is_awaited() => {
                let problem = Problem::new(StatusCode::REQUEST_TIMEOUT)
                    .detail(format!("the request's body did not arrive within {within:?}"));
                ([(CONNECTION, CLOSE)], problem).into_response()
            }
            Err(within) => Problem::new(StatusCode::GATEWAY_TIMEOUT)
                .detail(format!("the handler did not respond within {within:?}"))
                .into_response(),
        }
    }

    async fn answer_own_path(&self, path: &'static str, method: &Method) -> Response {
        if ![Method::GET, Method::HEAD].contains(method) {
            let problem = Problem::new(StatusCode::METHOD_NOT_ALLOWED);
            let mut response =
                problem.detail(format!("{path} is read-only: use GET")).into_response();
            response.headers_mut().insert(ALLOW, HeaderValue::from_static("GET, HEAD"));
            return response;
        }
        match path {
            "/healthz" => Json(json!({ "status": "alive" })).into_response(),
            "/readyz" => self.readiness().await,
            _ => match &self.metrics {
                Some(metrics) => ([(CONTENT_TYPE, PROMETHEUS)], metrics.render()).into_response(),
                None => Problem::new(StatusCode::NOT_FOUND)
                    .detail("this process exports no metrics")
                    .into_response(),
            },
        }
    }

    async fn readiness(&self) -> Response {
        if self.is_shutting_down.load(Ordering::Relaxed) {
            return Readiness::new().unready("server", "shutting down").into_response();
        }
        let Some(ready) = &self.ready else { return Readiness::new().into_response() };
        match timeout(READY_WITHIN, ready()).await {
            Ok(readiness) => readiness.into_response(),
            Err(_) => Problem::new(StatusCode::SERVICE_UNAVAILABLE)
                .detail(format!("the readiness check did not finish within {READY_WITHIN:?}"))
                .into_response(),
        }
    }
}

const CLOSE: HeaderValue = HeaderValue::from_static("close");

const PROMETHEUS: HeaderValue =
    HeaderValue::from_static("text/plain; version=0.0.4; charset=utf-8");

async fn routed(generation: &Generation, request: Request) -> Response {
    match generation.router.clone().call(request).await {
        Ok(response) => response,
        Err(never) => match never {},
    }
}

/// Returns the response for a path, or the whole server, that has no router at the moment.
fn suspended(what: &str) -> Response {
    let problem = Problem::new(StatusCode::SERVICE_UNAVAILABLE)
        .detail(format!("{what} is temporarily unavailable: try again later"));
    ([(RETRY_AFTER, RETRY_AFTER_SECONDS)], problem).into_response()
}

fn not_found(path: &str) -> Response {
    Problem::new(StatusCode::NOT_FOUND)
        .detail(format!("nothing is mounted at {} or above it", shortened(path)))
        .into_response()
}

fn shortened(path: &str) -> String {
    let end = path.floor_char_boundary(PATH_BYTES_MAX);
    let more = if end < path.len() { "..." } else { "" };
    format!("{}{more}", &path[..end])
}

impl fmt::Debug for Dispatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Dispatch").field("routes", &self.routes).finish_non_exhaustive()
    }
}
