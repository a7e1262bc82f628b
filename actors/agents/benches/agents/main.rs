//! The cost of steps, idle and busy agents, leases and telemetry.
//!
//! ```sh
//! cargo bench -p umbel-agents --bench agents                # all parts
//! cargo bench -p umbel-agents --bench agents -- calls idle  # the named parts
//! ```
//!
//! `TEST_DIVISOR=10` divides the sizes.

mod crowd;
mod overhead;

use std::io::Write;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use tokio::time::{Instant, sleep};
use umbel::models::ModelServer;
use umbel_agents::__private::Schedule;
use umbel_agents::*;
use umbel_services::{CallContext, Failure, Handle, Method, Methods, Service, ServiceHost};
use umbel_testkit::agents::bench::{Done, Stage, first_texts, measure, run_parts, size};

#[derive(Clone, serde::Serialize, serde::Deserialize, schemars::JsonSchema)]
struct Count {
    n: usize,
}

impl Method for Count {
    const NAME: &'static str = "count";
    type Answer = usize;
}

struct Counter;

impl Service for Counter {
    fn methods(methods: Methods<Self>) -> Methods<Self> {
        methods.on::<Count>()
    }
}

impl Handle<Count> for Counter {
    async fn handle(&self, count: Count, _: &CallContext) -> Result<usize, Failure> {
        Ok(count.n)
    }
}

fn ten_calls() -> Script {
    (0..10).fold(Script::new(), |it, n| it.calls(Count { n })).says("done")
}

#[tokio::main]
async fn main() -> Done {
    if let Ok(order) = std::env::var("TEST_CHILD") {
        return overhead::work(&order).await;
    }
    if let Ok(calls) = std::env::var("TEST_SERVER") {
        return crowd::serve(calls.parse()?).await;
    }
    let is_alone = std::env::var_os("TEST_ALONE").is_some();
    let parts = ["calls", "overhead", "idle", "crowd", "leases", "stream"];
    run_parts(&parts, async |part, stage| match part {
        "crowd" if is_alone => crowd::measure(stage).await,
        "crowd" => alone(part).await,
        "calls" => calls(stage).await,
        "overhead" => overhead::compare().await,
        "idle" => idle(stage).await,
        "leases" => {
            leases();
            Ok(())
        }
        _ => stream(stage).await,
    })
    .await
}

/// Runs a part in a new process, where it cannot use memory that other parts have freed.
async fn alone(part: &str) -> Done {
    let mut child = tokio::process::Command::new(std::env::current_exe()?);
    assert!(child.arg(part).env("TEST_ALONE", "1").status().await?.success());
    Ok(())
}

fn cpu() -> Duration {
    rustix::time::clock_gettime(rustix::time::ClockId::ProcessCPUTime)
        .try_into()
        .unwrap_or_default()
}

fn resident_bytes() -> Done<usize> {
    let pages: usize =
        std::fs::read_to_string("/proc/self/statm")?.split(' ').nth(1).unwrap_or("").parse()?;
    Ok(pages * rustix::param::page_size())
}

async fn counting(stage: &Stage, model: impl Model) -> Done<Agents> {
    stage.services.start(ServiceHost::new("counter", || Counter)).await?;
    Ok(stage.builder(model, Agent::new("a").tool::<Count>("counter").keep(0)).start().await?)
}

async fn calls(stage: &Stage) -> Done {
    let agent = counting(stage, ten_calls()).await?.get("a", "k")?;
    let before = cpu();
    for n in 0..500 {
        stage.services.call("counter", Count { n }).await?;
    }
    let (between, since) = (cpu(), Instant::now());
    for _ in 0..50 {
        assert_eq!(agent.ask("go").await?.spent.calls, 10);
    }
    let [bare, whole, wall] =
        [between - before, cpu() - between, since.elapsed()].map(|it| it / 500);
    println!(
        "a model step and its tool call: {whole:.1?} CPU, {wall:.1?}; a bare call: {bare:.1?} CPU"
    );
    let (mut file, before) = (tempfile::tempfile()?, cpu());
    (0..1500).try_for_each(|_| file.write_all(&[0; 300]).and(file.sync_data()))?;
    println!("three bare writes with their syncs: {:.1?} CPU", (cpu() - before) / 500);
    Ok(())
}

async fn idle(stage: &Stage) -> Done {
    let agents = stage.builder(Script::new().says("hello"), Agent::new("a")).start().await?;
    let (count, before) = (size(10_000), resident_bytes()?);
    let turns = stream::iter(0..count)
        .map(async |key| agents.get("a", &key.to_string())?.ask("hello").await);
    assert!(turns.buffer_unordered(16).all(async |it| it.is_ok()).await);
    // The timer of each last request fires once, after a minute.
    sleep(Duration::from_secs(62)).await;
    let since = cpu();
    sleep(Duration::from_secs(4)).await;
    let (share, bytes) =
        ((cpu() - since).as_secs_f64() * 25.0, resident_bytes()?.saturating_sub(before) / count);
    println!("{} idle agents: {share:.3} % of a core, {bytes} bytes each", agents.health().active);
    Ok(())
}

async fn stream(stage: &Stage) -> Done {
    let server = ModelServer::start(Script::new().says("hello")).await?;
    let agents = stage.builder(server.client(), Agent::new("a")).start().await?;
    first_texts("a request over loopback, up to its first text", &agents, || "hello".into()).await
}

fn leases() {
    let mut schedule = Schedule::new(&[[1; 4]], Allocation::FirstFit);
    (0..10_000).for_each(|at| _ = schedule.request(Duration::ZERO, at as u8, ([1; 4], ())));
    measure("a lease with 10,000 waiting", 20_000, |at| {
        schedule.request(Duration::from_secs(at as u64), at as u8, ([1; 4], ()));
        schedule.grant().map(|it| schedule.release(it.0))
    });
}
