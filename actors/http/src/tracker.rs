use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use axum::Error;
use axum::body::{Body, Bytes, HttpBody};
use axum::http::{Method, StatusCode, Uri};
use hyper::body::{Frame, SizeHint};
use metrics::{Gauge, SharedString};
use tokio::time::Instant;

use crate::phase::Phases;
use crate::routes::Generation;

/// Tracks one request until its response has been passed on to the connection, or until its handler
/// is dropped. Dropping it records the metrics and the log entry of the request.
pub(crate) struct RequestTracker {
    /// The prefix of the router, or the server's own path.
    prefix: SharedString,
    method: Method,
    uri: Uri,
    begun: Instant,
    in_progress: Gauge,
    /// `None` until there is a response.
    pub(crate) status: Option<StatusCode>,
    phases: Arc<Phases>,
    /// Keeps the router in use until the response is finished.
    generation: Option<Arc<Generation>>,
}

impl RequestTracker {
    pub(crate) fn start(
        prefix: SharedString,
        (method, uri): (Method, Uri),
        generation: Option<Arc<Generation>>,
        phases: Arc<Phases>,
    ) -> Self {
        phases.begin();
        let in_progress =
            metrics::gauge!("umbel_http_requests_under_way", "prefix" => prefix.clone());
        in_progress.increment(1.0);
        let begun = Instant::now();
        Self { prefix, method, uri, begun, in_progress, status: None, phases, generation }
    }

    /// Returns the method as a label. Clients can send any method, so only the known ones become
    /// labels.
    fn method(&self) -> &'static str {
        match self.method {
            Method::GET => "GET",
            Method::HEAD => "HEAD",
            Method::POST => "POST",
            Method::PUT => "PUT",
            Method::PATCH => "PATCH",
            Method::DELETE => "DELETE",
            Method::OPTIONS => "OPTIONS",
            _ => "other",
        }
    }
}

impl Drop for RequestTracker {
    fn drop(&mut self) {
        let status = match self.status.map(|status| status.as_u16() / 100) {
            Some(1) => "1xx",
            Some(2) => "2xx",
            Some(3) => "3xx",
            Some(4) => "4xx",
            Some(5) => "5xx",
            Some(_) => "other",
            None => "gone",
        };
        let took = self.begun.elapsed();
        self.in_progress.decrement(1.0);
        metrics::histogram!(
            "umbel_http_request_seconds", "prefix" => self.prefix.clone(), "method" => self.method()
        )
        .record(took);
        metrics::counter!(
            "umbel_http_requests_total",
            "prefix" => self.prefix.clone(), "method" => self.method(), "status" => status
        )
        .increment(1);
        // Without the query, which may contain secrets.
        tracing::debug!(
            method = %self.method, path = self.uri.path(), status = self.status.map(|it| it.as_u16()),
            ?took, "request"
        );
        self.phases.end();
    }
}

/// The body of a response, with the tracker of its request.
pub(crate) struct TrackedBody {
    // Dropped first, because it may own parts of the router.
    body: Body,
    /// `None` after [`detach`](Self::detach).
    tracker: Option<RequestTracker>,
}

impl TrackedBody {
    pub(crate) fn new(body: Body, tracker: RequestTracker) -> Self {
        Self { body, tracker: Some(tracker) }
    }

    /// Takes the content and the tracker, and leaves a body that stays pending.
    pub(crate) fn detach(&mut self) -> Self {
        if let Some(tracker) = &mut self.tracker {
            // The original is a part of hyper's read buffer, and would keep all of it.
            tracker.uri = tracker.uri.path().parse().unwrap_or_default();
        }
        let body = Body::from_stream(futures_util::stream::pending::<Result<Bytes, Error>>());
        std::mem::replace(self, Self { body, tracker: None })
    }

    /// Returns the router that has answered.
    pub(crate) fn generation(&self) -> Option<Arc<Generation>> {
        self.tracker.as_ref()?.generation.clone()
    }

    /// Discards the content.
    pub(crate) fn clear(&mut self) {
        self.body = Body::empty();
    }
}

impl HttpBody for TrackedBody {
    type Data = Bytes;
    type Error = Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Error>>> {
        Pin::new(&mut self.body).poll_frame(context)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
