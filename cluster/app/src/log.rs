//! The log and the traces of a process.

use std::convert::identity;
use std::env;

use tracing::Subscriber;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::registry::LookupSpan;
use tracing_subscriber::{EnvFilter, Registry};
use umbel_actors::__private::log;

use crate::closing::Closing;
use crate::error::AppError;
use crate::settings::{Place, Settings};

/// Installs the log, and the export of traces if that is configured. A subscriber and a panic hook of the
/// program stay in force.
#[cfg_attr(
    not(feature = "telemetry"),
    expect(unused_variables, reason = "only traces are flushed")
)]
pub(crate) fn install(settings: &Settings, closing: &Closing) -> Result<(), AppError> {
    if settings.place != Place::Process {
        return Ok(());
    }
    let subscriber = subscriber();
    log::clean_panics(identity);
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

/// Returns the log for a job that starts nothing, so that a later start can still install its own.
#[cfg(feature = "database")]
pub(crate) fn for_job(settings: &Settings) -> tracing::Dispatch {
    let current = tracing::dispatcher::get_default(Clone::clone);
    if settings.place == Place::Process && current.is::<tracing::subscriber::NoSubscriber>() {
        subscriber().into()
    } else {
        current
    }
}

fn subscriber() -> impl Subscriber + for<'a> LookupSpan<'a> + Send + Sync {
    let wanted = env::var(EnvFilter::DEFAULT_ENV).unwrap_or_default();
    let quiet = "openraft=off,rmcp=warn,sqlx::postgres::notice=warn";
    Registry::default().with(log::layer(EnvFilter::new(format!("info,{quiet},{wanted}"))))
}

/// Returns whether the environment asks for traces.
pub(crate) fn has_collector(settings: &Settings) -> bool {
    let is_set = |name| env::var_os(name).is_some_and(|it| !it.is_empty());
    settings.place == Place::Process
        && (is_set("OTEL_EXPORTER_OTLP_ENDPOINT")
            || is_set("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT")
            || env::var("OTEL_TRACES_EXPORTER").is_ok_and(|it| it == "otlp"))
}
