//! The builder of [`Telemetry`].

use std::convert::identity;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use opentelemetry::KeyValue;
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::resource::TelemetryResourceDetector;
use opentelemetry_sdk::trace::{Sampler, SdkTracerProvider};
use tracing::level_filters::LevelFilter;
use tracing_subscriber::Registry;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::layer::SubscriberExt;
use umbel_actors::__private::log;

use crate::endpoint::Endpoint;
use crate::environment::{Environment, Sampling};
use crate::error::TelemetryError;
use crate::figures::SpanCounter;
use crate::log_filter::log_filter;
use crate::pipeline::{ExportConfig, Queue};
use crate::telemetry::Telemetry;

/// Default URL of the collector: the standard OTLP port for HTTP on this machine.
pub const ENDPOINT: &str = "http://127.0.0.1:4318";

/// Targets whose spans are never recorded. Most of them belong to the exporter, which would
/// otherwise trace itself. The span of an actor in `ractor` lasts as long as the actor, and would
/// put all its work into one trace.
const EXCLUDED_TARGETS: [&str; 10] = [
    "h2",
    "hyper",
    "hyper_util",
    "opentelemetry",
    "opentelemetry_sdk",
    "opentelemetry-otlp",
    "ractor",
    "reqwest",
    "rustls",
    "umbel::telemetry",
];

/// Configures how a [`Telemetry`] records and exports spans.
///
/// The standard environment variables of OpenTelemetry take precedence over the builder, so that a
/// deployment can override the settings in the code:
///
/// | variable | effect |
/// |---|---|
/// | `OTEL_SDK_DISABLED`, `OTEL_TRACES_EXPORTER=none` | turns telemetry off |
/// | `OTEL_SERVICE_NAME`, `OTEL_RESOURCE_ATTRIBUTES` | the service name and further [attributes](Self::attribute) of the process |
/// | `OTEL_EXPORTER_OTLP_ENDPOINT`, `OTEL_EXPORTER_OTLP_TRACES_ENDPOINT` | the [collector's URL](Self::endpoint); the second one is used as it is, without `/v1/traces` appended |
/// | `OTEL_EXPORTER_OTLP_HEADERS`, `OTEL_EXPORTER_OTLP_TRACES_HEADERS` | headers to send, for example an access token |
/// | `OTEL_EXPORTER_OTLP_TIMEOUT`, `OTEL_EXPORTER_OTLP_TRACES_TIMEOUT` | the [timeout of an export](Self::export_within), in milliseconds |
/// | `OTEL_EXPORTER_OTLP_CERTIFICATE`, `OTEL_EXPORTER_OTLP_TRACES_CERTIFICATE` | a PEM file with the certificate authorities to trust for the collector |
/// | `OTEL_EXPORTER_OTLP_CLIENT_KEY` and `…_CLIENT_CERTIFICATE`, also with `TRACES_` before `CLIENT` | PEM files with the client's own key and certificate |
/// | `OTEL_TRACES_SAMPLER`, `OTEL_TRACES_SAMPLER_ARG` | [which traces are recorded](Self::sample) |
/// | `OTEL_BSP_MAX_QUEUE_SIZE`, `OTEL_BSP_MAX_EXPORT_BATCH_SIZE`, `OTEL_BSP_SCHEDULE_DELAY` | the [queue size](Self::queue), the [batch size](Self::batch), and the [export interval](Self::export_every) in milliseconds |
///
/// An invalid or unsupported value is ignored with a warning, because it may be meant for other
/// programs; examples are another sampler, protocol or compression. Spans are always sent as
/// `http/protobuf`, uncompressed. An endpoint that is not a URL is an error, so that spans are not
/// sent elsewhere. Other variables have no effect. If telemetry is turned off, the remaining
/// variables are not read.
#[must_use = "a builder does nothing until `start` or `init`"]
pub struct TelemetryBuilder {
    service: String,
    attributes: Vec<(String, String)>,
    endpoint: Option<String>,
    ratio: f64,
    export: ExportConfig,
    spans: Targets,
}

