//! Owned actors while the database of the shared log is away.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::time::Duration;

use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};
use umbel::cluster::{Identity, MemoryNetwork};
use umbel::durable::{MemoryStore, Store, StoreLog};
use umbel::ownership::{Entities, EntityContext, EntityOptions, Ownership};
use umbel::{Actor, ActorResult, AskError, Context, Exit, Message, Node, Reply};
use umbel_ownership::Entity;
use umbel_testkit::until;

use crate::switch::Switch;

const SECOND: Duration = Duration::from_secs(1);

#[derive(Default, Serialize, Deserialize)]
struct Cart(u64);

#[umbel::actor(entity(key = u64))]
impl Cart {
    pub async fn add(&mut self, after_seconds: u32) -> u64 {
        for _ in 0..after_seconds {
            sleep(SECOND).await;
        }
        self.0 += 1;
        self.0
    }
}

#[derive(Default)]
struct Till(Cart);

#[umbel::actor(remote)]
impl Till {
    pub async fn add(&mut self, after_seconds: u32) -> u64 {
        self.0.add(after_seconds).await
    }
}

#[derive(Message, Serialize, Deserialize)]
#[message(remote)]
enum Step {
    Tick,
    Epoch(Reply<u64>),
}

/// Counts the steps of its timers, of its piped work and of its child.
#[derive(Clone, Default)]
struct Busy {
    steps: Arc<AtomicU64>,
    is_child: bool,
}

impl Actor for Busy {
    type Message = Step;

    async fn started(&mut self, context: &mut Context<Self>) -> ActorResult {
        context.send_interval(SECOND, || Step::Tick);
        let steps = self.steps.clone();
        let work = async move {
            while steps.fetch_add(1, SeqCst) < u64::MAX {
                sleep(SECOND).await;
            }
        };
        context.pipe_to_self(work, |()| Step::Tick);
        if !self.is_child {
            let child = context.start(Self { is_child: true, ..self.clone() }).await?;
            let steps = self.steps.clone();
            context.system().send_interval(20 * SECOND, &child, move || {
                steps.fetch_add(1, SeqCst);
                Step::Tick
            });
        }
        Ok(())
    }

    async fn handle(&mut self, step: Step, context: &mut Context<Self>) -> ActorResult {
        match step {
            Step::Tick => _ = self.steps.fetch_add(1, SeqCst),
            Step::Epoch(reply) => reply.send(context.epoch().unwrap()),
        }
        Ok(())
    }
}

struct Member {
    owned: Ownership,
    carts: Entities<Cart>,
}

impl Member {
    async fn start(network: &MemoryNetwork, name: &str, store: impl Store) -> Self {
        let identity = Identity::new("shop".parse().unwrap(), name.parse().unwrap());
        let node = Node::builder().transport(network.transport(identity)).listen(name);
        let node = node.join((name != "a").then_some("a")).start().await.unwrap();
        let owned = Ownership::builder(&node).shared_log(StoreLog::new(store));
        let owned = owned.start().await.unwrap();
        let options = EntityOptions::new().shards(8).move_states();
        Self { carts: owned.entities_with("carts", options).await.unwrap(), owned }
    }

    /// Adds to each cart, and checks its total.
    async fn counts(&self, total: u64) {
        let add =
            async |key| CartRef::entity(&self.carts, key).add(0).within(60 * SECOND).await.unwrap();
        assert_eq!(join_all((0..100u64).map(add)).await, [total; 100]);
    }

    async fn frozen(&self) {
        until(60 * SECOND, "the lease lapses", async || !self.owned.has_lease()).await;
    }
}

#[derive(Default)]
struct Cluster {
    network: MemoryNetwork,
    store: MemoryStore,
    switch: Switch,
}

impl Cluster {
    /// Starts the node `a`, whose carts have counted to 1.
    async fn of_one() -> (Self, Member) {
        let cluster = Self::default();
        cluster.repair();
        let a = Member::start(&cluster.network, "a", cluster.switch.clone()).await;
        a.counts(1).await;
        (cluster, a)
    }

    fn repair(&self) {
        self.switch.connect(&self.store);
    }
}

