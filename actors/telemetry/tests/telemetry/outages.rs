//! Collectors that are unreachable, hang, or reject spans.
//!
//! Each test has a process of its own, because the log is written on the exporter's
//! thread and needs a global subscriber.

use std::fmt::Debug;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::net::TcpListener;
use tokio::time::timeout;
use tracing::field::{Field, Visit};
use tracing::{Event, Subscriber};
use tracing_subscriber::layer::{Context, SubscriberExt};
use tracing_subscriber::{Layer, Registry};
use umbel_telemetry::{ShutdownError, Telemetry, TelemetryBuilder, TelemetryFigures};
use umbel_testkit::receiver::{Receiver, TIMEOUT};
use umbel_testkit::size;

/// The log entries of the target `umbel::telemetry`.
#[derive(Clone, Copy)]
struct Log(&'static Mutex<Vec<String>>);

impl Log {
    fn new() -> Self {
        static LINES: Mutex<Vec<String>> = Mutex::new(Vec::new());
        let subscriber = Registry::default().with(Log(&LINES));
        tracing::subscriber::set_global_default(subscriber).unwrap();
        Self(&LINES)
    }

    fn about(self, collector: &str) -> Vec<String> {
        self.0.lock().iter().filter(|line| line.contains(collector)).cloned().collect()
    }
}

struct Message(String);

impl Visit for Message {
    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        self.0 += &format!(" {field}={value:?}");
    }
}

impl<S: Subscriber> Layer<S> for Log {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        if event.metadata().target() == "umbel::telemetry" {
            let mut line = Message(event.metadata().level().to_string());
            event.record(&mut line);
            self.0.lock().push(line.0);
        }
    }
}

fn builder(url: &str) -> TelemetryBuilder {
    Telemetry::builder("front").endpoint(url).export_every(Duration::from_millis(10))
}

/// Records `spans` spans.
fn work(telemetry: &Telemetry, spans: usize) {
    tracing::subscriber::with_default(Registry::default().with(telemetry.layer()), || {
        for _ in 0..spans {
            tracing::info_span!("work").in_scope(|| ());
        }
    });
}

async fn until(telemetry: &Telemetry, holds: impl Fn(TelemetryFigures) -> bool) {
    let held = umbel_testkit::holds_within(TIMEOUT, || holds(telemetry.figures())).await;
    assert!(held, "timed out: {}", telemetry.figures());
}

#[tokio::test]
async fn when_the_collector_is_unreachable_lost_spans_are_counted_and_logged_once() {
    if umbel_testkit::ran_in_own_process() {
        return;
    }
    let log = Log::new();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let unreachable = listener.local_addr().unwrap().to_string();
    drop(listener);
    let telemetry = builder(&format!("http://{unreachable}")).queue(8).batch(4).start().unwrap();
    let mut spans = 0;
    while telemetry.figures().failed < 12 || telemetry.figures().dropped == 0 {
        work(&telemetry, 100);
        spans += 100;
        assert!(telemetry.figures().waiting <= 8);
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    until(&telemetry, |figures| figures.waiting == 0 && figures.failed + figures.dropped == spans)
        .await;
    let lines = log.about(&unreachable);
    assert_eq!(lines.len(), 1, "{lines:#?}");
    assert!(lines[0].starts_with("WARN") && lines[0].contains("failed="), "{lines:?}");

    work(&telemetry, 3);
    let outcome = telemetry.shutdown(TIMEOUT).await;
    // Spans that were already being exported before the shutdown are not included in its result.
    assert!(matches!(outcome, Ok(()) | Err(ShutdownError::Lost { spans: 1..=3 })), "{outcome:?}");
}

#[tokio::test]
async fn a_collector_that_hangs_delays_neither_work_nor_shutdown() {
    if umbel_testkit::ran_in_own_process() {
        return;
    }
    Log::new();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let hangs = listener.local_addr().unwrap();
    // Accepts connections, and never responds.
    let connections = tokio::spawn(async move {
        let mut kept = Vec::new();
        loop {
            kept.push(listener.accept().await.unwrap());
        }
    });
    let telemetry =
        builder(&format!("http://{hangs}")).export_within(60 * TIMEOUT).queue(8).start().unwrap();
    work(&telemetry, 1);
    until(&telemetry, |figures| figures.waiting == 0).await;
    let spans = size(5_000, 100_000);
    work(&telemetry, spans);
    let figures = telemetry.figures();
    assert_eq!((figures.waiting, figures.dropped), (8, spans as u64 - 8), "{figures}");

    let within = Duration::from_millis(200);
    let outcome = timeout(TIMEOUT, telemetry.shutdown(within)).await;
    assert_eq!(
        outcome.expect("it does not wait for the export"),
        Err(ShutdownError::TimedOut { within })
    );
    connections.abort();
}

#[tokio::test]
async fn spans_that_the_collector_rejects_count_as_failed() {
    if umbel_testkit::ran_in_own_process() {
        return;
    }
    let log = Log::new();
    let receiver = Receiver::start().await;
    let telemetry =
        builder(&receiver.url()).export_every(Duration::from_secs(3600)).start().unwrap();
    receiver.reject(2);
    work(&telemetry, 5);
    let account = telemetry.shutdown(TIMEOUT).await;
    assert_eq!(account, Err(ShutdownError::Lost { spans: 2 }));
    let lines = log.about(&receiver.url());
    assert!(lines.len() == 1 && lines[0].contains("too many attributes"), "{lines:?}");
}

#[tokio::test]
async fn the_export_timeout_includes_all_retries() {
    if umbel_testkit::ran_in_own_process() {
        return;
    }
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    Log::new();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let (first, within) = (Duration::from_millis(1500), Duration::from_secs(2));
    // The collector asks for a retry shortly before the timeout. It accepts the retry too late for the
    // export, but in time for a timeout that would begin anew.
    let collector = tokio::spawn(async move {
        let (mut stream, _) = listener.accept().await.unwrap();
        stream.read_exact(&mut [0; 16]).await.unwrap();
        tokio::time::sleep(first).await;
        let answer = b"HTTP/1.1 503 Later\r\ncontent-length: 0\r\nconnection: close\r\n\r\n";
        stream.write_all(answer).await.unwrap();
        let (mut retry, _) = listener.accept().await.unwrap();
        tokio::time::sleep(first).await;
        let _ = retry.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n").await;
        std::future::pending::<()>().await;
    });
    let telemetry = builder(&format!("http://{address}")).export_within(within).start().unwrap();
    work(&telemetry, 1);
    until(&telemetry, |figures| figures.failed + figures.exported == 1).await;
    assert_eq!(telemetry.figures().failed, 1);
    collector.abort();
}

#[tokio::test]
async fn the_recovery_of_a_collector_is_logged() {
    if umbel_testkit::ran_in_own_process() {
        return;
    }
    let log = Log::new();
    let receiver = Receiver::start().await;
    let collector = receiver.url();
    let telemetry = builder(&collector).start().unwrap();
    receiver.refuse(true);
    work(&telemetry, 3);
    until(&telemetry, |figures| figures.failed == 3).await;
    receiver.refuse(false);
    work(&telemetry, 2);
    until(&telemetry, |figures| figures.exported == 2).await;
    telemetry.shutdown(TIMEOUT).await.unwrap();
    let lines = log.about(&collector);
    let levels: Vec<_> = lines.iter().map(|line| &line[..4]).collect();
    assert_eq!(levels, ["WARN", "INFO"], "{lines:#?}");
    assert_eq!(receiver.spans().len(), 2);
}