impl TelemetryBuilder {
    pub(crate) fn new(service: String) -> Self {
        let export = ExportConfig {
            // The defaults of the OpenTelemetry specification.
            queue: 2048,
            batch: 512,
            every: Duration::from_secs(5),
            within: Duration::from_secs(10),
        };
        let (attributes, spans) = (Vec::new(), Self::default_spans());
        Self { service, attributes, endpoint: None, ratio: 1.0, export, spans }
    }

    /// Returns the default filter for spans. It records spans of level info and above, and those of
    /// service calls and agents, which have level debug.
    ///
    /// Spans of the exporter itself are excluded, and so are those of `ractor`, which last as long
    /// as their actors.
    #[must_use]
    pub fn default_spans() -> Targets {
        Targets::new()
            .with_default(LevelFilter::INFO)
            .with_target("umbel::service", LevelFilter::DEBUG)
            .with_target("umbel::agent", LevelFilter::DEBUG)
            .with_targets(EXCLUDED_TARGETS.map(|target| (target, LevelFilter::OFF)))
    }

    /// Sets the URL of the collector. Spans are sent to the path `/v1/traces` below it. Default:
    /// [`ENDPOINT`].
    pub fn endpoint(mut self, url: impl Into<String>) -> Self {
        self.endpoint = Some(url.into());
        self
    }

    /// Adds an attribute that describes this process, for example the name of its node. The process
    /// id is always included.
    pub fn attribute(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        self.attributes.push((name.into(), value.into()));
        self
    }

    /// Sets the fraction of traces to record, from 0 to 1. Default: 1.
    ///
    /// It applies to traces that start in this process. A trace that started elsewhere is recorded
    /// if it is recorded there.
    pub fn sample(mut self, ratio: f64) -> Self {
        self.ratio = ratio;
        self
    }

    /// Sets the maximum number of spans in the queue, at least 1. Further spans are dropped.
    /// Default: 2048.
    ///
    /// One [batch](Self::batch) that is being exported does not count towards this limit.
    pub fn queue(mut self, spans: usize) -> Self {
        self.export.queue = spans;
        self
    }

    /// Sets the maximum number of spans in one export, at least 1. Default: 512.
    pub fn batch(mut self, spans: usize) -> Self {
        self.export.batch = spans;
        self
    }

    /// Sets the maximum time that a span waits in the queue for its batch to fill up. Default: 5 s.
    pub fn export_every(mut self, interval: Duration) -> Self {
        self.export.every = interval;
        self
    }

    /// Sets the timeout of one export, including its retries. A request that is still running then
    /// is cancelled. Default: 10 s.
    pub fn export_within(mut self, within: Duration) -> Self {
        self.export.within = within;
        self
    }

    /// Sets which spans are recorded, by target and level, instead of [the
    /// default](Self::default_spans).
    pub fn spans(mut self, spans: Targets) -> Self {
        self.spans = spans;
        self
    }

    /// Starts the thread that exports spans. Add [`Telemetry::layer`] to the subscriber to record
    /// them.
    ///
    /// # Errors
    /// Returns a [`TelemetryError`] if a setting is invalid or the exporter cannot be created. An
    /// unreachable collector is not an error.
    pub fn start(self) -> Result<Telemetry, TelemetryError> {
        self.start_in(Environment::read(|name| std::env::var(name).ok())?)
    }

    /// [Starts](Self::start) telemetry and installs the global `tracing` subscriber of the process.
    /// The subscriber exports spans, and writes log entries to standard error, filtered by
    /// `RUST_LOG` (default: level info and above), as [`log_filter`] reads it. The entries do not
    /// show ractor's span of their actor. Their values, and the texts of panics, are escaped and cut.
    ///
    /// # Errors
    /// Returns a [`TelemetryError`], also if the process already has a global subscriber.
    pub fn init(self) -> Result<Telemetry, TelemetryError> {
        let telemetry = self.start()?;
        let log = log::layer(log_filter(LevelFilter::INFO));
        let subscriber = Registry::default().with(telemetry.layer()).with(log);
        tracing::subscriber::set_global_default(subscriber)
            .map_err(|_| TelemetryError::Subscriber)?;
        log::clean_panics(identity);
        telemetry.counter.log_warnings();
        Ok(telemetry)
    }