#[tokio::test(start_paused = true)]
async fn a_frozen_node_runs_nothing_and_goes_on_with_its_states_and_epochs() {
    let ((cluster, a), busy) = (Cluster::of_one().await, Busy::default());
    let steps = busy.steps.clone();
    let one = a.owned.singleton("one", move || busy.clone()).await.unwrap();
    let (epoch, holders) = (one.ask(Step::Epoch).await.unwrap(), a.carts.holders());
    cluster.switch.disconnect();
    a.frozen().await;
    let before = steps.load(SeqCst);
    assert_eq!(one.ask(Step::Epoch).await, Err(AskError::NoOwner));
    // Longer than an entity may be idle.
    sleep(200 * SECOND).await;
    assert_eq!((steps.load(SeqCst), a.owned.is_ready()), (before, false));
    let repair = async {
        sleep(8 * SECOND).await;
        cluster.repair();
        Instant::now()
    };
    let (repaired, answer, ()) = tokio::join!(repair, one.ask(Step::Epoch), a.counts(2));
    assert!(repaired.elapsed() < SECOND / 2 && steps.load(SeqCst) > before);
    assert_eq!((answer, a.carts.holders()), (Ok(epoch), holders));
}

#[tokio::test(start_paused = true)]
async fn a_claimed_actor_ends_with_the_lease_and_its_name_is_free_afterwards() {
    let (cluster, a) = Cluster::of_one().await;
    let lock = a.owned.claim("lock", Busy::default()).await.unwrap();
    cluster.switch.disconnect();
    let since = Instant::now();
    assert_eq!(lock.watch().await, Exit::Failed("lease lost".into()));
    assert_eq!(lock.ask(Step::Epoch).await, Err(AskError::NoOwner));
    assert!(since.elapsed() < 11 * SECOND / 2);
    cluster.repair();
    lock.until_gone().await;
    a.owned.claim("lock", Busy::default()).await.unwrap();
    assert!(since.elapsed() < 7 * SECOND);
}

#[tokio::test(start_paused = true)]
async fn after_five_minutes_a_node_kills_its_actors_and_no_call_waits_for_their_session() {
    let (cluster, a) = Cluster::of_one().await;
    cluster.switch.disconnect();
    sleep(310 * SECOND).await;
    cluster.repair();
    sleep(SECOND).await;
    let since = Instant::now();
    a.counts(1).await;
    assert!(since.elapsed() < 2 * SECOND);
}

#[tokio::test(start_paused = true)]
async fn a_frozen_node_leaves_or_shuts_down_soon_and_reports_its_loss() {
    for leaves in [true, false] {
        let (cluster, a) = Cluster::of_one().await;
        cluster.switch.disconnect();
        a.frozen().await;
        let (node, since, time) = (a.owned.node(), Instant::now(), 100 * SECOND);
        let report =
            if leaves { node.leave(time).await } else { node.system().shutdown(time).await };
        assert!(
            !report.is_clean() && since.elapsed() < 4 * SECOND,
            "{:?}: {report}",
            since.elapsed()
        );
    }
}

#[tokio::test(start_paused = true)]
async fn entities_that_finish_their_turns_under_a_loan_outlast_a_freeze() {
    let (cluster, a) = Cluster::of_one().await;
    let holders = a.carts.holders();
    let b = Member::start(&cluster.network, "b", cluster.switch.clone()).await;
    for key in 0..100u64 {
        CartRef::entity(&a.carts, key).add(25).tell().await.unwrap();
    }
    until(15 * SECOND, "a shard moves", async || a.carts.holders() != holders).await;
    cluster.switch.disconnect();
    sleep(100 * SECOND).await;
    cluster.repair();
    b.counts(3).await;
}

#[tokio::test(start_paused = true)]
async fn tells_that_wait_for_a_move_outlast_a_freeze() {
    let (cluster, a) = Cluster::of_one().await;
    let b = Member::start(&cluster.network, "b", cluster.switch.clone()).await;
    let declare = async |member: &Member| {
        member.owned.singleton("till", Till::default).await.map(TillRef::of).unwrap()
    };
    declare(&b).await.add(0).await.unwrap();
    let till = declare(&a).await;
    till.add(2).tell().await.unwrap();
    let outage = async {
        sleep(SECOND).await;
        cluster.switch.disconnect();
        till.add(0).tell().await.unwrap();
        sleep(60 * SECOND).await;
        cluster.repair();
    };
    tokio::join!(b.owned.node().leave(30 * SECOND), outage);
    assert_eq!(till.add(0).await, Ok(2));
}

