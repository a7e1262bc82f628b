//! Spans for incoming HTTP requests.

use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use http::{Extensions, Method, Request, Response, Version};
use pin_project_lite::pin_project;
use tower::{Layer, Service};
use tracing::Span;
use tracing::field::Empty;

use crate::bridge;
use crate::headers::extract;

/// Maximum length of the request path in a span. Longer paths are truncated.
pub const PATH_BYTES_MAX: usize = 1024;

/// Maximum length of a non-standard method in a span. Longer ones are truncated.
const METHOD_BYTES_MAX: usize = 64;

/// Records a span for each incoming HTTP request. The span continues the trace in the request's
/// headers, or starts a new one.
///
/// This is a [`tower::Layer`]: use it with [`axum::Router::layer`](https://docs.rs/axum), or with
/// any other service for [`http::Request`]s.
///
/// The span (target `umbel::http`, level info) has the attributes that OpenTelemetry's conventions
/// require: method, scheme, path, route, status and HTTP version. It never contains the query or
/// headers, which may hold secrets; only `X-Forwarded-Proto` is used, to find the scheme. Responses
/// with status 500 and above are marked as errors. The span ends when the response begins.
///
/// ```
/// use umbel::telemetry::HttpTraces;
///
/// let layer = HttpTraces::new().except(["/healthz", "/readyz", "/metrics"]);
/// ```
#[derive(Clone, Default)]
pub struct HttpTraces {
    route: Option<Arc<Route>>,
    except: Arc<[String]>,
    is_untrusted: bool,
    skips_traced: bool,
}

/// The mark of a request that has passed an [`HttpTraces`], except the one that `App` adds.
#[derive(Clone)]
struct Traced;

type Route = dyn Fn(&Extensions) -> Option<String> + Send + Sync;

/// A service that records a span for each request. Created by [`HttpTraces`].
#[derive(Clone)]
pub struct HttpTraced<S> {
    inner: S,
    traces: HttpTraces,
}

impl HttpTraces {
    /// Creates a layer that records all requests. Spans are named after the request's method.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Creates the layer of an `App`, which leaves a request to an outer layer of the program. That one may exclude
    /// paths, or distrust the headers.
    #[doc(hidden)]
    #[must_use]
    pub fn unless_traced() -> Self {
        Self { skips_traced: true, ..Self::default() }
    }

    /// Sets how to find the route of a request, such as `/orders/{id}`, which then becomes part of
    /// the span's name.
    ///
    /// In axum, the route is the
    /// [`MatchedPath`](https://docs.rs/axum/latest/axum/extract/struct.MatchedPath.html). It is
    /// available to layers of the router that defines the route:
    ///
    /// ```
    /// use umbel::http::axum::{Router, extract::MatchedPath};
    /// use umbel::telemetry::HttpTraces;
    ///
    /// let layer = HttpTraces::new()
    ///     .route(|found| found.get::<MatchedPath>().map(|path| path.as_str().to_owned()));
    /// let router: Router = Router::new().layer(layer);
    /// ```
    #[must_use]
    pub fn route(
        mut self,
        route: impl Fn(&Extensions) -> Option<String> + Send + Sync + 'static,
    ) -> Self {
        self.route = Some(Arc::new(route));
        self
    }

    /// Excludes requests to these exact paths, for example health checks. They have no span. Each call adds paths.
    #[must_use]
    pub fn except<P: Into<String>>(mut self, paths: impl IntoIterator<Item = P>) -> Self {
        let added = paths.into_iter().map(Into::into);
        self.except = self.except.iter().cloned().chain(added).collect();
        self
    }

    /// Ignores the trace headers of requests, so that each request starts a new trace. Use it if
    /// callers are not trusted.
    ///
    /// Otherwise callers can have their requests recorded regardless of the configured
    /// [fraction](crate::TelemetryBuilder::sample), and can add spans to traces of others.
    #[must_use]
    pub fn of_strangers(mut self) -> Self {
        self.is_untrusted = true;
        self
    }

