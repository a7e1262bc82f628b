//! The way of a request from its connection to its router, and the errors of the server itself.

mod layers;

use std::fmt;
use std::future::Future;
use std::panic::AssertUnwindSafe;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use axum::extract::Request;
use axum::http::header::{ALLOW, CONNECTION, CONTENT_TYPE, RETRY_AFTER};
use axum::http::{HeaderValue, Method, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::{Json, Router};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use metrics::SharedString;
use serde_json::json;
use tokio::time::timeout;
use tower::Service;

pub(crate) use self::layers::Layers;
use crate::deadline::RequestTimer;
use crate::event::Retry;
use crate::last_event_id::{IdUse, repeats_feed, resumes_feed};
use crate::metrics::Metrics;
use crate::origin::Origins;
use crate::phase::Phases;
use crate::problem::Problem;
use crate::readers::{Reader, Readers, make_unavailable};
use crate::readiness::Readiness;
use crate::routes::{Found, RESERVED, Routes};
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
    pub(crate) origins: Origins,
    pub(crate) layers: Layers,
    /// True after the shutdown was announced. `/readyz` then responds that the server is not ready.
    pub(crate) is_shutting_down: AtomicBool,
}

/// A request whose destination is decided. The layers pass it on as an extension.
struct Routed {
    dispatch: Arc<Dispatch>,
    destination: Destination,
    is_head: bool,
    timer: Arc<RequestTimer>,
    phases: Arc<Phases>,
}

enum Destination {
    /// A path of the server itself.
    Own(&'static str),
    Found(Found),
    /// The connection is over the limit.
    Refused,
    /// No router matches, but some are still to be mounted.
    Starting,
    Nowhere,
}

impl Dispatch {
    pub(crate) async fn answer(
        self: &Arc<Self>,
        mut request: Request,
        phases: Arc<Phases>,
        is_over_limit: bool,
    ) -> hyper::Response<TrackedBody> {
        let timer = RequestTimer::start(self.deadline, request.extensions_mut());
        let own = RESERVED.into_iter().find(|own| *own == request.uri().path());
        let destination = match own {
            // A full server is alive and has metrics, but it is not ready.
            Some("/readyz") | None if is_over_limit => Destination::Refused,
            Some(own) => Destination::Own(own),
            None => self.find(&request),
        };
        let (prefix, generation) = match &destination {
            Destination::Found(Found::Mounted(generation)) => {
                (SharedString::from_shared(generation.prefix.clone()), Some(generation.clone()))
            }
            Destination::Found(Found::Suspended(prefix)) => {
                (SharedString::from_shared(prefix.clone()), None)
            }
            _ => (SharedString::const_str(own.unwrap_or("none")), None),
        };
        let request_line = (request.method().clone(), request.uri().clone());
        let mut tracker = RequestTracker::start(prefix, request_line, generation, phases.clone());

        let is_head = request.method() == Method::HEAD;
        let is_get = request.method() == Method::GET;
        // An `EventSource` gives up at status 503. The clients of other streams rely on that status.
        let is_retried = is_get && own.is_none() && resumes_feed(request.headers());
        let routed =
            Routed { dispatch: self.clone(), destination, is_head, timer, phases: phases.clone() };
        let mut response = match &self.layers.router {
            Some(layers) if own.is_none() => {
                request.extensions_mut().insert(Arc::new(routed));
                call(layers, request).await
            }
            _ => routed.respond(request).await,
        };
        tracker.status = Some(response.status());
        if is_retried && response.status() == StatusCode::SERVICE_UNAVAILABLE {
            make_unavailable(&mut response, Retry::Soon);
        }
        if response.status() == StatusCode::SWITCHING_PROTOCOLS {
            phases.upgrade();
        } else if is_over_limit || self.is_shutting_down.load(Ordering::Relaxed) {
            // The client should open its next connection to another server.
            response.headers_mut().insert(CONNECTION, CLOSE);
        }
        response.map(|body| TrackedBody::new(body, tracker))
    }

    fn find(&self, request: &Request) -> Destination {
        // Read before the table, whose last router may be mounted in between.
        let is_incomplete = self.routes.is_incomplete();
        match self.routes.find(request.method(), request.uri(), is_incomplete) {
            Some(found) => Destination::Found(found),
            None if is_incomplete => Destination::Starting,
            None => Destination::Nowhere,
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

impl Routed {
    /// Returns the response of the destination, or an error of the server.
    async fn respond(&self, mut request: Request) -> Response {
        let Dispatch { origins, readers, .. } = &*self.dispatch;
        if let Some(refusal) = origins.refusal(request.headers()) {
            return refusal;
        }
        let id_use = (request.method() == Method::GET).then(|| IdUse::watch(&mut request));
        let is_repetition = id_use.is_some() && repeats_feed(request.headers(), request.uri());
        let mut response = self.guard(Duration::ZERO, pin!(self.deliver(request))).await;
        match id_use {
            Some(id_use) => readers.admit(&mut response, is_repetition, &id_use),
            None => Reader::mark_as_answer(&mut response),
        }
        response
    }

    async fn deliver(&self, request: Request) -> Response {
        match &self.destination {
            Destination::Found(Found::Mounted(it)) => call(&it.router, request).await,
            Destination::Found(Found::Suspended(prefix)) if &**prefix == "/" => {
                suspended(&shortened(request.uri().path()))
            }
            Destination::Found(Found::Suspended(prefix)) => suspended(prefix),
            Destination::Own(own) => self.dispatch.answer_own_path(own, request.method()).await,
            Destination::Refused => Problem::new(StatusCode::SERVICE_UNAVAILABLE)
                .detail("the server has too many connections: try again later")
                .retry_after(Duration::from_secs(5))
                .into_response(),
            Destination::Starting => suspended("the server"),
            Destination::Nowhere => not_found(request.uri().path()),
        }
    }

    /// Returns the response of `answer`, with its plain errors as problems. Returns an error response if
    /// it panics, or exceeds the deadline by more than `grace`.
    ///
    /// The caller pins `answer`, because each `async fn` that takes a future by value doubles its size.
    async fn guard(
        &self,
        grace: Duration,
        answer: Pin<&mut impl Future<Output = Response>>,
    ) -> Response {
        let answer = async {
            let response = answer.await;
            // A response to HEAD has no body, although its headers may describe one.
            if self.is_head { response } else { Problem::of(response).await }
        };
        match self.timer.limit(grace, pin!(AssertUnwindSafe(answer).catch_unwind())).await {
            Ok(Ok(response)) => response,
            Ok(Err(_)) => Problem::new(StatusCode::INTERNAL_SERVER_ERROR)
                .detail("the handler panicked: see the log of the process")
                .into_response(),
            Err(within) if self.phases.is_awaited() => {
                let problem = Problem::new(StatusCode::REQUEST_TIMEOUT)
                    .detail(format!("the request's body did not arrive within {within:?}"));
                ([(CONNECTION, CLOSE)], problem).into_response()
            }
            Err(within) => Problem::new(StatusCode::GATEWAY_TIMEOUT)
                .detail(format!("the handler did not respond within {within:?}"))
                .into_response(),
        }
    }
}

const CLOSE: HeaderValue = HeaderValue::from_static("close");

const PROMETHEUS: HeaderValue =
    HeaderValue::from_static("text/plain; version=0.0.4; charset=utf-8");

fn call(router: &Router, request: Request) -> impl Future<Output = Response> {
    router.clone().call(request).map(|Ok(response)| response)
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
