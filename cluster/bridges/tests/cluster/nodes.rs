//! Durable actors while nodes come and go.

use std::time::Duration;

use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};
use umbel::cluster::{Identity, MemoryNetwork};
use umbel::durable::{Actors, Durables, Failover, MemoryStore, Options, Turn, When};
use umbel::ownership::Ownership;
use umbel::{Node, System};
use umbel_testkit::clock::Paused;

const SECOND: Duration = Duration::from_secs(1);
const KEYS: u64 = 100;

#[derive(Default, Serialize, Deserialize)]
struct Counter(u64);

#[umbel::actor(durable)]
impl Counter {
    /// Returns the count, and the node that holds the actor.
    pub fn get(&self, turn: &mut Turn<Self>) -> (u64, String) {
        (self.0, turn.system().name().into())
    }

    pub async fn add(&mut self, work: Duration) -> u64 {
        sleep(work).await;
        self.0 += 1;
        self.0
    }

    pub fn add_later(&self, delay: Duration, turn: &mut Turn<Self>) {
        turn.remind("add", When::After(delay), turn.me().add(Duration::ZERO));
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Relay;

#[umbel::actor(durable)]
impl Relay {
    pub fn pass(&self, turn: &mut Turn<Self>) {
        turn.send(turn.to::<Counter>(turn.key()).add(Duration::ZERO));
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Pure;

#[umbel::actor(durable)]
impl Pure {
    pub fn holder(&self, turn: &mut Turn<Self>) -> String {
        turn.system().name().into()
    }
}

pub(crate) struct Cluster(MemoryNetwork, pub(crate) MemoryStore, Paused);

pub(crate) struct Member {
    pub(crate) node: Node,
    pub(crate) owned: Ownership,
    pub(crate) durables: Durables,
}

impl Cluster {
    pub(crate) fn new() -> Self {
        Self(MemoryNetwork::new(), MemoryStore::new(), Paused::new())
    }

    /// Starts three voters, and a fourth node. The first two run no counters.
    async fn start() -> (Self, [Member; 4], Actors<Counter>) {
        let cluster = Self::new();
        let members = join_all(["a", "b", "c", "d"].map(|name| cluster.member(name))).await;
        join_all(members[2..].iter().map(async |it| it.durables.run::<Counter>().await.unwrap()))
            .await;
        let counters = members[0].durables.actors();
        (cluster, members.try_into().ok().unwrap(), counters)
    }

    pub(crate) async fn member(&self, name: &str) -> Member {
        let transport =
            self.0.transport(Identity::new("dev".parse().unwrap(), name.parse().unwrap()));
        let node =
            Node::builder().transport(transport).listen(name).join((name != "a").then_some("a"));
        let node = node.system(System::builder(name).clock(self.2.clone()).start());
        let node = node.start().await.unwrap();
        let owned = Ownership::start(&node).await.unwrap();
        Member { durables: Durables::start(&owned, self.1.clone()).await.unwrap(), owned, node }
    }
}

async fn all(counters: &Actors<Counter>) -> Vec<(u64, String)> {
    join_all((0..KEYS).map(async |key| counters.get(key.to_string()).get().await.unwrap())).await
}

#[tokio::test(start_paused = true)]
async fn a_node_that_joins_and_one_that_leaves_fail_no_plain_ask() {
    let (cluster, [.., leaving], counters) = Cluster::start().await;
    let callers = join_all((0..KEYS).map(async |key| {
        for count in 1..=20 {
            assert_eq!(counters.get(key.to_string()).add(SECOND).await, Ok(count));
        }
    }));
    let operator = async {
        sleep(3 * SECOND).await;
        let joined = cluster.member("e").await;
        joined.durables.run::<Counter>().await.unwrap();
        sleep(3 * SECOND).await;
        leaving.node.leave(30 * SECOND).await;
        joined
    };
    let _joined = tokio::join!(callers, operator);
    assert!(all(&counters).await.iter().any(|(_, holder)| holder == "e"));
}

#[tokio::test(start_paused = true)]
async fn after_a_crash_requests_with_ids_succeed_once_and_reminders_fire_without_a_request() {
    let (cluster, [.., crashing], counters) = Cluster::start().await;
    assert!(all(&counters).await.iter().any(|(_, holder)| holder == "d"));
    let callers = join_all((0..KEYS).map(async |key| {
        counters.get(format!("idle {key}")).add_later(2 * SECOND).await.unwrap();
        assert_eq!(counters.get(key.to_string()).add(SECOND).once("id").await, Ok(1));
    }));
    let crash = async {
        sleep(SECOND / 2).await;
        crashing.node.system().shutdown(Duration::ZERO).await;
    };
    tokio::join!(callers, crash);
    sleep(3 * SECOND).await;
    let states = cluster.1.tables().states("Counter", None, usize::MAX);
    assert_eq!(states.iter().filter(|(_, state)| &*state.json == "1").count(), 200);
}

#[tokio::test(start_paused = true)]
async fn mail_for_a_kind_on_other_nodes_does_not_wait_for_their_poll() {
    let (_cluster, [_, sender, ..], counters) = Cluster::start().await;
    let relays = sender.durables.run::<Relay>().await.unwrap();
    let mut began = Instant::now();
    for key in (0..10).map(|it| it.to_string()) {
        relays.get(&key).pass().await.unwrap();
        while counters.get(&key).get().await.unwrap().0 == 0 {
            sleep(SECOND / 100).await;
        }
        // The first hint only lets the sender's node find the kind.
        began = if key == "0" { Instant::now() } else { began };
    }
    assert!(began.elapsed() < SECOND / 2, "{:?}", began.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_request_to_a_kind_that_no_node_runs_fails_with_that_reason() {
    let (_cluster, [first, ..], _) = Cluster::start().await;
    let why = first.durables.actors::<Relay>().get("a").pass().within(SECOND).await.unwrap_err();
    assert!(why.was_not_handled() && why.to_string().contains("no node runs"), "{why}");
}

#[tokio::test(start_paused = true)]
async fn an_ask_follows_the_tells_of_its_caller_over_a_move_and_over_a_crash() {
    for crashes in [false, true] {
        let (_cluster, [.., ending], counters) = Cluster::start().await;
        let key = all(&counters).await.iter().position(|it| it.1 == "d").unwrap().to_string();
        for _ in 0..40 {
            counters.get(&key).add(SECOND / 4).tell().await.unwrap();
        }
        let end = async {
            sleep(SECOND).await;
            if crashes {
                ending.node.system().shutdown(Duration::ZERO).await;
            } else {
                ending.node.leave(30 * SECOND).await;
            }
        };
        let ask = async { counters.get(&key).get().once("id").within(60 * SECOND).await };
        assert_eq!(tokio::join!(ask, end).0, Ok((40, "c".into())));
    }
}

#[tokio::test(start_paused = true)]
async fn after_a_crash_the_failover_that_the_holder_has_chosen_decides_the_pause() {
    let after_lease = Options::new().failover(Failover::AfterLease);
    for (holder, next, is_fast) in
        [(Options::new(), after_lease.clone(), true), (after_lease, Options::new(), false)]
    {
        let (_cluster, [.., staying, crashing], _) = Cluster::start().await;
        crashing.durables.run_with::<Pure>(holder).await.unwrap();
        let actor = staying.durables.run_with::<Pure>(next).await.unwrap().get("a");
        sleep(3 * SECOND).await;
        assert_eq!(actor.holder().await.unwrap(), "d");
        crashing.node.system().shutdown(Duration::ZERO).await;
        let since = Instant::now();
        assert_eq!(actor.holder().once("id").await.unwrap(), "c");
        let expected = if is_fast { Duration::ZERO..SECOND / 2 } else { 4 * SECOND..7 * SECOND };
        assert!(expected.contains(&since.elapsed()), "{:?}", since.elapsed());
    }
}

#[tokio::test(start_paused = true)]
async fn without_a_majority_of_the_voters_only_a_pure_kind_runs_on() {
    let (_cluster, [a, b, caller, holder], _) = Cluster::start().await;
    holder.durables.run::<Pure>().await.unwrap();
    let actor = caller.durables.actors::<Pure>().get("a");
    sleep(3 * SECOND).await;
    assert_eq!(actor.holder().await.unwrap(), "d");
    join_all([&a, &b].map(|it| it.node.system().shutdown(Duration::ZERO))).await;
    for _ in 0..20 {
        sleep(SECOND).await;
        assert_eq!(actor.holder().within(SECOND).await.unwrap(), "d");
    }
    assert!(!caller.owned.has_lease() && !holder.owned.has_lease());
    assert!(caller.durables.actors::<Counter>().get("a").get().within(SECOND).await.is_err());
}
