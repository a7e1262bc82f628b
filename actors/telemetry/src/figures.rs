//! Counts of exported and lost spans.

use std::fmt;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// Minimum interval between two warnings about lost spans.
pub const TELL_EVERY: Duration = Duration::from_secs(60);

/// Numbers of spans since telemetry was started, by outcome.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TelemetryFigures {
    /// Spans that the collector accepted.
    pub exported: u64,
    /// Spans that were sent, but that the collector rejected or did not receive.
    pub failed: u64,
    /// Spans that were dropped because the queue was full.
    pub dropped: u64,
    /// Spans in the queue.
    pub waiting: u64,
}

impl fmt::Display for TelemetryFigures {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { exported, failed, dropped, waiting } = self;
        write!(f, "{exported} exported, {failed} failed, {dropped} dropped, {waiting} waiting")
    }
}

/// Counts spans by outcome, and enforces the size limit of their queue.
#[derive(Debug)]
pub(crate) struct SpanCounter {
    queue: usize,
    waiting: AtomicUsize,
    exported: AtomicU64,
    failed: AtomicU64,
    dropped: AtomicU64,
    last_log: Mutex<LastLog>,
    endpoint: String,
    /// Warnings about environment variables that were ignored, until they are logged.
    ignored: Mutex<Vec<String>>,
}

/// The state at the last log entry about lost spans.
#[derive(Debug, Default)]
struct LastLog {
    at: Option<Instant>,
    failed: u64,
    dropped: u64,
    /// True if the last logged export failed.
    has_failed: bool,
}

impl SpanCounter {
    pub(crate) fn new(queue: usize, endpoint: String) -> Self {
        let (waiting, zero) = (AtomicUsize::new(0), AtomicU64::default);
        let (exported, failed, dropped, last_log) = (zero(), zero(), zero(), Mutex::default());
        let ignored = Mutex::default();
        Self { queue, waiting, exported, failed, dropped, last_log, endpoint, ignored }
    }

    /// Stores warnings until they can be logged. Telemetry starts before the subscriber that it is
    /// a part of, so there is no log yet.
    pub(crate) fn defer_warnings(&self, ignored: Vec<String>) {
        self.ignored.lock().extend(ignored);
    }

    /// Logs the stored warnings, and clears them.
    pub(crate) fn log_warnings(&self) {
        let ignored = std::mem::take(&mut *self.ignored.lock());
        for variable in ignored {
            tracing::warn!(target: "umbel::telemetry", "ignored {variable}");
        }
    }

    /// Reserves room in the queue for a span that ended. Returns `false` if the queue is full; the
    /// span is then counted as dropped.
    pub(crate) fn reserve(&self) -> bool {
        if self.waiting.fetch_add(1, Ordering::Relaxed) < self.queue {
            return true;
        }
        self.waiting.fetch_sub(1, Ordering::Relaxed);
        self.dropped.fetch_add(1, Ordering::Relaxed);
        count("dropped", 1);
        false
    }

    /// Frees the room of `spans` spans, which are about to be exported.
    pub(crate) fn release(&self, spans: usize) {
        self.waiting.fetch_sub(spans, Ordering::Relaxed);
    }

    /// Counts a batch that was exported, `failed` of which the collector did not accept. Losses are
    /// logged here, on the exporter's thread, and not on the thread that ends a span.
    pub(crate) fn record_export(&self, spans: usize, failed: usize, why: Option<&str>) {
        self.log_warnings();
        let failed = failed.min(spans);
        for (counter, outcome, spans) in [
            (&self.exported, "exported", (spans - failed) as u64),
            (&self.failed, "failed", failed as u64),
        ] {
            if spans > 0 {
                counter.fetch_add(spans, Ordering::Relaxed);
                count(outcome, spans);
            }
        }
        self.log_losses(why);
    }

    fn log_losses(&self, why: Option<&str>) {
        let (endpoint, figures, now) = (&self.endpoint, self.figures(), Instant::now());
        let mut last_log = self.last_log.lock();
        let (failed, dropped) =
            (figures.failed - last_log.failed, figures.dropped - last_log.dropped);
        if failed == 0 && dropped == 0 {
            if std::mem::take(&mut last_log.has_failed) {
                tracing::info!(target: "umbel::telemetry", endpoint, "collector accepts spans again");
            }
            return;
        }
        if last_log.at.is_some_and(|at| now.duration_since(at) < TELL_EVERY) {
            return;
        }
        let has_failed = why.is_some();
        *last_log =
            LastLog { at: Some(now), failed: figures.failed, dropped: figures.dropped, has_failed };
        drop(last_log);
        tracing::warn!(
            target: "umbel::telemetry", endpoint, failed, dropped, why,
            "spans were lost; logged at most once every {TELL_EVERY:?}"
        );
    }

    pub(crate) fn figures(&self) -> TelemetryFigures {
        TelemetryFigures {
            exported: self.exported.load(Ordering::Relaxed),
            failed: self.failed.load(Ordering::Relaxed),
            dropped: self.dropped.load(Ordering::Relaxed),
            waiting: self.waiting.load(Ordering::Relaxed) as u64,
        }
    }
}

fn count(outcome: &'static str, spans: u64) {
    metrics::counter!("umbel_telemetry_spans_total", "outcome" => outcome).increment(spans);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_span_is_counted_as_dropped_when_the_queue_is_full() {
        let counter = SpanCounter::new(2, "here".into());
        assert_eq!([counter.reserve(), counter.reserve(), counter.reserve()], [true, true, false]);
        counter.release(2);
        counter.record_export(2, 0, None);
        assert!(counter.reserve());
        let figures = TelemetryFigures { exported: 2, failed: 0, dropped: 1, waiting: 1 };
        assert_eq!(counter.figures(), figures);
        assert_eq!(figures.to_string(), "2 exported, 0 failed, 1 dropped, 1 waiting");
        counter.release(1);
        counter.record_export(3, 1, Some("one was too old"));
        assert_eq!((counter.figures().exported, counter.figures().failed), (4, 1));
    }
}
