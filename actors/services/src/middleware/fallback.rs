use std::fmt;
use std::sync::Arc;

use super::Middleware;
use crate::call::CallContext;
use crate::error::CallError;
use crate::payload::Payload;

/// Replaces errors by another answer, for calls where a poor answer is better than none. The
/// counter `umbel_service_fallbacks_total` counts these answers by `service`.
///
/// ```
/// use umbel::services::{Chain, Fallback, Payload};
///
/// let prices = Chain::new().with(Fallback::new(|context, why| {
///     (context.method == "price" && why.is_the_services()).then(|| Payload::new(999_u64))
/// }));
/// # let _ = prices;
/// ```
#[derive(Clone)]
pub struct Fallback(Arc<Answering>);

type Answering = dyn Fn(&CallContext, &CallError) -> Option<Payload> + Send + Sync;

impl Fallback {
    /// Creates a fallback from a function that returns an answer for an error, or `None` to keep
    /// the error.
    pub fn new(
        answer: impl Fn(&CallContext, &CallError) -> Option<Payload> + Send + Sync + 'static,
    ) -> Self {
        Self(Arc::new(answer))
    }

    /// Creates a fallback that answers calls of `method` with `value`, if [the service
    /// failed](CallError::is_the_services) or another middleware refused the call.
    pub fn value(method: impl Into<String>, value: serde_json::Value) -> Self {
        let method = method.into();
        Self::new(move |context, why| {
            let is_refused = matches!(why, CallError::Rejected { .. });
            let applies = is_refused || why.is_the_services();
            (applies && context.method == method).then(|| Payload::json(value.clone()))
        })
    }
}

impl Middleware for Fallback {
    async fn on_error(&self, context: &CallContext, why: CallError) -> Result<Payload, CallError> {
        let answer = (self.0)(context, &why).ok_or(why)?;
        let service = context.service.to_string();
        metrics::counter!("umbel_service_fallbacks_total", "service" => service).increment(1);
        Ok(answer)
    }
}

impl fmt::Debug for Fallback {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Fallback")
    }
}
