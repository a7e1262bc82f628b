//! Middleware around calls.

mod breaker;
mod bulkhead;
mod cache;
mod fallback;
mod logging;
mod metering;
mod rate_limit;

use crate::call::{Call, CallContext};
use crate::error::CallError;
use crate::payload::Payload;

pub use self::breaker::{BreakerChange, BreakerOptions, BreakerState, CircuitBreaker};
pub use self::bulkhead::Bulkhead;
pub use self::cache::{Cache, CacheOptions};
pub use self::fallback::Fallback;
pub use self::logging::Logging;
pub use self::metering::Metering;
pub use self::rate_limit::RateLimit;

/// The built-in middleware that rejects calls only for a while.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Limiter {
    /// A [`CircuitBreaker`].
    CircuitBreaker,
    /// A [`Bulkhead`].
    Bulkhead,
    /// A [`RateLimit`].
    RateLimit,
}

impl Limiter {
    /// Returns the limiter that has this name in [`CallError::Rejected`].
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        [Self::CircuitBreaker, Self::Bulkhead, Self::RateLimit]
            .into_iter()
            .find(|it| it.name() == name)
    }

    fn name(self) -> &'static str {
        match self {
            Self::CircuitBreaker => "circuit breaker",
            Self::Bulkhead => "bulkhead",
            Self::RateLimit => "rate limit",
        }
    }
}

/// How a call continues after a middleware.
#[derive(Debug)]
pub enum Flow {
    /// Continues with the next middleware, or with the method.
    Continue,
    /// Ends here with this answer.
    Answer(Payload),
}

/// Runs code before and after each call, in a [`Chain`](crate::Chain).
///
/// `before` runs in the order in which middleware was added, `after` and `on_error` run in the
/// reverse order. If `before` fails or answers the call, neither `after` nor `on_error` of the same
/// middleware runs for that call. If the caller drops a call, none of them runs any more.
///
/// ```
/// use umbel::services::{Call, CallError, Flow, Middleware};
///
/// /// Accepts only calls with a token.
/// struct Door;
///
/// impl Middleware for Door {
///     async fn before(&self, call: &mut Call) -> Result<Flow, CallError> {
///         if call.context.headers.contains_key("token") {
///             return Ok(Flow::Continue);
///         }
///         let (by, why) = ("door".to_owned(), "there is no token".to_owned());
///         Err(CallError::Rejected { by, why, again_after: None })
///     }
/// }
/// # let _ = Door;
/// ```
pub trait Middleware: Send + Sync + 'static {
    /// Called before the call continues. It may change, refuse or answer the call.
    ///
    /// # Errors
    /// An error ends the call, and is its outcome.
    fn before(&self, call: &mut Call) -> impl Future<Output = Result<Flow, CallError>> + Send {
        let _ = call;
        async { Ok(Flow::Continue) }
    }

    /// Called after the call was answered. Returns the answer for the middleware outside this one.
    ///
    /// # Errors
    /// An error replaces the answer.
    fn after(
        &self,
        context: &CallContext,
        answer: Payload,
    ) -> impl Future<Output = Result<Payload, CallError>> + Send {
        let _ = context;
        async { Ok(answer) }
    }

    /// Called after the call failed. Returns an answer to replace the error.
    ///
    /// # Errors
    /// Returns the same error, or another one that replaces it.
    fn on_error(
        &self,
        context: &CallContext,
        why: CallError,
    ) -> impl Future<Output = Result<Payload, CallError>> + Send {
        let _ = context;
        async { Err(why) }
    }
}
