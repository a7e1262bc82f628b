//! The figures of `docs/guides/agents/first-agent.md`.
//!
//! ```sh
//! cargo bench -p desk                # all parts
//! cargo bench -p desk -- trail idle  # the named parts
//! ```
//!
//! `TEST_DIVISOR=10` divides the sizes. `recall` needs `TEST_VECTORS`, a file that `embed.py` writes.

mod messages;
mod overhead;
mod tampering;

use std::error::Error;
use std::hint::black_box;
use std::io::Write;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use serde_json::json;
use tokio::time::{Instant, sleep};
use umbel_actors::System;
use umbel_actors::storage::DirStorage;
use umbel_agents::trail::{Entry, Trail, TrailOptions};
use umbel_agents::*;
use umbel_cedar::Cedar;
use umbel_memory::{Memory, Vectors, quantize};
use umbel_services::{
    Context, Failure, Handle, Method, Methods, Service, ServiceHost, ServiceManager,
};

type Done<T = ()> = Result<T, Box<dyn Error>>;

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
    async fn handle(&self, count: Count, _: &Context) -> Result<usize, Failure> {
        Ok(count.n)
    }
}

fn ten_calls() -> Script {
    (0..10).fold(Script::new(), |it, n| it.calls(Count { n })).says("done")
}

struct Stage {
    services: ServiceManager,
    storage: Arc<DirStorage>,
}

#[tokio::main]
async fn main() -> Done {
    let wanted: Vec<_> = std::env::args().skip(1).filter(|it| !it.starts_with('-')).collect();
    if let Ok(order) = std::env::var("TEST_CHILD") {
        return overhead::work(&order).await;
    }
    let parts =
        "calls overhead idle leases messages policies trail tampering stream notes scan recall"
            .split(' ');
    for part in parts.filter(|part| wanted.is_empty() || wanted.iter().any(|it| it == part)) {
        let (system, folder) = (System::new("bench"), tempfile::tempdir()?);
        let stage = Stage {
            services: ServiceManager::new(&system),
            storage: Arc::new(DirStorage::open(folder.path()).await?),
        };
        match part {
            "calls" => stage.calls().await?,
            "overhead" => overhead::compare().await?,
            "tampering" => tampering::run(&system).await?,
            "idle" => stage.idle().await?,
            "leases" => leases(),
            "messages" => messages::run(size(1000)).await?,
            "policies" => policies()?,
            "trail" => stage.trail().await?,
            "stream" => stage.stream().await?,
            "notes" => stage.notes().await?,
            "scan" => scan()?,
            _ => recall()?,
        }
        system.shutdown(Duration::from_secs(60)).await;
    }
    Ok(())
}

