//! The deadline of a request, which its route can change.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use axum::http::{Extensions, Request};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};
use tower::{Layer, Service};

/// The moment at which the server gives up a request, by [`HttpOptions::deadline`](crate::HttpOptions::deadline)
/// or a [`RouteDeadline`].
///
/// Each request has it as an extension. A handler with longer work can begin a streamed response before it.
#[derive(Clone, Copy, Debug)]
pub struct Deadline {
    since: Instant,
    within: Duration,
}

impl Deadline {
    /// Returns the time until the deadline.
    pub fn remaining(self) -> Duration {
        self.within.saturating_sub(self.since.elapsed())
    }
}

/// A layer that gives routes a longer or shorter deadline than that of their
/// [`HttpServer`](crate::HttpServer). Of several layers, the one nearest to the handler counts.
///
/// ```
/// use std::time::Duration;
///
/// use umbel::http::RouteDeadline;
/// use umbel::http::axum::{Router, routing::post};
///
/// let import = post(async || "done").layer(RouteDeadline::new(Duration::from_secs(600)));
/// let router: Router = Router::new().route("/import", import);
/// ```
#[derive(Clone, Copy, Debug)]
pub struct RouteDeadline<S = ()> {
    within: Duration,
    /// The wrapped service, once the layer is applied.
    inner: S,
}

impl RouteDeadline {
    /// Creates the layer. The time counts from the arrival of a request's headers.
    #[must_use]
    pub fn new(within: Duration) -> Self {
        Self { within, inner: () }
    }
}

impl<S> Layer<S> for RouteDeadline {
    type Service = RouteDeadline<S>;

    fn layer(&self, inner: S) -> RouteDeadline<S> {
        RouteDeadline { within: self.within, inner }
    }
}

impl<S: Service<Request<B>>, B> Service<Request<B>> for RouteDeadline<S> {
    type Response = S::Response;
    type Error = S::Error;
    type Future = S::Future;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, mut request: Request<B>) -> S::Future {
        if let Some(timer) = request.extensions().get::<Arc<RequestTimer>>() {
            let deadline = timer.change(self.within);
            request.extensions_mut().insert(deadline);
        }
        self.inner.call(request)
    }
}

/// The deadline that is in force for one request.
pub(crate) struct RequestTimer {
    deadline: Mutex<Deadline>,
    changed: Notify,
}

impl RequestTimer {
    /// Starts a timer, and adds it and its [`Deadline`] to a request's extensions.
    pub(crate) fn start(within: Duration, extensions: &mut Extensions) -> Arc<Self> {
        let deadline = Deadline { since: Instant::now(), within };
        let timer = Arc::new(Self { deadline: Mutex::new(deadline), changed: Notify::new() });
        extensions.insert(deadline);
        extensions.insert(timer.clone());
        timer
    }

    fn change(&self, within: Duration) -> Deadline {
        let mut deadline = self.deadline.lock();
        deadline.within = within;
        self.changed.notify_waiters();
        *deadline
    }

    /// Runs `work` until `grace` after the deadline. The error is the deadline's duration.
    pub(crate) async fn limit<T>(
        &self,
        grace: Duration,
        work: Pin<&mut impl Future<Output = T>>,
    ) -> Result<T, Duration> {
        let expired = async {
            loop {
                let changed = self.changed.notified();
                let deadline = *self.deadline.lock();
                let end = Deadline { within: deadline.within.saturating_add(grace), ..deadline };
                if timeout(end.remaining(), changed).await.is_err() {
                    return deadline.within;
                }
            }
        };
        tokio::select! {
            biased;
            outcome = work => Ok(outcome),
            // The timer must also fire if `work` has used up the task's budget.
            within = tokio::task::unconstrained(expired) => Err(within),
        }
    }
}