#[tokio::test(start_paused = true)]
async fn a_singleton_that_freezes_while_it_empties_its_mailbox_gets_its_time_anew() {
    let (_cluster, a) = Cluster::of_one().await;
    let till = a.owned.singleton("till", Till::default).await.map(TillRef::of).unwrap();
    till.add(3).tell().await.unwrap();
    let pause = async {
        sleep(SECOND / 2).await;
        tokio::time::advance(10 * SECOND).await;
    };
    let last = async { till.add(0).within(60 * SECOND).await };
    let (total, _, ()) = tokio::join!(biased; last, a.owned.stop("till"), pause);
    assert_eq!(total, Ok(2));
}

/// Has a reference to its node's token for as long as it exists.
#[derive(Default)]
struct Seat(Option<Arc<()>>);

impl Entity for Seat {
    type Key = u64;
    type Message = Step;

    fn handle(&mut self, _: Step, context: &mut EntityContext<'_, Self>) {
        context.wait(sleep(1000 * SECOND), |seat, (), _| drop(seat.0.take()));
    }
}

#[tokio::test(start_paused = true)]
async fn a_late_entity_that_cannot_be_frozen_is_dropped_before_its_loan_ends() {
    let ((cluster, a), token) = (Cluster::of_one().await, Arc::new(()));
    let declare = async |member: &Member| {
        let (options, token) = (EntityOptions::new().shards(2), Arc::downgrade(&token));
        let options = options.prepare(move |it: &mut Seat| it.0 = token.upgrade());
        member.owned.entities_with("seats", options.end_with_lease()).await.unwrap()
    };
    let seats = declare(&a).await;
    for key in 0..20u64 {
        seats.tell(key, Step::Tick).await.unwrap();
    }
    let holders = seats.holders();
    let b = Member::start(&cluster.network, "b", cluster.switch.clone()).await;
    declare(&b).await;
    until(30 * SECOND, "a shard moves", async || seats.holders() != holders).await;
    assert_eq!(Arc::strong_count(&token), 21);
    b.owned.node().system().shutdown(Duration::ZERO).await;
    sleep(5 * SECOND).await;
    assert!(Arc::strong_count(&token) < 21);
}

#[cfg(unix)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn when_postgres_is_stopped_and_started_all_entities_keep_their_states() {
    use umbel::durable::SqlStore;

    let Some(mut server) = umbel_testkit::postgres::Server::start() else { return };
    let (network, url) = (MemoryNetwork::new(), server.url("postgres").to_string());
    until(60 * SECOND, "the server runs", async || SqlStore::open(&url).await.is_ok()).await;
    let start =
        async |name| Member::start(&network, name, SqlStore::open(&url).await.unwrap()).await;
    let members = join_all(["a", "b", "c"].map(start)).await;
    members[1].counts(1).await;
    server.stop();
    let (stopped, outage) = (Instant::now(), umbel_testkit::size(6, 30) * SECOND);
    join_all(members.iter().map(Member::frozen)).await;
    until(60 * SECOND, "the outage is longer than a lease", async || stopped.elapsed() > outage)
        .await;
    server.start_process();
    let started = Instant::now();
    until(60 * SECOND, "the lease returns", async || members[1].owned.has_lease()).await;
    members[1].counts(2).await;
    println!(
        "away for {:?}; all carts answered {:?} after its start",
        started - stopped,
        started.elapsed()
    );
}

#[tokio::test(start_paused = true)]
async fn a_leave_waits_for_the_end_of_an_outage_within_its_deadline() {
    for leader_leaves in [true, false] {
        let (cluster, a) = Cluster::of_one().await;
        let holders = a.carts.holders();
        let b = Member::start(&cluster.network, "b", cluster.switch.clone()).await;
        until(30 * SECOND, "a shard moves", async || a.carts.holders() != holders).await;
        b.counts(2).await;
        let (leaver, other) = if leader_leaves { (a, b) } else { (b, a) };
        cluster.switch.disconnect();
        let repair = async {
            sleep(20 * SECOND).await;
            cluster.repair();
        };
        let (report, ()) = tokio::join!(leaver.owned.node().leave(120 * SECOND), repair);
        assert!(report.is_clean(), "{report}");
        other.counts(3).await;
    }
}
