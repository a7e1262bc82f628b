//! A node whose application runs nothing, over TCP. Each node has a runtime with one worker.

use std::sync::{Arc, mpsc};
use std::time::Duration;

use futures_util::FutureExt;
use tokio::runtime::{Builder, Runtime};
use umbel::actors::storage::DirStorage;
use umbel::cluster::{Authority, IssueOptions, NodeConfig};
use umbel::durable::store::{Deployment, Read};
use umbel::durable::{SqlStore, Store, StoreLog};
use umbel::ownership::{Ownership, OwnershipBuilder};
use umbel::{Actor, ActorResult, Address, Context, Message, Node, Reply};
use umbel_testkit::postgres::Server;
use umbel_testkit::until;

const LONG: Duration = Duration::from_secs(60);

#[derive(Message, serde::Serialize, serde::Deserialize)]
#[message(remote)]
struct Add(Reply<u64>);

struct Counter(u64);

impl Actor for Counter {
    type Message = Add;

    async fn handle(&mut self, Add(reply): Add, _: &mut Context<Self>) -> ActorResult {
        assert_eq!(std::thread::current().name(), Some("application"));
        self.0 += 1;
        reply.send(self.0);
        Ok(())
    }
}

struct Process {
    owned: Ownership,
    counter: Address<Add>,
    runtime: Runtime,
}

/// Blocks the leader's only worker. Meanwhile two nodes join, and the lease of one of them runs out.
fn blocked_leader_keeps_its_state(builder: impl AsyncFn(&Node) -> OwnershipBuilder) {
    let authority = Authority::create("dev".parse().unwrap()).unwrap();
    let start = |name: &str, seed: Option<String>, singleton| {
        let mut runtime = Builder::new_multi_thread();
        let runtime =
            runtime.worker_threads(1).thread_name("application").enable_all().build().unwrap();
        let credentials = authority.issue(&name.parse().unwrap(), &IssueOptions::new()).unwrap();
        let mut config = NodeConfig::default();
        config.peers.backoff_max = Duration::from_millis(200);
        let node = Node::builder().credentials(credentials).config(config);
        let (owned, counter) = runtime.block_on(async {
            let node = node.listen("127.0.0.1:0").join(seed).start().await.unwrap();
            let owned = builder(&node).await.start().await.unwrap();
            let counter = owned.singleton(singleton, || Counter(0)).await.unwrap();
            counter.ask_within(LONG, Add).await.unwrap();
            (owned, counter)
        });
        Process { owned, counter, runtime }
    };
    let a = start("a", None, "kept");
    let (id, seed) = (a.owned.node().id(), a.owned.node().address());
    let (release, released) = mpsc::sync_channel(0);
    a.runtime.spawn(async move { released.iter().count() });
    release.send(()).unwrap();

    let b = start("b", seed.clone(), "lost");
    let c = start("c", seed, "lost");
    drop(b.runtime);
    assert_eq!(b.owned.node().linked(), [], "the control thread ends with the application");
    c.runtime.block_on(async {
        // An ask that times out could still count, and then no later one would get the 1.
        let is_new = async || c.counter.ask_within(LONG, Add).await == Ok(1);
        until(LONG, "the singleton starts anew", is_new).await;
        assert!(a.owned.has_lease());
        assert_eq!(c.owned.leader().as_deref(), Some("a"));
        assert_eq!(c.owned.node().linked(), [id]);
        drop(release);
        let kept = c.owned.find::<Add>("kept").await.unwrap().unwrap();
        assert_eq!(kept.ask_within(LONG, Add).await, Ok(2));
    });
    a.runtime.block_on(async {
        a.owned.node().system().shutdown(LONG).await;
        let control = &a.owned.node().runtimes().control;
        until(LONG, "the control thread ends", async || control.spawn(async {}).await.is_err())
            .await;
    });
}

fn with_shared_log(url: &str) {
    blocked_leader_keeps_its_state(async |node| {
        let store = SqlStore::open(url).await.unwrap();
        let mut taken = Vec::new();
        for _ in 0..store.database().options().connections_max {
            taken.push(store.database().acquire().await.unwrap());
        }
        let system = node.system().clone();
        tokio::spawn(async move { (system.stopped().await, taken.len()) });
        Ownership::builder(node).shared_log(StoreLog::new(store))
    });
}

#[test]
fn a_voter_with_a_blocked_runtime_keeps_its_lease_and_serves_the_others() {
    let directory = tempfile::tempdir().unwrap();
    blocked_leader_keeps_its_state(async |node| {
        let builder = Ownership::builder(node).voters(["a"]);
        if node.id().name.as_str() != "a" {
            return builder;
        }
        builder.storage(Arc::new(DirStorage::open(directory.path()).await.unwrap()))
    });
}

#[test]
fn a_shared_log_on_sqlite_works_beside_a_blocked_runtime_and_an_exhausted_pool() {
    let directory = tempfile::tempdir().unwrap();
    with_shared_log(&format!("sqlite:{}", directory.path().join("log.db").display()));
}

#[test]
fn a_shared_log_on_postgres_works_beside_a_blocked_runtime_and_an_exhausted_pool() {
    let Some(server) = Server::start() else { return };
    with_shared_log(server.url("postgres").as_str());
}

#[tokio::test]
async fn a_write_whose_task_is_not_polled_does_not_keep_sqlite_locked() {
    let directory = tempfile::tempdir().unwrap();
    let store = SqlStore::open(&format!("sqlite:{}", directory.path().join("log.db").display()))
        .await
        .unwrap();
    store.attach(Deployment::Development).unwrap();
    let log = store.dedicated().unwrap();
    let mut starved = store.claim("cart", &[0], 7);
    let _ = (&mut starved).now_or_never();
    let read = Read { kind: "cart", stamps: vec![0], ..Read::default() };
    until(LONG, "the write ends", async || log.read(&read).await.unwrap().stamps == [Some(7)])
        .await;
    log.claim("log", &[0], 1).await.unwrap();
    store.database().close().await.unwrap();
    assert!(log.read(&read).await.is_err(), "its connections close with the database");
}

#[tokio::test]
async fn a_write_that_waits_for_a_connection_does_not_delay_the_log_on_sqlite() {
    let directory = tempfile::tempdir().unwrap();
    let url = format!("sqlite:{}", directory.path().join("log.db").display());
    let store = SqlStore::open(&url).await.unwrap();
    let (database, log) = (store.database(), store.dedicated().unwrap());
    let mut taken = Vec::new();
    for _ in 0..database.options().connections_max {
        taken.push(database.acquire().await.unwrap());
    }
    let mut waiting = store.claim("cart", &[0], 7);
    assert!(tokio::task::unconstrained(&mut waiting).now_or_never().is_none());
    log.claim("log", &[0], 1).await.unwrap();
}
