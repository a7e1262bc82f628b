//! The chain of middleware and layers that a call passes through.

use std::any::TypeId;
use std::fmt;
use std::sync::Arc;
use std::task::{Context as Cx, Poll};

use futures_util::future::BoxFuture;
use futures_util::{FutureExt, TryFutureExt};
use parking_lot::Mutex;
use tower::{Layer, ServiceExt};

use crate::call::Call;
use crate::error::CallError;
use crate::middleware::{
    Cache, CircuitBreaker, Fallback, Flow, Logging, Metering, Middleware, RateLimit,
};
use crate::payload::Payload;
use crate::service::Outcome;

/// A step of a chain: executes a call, or passes it to the next step.
pub(crate) trait Link: Send + Sync {
    fn call(&self, call: Call) -> BoxFuture<'_, Outcome>;

    /// Returns whether calls meet a guard behind this link. Only the innermost link is asked.
    fn guarding(&self) -> Guarding {
        Guarding::Open
    }
}

/// Whether calls meet a *guard*: a middleware or layer of the program's own, which may deny them or add credentials.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Guarding {
    Open,
    Guarded,
    /// No instance of the service is known.
    Unknown,
}

/// The middleware that calls pass through: [`Middleware`] and [`tower`] layers. The first one added
/// is the outermost, except that a [cache](Chain::cache) runs inside all middleware of the program's own.
///
/// Cheap to clone. Clones share their middleware: for example, two services with the same chain
/// share one rate limit.
///
/// ```
/// use std::time::Duration;
/// use umbel::services::{Bulkhead, Chain, Logging, RateLimit, tower};
///
/// let chain = Chain::new()
///     .with(Logging::new())
///     .with(RateLimit::per_second(100).burst(200))
///     .bulkhead(Bulkhead { concurrent_max: 25, ..Bulkhead::default() })
///     .layer(tower::limit::GlobalConcurrencyLimitLayer::new(50));
/// assert_eq!(chain.len(), 4);
/// ```
#[derive(Clone, Default)]
pub struct Chain {
    steps: Vec<Step>,
    pub(crate) breakers: Vec<CircuitBreaker>,
}

#[derive(Clone)]
enum Step {
    /// A guard, as [`Guarding`] defines it.
    Guard(Maker),
    Cache(Cache),
    /// Any other middleware of this crate.
    Builtin(Maker),
}

type Maker = Arc<dyn Fn(Arc<dyn Link>) -> Arc<dyn Link> + Send + Sync>;

impl Chain {
    /// Creates a chain without middleware.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds a middleware inside the ones added before.
    #[must_use]
    pub fn with<M: Middleware>(self, middleware: M) -> Self {
        let middleware = Arc::new(middleware);
        let maker: Maker =
            Arc::new(move |next| Arc::new(MiddlewareLink { middleware: middleware.clone(), next }));
        let is_builtin = is_builtin(TypeId::of::<M>());
        self.step(if is_builtin { Step::Builtin(maker) } else { Step::Guard(maker) })
    }

    /// Adds a [`tower`] layer inside the middleware added before.
    ///
    /// The service that the layer creates must be `Clone`, as in axum. Wrap a service that is not
    /// in a [`tower::buffer`](https://docs.rs/tower/latest/tower/buffer).
    ///
    /// A [`CallError`] passes through the layer unchanged. Any other error of the layer becomes
    /// [`CallError::Layer`].
    #[must_use]
    pub fn layer<L>(self, layer: L) -> Self
    where
        L: Layer<Next> + Send + Sync + 'static,
        L::Service: tower::Service<Call, Response = Payload> + Clone + Send + 'static,
        <L::Service as tower::Service<Call>>::Error: Into<tower::BoxError>,
        <L::Service as tower::Service<Call>>::Future: Send + 'static,
    {
        let maker: Maker =
            Arc::new(move |next| Arc::new(LayerLink(Mutex::new(layer.layer(Next(next))))));
        self.step(Step::Guard(maker))
    }

    /// Adds all middleware of `inner` inside the middleware added before.
    #[must_use]
    pub fn then(mut self, inner: &Self) -> Self {
        self.steps.extend(inner.steps.iter().cloned());
        self.breakers.extend(inner.breakers.iter().cloned());
        self
    }

    /// Returns the chain's circuit breakers, to read their states and events.
    #[must_use]
    pub fn circuit_breakers(&self) -> &[CircuitBreaker] {
        &self.breakers
    }

