//! Traces over HTTP, services, actors and nodes, sent to an OpenTelemetry collector.
//!
//! This crate is separate so that programs without OpenTelemetry do not compile it. It connects
//! three independent parts: the spans of [`tracing`], the [`Traces`](umbel_actors::Traces) that
//! travel with messages, and the W3C Trace Context headers of HTTP requests.
//!
//! ```no_run
//! use std::time::Duration;
//!
//! use umbel::http::axum::Router;
//! use umbel::telemetry::{HttpTraces, Telemetry};
//! use umbel::System;
//!
//! # use umbel::tokio;
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let telemetry = Telemetry::builder("shop").attribute("umbel.node", "a").init()?;
//! let system = System::builder("shop").traces(telemetry.traces()).start();
//! let router: Router = Router::new().layer(HttpTraces::new());
//! // ... serve the router, call services from it ...
//! # drop((router, system));
//! telemetry.shutdown(Duration::from_secs(5)).await?;
//! # Ok(())
//! # }
//! ```
//!
//! An incoming HTTP request then has one trace that covers everything it causes:
//!
//! | span | kind | recorded by |
//! |---|---|---|
//! | `GET /orders/{id}` | server | [`HttpTraces`], a layer around the router |
//! | `catalog/price` | client | a call with `umbel-services`; its attempts are events in the span |
//! | `handle umbel.ServiceMessage` | internal | any actor that handles a message, on any node |
//! | `catalog/price` | server | the worker that handles the request; includes the time that it was queued |
//!
//! A message without a trace does not start one.
//!
//! # Overview
//! | start here | for |
//! |---|---|
//! | [`Telemetry`], [`TelemetryBuilder`] | exporting spans: the collector, sampling, queue limits, environment variables |
//! | [`OpenTelemetryTraces`] | the traces of a [`System`](umbel_actors::System) |
//! | [`HttpTraces`] | incoming requests |
//! | [`inject_current`], [`inject`], [`extract`] | trace headers of outgoing and other requests |
//! | [`log_filter`] | the filter that `RUST_LOG` sets, for a log layer of your own |
//! | [`TelemetryFigures`] | numbers of exported and lost spans |
//!
//! # Limits
//! Spans wait in a [queue](TelemetryBuilder::queue) of limited size, and are exported in
//! [batches](TelemetryBuilder::batch). Spans that do not fit are dropped and counted in
//! `umbel_telemetry_spans_total`, by outcome. Losses are logged at most [once a
//! minute](TELL_EVERY). A span has at most 128 attributes, 128 events and 128 links, which are
//! OpenTelemetry's defaults. A collector that hangs or cannot be reached delays only the exporter's
//! thread.
//!
//! Trace ids come from the operating system's random number generator, and timestamps from the wall
//! clock. The simulation controls neither.

// Invariant: code that ends a span never waits, whatever the collector does.

mod bridge;
mod builder;
mod certificates;
mod client;
mod endpoint;
mod environment;
mod error;
mod figures;
mod headers;
mod http;
mod log_filter;
mod pipeline;
mod telemetry;

pub use self::bridge::OpenTelemetryTraces;
pub use self::builder::{ENDPOINT, TelemetryBuilder};
pub use self::error::{ShutdownError, TelemetryError};
pub use self::figures::{TELL_EVERY, TelemetryFigures};
pub use self::headers::{extract, inject, inject_current};
pub use self::http::{HttpTraced, HttpTracedFuture, HttpTraces, PATH_BYTES_MAX};
pub use self::log_filter::log_filter;
pub use self::telemetry::Telemetry;
pub use tracing_subscriber;
