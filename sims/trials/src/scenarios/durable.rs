//! The scenario `durable`: a bank of durable actors, under faults of its nodes and of its store.

mod bank;
mod staff;

use std::time::Duration;

use tokio::time::sleep;
use umbel_bridges::durable::OnCluster;
use umbel_cluster::{Node, StartError};
use umbel_durable::{Durables, Failure, Options};
use umbel_ownership::Ownership;
use umbel_sims::__private::{Chance, TrialStore, TrialWorld};
use umbel_sims::{Faults, Host, StoreFault, World};

use self::bank::{Account, Courier, FORBIDDEN};
use self::staff::{Branch, Statements};
use super::database::Database;
use crate::mutant::HasMutant;

pub(super) const NAME: &str = "durable";

/// Returns a cluster of three nodes. In every fourth seed, two nodes each run all actors by themselves, and
/// so fight for the shards. In every third seed, the store is restored twice. In two of eight, its calls race.
pub(super) fn world(seed: u64) -> World {
    let are_rivals = seed % 4 == 3;
    let mut world = World::new(seed)
        .named(NAME)
        .nodes(if are_rivals { 2 } else { 3 }, move |host| start(host, seed, are_rivals))
        .faults(Faults::Random(3))
        .store_faults(3)
        .invariant("sum-stays", bank::sum_stays)
        .invariant("events-complete", |it| it.oracle::<Statements>().lock().hold());
    world = world.step(Duration::from_millis(if seed % 16 < 2 { 2 } else { 10 }));
    if seed % 3 != 2 {
        return world;
    }
    let (mut chance, mut plan) = (Chance::new(seed), world.all_planned());
    for most_ms in [300, 3_000] {
        let back_ms = 1 + chance.below(most_ms) as u64;
        plan = plan.at(2_000 + chance.below(8_000) as u64, StoreFault::Restored { back_ms });
    }
    world.plan(plan)
}

async fn start(host: Host, seed: u64, is_alone: bool) -> Result<Node, StartError> {
    // The invariant could end the run before another mutant meets its own.
    if host.mutant().is_none_or(|it| it.caught_by() == "fences-true") {
        host.store().check_fences();
    }
    let node = host.node().start().await?;
    let started = node.clone();
    tokio::spawn(async move {
        let work = async {
            let database = Database::open(&host).await;
            persist(&host, || database.forbid_event(FORBIDDEN)).await;
            let durables = persist(&host, || open(&database, &node, is_alone)).await;
            let branch = persist(&host, || run(&host, &durables, seed)).await;
            if matches!(seed % 8, 5 | 7) {
                host.store().make_uneven();
                tokio::join!(branch.work(), branch.race());
            } else {
                branch.work().await;
            }
        };
        tokio::select! {
            biased;
            () = node.system().stopped() => {}
            () = work => {}
        }
    });
    Ok(started)
}

async fn open(database: &Database, node: &Node, is_alone: bool) -> Result<Durables, Failure> {
    if is_alone {
        return database.durables(node.system()).await;
    }
    database.durables::<OnCluster>(&Ownership::start(node).await?).await
}

/// Runs both kinds, with limits that are small enough to be reached. In some seeds the third node only calls.
async fn run(host: &Host, durables: &Durables, seed: u64) -> Result<Branch, Failure> {
    let (mut chance, ms) = (Chance::of(seed, &[]), Duration::from_millis);
    let options = Options::new()
        .attempts(3)
        .pauses(ms(50), ms(500))
        .turn_within(ms(400))
        .keep_answers(ms(2_000))
        .concurrency([1, 2, 1024][chance.below(3)])
        .cache_bytes_max([0, 1_000, 1 << 20][chance.below(3)]);
    let options = match seed % 7 {
        4 | 5 => options.in_order(),
        6 => options.rate(200, ms(1_000)),
        _ => options,
    };
    let options = if seed % 5 == 3 { options.catch_up() } else { options };
    if host.number() == 2 && chance.one_in(4) {
        return Ok(Branch::new(host, durables.actors(), durables.actors()));
    }
    let (accounts, couriers) = tokio::try_join!(
        durables.run_with::<Account>(options.clone()),
        durables.run_with::<Courier>(options),
    )?;
    Ok(Branch::new(host, accounts, couriers))
}

/// Repeats a step until it succeeds.
pub(super) async fn persist<T, F: Future<Output = Result<T, Failure>>>(
    host: &Host,
    step: impl Fn() -> F,
) -> T {
    loop {
        match step().await {
            Ok(value) => return value,
            Err(why) => host.note(why),
        }
        sleep(Duration::from_millis(100)).await;
    }
}
