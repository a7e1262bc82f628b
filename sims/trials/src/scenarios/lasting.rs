//! The scenario `lasting`: one node cannot write or lacks a link for half a minute, and each ready node must serve meanwhile.

mod actors;
mod books;

use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::{sleep, timeout};
use umbel_bridges::durable::OnCluster;
use umbel_cluster::{Node, StartError};
use umbel_durable::store::shard_of;
use umbel_durable::{Actors, Durable, Failure};
use umbel_ownership::{EntityOptions, Ownership};
use umbel_sims::__private::{Chance, TrialWorld, plan_of};
use umbel_sims::{Host, NetworkFault, Plan, StoreFault, World};

use self::actors::{Count, Counter, Leased, Revocable};
use self::books::{Books, Target};
use super::database::Database;
use super::durable::persist;
use super::failover::stall_ms;
use super::planted::Planted;
use crate::mutant::HasMutant;

pub(super) const NAME: &str = "lasting";

const NODES: usize = 4;

/// The earliest time of the fault. All shards have holders by then.
const FAULT_MS: u64 = 5_000;

/// The duration of the fault. A node that flaps would return and give way again in that time.
const LASTS_MS: u64 = 32_000;

/// Time from the beginning of the fault after which each ready node must serve.
const HEALS_MS: u64 = 15_000;

/// The period of a store that comes and goes, and the time for which it is down in each.
const FLAPS_MS: (u64, u64) = (7_000, 4_000);

/// The deadline of a call, and the pause after it.
const CALL: (Duration, Duration) = (Duration::from_secs(1), Duration::from_millis(500));

/// The choices of one seed.
#[derive(Clone, Copy)]
struct Story {
    has_voters: bool,
    /// True if no node has the store, so that none may give way.
    is_outage: bool,
}

/// The way in which the store fails, for one node or for all.
#[derive(Clone, Copy, PartialEq)]
enum Trouble {
    Down,
    ReadOnly,
    Flapping,
}

impl Trouble {
    /// Returns the faults for one node, or with `None` for all.
    fn plan(self, at_ms: u64, node: Option<usize>) -> Plan {
        let down = |ms| node.map_or(StoreFault::Down { ms }, |node| StoreFault::Cut { node, ms });
        let ms = LASTS_MS;
        match (self, node) {
            (Self::Down, _) => Plan::new().at(at_ms, down(ms)),
            (Self::ReadOnly, Some(node)) => Plan::new().at(at_ms, StoreFault::standby(node, ms)),
            (Self::ReadOnly, None) => Plan::new().at(at_ms, StoreFault::ReadOnly { ms }),
            (Self::Flapping, _) => (at_ms..at_ms + ms)
                .step_by(FLAPS_MS.0 as usize)
                .fold(Plan::new(), |plan, at_ms| plan.at(at_ms, down(FLAPS_MS.1))),
        }
    }
}

/// Returns a world with one fault, which half of the seed modulo 6 selects. Odd seeds have a shared log.
/// The trouble of the store changes after each twelve seeds.
pub(super) fn world(seed: u64) -> World {
    let mut chance = Chance::new(seed);
    let (at_ms, ms) = (FAULT_MS + chance.below(1_000) as u64, LASTS_MS);
    // The first node usually leads.
    let node = chance.below(NODES + 1).saturating_sub(1);
    let first = chance.below(NODES - 1);
    let peer = |number: usize| (node + 1 + (first + number) % (NODES - 1)) % NODES;
    let pair = |a, b| NetworkFault::PairCut { a, b, ms };
    let trouble = [Trouble::Down, Trouble::ReadOnly, Trouble::Flapping][(seed / 12 % 3) as usize];
    let plan = match seed / 2 % 6 {
        0 => trouble.plan(at_ms, Some(node)),
        1 => Plan::new().at(at_ms, pair(node, peer(0))),
        2 => Plan::new().at(at_ms, pair(0, 1 + first)),
        3 => Plan::new().at(at_ms, NetworkFault::OneWayCut { from: node, to: peer(0), ms }),
        // The node keeps a link with the first voter, or with the second.
        4 => (0..NODES)
            .filter(|it| *it != node && *it != usize::from(node == 0))
            .fold(Plan::new(), |plan, other| plan.at(at_ms, pair(node, other))),
        _ => trouble.plan(at_ms, None),
    };
    let story = Story { has_voters: seed.is_multiple_of(2), is_outage: seed / 2 % 6 == 5 };
    let flaps = trouble == Trouble::Flapping && matches!(seed / 2 % 6, 0 | 5);
    let heals_ms = if flaps { HEALS_MS + FLAPS_MS.0 } else { HEALS_MS };
    let judged = Duration::from_millis(at_ms + heals_ms)..Duration::from_millis(at_ms + ms);
    let mut world = World::new(seed)
        .named(NAME)
        .nodes(NODES, move |host| start(host, story))
        .plan(plan)
        .lasts(judged.end)
        .settles_within(Duration::from_secs(60))
        .invariant("ready-serves", move |it| {
            let plan = plan_of(it);
            let age_max = 2 * (CALL.0 + CALL.1) + 4 * Duration::from_millis(stall_ms(&plan) as u64);
            let is_served = |target: Target| !story.is_outage || !target.is_durable();
            if !judged.contains(&it.now) {
                return Ok(());
            }
            it.oracle::<Books>().lock().ready_nodes_serve(it.now, age_max, is_served)
        })
        .invariant("one-gives-way", move |it| {
            it.oracle::<Books>().lock().gave_way_at_most(usize::from(!story.is_outage))
        })
        .invariant("states-move", |it| it.oracle::<Books>().lock().states_are_kept());
    world = world.step(Duration::from_millis(10));
    world.workload(|host, _| all_return(host))
}

