//! The cost of metrics, traces, logs and health checks.
//!
//! A process installs them for good, so two children work at the same time: one with all, and one with none.
//! The parent serves the model and the collector, whose work does not count.

use std::time::Duration;

use serde_json::json;
use tokio::process::Command;
use umbel::http::Metrics;
use umbel::models::{Fault, ModelServer, OpenAi};
use umbel::telemetry::Telemetry;
use umbel_actors::System;
use umbel_agents::{Answer, Script};
use umbel_testkit::agents::bench::{Done, Stage, size};
use umbel_testkit::http;

use crate::{counting, cpu, ten_calls};

/// Number of tokens in a streamed step. A real model needs about as many for a short tool call.
const TOKENS: usize = 20;

pub(crate) async fn compare() -> Done {
    let step =
        |n| Answer { text: "so ".repeat(TOKENS), ..Answer::call("count", json!({ "n": n })) };
    let script = (0..10).fold(Script::new(), |it, n| it.answers(step(n))).says("done");
    let (streaming, turns) = (ModelServer::start(script).await?, 20);
    // For the 11 steps of a turn, in both children.
    (0..rounds() * turns * 22)
        .for_each(|_| streaming.inject(Fault::Slow(Duration::from_millis(1))));
    measure(&format!("the model streams {TOKENS} tokens"), &streaming, turns).await?;
    measure("the model answers in one piece", &ModelServer::start(ten_calls()).await?, 100).await
}

fn rounds() -> usize {
    size(7).max(1)
}

async fn measure(case: &str, model: &ModelServer, turns: usize) -> Done {
    let collector =
        http::serve(axum::Router::new().fallback(async |_: axum::body::Bytes| ())).await;
    let run = async |collector: &str| -> Done<f64> {
        let mut child = Command::new(std::env::current_exe()?);
        // Variables of OpenTelemetry would override the collector.
        child.env_clear().env("TMPDIR", std::env::temp_dir());
        let output = child
            .env("TEST_CHILD", format!("{turns} {} {collector}", model.url()))
            .output()
            .await?;
        assert!(output.status.success(), "{output:?}");
        Ok(String::from_utf8(output.stdout)?.trim().parse()?)
    };
    let mut all = Vec::new();
    for _ in 0..rounds() {
        let (with, without) = tokio::try_join!(run(&collector), run(""))?;
        all.push((100.0 * (with / without - 1.0), without));
    }
    all.sort_by(|a, b| a.0.total_cmp(&b.0));
    let [(least, _), (median, base), (most, _)] =
        [0, all.len() / 2, all.len() - 1].map(|at| all[at]);
    println!(
        "{case}: telemetry adds {median:.1} % ({least:.1} to {most:.1}) to the {base} µs CPU of a model step and its tool call"
    );
    Ok(())
}

/// Runs turns, and prints the processor time for each tool call in microseconds.
pub(crate) async fn work(order: &str) -> Done {
    let [turns, model, collector] = Vec::from_iter(order.split(' '))[..] else {
        return Err("TEST_CHILD is invalid".into());
    };
    let turns: u32 = turns.parse()?;
    let (mut system, mut observers) = (System::builder("bench"), None);
    if !collector.is_empty() {
        let telemetry = Telemetry::builder("bench").endpoint(collector).init()?;
        system = system.traces(telemetry.traces());
        observers = Some((telemetry, Metrics::install()?));
    }
    let system = system.start();
    let stage = Stage::open(&system).await?;
    let agents = counting(&stage, OpenAi::at(model)?).await?;
    let (agent, before) = (agents.get("a", "k")?, cpu());
    for turn in 0..turns {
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
            spans.exported > u64::from(turns) * 35 && spans.dropped + spans.failed == 0,
            "{spans:?}"
        );
        telemetry.shutdown(Duration::from_secs(10)).await?;
    }
    println!("{}", ((cpu() - before) / (10 * turns)).as_micros());
    system.shutdown(Duration::from_secs(10)).await;
    Ok(())
}
