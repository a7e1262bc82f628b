//! The tells of a node that only calls, while their actor has no holder.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::time::sleep;
use umbel::durable::{Actors, DurableError, Durables, Keys, MemoryStore};
use umbel::methods::Error;

use crate::databases::copy;
use crate::nodes::{Cluster, Member};

const SECOND: Duration = Duration::from_secs(1);

#[derive(Default, Serialize, Deserialize)]
struct Counter(u64);

#[umbel::actor(durable)]
impl Counter {
    pub fn add(&mut self) -> u64 {
        self.0 += 1;
        self.0
    }
}

/// Starts three nodes. The last one runs the counters, and has raised one.
async fn start() -> (Cluster, [Member; 3]) {
    let cluster = Cluster::new();
    let (a, b, c) = tokio::join!(cluster.member("a"), cluster.member("b"), cluster.member("c"));
    assert_eq!(c.durables.run::<Counter>().await.unwrap().get("k").add().await, Ok(1));
    (cluster, [a, b, c])
}

async fn caller(member: &Member, store: &MemoryStore) -> Actors<Counter> {
    Durables::start(&member.owned, store.clone()).await.unwrap().actors()
}

async fn leave(host: &Member) {
    sleep(10 * SECOND).await;
    host.node.leave(30 * SECOND).await;
}

#[tokio::test(start_paused = true)]
async fn the_tell_of_a_caller_with_a_copy_waits_for_a_holder() {
    let (cluster, [a, b, c]) = start().await;
    let counters = caller(&a, &copy(&cluster.1)).await;
    leave(&c).await;
    let why = counters.get("k").add().tell().await.unwrap_err();
    assert!(
        matches!(&why, Error::Durable(DurableError::Unavailable(it)) if it.contains("another database")),
        "{why}"
    );
    let tell = async {
        counters.get("k").add().tell().await.unwrap();
        assert_eq!(counters.get("k").add().await, Ok(3));
    };
    tokio::join!(tell, async {
        sleep(5 * SECOND).await;
        b.durables.run::<Counter>().await.unwrap();
    });
}

#[tokio::test(start_paused = true)]
async fn a_caller_that_starts_before_the_host_notices_its_copy_later() {
    let (cluster, [a, b, c]) = start().await;
    leave(&c).await;
    let counters = caller(&a, &copy(&cluster.1)).await;
    sleep(10 * SECOND).await;
    b.durables.run::<Counter>().await.unwrap();
    leave(&b).await;
    assert!(counters.get("k").add().tell().await.unwrap_err().was_not_handled());
}

#[tokio::test(start_paused = true)]
async fn callers_with_the_right_database_tell_without_a_host_also_if_they_start_then() {
    let (cluster, [a, b, c]) = start().await;
    let early = caller(&a, &cluster.1).await;
    leave(&c).await;
    let late = cluster.member("d").await.durables.actors::<Counter>();
    for counters in [early, late] {
        counters.within(5 * SECOND).get("k").add().tell().await.unwrap();
    }
    let counters = b.durables.run::<Counter>().await.unwrap();
    sleep(10 * SECOND).await;
    assert_eq!(counters.get("k").add().await, Ok(4));
}

#[derive(Default, Serialize, Deserialize)]
struct Hook;

#[umbel::actor(durable)]
impl Hook {
    pub fn call(&self) {}
}

#[tokio::test(start_paused = true)]
async fn a_caller_with_a_copy_stores_no_pause_and_no_tell_to_a_further_kind() {
    let (cluster, [a, _b, c]) = start().await;
    c.durables.run::<Hook>().await.unwrap().get("k").call().await.unwrap();
    let durables = Durables::start(&a.owned, copy(&cluster.1)).await.unwrap();
    let why = durables.actors::<Counter>().pause(Keys::All).await.unwrap_err();
    assert!(why.to_string().contains("another database"), "{why}");
    leave(&c).await;
    assert!(durables.actors::<Hook>().get("k").call().tell().await.unwrap_err().was_not_handled());
}
