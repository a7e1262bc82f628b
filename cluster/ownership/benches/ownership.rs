//! Measures entities and claims. All nodes run in this process, over mutual TLS and real files.
//!
//! ```sh
//! cargo bench -p umbel-ownership --bench ownership
//! ```

use std::io::Write;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::json;
use tempfile::TempDir;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};
use umbel_actors::simple::{Actor, ActorResult, Context};
use umbel_actors::storage::DirStorage;
use umbel_actors::{Address, Message, Reply};
use umbel_cluster::{Authority, IssueOptions, Node};
use umbel_ownership::entities::{AsyncEntity, EntityError};
use umbel_ownership::{Entities, Entity, EntityContext, EntityOptions, Ownership};
use umbel_testkit::harness::{self, Case, Latencies, Options, Sample, Stopwatch};

const NODES: [&str; 3] = ["a", "b", "c"];
const MILLION: u64 = 1_000_000;
/// A number of entities that fits into the processor's caches.
const FEW: u64 = 10_000;
/// The key of the entity that has too many senders, and the time that it takes for each message.
const HOT: (u64, Duration) = (u64::MAX, Duration::from_millis(10));

#[derive(Message, Serialize, Deserialize)]
#[message(remote)]
enum Count {
    Add(u64),
    Total(Reply<u64>),
}

#[derive(Default, Serialize, Deserialize)]
struct Counter(u64);

impl Counter {
    fn count(&mut self, message: Count) {
        match message {
            Count::Add(number) => self.0 += number,
            Count::Total(reply) => reply.send(self.0),
        }
    }
}

impl Entity for Counter {
    type Key = u64;
    type Message = Count;

    fn handle(&mut self, message: Count, _: &mut EntityContext<'_, Self>) {
        self.count(message);
    }
}

/// The same counter as an async entity, which never waits.
#[derive(Serialize, Deserialize)]
struct AsyncCounter(Counter);

impl AsyncEntity for AsyncCounter {
    type Key = u64;
    type Message = Count;
    type Resources = ();

    async fn start(_: &mut EntityContext<'_, Self>) -> Result<Self, EntityError> {
        Ok(Self(Counter(0)))
    }

    async fn handle(&mut self, message: Count, _: &mut EntityContext<'_, Self>) -> ActorResult {
        self.0.count(message);
        Ok(())
    }
}

/// A counter that waits in each message if it has the hot key.
#[derive(Default, Serialize, Deserialize)]
struct Writer(Counter);

impl Entity for Writer {
    type Key = u64;
    type Message = Count;

    fn handle(&mut self, message: Count, context: &mut EntityContext<'_, Self>) {
        self.0.count(message);
        if *context.key() == HOT.0 {
            context.wait(sleep(HOT.1), |_, (), _| {});
        }
    }
}

/// A type of entities that the benchmarks can run.
trait Counts:
    AsyncEntity<Key = u64, Message = Count, Resources = ()> + Serialize + DeserializeOwned
{
}

impl Counts for Counter {}
impl Counts for AsyncCounter {}
impl Counts for Writer {}

impl Actor for Counter {
    type Message = Count;

    async fn handle(&mut self, message: Count, _: &mut Context<Self>) -> ActorResult {
        self.count(message);
        Ok(())
    }
}

fn main() {
    let about = "Measures entities and claims, beside plain actors and the disk. An operation of `idle` \
                 is one millisecond of one node. One of `rebalance` is an ask while a third node joins. \
                 The peer `async` is an `AsyncEntity` where `umbel` is an `Entity`.";
    let mut cases = vec![
        case("activate", "umbel", MILLION, activate::<Counter>).apart(),
        case("activate", "async", MILLION, activate::<AsyncCounter>).apart(),
        case("local_tell", "umbel", 4 * MILLION, |ops| tell::<Counter>(ops, MILLION, 0)),
        case("local_tell", "async", 4 * MILLION, |ops| tell::<AsyncCounter>(ops, MILLION, 0)),
        case("remote_tell", "umbel", 2 * MILLION, |ops| tell::<Counter>(ops, MILLION, 1)),
        case("remote_tell", "async", 2 * MILLION, |ops| tell::<AsyncCounter>(ops, MILLION, 1)),
        case("remote_tell", "plain", 2 * MILLION, tell_plain),
        case("remote_tell_to_few", "umbel", 2 * MILLION, |ops| tell::<Counter>(ops, FEW, 1)),
        case("remote_tell_to_few", "async", 2 * MILLION, |ops| tell::<AsyncCounter>(ops, FEW, 1)),
        case("remote_ask", "umbel", 10_000, |ops| async move {
            let cluster = Cluster::start().await;
            let counters = cluster.started::<Counter>(MILLION, 1).await;
            timed(ops, 1, |key| counters.ask(key, Count::Total)).await
        }),
        case("remote_ask", "plain", 10_000, |ops| async move {
            let counter = remote_actor().await;
            timed(ops, 1, |_| counter.ask(Count::Total)).await
        }),
        case("claim", "umbel", 300, |ops| claim(ops, 1)),
        case("claim", "fdatasync", 300, |ops| async move {
            let file = tempfile::tempfile().expect("a file");
            timed(ops, 1, |_| {
                std::future::ready((&file).write_all(&[0; 64]).and_then(|()| file.sync_data()))
            })
            .await
        }),
        case("claims_of_64_callers", "umbel", 6_400, |ops| claim(ops, 64)),
        case("idle", "umbel", 9_000, |ops| idle(Cluster::start(), ops)),
        case("idle", "plain", 9_000, |ops| idle(nodes(), ops)),
        case("rebalance", "umbel", MILLION, rebalance),
    ];
    for (asks, asker) in [("remote", 1), ("local", 0)] {
        let case = |peer, senders| {
            let round = move |ops| in_runtime(ask_beside_hot_entity(ops, asker, senders));
            Case::new("beside_hot_entity", peer, json!({ "asks": asks }), 100_000, round)
        };
        cases.push(case("idle", None));
        cases.push(case("umbel", Some(0)).variant(json!({ "senders": "local" })));
        cases.push(case("umbel", Some(1)).variant(json!({ "senders": "remote" })));
    }
    harness::run(&Options::from_args(about, &[]), cases);
}