fn size(full: usize) -> usize {
    full / std::env::var("TEST_DIVISOR").ok().and_then(|it| it.parse().ok()).unwrap_or(1).max(1)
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

fn show(name: &str, mut times: Vec<Duration>) {
    times.sort();
    println!(
        "{name}: p50 {:.1?}, p99 {:.1?}",
        times[times.len() / 2],
        times[times.len() * 99 / 100]
    );
}

fn measure<T>(name: &str, rounds: usize, mut work: impl FnMut(usize) -> T) {
    let once = |round| {
        let since = Instant::now();
        black_box(work(round));
        since.elapsed()
    };
    show(name, (0..rounds).map(once).collect());
}

/// Measures 50 turns of new agents, up to their first text.
async fn first_texts(name: &str, agents: &Agents, mut prompt: impl FnMut() -> String) -> Done {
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

impl Stage {
    fn builder(&self, model: impl Model, agent: Agent) -> AgentsBuilder {
        let rules = Rules::new().allow::<Count>().allow_named(Action::Recall, "*");
        Agents::builder(self.services.system(), &self.services)
            .storage(self.storage.clone())
            .model(model)
            .policy(rules)
            .agent(agent)
    }

    async fn counting(&self, model: impl Model) -> Done<Agents> {
        self.services.start(ServiceHost::new("counter", || Counter)).await?;
        Ok(self.builder(model, Agent::new("a").tool::<Count>("counter").keep(0)).start().await?)
    }

    async fn calls(&self) -> Done {
        let agent = self.counting(ten_calls()).await?.get("a", "k")?;
        let before = cpu();
        for n in 0..500 {
            self.services.call("counter", Count { n }).await?;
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

    async fn idle(&self) -> Done {
        let agents = self.builder(Script::new().says("hello"), Agent::new("a")).start().await?;
        let (count, before) = (size(10_000), resident_bytes()?);
        let turns = stream::iter(0..count)
            .map(async |key| agents.get("a", &key.to_string())?.ask("hello").await);
        assert!(turns.buffer_unordered(16).all(async |it| it.is_ok()).await);
        // The timer of each last request fires once, after a minute.
        sleep(Duration::from_secs(62)).await;
        let since = cpu();
        sleep(Duration::from_secs(4)).await;
        let (share, bytes) = (
            (cpu() - since).as_secs_f64() * 25.0,
            resident_bytes()?.saturating_sub(before) / count,
        );
        println!(
            "{} idle agents: {share:.3} % of a core, {bytes} bytes each",
            agents.health().active
        );
        Ok(())
    }

    async fn trail(&self) -> Done {
        let trail =
            Trail::open(self.services.system(), self.storage.clone(), TrailOptions::default())
                .await?;
        let entry = Entry {
            agent: "a".repeat(16),
            digest: "d".repeat(32),
            ..Entry::new("call", "refund", "allowed")
        };
        let (count, since) = (size(1_000_000), Instant::now());
        for _ in 0..count {
            if trail.append(entry.clone())? % 10_000 == 0 {
                trail.sync().await?;
            }
        }
        trail.sync().await?;
        let (rate, since) = (count as f64 / since.elapsed().as_secs_f64(), Instant::now());
        println!(
            "trail: {rate:.0} records/s synced; {} verified in {:.1?}",
            trail.verify().await?.records,
            since.elapsed()
        );
        Ok(())
    }

    async fn stream(&self) -> Done {
        let server = umbel_models::ModelServer::start(Script::new().says("hello")).await?;
        let agents = self.builder(server.client(), Agent::new("a")).start().await?;
        first_texts("a request over loopback, up to its first text", &agents, || "hello".into())
            .await
    }

    async fn notes(&self) -> Done {
        let database = umbel_database::Database::open(&format!(
            "sqlite:{}/notes.db",
            self.storage.path().display()
        ))
        .await?;
        let (memory, mut random) =
            (Memory::open(&database).await?.embedder(Noise), StdRng::seed_from_u64(1));
        // Zipf's law, without the hundred most frequent words.
        let mut text = |words| {
            String::from_iter(
                (0..words).map(|_| format!("w{:.0} ", 100.0 * 500_f64.powf(random.random()))),
            )
        };
        let (count, mut times) = (size(100_000), Vec::new());
        memory
            .add(&Vec::from_iter((0..count).map(|at| Note::new("s", &at.to_string(), text(20)))))
            .await?;
        for _ in 0..50 {
            let note = Note::new("s", "new", text(5));
            memory.remember(note.clone()).await?;
            let since = Instant::now();
            assert_eq!(memory.recall(&["s".into()], &note.text).await?.notes[0], note);
            times.push(since.elapsed());
        }
        show(&format!("a new note is found among {count}, by words and vectors"), times);
        let agents = self
            .builder(Script::new().says("hello"), Agent::new("a").recalls("s"))
            .memory(memory)
            .start()
            .await?;
        first_texts("a prompt with notes is ready", &agents, || text(5)).await
    }
}

/// An embedder that costs little and means nothing.
struct Noise;

impl Embedder for Noise {
    fn name(&self) -> &str {
        "noise"
    }

    fn embed<'a>(
        &'a self,
        texts: &'a [String],
    ) -> BoxFuture<'a, Result<Vec<Vec<f32>>, ModelError>> {
        let embed = |text| {
            Vec::from_iter(trail::digest::plain(text).bytes().map(|it| f32::from(it) - 55.5))
                .repeat(6)
        };
        Box::pin(async move { Ok(texts.iter().map(embed).collect()) })
    }
}

fn leases() {
    let mut schedule = Schedule::new(&[[1; 4]], Allocation::FirstFit);
    (0..10_000).for_each(|at| _ = schedule.request(Duration::ZERO, at as u8, ([1; 4], ())));
    measure("a lease with 10,000 waiting", 20_000, |at| {
        schedule.request(Duration::from_secs(at as u64), at as u8, ([1; 4], ()));
        schedule.grant().map(|it| schedule.release(it.0))
    });
}

fn policies() -> Done {
    let permit = |at| {
        format!(
            "permit (principal, action, resource == Tool::\"t{at}\") when {{ context.arguments.n < 9 }};"
        )
    };
    let rule = |at| format!("[[rule]]\neffect = 'allow'\nresource = 't{at}'\n");
    let (cedar, rules) =
        (String::from_iter((0..100).map(permit)), String::from_iter((0..100).map(rule)));
    measure("100 policies are parsed by Cedar", 21, |_| Cedar::from_text(&cedar));
    measure("100 rules are parsed", 21, |_| Rules::from_toml(&rules));
    let (arguments, labels) = (&json!({ "n": 1 }), &Labels::new());
    let request = PolicyRequest {
        kind: "a",
        key: "k",
        action: Action::Call,
        resource: "t50",
        arguments,
        remaining: Budget::default(),
        labels,
    };
    for (name, policy) in [
        ("Cedar decides", &Cedar::from_text(&cedar)? as &dyn Policy),
        ("Rules decide", &Rules::from_toml(&rules)?),
    ] {
        measure(name, 5000, |_| assert_eq!(policy.decide(&request), Ok(Decision::Allow)));
    }
    Ok(())
}

fn scan() -> Done {
    let (count, mut vectors) = (size(1_000_000), Vectors::default());
    let mut noise = vec![0; count + 1536];
    StdRng::seed_from_u64(1).fill(&mut noise[..]);
    (0..count).try_for_each(|at| vectors.add(at as i64, &noise[at..at + 1536]))?;
    let search =
        |at: usize| assert_eq!(vectors.nearest(&noise[at..at + 1536], 10).unwrap()[0], at as i64);
    measure(&format!("a search in {count} vectors of 1,536 dimensions"), 21, search);
    Ok(())
}

/// Compares the search with an exact one. The first 100 vectors are the questions.
fn recall() -> Done {
    let Some(file) = std::env::var_os("TEST_VECTORS") else {
        println!("recall: skipped, because TEST_VECTORS is not set");
        return Ok(());
    };
    let floats: Vec<_> =
        std::fs::read(file)?.as_chunks().0.iter().copied().map(f32::from_le_bytes).collect();
    let (questions, all) =
        floats.as_chunks::<384>().0.split_at_checked(100).ok_or("too few vectors")?;
    let (mut vectors, mut hits) = (Vectors::default(), 0);
    (0..).zip(all).try_for_each(|(at, it)| vectors.add(at, &quantize(it)))?;
    for question in questions {
        let cosines = all.iter().map(|it| it.iter().zip(question).map(|(a, b)| a * b).sum::<f32>());
        let (mut exact, found) =
            (Vec::from_iter(cosines.zip(0..)), vectors.nearest(&quantize(question), 10)?);
        exact.sort_by(|a, b| b.0.total_cmp(&a.0));
        hits += exact.iter().take(10).filter(|it| found.contains(&it.1)).count();
    }
    println!("recall@10 among {} real vectors: {}", all.len(), hits as f64 / 1000.0);
    Ok(())
}
