//! The traces of the nodes' programs, without a collector.

use tracing_subscriber::registry::{LookupSpan, Registry};
use umbel::actors::tracing::{Span, info_span};
use umbel::actors::{TraceContext, TraceContextError, Traces};

/// A `traceparent` and its `tracestate`.
pub(crate) type Trace = (String, String);

/// A tracer that keeps each context unchanged in its span.
pub(crate) struct SpanTraces;

impl Traces for SpanTraces {
    fn current(&self) -> Option<TraceContext> {
        Span::current().with_subscriber(|(id, dispatch)| {
            let span = dispatch.downcast_ref::<Registry>()?.span(id)?;
            span.scope().find_map(|it| it.extensions().get().cloned())
        })?
    }

    fn go_on(&self, span: &Span, with: &TraceContext) {
        span.with_subscriber(|(id, dispatch)| {
            dispatch.downcast_ref::<Registry>()?.span(id)?.extensions_mut().replace(with.clone())
        });
    }
}

/// Returns the trace of the running code.
pub(crate) fn current_trace() -> Option<Trace> {
    SpanTraces.current().map(|it| (it.to_string(), it.state().to_owned()))
}

/// Returns a span that continues this trace, or has none.
pub(crate) fn span_in(trace: Option<&Trace>) -> Result<Span, TraceContextError> {
    let span = info_span!("send");
    if let Some((parent, state)) = trace {
        SpanTraces.go_on(&span, &parent.parse::<TraceContext>()?.with_state(state)?);
    }
    Ok(span)
}