fn case<F>(bench: &'static str, peer: &'static str, ops: u64, round: fn(u64) -> F) -> Case
where
    F: Future<Output = Sample> + Send + 'static,
{
    Case::new(bench, peer, json!({}), ops, move |ops| in_runtime(round(ops)))
}

/// Runs a round in a task of a new runtime.
fn in_runtime(round: impl Future<Output = Sample> + Send + 'static) -> Sample {
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    runtime.block_on(runtime.spawn(round)).expect("the round succeeds")
}

async fn nodes() -> Vec<Node> {
    let authority = Authority::create("bench".parse().expect("a name")).expect("an authority");
    let mut nodes = Vec::new();
    for name in NODES {
        let credentials = authority.issue(&name.parse().expect("a name"), &IssueOptions::new());
        let node = Node::builder().credentials(credentials.expect("a certificate"));
        let node = node.listen("127.0.0.1:0").join(nodes.iter().filter_map(Node::address));
        nodes.push(node.start().await.expect("the node starts"));
    }
    nodes
}

struct Cluster(Vec<(Ownership, TempDir)>);

impl Cluster {
    async fn start() -> Self {
        let voters = nodes().await.into_iter().map(async |node| {
            let disk = TempDir::new().expect("a directory");
            let storage = Arc::new(DirStorage::open(disk.path()).await.expect("it is free"));
            let owned = Ownership::builder(&node).voters(NODES).storage(storage).start();
            (owned.await.expect("a quorum"), disk)
        });
        Self(join_all(voters).await)
    }

    async fn entities<E: Counts>(&self, node: usize) -> Entities<E> {
        let options = EntityOptions::new().move_states();
        self.0[node].0.entities_with("counters", options).await.expect("entities")
    }

    /// Starts entities on the first node, and returns the handle of `node`.
    async fn started<E: Counts>(&self, count: u64, node: usize) -> Entities<E> {
        add(&self.entities::<E>(0).await, count, count).await;
        self.find(node).await
    }

    async fn find<E: Counts>(&self, node: usize) -> Entities<E> {
        self.0[node].0.find_entities("counters").await.expect("a quorum").expect("entities")
    }
}

async fn remote_actor() -> Address<Count> {
    let nodes = nodes().await;
    let counter = nodes[0].system().start(Counter(0)).await.expect("it starts");
    nodes[0].register("counter", &counter).await.expect("it is registered");
    nodes[1].resolve("counter").await.expect("it is found")
}

/// Sends messages to the entities of one node in turn, and waits until they are handled.
async fn add<E: Counts>(counters: &Entities<E>, messages: u64, keys: u64) {
    for number in 0..messages {
        counters.tell(number % keys, Count::Add(1)).await.expect("it is sent");
    }
    counters.ask((messages - 1) % keys, Count::Total).await.expect("an answer");
}

async fn activate<E: Counts>(ops: u64) -> Sample {
    let cluster = Cluster::start().await;
    let counters = cluster.entities::<E>(0).await;
    add(&counters, 1, 1).await;
    let (before, watch) = (resident_bytes(), Stopwatch::start());
    add(&counters, ops, ops).await;
    let sample = watch.stop().sample(ops, Latencies::new());
    if let Some((before, after)) = before.zip(resident_bytes()) {
        eprintln!(
            "{} bytes for each {}",
            after.saturating_sub(before) / ops,
            std::any::type_name::<E>()
        );
    }
    sample
}

fn resident_bytes() -> Option<u64> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    Some(status.split_once("VmRSS:")?.1.split_whitespace().next()?.parse::<u64>().ok()? << 10)
}

