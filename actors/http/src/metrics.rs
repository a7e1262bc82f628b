use std::convert::Infallible;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use metrics_exporter_prometheus::{
    BuildError, Matcher, PrometheusBuilder, PrometheusHandle, PrometheusRecorder,
};
use thiserror::Error;
use umbel_derive::DebugAsDisplay;

/// Interval at which the exporter cleans up its recorded data.
const UPKEEP: Duration = Duration::from_secs(5);

/// Upper bounds of the histogram buckets of all durations, in seconds. These are the defaults of
/// Prometheus' client libraries.
const SECONDS: [f64; 11] = [0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0];

/// The source of the metrics at `/metrics`.
///
/// ```
/// use umbel::http::{HttpServer, Metrics, Routes};
///
/// # async fn start() -> Result<HttpServer, Box<dyn std::error::Error>> {
/// let metrics = Metrics::install()?;      // once in a process, at its beginning
/// let server = HttpServer::builder(Routes::new()).listen("127.0.0.1:8080").metrics(metrics);
/// # Ok(server.start().await?)
/// # }
/// ```
#[derive(Clone)]
pub struct Metrics {
    render: Arc<dyn Fn() -> String + Send + Sync>,
    /// Histogram data that must be drained regularly.
    handle: Option<PrometheusHandle>,
}

/// Error returned when the metrics recorder cannot be installed.
#[derive(DebugAsDisplay, Error)]
#[non_exhaustive]
pub enum InstallError {
    /// The process already has a recorder, which stays installed.
    #[error(
        "this process already has a metrics recorder: use Metrics::rendered to serve its output"
    )]
    Taken,
    /// The recorder could not be created.
    #[error("the recorder could not be created")]
    Build(#[source] BuildError),
}

impl Metrics {
    /// Installs a recorder for the metrics of the whole process, to be served at `/metrics`.
    /// Histograms whose names end in `_seconds` have buckets from 5 ms to 10 s.
    ///
    /// # Errors
    /// Returns an error if the process already has a recorder.
    pub fn install() -> Result<Self, InstallError> {
        let (recorder, metrics) = Self::recorder()?;
        metrics::set_global_recorder(recorder).map_err(|_| InstallError::Taken)?;
        Ok(metrics)
    }

    /// Creates the same recorder without installing it, for example to combine it with others.
    ///
    /// # Errors
    /// Returns an error if the recorder cannot be created.
    pub fn recorder() -> Result<(PrometheusRecorder, Self), InstallError> {
        let builder = PrometheusBuilder::new()
            .set_buckets_for_metric(Matcher::Suffix("_seconds".into()), &SECONDS)
            .map_err(InstallError::Build)?;
        let recorder = builder.build_recorder();
        let metrics = Self::from(recorder.handle());
        Ok((recorder, metrics))
    }

    /// Serves the output of `render`, which must have Prometheus' text format. `render` must not
    /// block.
    #[must_use]
    pub fn rendered(render: impl Fn() -> String + Send + Sync + 'static) -> Self {
        Self { render: Arc::new(render), handle: None }
    }

    /// Returns the current metrics as text.
    #[must_use]
    pub fn render(&self) -> String {
        (self.render)()
    }
}

/// Cleans up the recorded data at intervals, which would otherwise grow until the next scrape. Never returns.
pub async fn keep_up(metrics: &Metrics) -> Infallible {
    let mut interval = tokio::time::interval(UPKEEP);
    loop {
        interval.tick().await;
        if let Some(handle) = &metrics.handle {
            handle.run_upkeep();
        }
    }
}

impl From<PrometheusHandle> for Metrics {
    /// Serves the metrics of a recorder that was created elsewhere.
    fn from(handle: PrometheusHandle) -> Self {
        let rendering = handle.clone();
        Self { render: Arc::new(move || rendering.render()), handle: Some(handle) }
    }
}

impl fmt::Debug for Metrics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Metrics").finish_non_exhaustive()
    }
}
