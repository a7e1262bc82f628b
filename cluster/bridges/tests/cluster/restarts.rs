//! The waits of a node with a shared log between its start and the first answer, and its writes while it is idle.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use serde_json::Value;
use tempfile::{TempDir, tempdir};
use tokio::time::{Instant, sleep};
use umbel::cluster::{Identity, MemoryNetwork};
use umbel::durable::store::Read;
use umbel::durable::{MemoryStore, Store, StoreLog};
use umbel::ownership::{Ownership, SharedLog, StartError};
use umbel::{Node, System};
use umbel_actors::storage::DirStorage;
use umbel_ownership::__private::{Found, LogError, Write, record_sessions, start_alone};

const SECOND: Duration = Duration::from_secs(1);

/// Less than one interval between two reads of the log.
const AT_ONCE: Duration = Duration::from_millis(200);

struct Clerk;

#[umbel::actor(remote)]
impl Clerk {
    pub fn greet(&self) {}
}

/// Starts a node that is alone. Returns it with the time until its singleton has answered.
async fn start(
    cluster: &str,
    store: &MemoryStore,
    folder: Option<&TempDir>,
) -> Result<(Node, Duration), StartError> {
    let since = Instant::now();
    let identity = Identity::new(cluster.parse().unwrap(), "a".parse().unwrap());
    let node = Node::builder().transport(MemoryNetwork::new().transport(identity));
    let node = node.start().await.unwrap();
    let mut builder = Ownership::builder(&node).shared_log(StoreLog::new(store.clone()));
    if let Some(folder) = folder {
        let storage = DirStorage::open(folder.path()).await.unwrap();
        builder = record_sessions(builder, Arc::new(storage));
    }
    let owned = start_alone(builder).start().await?;
    let clerk = ClerkRef::of(owned.singleton("clerk", || Clerk).await.unwrap());
    while clerk.greet().await.is_err() {
        sleep(SECOND / 100).await;
    }
    Ok((node, since.elapsed()))
}

async fn crash(node: Node) {
    sleep(SECOND).await;
    node.system().shutdown(Duration::ZERO).await;
    sleep(SECOND / 100).await;
}

#[tokio::test(start_paused = true)]
async fn a_node_that_is_alone_answers_at_once_at_its_first_start_and_after_a_leave() {
    let store = MemoryStore::new();
    for _ in 0..3 {
        let (node, waited) = start("shop", &store, None).await.unwrap();
        assert!(waited < AT_ONCE, "{waited:?}");
        assert!(node.leave(30 * SECOND).await.is_clean());
    }
}

/// A log that a successor takes as soon as the system has stopped. It has the leader's name, and writes no epoch.
#[derive(Debug)]
struct Overtaken(StoreLog, System);

const SUCCESSORS_STAMP: i64 = 7;

async fn head(log: &StoreLog) -> Value {
    let found = log.read(&["head".into()]).await.unwrap();
    serde_json::from_str(found.records[0].as_ref().unwrap()).unwrap()
}

impl SharedLog for Overtaken {
    fn attach(&self, is_dev: bool) -> Result<(), String> {
        self.0.attach(is_dev)
    }

    fn claim(&self, stamp: i64) -> BoxFuture<'_, Result<(), LogError>> {
        self.0.claim(stamp)
    }

    fn read<'a>(&'a self, keys: &'a [Arc<str>]) -> BoxFuture<'a, Result<Found, LogError>> {
        Box::pin(async move {
            if self.1.stopped().now_or_never().is_some() {
                let mut head = head(&self.0).await;
                let old = head["stamp"].as_i64().unwrap();
                head["stamp"] = SUCCESSORS_STAMP.into();
                head.as_object_mut().unwrap().remove("epoch");
                let records = vec![("head".into(), head.to_string().into())];
                self.0.write(&Write { old, new: SUCCESSORS_STAMP, records }).await?;
            }
            self.0.read(keys).await
        })
    }

    fn write<'a>(&'a self, write: &'a Write) -> BoxFuture<'a, Result<(), LogError>> {
        self.0.write(write)
    }
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_leaves_does_not_vacate_the_head_of_a_namesake_without_an_epoch() {
    let store = MemoryStore::new();
    let identity = Identity::new("shop".parse().unwrap(), "a".parse().unwrap());
    let node = Node::builder().transport(MemoryNetwork::new().transport(identity));
    let node = node.start().await.unwrap();
    let log = Overtaken(StoreLog::new(store.clone()), node.system().clone());
    let _owned = Ownership::builder(&node).shared_log(log).start().await.unwrap();
    assert!(node.leave(30 * SECOND).await.is_clean());
    sleep(SECOND).await;
    let head = head(&StoreLog::new(store)).await;
    assert!(head["stamp"] == SUCCESSORS_STAMP && head["is_vacant"] == false, "{head}");
}

#[cfg(target_os = "linux")]
#[tokio::test(start_paused = true)]
async fn after_a_crash_a_node_answers_at_once_only_with_the_lock_of_its_predecessor() {
    let (store, own, other) = (MemoryStore::new(), tempdir().unwrap(), tempdir().unwrap());
    crash(start("dev", &store, Some(&own)).await.unwrap().0).await;
    let (node, waited) = start("dev", &store, Some(&own)).await.unwrap();
    assert!(waited < AT_ONCE, "{waited:?}");
    crash(node).await;
    let file = "ownership.session";
    std::fs::copy(own.path().join(file), other.path().join(file)).unwrap();
    let (_node, waited) = start("dev", &store, Some(&other)).await.unwrap();
    assert!(waited > 7 * SECOND, "{waited:?}");
}

#[tokio::test(start_paused = true)]
async fn a_node_that_is_alone_never_takes_the_log_from_a_running_node_of_its_name() {
    let (store, folder) = (MemoryStore::new(), tempdir().unwrap());
    crash(start("dev", &store, Some(&folder)).await.unwrap().0).await;
    let _running = start("dev", &store, None).await.unwrap();
    let refused = start("dev", &store, Some(&folder)).await;
    assert!(matches!(refused, Err(StartError::NoQuorum { .. })), "{refused:?}");
}

#[tokio::test(start_paused = true)]
async fn an_idle_leader_writes_four_times_a_second_and_twice_in_development() {
    for (cluster, expected) in [("shop", 40..=45), ("dev", 20..=23)] {
        let store = MemoryStore::new();
        let _node = start(cluster, &store, None).await.unwrap();
        let read = Read { kind: "$umbel/ownership", stamps: vec![0], ..Read::default() };
        let mut stamps = Vec::new();
        for _ in 0..1000 {
            stamps.push(store.read(&read).await.unwrap().stamps);
            sleep(SECOND / 100).await;
        }
        stamps.dedup();
        assert!(expected.contains(&stamps.len()), "{cluster}: {}", stamps.len());
    }
}