async fn start(host: Host, story: Story) -> Result<Node, StartError> {
    let node = host.node().start().await?;
    let started = node.clone();
    tokio::spawn(async move {
        tokio::select! {
            biased;
            () = node.system().stopped() => {}
            () = work(&host, &node, story) => {}
        }
    });
    Ok(started)
}

async fn work(host: &Host, node: &Node, story: Story) {
    let database = Database::open(host).await;
    let open = || async {
        let mut builder = Ownership::builder(node).probe(Planted(host.mutant()));
        if !story.has_voters {
            builder = builder.shared_log(database.log());
        }
        Ok(builder.start().await?)
    };
    let owned = persist(host, open).await;
    let durables = persist(host, || database.durables::<OnCluster>(&owned)).await;
    let run =
        || async { Ok(tokio::try_join!(durables.run::<Revocable>(), durables.run::<Leased>())?) };
    let declare = || async {
        let options = EntityOptions::<Counter>::new().shards(2 * NODES as u16).move_states();
        let singleton = owned.singleton("singleton", Counter::default);
        Ok(tokio::try_join!(owned.entities_with("counters", options), singleton)?)
    };
    let ((revocable, leased), (counters, singleton)) =
        tokio::join!(persist(host, run), persist(host, declare));
    let counters = &counters;
    let count = |key| {
        call(host, Target::Entity(key), move || async move { counters.ask(key, Count).await.ok() })
    };
    tokio::join!(
        watch(host, &owned),
        call_shards(host, &revocable, Target::Revocable),
        call_shards(host, &leased, Target::Leased),
        join_all((0..2 * NODES as u64).map(count)),
        call(host, Target::Singleton, || async { singleton.ask(Count).await.ok() }),
    );
}

/// Calls one actor of each of the first shards. Neighbouring shards have different holders.
async fn call_shards<A>(host: &Host, actors: &Actors<A>, target: fn(u8) -> Target)
where
    A: Durable<Message = (), Answer = u64>,
{
    let of_shard = async |shard| {
        let key = (0_u32..).map(|it| it.to_string()).find(|it| shard_of(it) == shard);
        let key = key.expect("each shard has a key");
        call(host, target(shard), || async { actors.ask(&key, ()).await.ok() }).await;
    };
    join_all((0..NODES as u8).map(of_shard)).await;
}

/// Calls an actor until the faults have ended. Its answer is the number of its calls.
async fn call<F: Future<Output = Option<u64>>>(host: &Host, target: Target, ask: impl Fn() -> F) {
    let books = host.oracle::<Books>();
    while !host.faults_are_over() {
        let known = books.lock().count(target);
        if let Ok(Some(count)) = timeout(CALL.0, ask()).await {
            books.lock().answered(host, target, known, count);
        }
        sleep(CALL.1).await;
    }
}

/// Records the readiness of a node, for ever.
async fn watch(host: &Host, owned: &Ownership) {
    sleep(Duration::from_millis(FAULT_MS).saturating_sub(host.now())).await;
    loop {
        host.oracle::<Books>().lock().observe(host, owned);
        sleep(Duration::from_millis(100)).await;
    }
}

/// Lets the run last until all nodes are ready again.
async fn all_return(host: Host) -> Result<(), Failure> {
    while !host.faults_are_over() || host.oracle::<Books>().lock().ready.len() < NODES {
        sleep(Duration::from_millis(200)).await;
    }
    Ok(())
}