    fn span<B>(&self, request: &Request<B>) -> Span {
        let path = request.uri().path();
        let is_skipped = self.skips_traced && request.extensions().get::<Traced>().is_some();
        if is_skipped || self.except.iter().any(|except| except == path) {
            return Span::none();
        }
        let known = known(request.method());
        let span = tracing::info_span!(
            target: "umbel::http",
            "request",
            otel.name = Empty,
            otel.kind = "server",
            http.request.method = known.unwrap_or("_OTHER"),
            http.request.method_original = Empty,
            http.route = Empty,
            url.scheme = self.scheme(request),
            url.path = &path[..path.floor_char_boundary(PATH_BYTES_MAX)],
            network.protocol.version = version(request.version()),
            http.response.status_code = Empty,
            error.type = Empty,
            otel.status_code = Empty,
        );
        if span.is_disabled() {
            return span;
        }
        if known.is_none() {
            let original = request.method().as_str();
            let shown = &original[..original.floor_char_boundary(METHOD_BYTES_MAX)];
            span.record("http.request.method_original", shown);
        }
        let context = extract(request.headers()).filter(|_| !self.is_untrusted);
        if let Some(context) = context {
            bridge::continue_trace(&span, &context);
        }
        let method = known.unwrap_or("HTTP");
        let route = self.route.as_ref().and_then(|route| route(request.extensions()));
        match route {
            None => span.record("otel.name", method),
            Some(route) => span
                .record("http.route", route.as_str())
                .record("otel.name", format!("{method} {route}")),
        };
        span
    }

    /// Returns the scheme that the client used. A proxy that terminates TLS reports it in a header.
    fn scheme<B>(&self, request: &Request<B>) -> &'static str {
        let forwarded = request.headers().get("x-forwarded-proto").filter(|_| !self.is_untrusted);
        let forwarded = forwarded.and_then(|value| value.to_str().ok()?.split(',').next());
        let known = |scheme: &str| {
            ["http", "https"].into_iter().find(|known| scheme.trim().eq_ignore_ascii_case(known))
        };
        forwarded.and_then(known).or(request.uri().scheme_str().and_then(known)).unwrap_or("http")
    }
}

fn version(version: Version) -> &'static str {
    match version {
        Version::HTTP_09 => "0.9",
        Version::HTTP_10 => "1.0",
        Version::HTTP_2 => "2",
        Version::HTTP_3 => "3",
        _ => "1.1",
    }
}

/// Returns the method if it is one of OpenTelemetry's conventions. Clients can send any other.
fn known(method: &Method) -> Option<&'static str> {
    Some(match *method {
        Method::CONNECT => "CONNECT",
        Method::DELETE => "DELETE",
        Method::GET => "GET",
        Method::HEAD => "HEAD",
        Method::OPTIONS => "OPTIONS",
        Method::PATCH => "PATCH",
        Method::POST => "POST",
        Method::PUT => "PUT",
        Method::TRACE => "TRACE",
        _ => return None,
    })
}

impl<S> Layer<S> for HttpTraces {
    type Service = HttpTraced<S>;

    fn layer(&self, inner: S) -> HttpTraced<S> {
        HttpTraced { inner, traces: self.clone() }
    }
}

impl<S, B, R> Service<Request<B>> for HttpTraced<S>
where
    S: Service<Request<B>, Response = Response<R>>,
{
    type Response = Response<R>;
    type Error = S::Error;
    type Future = HttpTracedFuture<S::Future>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, mut request: Request<B>) -> Self::Future {
        let span = self.traces.span(&request);
        if !self.traces.skips_traced {
            request.extensions_mut().insert(Traced);
        }
        let answer = span.in_scope(|| self.inner.call(request));
        HttpTracedFuture { answer, span }
    }
}

pin_project! {
    /// The future of a response. Runs in the span of its request.
    pub struct HttpTracedFuture<F> {
        #[pin]
        answer: F,
        span: Span,
    }
}

impl<F, R, E> Future for HttpTracedFuture<F>
where
    F: Future<Output = Result<Response<R>, E>>,
{
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<F::Output> {
        let this = self.project();
        let answer = ready!(this.span.in_scope(|| this.answer.poll(cx)));
        // The span ends here, even if the future is kept alive.
        let span = std::mem::replace(this.span, Span::none());
        match &answer {
            Ok(answer) => {
                let status = answer.status();
                // An unsigned integer would be exported as a string.
                span.record("http.response.status_code", i64::from(status.as_u16()));
                if status.is_server_error() {
                    span.record("error.type", status.as_str());
                    span.record("otel.status_code", "ERROR");
                }
            }
            Err(_) => {
                span.record("error.type", "_OTHER");
                span.record("otel.status_code", "ERROR");
            }
        }
        Poll::Ready(answer)
    }
}

impl fmt::Debug for HttpTraces {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("HttpTraces")
            .field("except", &self.except)
            .field("is_untrusted", &self.is_untrusted)
            .finish_non_exhaustive()
    }
}

impl<S: fmt::Debug> fmt::Debug for HttpTraced<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("HttpTraced").field(&self.inner).finish()
    }
}

impl<F> fmt::Debug for HttpTracedFuture<F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("HttpTracedFuture")
    }
}
