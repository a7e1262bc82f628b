//! The handle to the running exporter.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use opentelemetry::trace::TracerProvider;
use opentelemetry_sdk::trace::SdkTracerProvider;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout};
use tracing::Subscriber;
use tracing_subscriber::Layer;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::registry::LookupSpan;

use crate::bridge::OpenTelemetryTraces;
use crate::builder::TelemetryBuilder;
use crate::error::ShutdownError;
use crate::figures::{SpanCounter, TelemetryFigures};

/// Exports spans to an OpenTelemetry collector, as OTLP over HTTP.
///
/// Ending a span never blocks, whatever the state of the collector. The span goes into a queue, and
/// is dropped if the queue is full. One thread exports the queued spans.
///
/// Dropping this handle has no effect: spans are exported as long as the layer exists. Spans that
/// are still queued when the process exits are lost, so call [`Telemetry::shutdown`] first. If the
/// layer is dropped without a shutdown, as in tests, the SDK exports the queued spans on the thread
/// that drops it. This blocks for up to 5 s.
pub struct Telemetry {
    /// `None` if the environment turned telemetry off.
    pub(crate) provider: Option<SdkTracerProvider>,
    pub(crate) counter: Arc<SpanCounter>,
    pub(crate) spans: Targets,
}

impl Telemetry {
    /// Returns a builder for a program named `service`, which is the service name that the
    /// collector shows.
    pub fn builder(service: impl Into<String>) -> TelemetryBuilder {
        TelemetryBuilder::new(service.into())
    }

    /// Returns the layer that records spans, to be added to the [`tracing`] subscriber of the
    /// process. It has its own filter, [`TelemetryBuilder::spans`], independent of other layers.
    ///
    /// An unsigned integer field (`u64`, `usize`) of a span is exported as a string, which the
    /// collector cannot compare as a number. Record an `i64` instead.
    #[must_use]
    pub fn layer<S>(&self) -> impl Layer<S> + Send + Sync + use<S>
    where
        S: Subscriber + for<'a> LookupSpan<'a> + Send + Sync,
    {
        self.provider.as_ref().map(|provider| {
            tracing_opentelemetry::layer()
                .with_tracer(provider.tracer("umbel"))
                .with_location(false)
                .with_threads(false)
                .with_tracked_inactivity(false)
                .with_filter(self.spans.clone())
        })
    }

    /// Returns the connection between a system's messages and these traces. Pass it to
    /// [`SystemBuilder::traces`](umbel_actors::SystemBuilder::traces).
    #[must_use]
    pub fn traces(&self) -> OpenTelemetryTraces {
        OpenTelemetryTraces::new()
    }

    /// Returns whether spans are exported. `false` if the environment turned telemetry off.
    #[must_use]
    pub fn is_on(&self) -> bool {
        self.provider.is_some()
    }

    /// Returns the numbers of exported and lost spans so far.
    #[must_use]
    pub fn figures(&self) -> TelemetryFigures {
        self.counter.figures()
    }

    /// Exports the queued spans and stops the exporter. Returns after `within` at the latest.
    ///
    /// # Errors
    /// Returns a [`ShutdownError`] if the last spans are lost, or may be.
    pub async fn shutdown(self, within: Duration) -> Result<(), ShutdownError> {
        let Some(provider) = self.provider else { return Ok(()) };
        let (begun, failed) = (Instant::now(), self.counter.figures().failed);
        let (sender, stopped) = oneshot::channel();
        // A thread instead of a blocking task: a runtime that shuts down would wait for the task.
        let thread = std::thread::Builder::new().name("umbel-telemetry".into()).spawn(move || {
            let _ = sender.send(provider.shutdown_with_timeout(within));
        });
        thread.map_err(|why| ShutdownError::Failed { why: why.to_string() })?;
        let Ok(stopped) = timeout(within, stopped).await else {
            return Err(ShutdownError::TimedOut { within });
        };
        match stopped {
            Ok(Ok(())) => match self.counter.figures().failed - failed {
                0 => Ok(()),
                spans => Err(ShutdownError::Lost { spans }),
            },
            // The provider has the same deadline, and may report it first.
            Ok(Err(_)) if begun.elapsed() >= within => Err(ShutdownError::TimedOut { within }),
            Ok(Err(why)) => Err(ShutdownError::Failed { why: why.to_string() }),
            Err(_) => Err(ShutdownError::Failed { why: "the exporter's thread panicked".into() }),
        }
    }
}

impl fmt::Debug for Telemetry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Telemetry")
            .field("is_on", &self.is_on())
            .field("figures", &self.figures())
            .finish_non_exhaustive()
    }
}
