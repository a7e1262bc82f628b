//! The command line and the measurements that the benchmarks of agents share.

use std::error::Error;
use std::hint::black_box;
use std::sync::Arc;
use std::time::Duration;

use tempfile::TempDir;
use tokio::time::Instant;
use umbel_actors::System;
use umbel_actors::storage::DirStorage;
use umbel_agents::{Action, Agent, Agents, AgentsBuilder, Event, Model, Rules};
use umbel_services::ServiceManager;

pub type Done<T = ()> = Result<T, Box<dyn Error>>;

/// The system and the folder of one part of a benchmark.
pub struct Stage {
    pub services: ServiceManager,
    pub storage: Arc<DirStorage>,
    _folder: TempDir,
}

impl Stage {
    pub async fn open(system: &System) -> Done<Self> {
        let folder = tempfile::tempdir()?;
        let storage = Arc::new(DirStorage::open(folder.path()).await?);
        Ok(Self { services: ServiceManager::new(system), storage, _folder: folder })
    }

    /// Returns a builder whose agent may call the tool `count`, and recall notes.
    pub fn builder(&self, model: impl Model, agent: Agent) -> AgentsBuilder {
        let rules =
            Rules::new().allow_named(Action::Call, "count").allow_named(Action::Recall, "*");
        Agents::builder(self.services.system(), &self.services)
            .storage(self.storage.clone())
            .model(model)
            .policy(rules)
            .agent(agent)
    }
}

/// Runs the parts that the command line names, or else all parts. Each gets a new stage.
pub async fn run_parts(parts: &[&str], run: impl AsyncFn(&str, &Stage) -> Done) -> Done {
    let wanted: Vec<_> = std::env::args().skip(1).filter(|it| !it.starts_with('-')).collect();
    for part in parts.iter().filter(|part| wanted.is_empty() || wanted.iter().any(|it| it == *part))
    {
        let system = System::new("bench");
        let stage = Stage::open(&system).await?;
        run(part, &stage).await?;
        system.shutdown(Duration::from_secs(60)).await;
    }
    Ok(())
}

/// Returns a size, divided by `TEST_DIVISOR`.
pub fn size(full: usize) -> usize {
    full / std::env::var("TEST_DIVISOR").ok().and_then(|it| it.parse().ok()).unwrap_or(1).max(1)
}

/// Prints the median and the 99th percentile.
pub fn show(name: &str, mut times: Vec<Duration>) {
    times.sort();
    println!(
        "{name}: p50 {:.1?}, p99 {:.1?}",
        times[times.len() / 2],
        times[times.len() * 99 / 100]
    );
}

/// Prints how long a round of the work takes.
pub fn measure<T>(name: &str, rounds: usize, mut work: impl FnMut(usize) -> T) {
    let once = |round| {
        let since = Instant::now();
        black_box(work(round));
        since.elapsed()
    };
    show(name, (0..rounds).map(once).collect());
}

/// Measures 50 turns of new agents, up to their first text.
pub async fn first_texts(name: &str, agents: &Agents, mut prompt: impl FnMut() -> String) -> Done {
    let (mut accepted, mut answered) = (Vec::new(), Vec::new());
    for key in 0..50 {
        let since = Instant::now();
        let mut turn = agents.get("a", &key.to_string())?.begin(prompt()).await?;
        accepted.push(since.elapsed());
        assert!(matches!(turn.next().await, Some(Event::Text(_))));
        answered.push(since.elapsed() - accepted[key]);
        assert!(turn.outcome().await?.warnings.is_empty());
    }
    show("a new agent stores its first message", accepted);
    show(name, answered);
    Ok(())
}
