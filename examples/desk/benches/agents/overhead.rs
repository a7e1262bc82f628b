//! The cost of metrics, traces, logs and health checks.
//!
//! A process installs them for good, so two children work at the same time: one with all, and one with none.
//! The parent serves the model and the collector, whose work does not count.

use std::sync::Arc;
use std::time::Duration;

use tokio::process::Command;
use umbel_actors::System;
use umbel_actors::storage::DirStorage;
use umbel_http::Metrics;
use umbel_models::{ModelServer, OpenAi};
use umbel_services::ServiceManager;
use umbel_telemetry::Telemetry;

use crate::{Done, Stage, cpu, size, ten_calls};

const TURNS: u32 = 100;

pub(crate) async fn compare() -> Done {
    let model = ModelServer::start(ten_calls()).await?;
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
    let collector = format!("http://{}", listener.local_addr()?);
    let routes = axum::Router::new().fallback(async |_: axum::body::Bytes| ());
    tokio::spawn(axum::serve(listener, routes).into_future());
    let run = async |collector: &str| -> Done<f64> {
        let mut child = Command::new(std::env::current_exe()?);
        // Variables of OpenTelemetry would override the collector.
        child.env_clear().env("TMPDIR", std::env::temp_dir());
        let output =
            child.env("TEST_CHILD", format!("{} {collector}", model.url())).output().await?;
        assert!(output.status.success(), "{output:?}");
        Ok(String::from_utf8(output.stdout)?.trim().parse()?)
    };
    let mut rounds = Vec::new();
    for _ in 0..size(7).max(1) {
        let (with, without) = tokio::try_join!(run(&collector), run(""))?;
        rounds.push((100.0 * (with / without - 1.0), without));
    }
    rounds.sort_by(|a, b| a.0.total_cmp(&b.0));
    let [(least, _), (median, base), (most, _)] =
        [0, rounds.len() / 2, rounds.len() - 1].map(|at| rounds[at]);
    println!(
        "telemetry adds {median:.1} % ({least:.1} to {most:.1}) to the {base} µs CPU of a model step and its tool call"
    );
    Ok(())
}

/// Runs turns, and prints the processor time for each tool call in microseconds.
pub(crate) async fn work(order: &str) -> Done {
    let (model, collector) = order.split_once(' ').ok_or("TEST_CHILD is invalid")?;
    let (mut system, mut observers) = (System::builder("bench"), None);
    if !collector.is_empty() {
        let telemetry = Telemetry::builder("bench").endpoint(collector).init()?;
        system = system.traces(telemetry.traces());
        observers = Some((telemetry, Metrics::install()?));
    }
    let (system, folder) = (system.start(), tempfile::tempdir()?);
    let storage = Arc::new(DirStorage::open(folder.path()).await?);
    let agents = Stage { services: ServiceManager::new(&system), storage }
        .counting(OpenAi::at(model)?)
        .await?;
    let (agent, before) = (agents.get("a", "k")?, cpu());
    for turn in 0..TURNS {
        assert_eq!(agent.ask("go").await?.spent.calls, 10);
        if let Some((_, metrics)) = observers.as_ref().filter(|_| turn % 25 == 0) {
            assert!(metrics.render().contains("umbel_agent_steps_total"));
            assert!(agents.health().problems.is_empty());
        }
    }
    if let Some((telemetry, _)) = observers {
        // The agent, the caller of the service and its worker each record spans.
        let spans = telemetry.figures();
        assert!(
            spans.exported > u64::from(TURNS) * 35 && spans.dropped + spans.failed == 0,
            "{spans:?}"
        );
        telemetry.shutdown(Duration::from_secs(10)).await?;
    }
    println!("{}", ((cpu() - before) / (10 * TURNS)).as_micros());
    system.shutdown(Duration::from_secs(10)).await;
    Ok(())
}
