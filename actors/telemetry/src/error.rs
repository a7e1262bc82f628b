//! Errors of starting and stopping telemetry.

use std::time::Duration;

use thiserror::Error;
use umbel_derive::DebugAsDisplay;

/// Error returned when telemetry cannot be started. Nothing keeps running.
#[derive(DebugAsDisplay, Error)]
#[non_exhaustive]
pub enum TelemetryError {
    /// The endpoint in the environment is not a URL. Other invalid variables are ignored with a
    /// warning.
    #[error("{name}: expected {expected}")]
    Variable {
        /// The name of the variable.
        name: &'static str,
        /// The expected value.
        expected: &'static str,
    },
    /// The endpoint passed to [`TelemetryBuilder::endpoint`](crate::TelemetryBuilder::endpoint) is
    /// not a URL.
    #[error("the endpoint is not a URL: write it like http://127.0.0.1:4318")]
    Endpoint,
    /// The fraction of traces to record is not from 0 to 1.
    #[error("the fraction of traces to record is {0}: use a number from 0 to 1")]
    Ratio(f64),
    /// The exporter could not be created: the operating system refused a thread, or the TLS
    /// certificates cannot be read.
    #[error("the span exporter could not be created: {why}")]
    Exporter {
        /// The reason.
        why: String,
    },
    /// The process already has a global subscriber. Call
    /// [`TelemetryBuilder::start`](crate::TelemetryBuilder::start) instead, and add
    /// [`Telemetry::layer`](crate::Telemetry::layer) to that subscriber.
    #[error("the process already has a tracing subscriber: add the telemetry layer to it")]
    Subscriber,
}

/// Error returned when not all spans were exported before telemetry stopped.
#[derive(Clone, DebugAsDisplay, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum ShutdownError {
    /// The collector was too slow. The remaining spans are lost.
    #[error("the last spans were not sent within {within:?}")]
    TimedOut {
        /// The timeout.
        within: Duration,
    },
    /// The collector did not accept the last spans.
    #[error("the collector did not accept the last {spans} spans")]
    Lost {
        /// The number of spans.
        spans: u64,
    },
    /// The spans were not sent for another reason.
    #[error("the last spans were not sent: {why}")]
    Failed {
        /// The reason.
        why: String,
    },
}
