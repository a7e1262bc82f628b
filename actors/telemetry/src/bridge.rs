//! Conversion between the trace contexts of actors and those of OpenTelemetry.

use opentelemetry::Context;
use opentelemetry::trace::{SpanContext, SpanId, TraceContextExt, TraceFlags, TraceId, TraceState};
use tracing::Span;
use tracing_opentelemetry::OpenTelemetrySpanExt;
use umbel_actors::{TraceContext, Traces};

/// Connects the messages of a [`System`](umbel_actors::System) with OpenTelemetry traces.
///
/// It needs a `tracing-opentelemetry` layer that activates contexts, which is the default.
/// [`Telemetry::layer`](crate::Telemetry::layer) is one. Any other layer should exclude the target
/// `ractor`, whose spans last as long as their actors.
///
/// ```
/// # use umbel::tokio;
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() {
/// use umbel::telemetry::OpenTelemetryTraces;
/// use umbel::System;
///
/// let system = System::builder("shop").traces(OpenTelemetryTraces::new()).start();
/// # }
/// ```
#[derive(Clone, Copy, Debug, Default)]
pub struct OpenTelemetryTraces(());

impl OpenTelemetryTraces {
    /// Creates the connection. It has no state.
    #[must_use]
    pub fn new() -> Self {
        Self(())
    }
}

impl Traces for OpenTelemetryTraces {
    fn current(&self) -> Option<TraceContext> {
        current()
    }

    fn go_on(&self, span: &Span, with: &TraceContext) {
        continue_trace(span, with);
    }
}

/// Returns the context of the innermost span on this thread that is recorded by OpenTelemetry.
pub(crate) fn current() -> Option<TraceContext> {
    Context::map_current(|context| {
        context.has_active_span().then(|| from_otel(context.span().span_context())).flatten()
    })
}

/// Makes a new span a child of `context`. Does nothing if the span is not recorded.
pub(crate) fn continue_trace(span: &Span, context: &TraceContext) {
    if !span.is_disabled() {
        let _ = span.set_parent(Context::new().with_remote_span_context(to_otel(context)));
    }
}

fn from_otel(context: &SpanContext) -> Option<TraceContext> {
    let trace = u128::from_be_bytes(context.trace_id().to_bytes());
    let span = u64::from_be_bytes(context.span_id().to_bytes());
    let plain = TraceContext::new(trace, span, context.trace_flags().to_u8()).ok()?;
    let state = context.trace_state();
    if *state == TraceState::NONE {
        return Some(plain);
    }
    // An invalid `tracestate` is omitted; the trace goes on without it.
    Some(plain.clone().with_state(&state.header()).unwrap_or(plain))
}

fn to_otel(context: &TraceContext) -> SpanContext {
    // OpenTelemetry refuses a whole `tracestate` for one key such as `a@b@c`, which W3C allows for
    // tolerance. Only the members that it refuses are omitted.
    let is_accepted = |member: &&str| member.parse::<TraceState>().is_ok();
    let state = match context.state() {
        "" => TraceState::NONE,
        state => {
            let members: Vec<_> = state.split(',').filter(is_accepted).collect();
            members.join(",").parse().unwrap_or(TraceState::NONE)
        }
    };
    SpanContext::new(
        TraceId::from_bytes(context.trace().to_be_bytes()),
        SpanId::from_bytes(context.span().to_be_bytes()),
        TraceFlags::new(context.flags()),
        true,
        state,
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_context_survives_conversion_to_opentelemetry_and_back() {
        for (flags, state) in [(0, ""), (1, "a=1"), (1, "b@c=d e,a=1")] {
            let context = TraceContext::new(1 << 100, 7, flags).unwrap().with_state(state).unwrap();
            assert_eq!(from_otel(&to_otel(&context)), Some(context));
        }
    }

    #[test]
    fn a_member_that_opentelemetry_refuses_costs_no_other_member() {
        let plain = TraceContext::new(1, 7, 1).unwrap();
        let context = plain.clone().with_state("b=2, a@b@c=1 ,,tenant@vendor=3").unwrap();
        let kept = from_otel(&to_otel(&context)).unwrap();
        assert_eq!(kept.state(), "b=2,tenant@vendor=3");
        let refused = plain.clone().with_state("a@b@c=1").unwrap();
        assert_eq!(from_otel(&to_otel(&refused)), Some(plain));
    }

    #[test]
    fn without_a_span_there_is_no_context() {
        assert_eq!(current(), None);
        assert_eq!(from_otel(&SpanContext::NONE), None);
    }
}