async fn tell<E: Counts>(ops: u64, keys: u64, node: usize) -> Sample {
    let cluster = Cluster::start().await;
    let counters = cluster.started::<E>(ops.min(keys), node).await;
    let watch = Stopwatch::start();
    add(&counters, ops, keys).await;
    watch.stop().sample(ops, Latencies::new())
}

async fn tell_plain(ops: u64) -> Sample {
    let counter = remote_actor().await;
    let watch = Stopwatch::start();
    for _ in 0..ops {
        counter.tell(Count::Add(1)).await.expect("it is sent");
    }
    assert_eq!(counter.ask(Count::Total).await, Ok(ops));
    watch.stop().sample(ops, Latencies::new())
}

/// Asks a thousand entities from the node `asker`, while `count` tasks on the node `senders` send
/// messages to the hot entity.
async fn ask_beside_hot_entity(count: u64, asker: usize, senders: Option<usize>) -> Sample {
    const OTHERS: u64 = 1_000;
    let cluster = Cluster::start().await;
    let writers = cluster.started::<Writer>(OTHERS, asker).await;
    let mut tells = JoinSet::new();
    if let Some(node) = senders {
        let (writers, (starting, mut started)) = (cluster.find(node).await, mpsc::channel::<()>(1));
        for _ in 0..count {
            let (writers, starting): (Entities<Writer>, _) = (writers.clone(), starting.clone());
            tells.spawn(async move {
                drop(starting);
                while writers.tell(HOT.0, Count::Add(1)).await.is_ok() {}
            });
        }
        drop(starting);
        started.recv().await;
    }
    // The messages for which there is room arrive meanwhile.
    sleep(Duration::from_secs(1)).await;

    // In a full run the hot entity handles a thousand messages, so senders get their turns, too.
    let until = Instant::now() + HOT.1 * (count / 100) as u32;
    let (watch, mut latencies) = (Stopwatch::start(), Latencies::new());
    let (mut asks, mut failed, mut longest) = (0, 0, Duration::ZERO);
    while let asked = Instant::now()
        && asked < until
    {
        failed += u64::from(writers.ask(asks % OTHERS, Count::Total).await.is_err());
        latencies.record(asked.elapsed());
        (asks, longest) = (asks + 1, longest.max(asked.elapsed()));
    }
    let sample = watch.stop().sample(asks, latencies);
    let refused = std::iter::from_fn(|| tells.try_join_next()).count();
    eprintln!(
        "{failed} of {asks} asks failed, and the longest took {longest:.1?}; \
         {} senders still wait, and {refused} were refused",
        tells.len()
    );
    sample
}

async fn claim(ops: u64, callers: u64) -> Sample {
    let cluster = Cluster::start().await;
    let owned = &cluster.0[1].0;
    timed(ops, callers, |name| async move { owned.claim(&name.to_string(), Counter(0)).await })
        .await
}

async fn idle(nodes: impl Future, ops: u64) -> Sample {
    let _nodes = nodes.await;
    sleep(Duration::from_secs(1)).await;
    let watch = Stopwatch::start();
    sleep(Duration::from_millis(ops / NODES.len() as u64)).await;
    watch.stop().sample(ops, Latencies::new())
}

/// Asks entities from the arrival of a third node until it has its share. None may fail.
async fn rebalance(count: u64) -> Sample {
    let cluster = Cluster::start().await;
    let counters = cluster.started::<Counter>(count, 1).await;
    let share = |node| {
        counters.holders().iter().flatten().filter(|it| it.node.name.as_str() == node).count()
    };
    cluster.entities::<Counter>(1).await;
    while share("b") < 128 {
        sleep(Duration::from_millis(100)).await;
    }
    cluster.entities::<Counter>(2).await;
    let (since, watch, mut latencies) = (Instant::now(), Stopwatch::start(), Latencies::new());
    let (mut asks, mut longest) = (0, Duration::ZERO);
    while asks % 64 != 1 || share("c") < 85 {
        let asked = Instant::now();
        assert_eq!(counters.ask(asks % count, Count::Total).await, Ok(1));
        latencies.record(asked.elapsed());
        (asks, longest) = (asks + 1, longest.max(asked.elapsed()));
    }
    eprintln!("85 shards moved in {:.1?}; the longest ask took {longest:.1?}", since.elapsed());
    watch.stop().sample(asks, latencies)
}

/// Runs operations, which get their numbers, from several callers.
async fn timed<T, E: std::fmt::Debug, F>(
    ops: u64,
    callers: u64,
    operation: impl Fn(u64) -> F,
) -> Sample
where
    F: Future<Output = Result<T, E>>,
{
    let (watch, operation, mut all) = (Stopwatch::start(), &operation, Latencies::new());
    let callers = (0..callers).map(|caller| async move {
        let mut latencies = Latencies::new();
        for number in (caller..ops).step_by(callers as usize) {
            let since = Instant::now();
            operation(number).await.expect("the operation succeeds");
            latencies.record(since.elapsed());
        }
        latencies
    });
    join_all(callers).await.iter().for_each(|latencies| all.add(latencies));
    watch.stop().sample(ops, all)
}