    fn start_in(self, mut environment: Environment) -> Result<Telemetry, TelemetryError> {
        if environment.is_disabled {
            let counter = Arc::new(SpanCounter::new(0, String::new()));
            return Ok(Telemetry { provider: None, counter, spans: self.spans });
        }
        let Sampling { ratio, is_parent_based } =
            environment.sampling.unwrap_or(Sampling { ratio: self.ratio, is_parent_based: true });
        if !(0.0..=1.0).contains(&ratio) {
            return Err(TelemetryError::Ratio(ratio));
        }
        let endpoint = match (environment.endpoint, self.endpoint) {
            (Some(endpoint), _) => Some(endpoint),
            (None, url) => Endpoint::below(url.as_deref().unwrap_or(ENDPOINT)),
        };
        let endpoint = endpoint.ok_or(TelemetryError::Endpoint)?;
        let queue = environment.queue.unwrap_or(self.export.queue).max(1);
        let export = ExportConfig {
            queue,
            batch: environment.batch.unwrap_or(self.export.batch).clamp(1, queue),
            every: environment.export_every.unwrap_or(self.export.every),
            within: environment.export_within.unwrap_or(self.export.within),
        };
        let counter = Arc::new(SpanCounter::new(export.queue, endpoint.to_string()));
        let certificates = environment.certificates.read(&mut environment.ignored);
        counter.defer_warnings(environment.ignored);
        let queue = Queue::new(&endpoint, certificates, &export, counter.clone())?;
        let texts = |attributes: Vec<(String, String)>| {
            attributes.into_iter().map(|(name, value)| KeyValue::new(name, value))
        };
        // If two attributes have the same name, the later one is used.
        let resource = Resource::builder_empty()
            .with_detector(Box::new(TelemetryResourceDetector))
            .with_attribute(KeyValue::new("process.pid", i64::from(std::process::id())))
            .with_attributes(texts(self.attributes))
            .with_service_name(self.service)
            .with_attributes(texts(environment.attributes));
        let sampler = match ratio {
            0.0 => Sampler::AlwaysOff,
            1.0 => Sampler::AlwaysOn,
            ratio => Sampler::TraceIdRatioBased(ratio),
        };
        let sampler = match is_parent_based {
            true => Sampler::ParentBased(Box::new(sampler)),
            false => sampler,
        };
        let provider = SdkTracerProvider::builder()
            .with_span_processor(queue)
            .with_sampler(sampler)
            .with_resource(resource.build())
            .build();
        Ok(Telemetry { provider: Some(provider), counter, spans: self.spans })
    }
}

impl fmt::Debug for TelemetryBuilder {
    /// Omits the endpoint, which may contain a password.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TelemetryBuilder")
            .field("service", &self.service)
            .field("attributes", &self.attributes)
            .field("ratio", &self.ratio)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_settings_are_refused() {
        let bad = |builder: TelemetryBuilder| builder.start_in(Environment::default()).unwrap_err();
        let builder = || Telemetry::builder("shop");
        assert!(matches!(bad(builder().endpoint("nowhere")), TelemetryError::Endpoint));
        for ratio in [-0.1, 1.1, f64::NAN] {
            assert!(matches!(bad(builder().sample(ratio)), TelemetryError::Ratio(_)));
        }
    }

    #[test]
    fn the_environment_overrides_the_builder() {
        let environment = Environment {
            endpoint: Endpoint::below("http://127.0.0.1:1"),
            sampling: Some(Sampling { ratio: 0.0, is_parent_based: true }),
            ..Environment::default()
        };
        let builder = Telemetry::builder("shop").endpoint("nowhere").sample(7.0);
        assert!(builder.start_in(environment).unwrap().is_on());
        let off = Environment { is_disabled: true, ..Environment::default() };
        assert!(!Telemetry::builder("shop").start_in(off).unwrap().is_on());
    }
}
