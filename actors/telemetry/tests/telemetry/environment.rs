//! Tests of OpenTelemetry's environment variables. The tested program is one of these tests, run in
//! a process of its own.

use std::process::{Command, Output};
use std::time::Duration;

use tracing_subscriber::Registry;
use tracing_subscriber::layer::SubscriberExt;
use umbel_actors::simple::{Actor, ActorResult, Context};
use umbel_actors::{Message, Reply, System};
use umbel_telemetry::Telemetry;
use umbel_testkit::receiver::{Received, Receiver, TIMEOUT};

/// The collector's URL for the program. If the variable is not set, the program does nothing.
const COLLECTOR: &str = "UMBEL_TEST_COLLECTOR";

/// The variable that makes the program log instead of exporting a span.
const LOGS: &str = "UMBEL_TEST_LOGS";

#[tokio::test]
async fn logging_program() {
    if std::env::var_os(LOGS).is_some() {
        let _telemetry = Telemetry::builder("code").init().unwrap();
        tracing::info!("an info entry");
        tracing::warn!("a warn entry");
        let speaker = System::new("logs").start(Speaker).await.unwrap();
        speaker.ask(Speak).await.unwrap();
    }
}

struct Speaker;

#[derive(Message)]
struct Speak(Reply<()>);

impl Actor for Speaker {
    type Message = Speak;

    async fn handle(&mut self, Speak(reply): Speak, _: &mut Context<Self>) -> ActorResult {
        tracing::info_span!("own").in_scope(|| tracing::info!("an actor speaks"));
        reply.send(());
        Ok(())
    }
}

/// Runs the logging program with this value of `RUST_LOG`. Returns its standard error.
async fn log_with(directives: &str) -> String {
    let mut program = Command::new(std::env::current_exe().unwrap());
    program.args(["--exact", "environment::logging_program", "--nocapture"]).env(LOGS, "1");
    program.env("OTEL_SDK_DISABLED", "true").env("RUST_LOG", directives);
    let run = tokio::task::spawn_blocking(move || program.output().unwrap());
    let Output { status, stderr, .. } = run.await.unwrap();
    let log = String::from_utf8(stderr).unwrap();
    assert!(status.success(), "{directives}: {log}");
    log
}

#[tokio::test]
async fn an_entry_of_an_actor_shows_its_own_span_and_not_that_of_ractor() {
    let log = log_with("info").await;
    assert!(log.contains("INFO own: telemetry::environment: an actor speaks"), "{log}");
}

#[tokio::test]
async fn rust_log_accepts_warning_as_the_level_warn() {
    for directives in ["warning", "WARN", " warn , other=debug", "telemetry=warning"] {
        let log = log_with(directives).await;
        assert!(log.contains("a warn entry"), "{directives}: {log}");
        assert!(!log.contains("an info entry") && !log.contains("RUST_LOG"), "{directives}: {log}");
    }
}

#[tokio::test]
async fn an_unreadable_directive_of_rust_log_leaves_the_default_level_and_a_warning() {
    for directives in ["verbose", "telemetry=loud", "!"] {
        let log = log_with(directives).await;
        assert!(log.contains("an info entry"), "{directives}: {log}");
        assert!(log.contains("RUST_LOG") && log.contains(directives), "{directives}: {log}");
    }
}

#[tokio::test]
async fn program() {
    let Ok(collector) = std::env::var(COLLECTOR) else { return };
    let telemetry = Telemetry::builder("code").attribute("place", "code").attribute("node", "a");
    let telemetry = telemetry.endpoint(collector).export_every(Duration::from_secs(3600));
    let telemetry = telemetry.start().unwrap();
    let log = tracing_subscriber::fmt::layer().with_writer(std::io::stderr).with_ansi(false);
    let subscriber = Registry::default().with(telemetry.layer()).with(log);
    tracing::subscriber::set_global_default(subscriber).unwrap();
    tracing::info_span!("work").in_scope(|| ());
    telemetry.shutdown(TIMEOUT).await.unwrap();
}

/// Runs the program with these variables. Returns the spans that it exported, and its log.
async fn run(variables: &[(&str, &str)]) -> (Vec<Received>, String) {
    let receiver = Receiver::start().await;
    let mut program = Command::new(std::env::current_exe().unwrap());
    program.args(["--exact", "environment::program", "--nocapture"]).env(COLLECTOR, receiver.url());
    program.envs(variables.iter().copied());
    let run = tokio::task::spawn_blocking(move || program.output().unwrap());
    let Output { status, stderr, .. } = run.await.unwrap();
    let log = String::from_utf8(stderr).unwrap();
    assert!(status.success(), "{variables:?}: {log}");
    (receiver.spans(), log)
}

#[tokio::test]
async fn unsupported_values_are_ignored_with_a_warning() {
    let variables = [
        ("OTEL_EXPORTER_OTLP_PROTOCOL", "grpc"),
        ("OTEL_EXPORTER_OTLP_TIMEOUT", "10s"),
        ("OTEL_TRACES_EXPORTER", "zipkin"),
        ("OTEL_TRACES_SAMPLER", "parentbased_jaeger_remote"),
        ("OTEL_BSP_MAX_QUEUE_SIZE", "many"),
        ("OTEL_EXPORTER_OTLP_COMPRESSION", "gzip"),
    ];
    let (spans, log) = run(&variables).await;
    assert_eq!(spans.len(), 1);
    for (name, value) in variables {
        assert!(log.contains(name) && log.contains(value), "{name}: {log}");
    }
}

#[tokio::test]
async fn a_certificate_variable_that_names_no_file_causes_a_warning() {
    for prefix in ["OTEL_EXPORTER_OTLP", "OTEL_EXPORTER_OTLP_TRACES"] {
        let names =
            ["CERTIFICATE", "CLIENT_KEY", "CLIENT_CERTIFICATE"].map(|it| format!("{prefix}_{it}"));
        let (spans, log) = run(&names.each_ref().map(|name| (&**name, "missing.pem"))).await;
        assert_eq!(spans.len(), 1);
        assert!(names.iter().all(|name| log.contains(name)), "{log}");
    }
}

#[tokio::test]
async fn when_telemetry_is_off_invalid_variables_are_no_error() {
    let off = ("OTEL_SDK_DISABLED", "true");
    for odd in [("OTEL_EXPORTER_OTLP_PROTOCOL", "grpc"), ("OTEL_EXPORTER_OTLP_ENDPOINT", "?")] {
        assert_eq!(run(&[off, odd]).await.0.len(), 0);
    }
}

#[tokio::test]
async fn the_environment_overrides_the_attributes_in_the_code() {
    let variables = [("OTEL_RESOURCE_ATTRIBUTES", "place=environment,team=a%2Cb")];
    let (spans, _) = run(&variables).await;
    let resource = &spans[0].resource;
    assert_eq!(resource["place"], "environment");
    assert_eq!((&*resource["node"], &*resource["team"]), ("a", "a,b"));
    assert_eq!(spans[0].service, "code");
    let (spans, _) = run(&[("OTEL_SERVICE_NAME", "environment")]).await;
    assert_eq!(spans[0].service, "environment");
}