    /// Returns the number of middlewares and layers.
    #[must_use]
    pub fn len(&self) -> usize {
        self.steps.len()
    }

    /// Returns whether the chain is empty.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.steps.is_empty()
    }

    pub(crate) fn link(
        self,
        maker: impl Fn(Arc<dyn Link>) -> Arc<dyn Link> + Send + Sync + 'static,
    ) -> Self {
        self.step(Step::Builtin(Arc::new(maker)))
    }

    /// Adds a cache without the warning. A configuration has its own, which names the key.
    pub(crate) fn cache_unchecked(self, cache: Cache) -> Self {
        self.step(Step::Cache(cache))
    }

    fn step(mut self, step: Step) -> Self {
        self.steps.push(step);
        self
    }

    pub(crate) fn has_guard(&self) -> bool {
        self.steps.iter().any(|it| matches!(it, Step::Guard(_)))
    }

    /// Wraps the chain around `innermost`, which executes the calls.
    pub(crate) fn around(&self, innermost: Arc<dyn Link>) -> Arc<dyn Link> {
        let mut steps = Vec::from_iter(&self.steps);
        if let Some(last_guard) = steps.iter().rposition(|it| matches!(it, Step::Guard(_))) {
            // The sort is stable, so it only moves the caches behind that guard.
            steps[..=last_guard].sort_by_key(|it| matches!(it, Step::Cache(_)));
        }
        steps.into_iter().rev().fold(innermost.clone(), |next, step| match step {
            Step::Guard(maker) | Step::Builtin(maker) => maker(next),
            Step::Cache(cache) => cache.link(next, innermost.clone()),
        })
    }
}

/// Returns whether a type of middleware belongs to this crate, and so checks no access.
fn is_builtin(middleware: TypeId) -> bool {
    let builtin = [
        TypeId::of::<Fallback>(),
        TypeId::of::<Logging>(),
        TypeId::of::<Metering>(),
        TypeId::of::<RateLimit>(),
    ];
    builtin.contains(&middleware)
}

impl fmt::Debug for Chain {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Chain").field("len", &self.len()).finish()
    }
}

struct MiddlewareLink<M> {
    middleware: Arc<M>,
    next: Arc<dyn Link>,
}

impl<M: Middleware> Link for MiddlewareLink<M> {
    fn call(&self, mut call: Call) -> BoxFuture<'_, Outcome> {
        Box::pin(async move {
            if let Flow::Answer(answer) = self.middleware.before(&mut call).await? {
                return Ok(answer);
            }
            let context = call.context.clone();
            match self.next.call(call).await {
                Ok(answer) => self.middleware.after(&context, answer).await,
                Err(why) => self.middleware.on_error(&context, why).await,
            }
        })
    }
}

/// The rest of a chain, as the [`tower::Service`] that layers wrap. It is always ready.
#[derive(Clone)]
pub struct Next(Arc<dyn Link>);

impl tower::Service<Call> for Next {
    type Response = Payload;
    type Error = CallError;
    type Future = BoxFuture<'static, Result<Payload, CallError>>;

    fn poll_ready(&mut self, _: &mut Cx<'_>) -> Poll<Result<(), CallError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, call: Call) -> Self::Future {
        let next = self.0.clone();
        Box::pin(async move { next.call(call).await })
    }
}

impl fmt::Debug for Next {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Next")
    }
}

/// A [`tower`] layer's service. It is behind a lock because it need not be `Sync`; each call uses a
/// clone.
struct LayerLink<S>(Mutex<S>);

impl<S> Link for LayerLink<S>
where
    S: tower::Service<Call, Response = Payload> + Clone + Send + 'static,
    S::Error: Into<tower::BoxError>,
    S::Future: Send + 'static,
{
    fn call(&self, call: Call) -> BoxFuture<'_, Outcome> {
        let mut service = self.0.lock().clone();
        Box::pin(async move {
            service.ready().map(|ready| ready.map(drop).map_err(layer_error)).await?;
            service.call(call).map_err(layer_error).await
        })
    }
}

/// Converts a layer's error into a call's error.
fn layer_error(why: impl Into<tower::BoxError>) -> CallError {
    match why.into().downcast::<CallError>() {
        Ok(why) => *why,
        Err(why) => CallError::Layer { why: why.to_string() },
    }
}
