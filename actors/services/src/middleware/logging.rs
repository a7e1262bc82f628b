use super::Middleware;
use crate::call::CallContext;
use crate::error::CallError;
use crate::payload::Payload;

/// Logs each call with [`tracing`], target `umbel::service`: answered calls at level debug, failed
/// ones at level warn. Requests and answers are not logged, because they may be secret.
#[derive(Clone, Copy, Debug, Default)]
pub struct Logging(());

impl Logging {
    /// Creates the middleware.
    #[must_use]
    pub fn new() -> Self {
        Self(())
    }
}

impl Middleware for Logging {
    async fn after(&self, context: &CallContext, answer: Payload) -> Result<Payload, CallError> {
        let (CallContext { service, method, id, .. }, took) = (context, context.begun.elapsed());
        tracing::debug!(target: "umbel::service", %service, %method, %id, ?took, "answered");
        Ok(answer)
    }

    async fn on_error(&self, context: &CallContext, why: CallError) -> Result<Payload, CallError> {
        let (CallContext { service, method, id, .. }, took) = (context, context.begun.elapsed());
        tracing::warn!(target: "umbel::service", %service, %method, %id, ?took, %why, "failed");
        Err(why)
    }
}
