//! Traces over HTTP, services, actors and nodes, sent to an OpenTelemetry collector.
//!
//! An `App` starts the export by its settings. A program without one begins with [`Telemetry`], and wraps its routes in
//! [`HttpTraces`]. [The overview](umbel_telemetry) has a whole example.

pub use umbel_telemetry::{
    ENDPOINT, HttpTraced, HttpTracedFuture, HttpTraces, OpenTelemetryTraces, ShutdownError,
    Telemetry, TelemetryBuilder, TelemetryError, TelemetryFigures, log_filter, tracing_subscriber,
};
