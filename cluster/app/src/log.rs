//! The log and the traces of a process.

use std::env;
use std::io::{IsTerminal, stderr};

use tracing::Metadata;
use tracing::level_filters::LevelFilter;
use tracing_subscriber::filter::{FilterExt, filter_fn};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::{EnvFilter, Layer, Registry};

use crate::closing::Closing;
use crate::error::AppError;
use crate::settings::{Place, Settings};

/// Installs the log, and the export of traces if that is configured. A subscriber of the program stays in force.
#[cfg_attr(
    not(feature = "telemetry"),
    expect(unused_variables, reason = "only traces are flushed")
)]
pub(crate) fn install(settings: &Settings, closing: &Closing) -> Result<(), AppError> {
    if settings.place != Place::Process {
        return Ok(());
    }
    let wanted = env::var(EnvFilter::DEFAULT_ENV).unwrap_or_default();
    let quiet = "openraft=off,rmcp=warn,sqlx::postgres::notice=warn";
    let levels = EnvFilter::new(format!("info,{quiet},{wanted}"));
    // ractor's span of an actor is entered at each poll, and shows only an id that Umbel does not use.
    let is_wanted = |it: &Metadata<'_>| !(it.is_span() && it.target().starts_with("ractor::"));
    let filter = filter_fn(is_wanted).with_max_level_hint(LevelFilter::TRACE).and(levels);
    let log =
        tracing_subscriber::fmt::layer().with_ansi(stderr().is_terminal()).with_writer(stderr);
    let subscriber = Registry::default().with(log.log_internal_errors(false).with_filter(filter));
    #[cfg(feature = "telemetry")]
    if has_collector(settings) {
        let telemetry =
            umbel_telemetry::Telemetry::builder(&settings.name).start().map_err(AppError::start)?;
        if tracing::subscriber::set_global_default(subscriber.with(telemetry.layer())).is_err() {
            tracing::warn!(target: "umbel", "the program has its own subscriber, which exports traces only with `Telemetry::layer`");
        }
        let within = settings.shutdown_within();
        closing.at(umbel_actors::__private::stages::Stage::Flush, "the traces", async move {
            telemetry.shutdown(within).await.map_err(|why| why.to_string())
        });
        return Ok(());
    }
    let _ = tracing::subscriber::set_global_default(subscriber);
    if has_collector(settings) {
        tracing::warn!(target: "umbel", "no traces are exported without the feature `telemetry` of umbel");
    }
    Ok(())
}

/// Returns whether the environment asks for traces.
pub(crate) fn has_collector(settings: &Settings) -> bool {
    let is_set = |name| env::var_os(name).is_some_and(|it| !it.is_empty());
    settings.place == Place::Process
        && (is_set("OTEL_EXPORTER_OTLP_ENDPOINT")
            || is_set("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT")
            || env::var("OTEL_TRACES_EXPORTER").is_ok_and(|it| it == "otlp"))
}
