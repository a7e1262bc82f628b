//! The pipeline of finished spans: a bounded queue, and a thread that exports them in batches.

use std::sync::Arc;
use std::time::Duration;

use opentelemetry::Context;
use opentelemetry_otlp::{Protocol, WithExportConfig, WithHttpConfig};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::error::OTelSdkResult;
use opentelemetry_sdk::trace::{
    BatchConfigBuilder, BatchSpanProcessor, Span, SpanData, SpanExporter, SpanProcessor,
};

use crate::certificates::Certificates;
use crate::client::{Client, Export};
use crate::endpoint::Endpoint;
use crate::error::TelemetryError;
use crate::figures::SpanCounter;

/// Limits and times of the exporter.
pub(crate) struct ExportConfig {
    pub(crate) queue: usize,
    pub(crate) batch: usize,
    pub(crate) every: Duration,
    pub(crate) within: Duration,
}

/// The queue of finished spans. The counter enforces its limit, so that every dropped span is
/// counted.
#[derive(Debug)]
pub(crate) struct Queue {
    processor: BatchSpanProcessor,
    counter: Arc<SpanCounter>,
}

impl Queue {
    pub(crate) fn new(
        endpoint: &Endpoint,
        certificates: Certificates,
        config: &ExportConfig,
        counter: Arc<SpanCounter>,
    ) -> Result<Self, TelemetryError> {
        let refused = |why: String| TelemetryError::Exporter { why };
        let export = Arc::new(Export::default());
        let exporter = opentelemetry_otlp::SpanExporter::builder()
            .with_http()
            // Our own client. The exporter would otherwise choose one by the enabled Cargo
            // features.
            .with_http_client(Client::new(certificates, export.clone()).map_err(refused)?)
            .with_protocol(Protocol::HttpBinary)
            .with_endpoint(endpoint.url())
            .with_timeout(config.within)
            .build()
            .map_err(|why| refused(why.to_string()))?;
        let batch_config = BatchConfigBuilder::default()
            .with_max_queue_size(config.queue)
            .with_max_export_batch_size(config.batch)
            .with_scheduled_delay(config.every)
            .build();
        let exporter =
            CountingExporter { exporter, export, within: config.within, counter: counter.clone() };
        let processor =
            BatchSpanProcessor::builder(exporter).with_batch_config(batch_config).build();
        Ok(Self { processor, counter })
    }
}

impl SpanProcessor for Queue {
    fn on_start(&self, span: &mut Span, context: &Context) {
        self.processor.on_start(span, context);
    }

    fn on_end(&self, span: SpanData) {
        if self.counter.reserve() {
            self.processor.on_end(span);
        }
    }

    fn force_flush(&self) -> OTelSdkResult {
        self.processor.force_flush()
    }

    fn shutdown_with_timeout(&self, within: Duration) -> OTelSdkResult {
        self.processor.shutdown_with_timeout(within)
    }

    fn set_resource(&mut self, resource: &Resource) {
        self.processor.set_resource(resource);
    }
}

/// An exporter that counts the spans it exports.
#[derive(Debug)]
struct CountingExporter<E> {
    exporter: E,
    export: Arc<Export>,
    within: Duration,
    counter: Arc<SpanCounter>,
}

impl<E: SpanExporter> SpanExporter for CountingExporter<E> {
    async fn export(&self, batch: Vec<SpanData>) -> OTelSdkResult {
        let spans = batch.len();
        self.counter.release(spans);
        self.export.begin(self.within);
        let outcome = self.exporter.export(batch).await;
        let rejected = self.export.end();
        match (&outcome, rejected) {
            (Err(why), _) => self.counter.record_export(spans, spans, Some(&why.to_string())),
            (Ok(()), Some(some)) => self.counter.record_export(spans, some.spans, Some(&some.why)),
            (Ok(()), None) => self.counter.record_export(spans, 0, None),
        }
        outcome
    }

    fn shutdown_with_timeout(&self, within: Duration) -> OTelSdkResult {
        self.exporter.shutdown_with_timeout(within)
    }

    fn shutdown(&self) -> OTelSdkResult {
        self.exporter.shutdown()
    }

    fn force_flush(&self) -> OTelSdkResult {
        self.exporter.force_flush()
    }

    fn set_resource(&mut self, resource: &Resource) {
        self.exporter.set_resource(resource);
    }
}
