//! Spans of calls, named by OpenTelemetry's conventions for remote procedure calls.
//!
//! Numbers are recorded as `i64`, the only integer type of OpenTelemetry. `tracing-opentelemetry`
//! writes other integers as text.
//!
//! The spans have level debug and the target `umbel::service`. If they are disabled, they cost a
//! call only the check of a flag.

use parking_lot::Mutex;
use tracing::field::{Empty, display};
use tracing::{Span, debug_span};

use crate::call::CallContext;
use crate::service::Outcome;

/// Creates the span of a whole call at its caller. It covers the middleware and all attempts.
pub(crate) fn call(context: &CallContext) -> Span {
    let CallContext { service, method, id, .. } = context;
    debug_span!(
        target: "umbel::service",
        "call",
        otel.name = %format_args!("{service}/{method}"),
        otel.kind = "client",
        rpc.system = "umbel",
        rpc.service = %service,
        rpc.method = %method,
        umbel.request = %id,
        umbel.attempt = Empty,
        server.address = Empty,
        error.type = Empty,
        otel.status_code = Empty,
        otel.status_description = Empty,
    )
}

/// Records the last attempt of a call in the current span, with its number and node. It does so
/// when dropped, however the call ends: a span field can be recorded only once.
pub(crate) struct AttemptRecorder(Option<Box<LastAttempt>>);

struct LastAttempt {
    span: Span,
    last: Mutex<Option<(u32, Option<String>)>>,
}

impl AttemptRecorder {
    pub(crate) fn new() -> Self {
        let is_enabled = tracing::enabled!(target: "umbel::service", tracing::Level::DEBUG);
        let last_attempt = || LastAttempt { span: Span::current(), last: Mutex::new(None) };
        Self(is_enabled.then(|| Box::new(last_attempt())))
    }

    /// Notes that attempt `attempt` was sent to `node`, or was answered from there. `None` is this
    /// node.
    pub(crate) fn record(&self, attempt: u32, node: Option<&str>) {
        if let Some(last_attempt) = &self.0 {
            *last_attempt.last.lock() = Some((attempt, node.map(str::to_owned)));
        }
    }
}

impl Drop for LastAttempt {
    fn drop(&mut self) {
        let Some((attempt, node)) = self.last.get_mut().take() else { return };
        self.span.record("umbel.attempt", i64::from(attempt));
        if let Some(node) = node {
            self.span.record("server.address", node);
        }
    }
}

/// Creates the span of a request's execution. It is a child of the span in which the request's
/// message was handled. Because of the span between them, tracing backends that pair a client span
/// with its direct child do not pair the call with its execution.
///
/// A request that is refused before a worker takes it has no such span, and neither has a batch as
/// a whole.
pub(crate) fn execution(context: &CallContext, message: &Span) -> Span {
    let CallContext { service, method, id, attempt, begun, .. } = context;
    let span = debug_span!(
        target: "umbel::service",
        parent: message,
        "execute",
        otel.name = %format_args!("{service}/{method}"),
        otel.kind = "server",
        rpc.system = "umbel",
        rpc.service = %service,
        rpc.method = %method,
        umbel.request = %id,
        umbel.attempt = i64::from(*attempt),
        umbel.waited_us = begun.elapsed().as_micros() as i64,
        error.type = Empty,
        otel.status_code = Empty,
        otel.status_description = Empty,
    );
    if span.is_disabled() { message.clone() } else { span }
}

/// Records the outcome of a call at its caller. Every call without an answer is an error.
pub(crate) fn call_ended(span: &Span, outcome: &Outcome) {
    record_outcome(span, outcome, true);
}

/// Records the outcome of an execution. It is an error only if the service failed, not if the
/// request was invalid.
pub(crate) fn execution_ended(span: &Span, outcome: &Outcome) {
    record_outcome(span, outcome, outcome.as_ref().is_err_and(|why| why.is_the_services()));
}

/// Records that the caller stopped waiting for the request.
pub(crate) fn abandoned(span: &Span) {
    span.record("error.type", "cancelled");
}

fn record_outcome(span: &Span, outcome: &Outcome, is_error: bool) {
    let Err(why) = outcome else { return };
    if span.is_disabled() {
        return;
    }
    span.record("error.type", why.kind());
    if is_error {
        span.record("otel.status_code", "ERROR");
        span.record("otel.status_description", display(why));
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tracing::span::{Id, Record};
    use tracing_subscriber::layer::{Context, SubscriberExt};
    use tracing_subscriber::{Layer, Registry};

    use super::*;

    /// The values that were recorded after a span was created.
    #[derive(Clone, Default)]
    struct Recorded(Arc<Mutex<Vec<String>>>);

    impl<S: tracing::Subscriber> Layer<S> for Recorded {
        fn on_record(&self, _: &Id, values: &Record<'_>, _: Context<'_, S>) {
            self.0.lock().push(format!("{values:?}"));
        }
    }

    fn recorded(attempts: &[(u32, Option<&str>)]) -> String {
        let recorded = Recorded::default();
        tracing::subscriber::with_default(Registry::default().with(recorded.clone()), || {
            let fields = debug_span!(
                target: "umbel::service", "call", umbel.attempt = Empty, server.address = Empty
            );
            fields.in_scope(|| {
                let recorder = AttemptRecorder::new();
                for (attempt, node) in attempts {
                    recorder.record(*attempt, *node);
                }
            });
        });
        let recorded = recorded.0.lock();
        recorded.join(" ")
    }

    #[test]
    fn only_the_last_attempt_is_recorded() {
        let fields = recorded(&[(1, None), (2, Some("b")), (3, Some("c"))]);
        assert!(fields.contains('3') && fields.contains('c'), "{fields}");
        assert_eq!(fields.matches("umbel.attempt").count(), 1, "{fields}");
        assert_eq!(fields.matches("server.address").count(), 1, "{fields}");
    }

    #[test]
    fn a_last_attempt_on_this_node_records_no_server_address() {
        let fields = recorded(&[(1, Some("b")), (2, None)]);
        assert!(fields.contains("umbel.attempt") && !fields.contains("server.address"), "{fields}");
        assert_eq!(recorded(&[]), "");
    }
}
