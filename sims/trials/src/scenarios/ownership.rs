//! The scenarios `ownership`, `sharding` and `diskless`. `umbel-sim chaos` runs their application, too.

mod actors;
mod alarms;
mod application;
mod bugs;
mod client;
mod deadline;
mod history;
mod raft;
mod stage;

use std::time::Duration;

use tokio::time::sleep;
use umbel_cluster::{Node, StartError};
use umbel_ownership::{Ownership, OwnershipBuilder};
use umbel_sims::__private::{Chance, TrialWorld};
use umbel_sims::{Fault, Faults, Host, Operation, Plan, Planned, ProcessFault, StoreFault, World};

pub(crate) use self::application::Application;
pub(crate) use self::history::History;
pub(crate) use self::raft::Raft;
pub(crate) use self::stage::{Event, Process, Stage};
use super::database::Database;

pub(crate) const OWNERSHIP: &str = "ownership";
pub(crate) const SHARDING: &str = "sharding";
pub(crate) const DISKLESS: &str = "diskless";

/// The invariant that an outage in which nothing can be decided costs no state.
pub(crate) const KEEPS_STATES: &str = "outage-keeps-states";

/// The first voters.
pub(crate) const VOTERS: [&str; 3] = ["n0", "n1", "n2"];

/// Pause between two steps of a node.
const PAUSE: Duration = Duration::from_millis(100);

/// The place of the table of grants.
#[derive(Clone, Copy)]
enum Table {
    Voters,
    SharedLog,
}

/// Returns a world with faults of every kind, or with one that is longer than a lease.
pub(crate) fn ownership(seed: u64) -> World {
    let world = if seed % 8 == 4 { with_lapse } else { with_faults };
    world(seed, Table::Voters).named(OWNERSHIP)
}

/// Returns a world in which one node after the other restarts as planned. Nothing may be lost.
pub(crate) fn sharding(seed: u64) -> World {
    with_restarts(seed, Table::Voters).named(SHARDING)
}

/// Returns a world without voters. It has planned restarts, a store that goes back, a long fault, or faults of every kind.
pub(crate) fn diskless(seed: u64) -> World {
    let mut chance = Chance::new(seed);
    let restore = StoreFault::Restored { back_ms: 1 + chance.below(3_000) as u64 };
    let world = match seed % 8 {
        0 => with_restarts(seed, Table::SharedLog),
        1 => with_faults(seed, Table::SharedLog)
            .plan(Plan::new().at(3_000 + chance.below(3_000) as u64, restore)),
        4 => with_lapse(seed, Table::SharedLog),
        _ => with_faults(seed, Table::SharedLog).store_faults(3),
    };
    world.named(DISKLESS)
}

/// Returns a world in which a node restarts as planned. Applications are busy while its shards move away, or back.
pub(super) fn with_busy_moves(seed: u64) -> World {
    let mut chance = Chance::new(seed);
    let table = if seed.is_multiple_of(2) { Table::Voters } else { Table::SharedLog };
    let mut plan = Plan::new().at(3_500, Operation::Restart { node: chance.below(3), down_ms: 1 });
    // The leader balances the shards 10 s after a join.
    let turns_ms = if chance.below(3) == 0 { 13_800 } else { 3_400 };
    let mut end_ms = 0;
    for _ in 0..2 {
        let (at_ms, ms) =
            (turns_ms + chance.below(1_500) as u64, 3_000 + chance.below(5_000) as u64);
        plan = plan.at(at_ms, ProcessFault::busy(chance.below(3), ms));
        end_ms = end_ms.max(at_ms + ms);
    }
    (world(seed, table).plan(plan).lasts(Duration::from_millis(end_ms + 1_000)))
        .workload(move |host, node| client::with_long_turns(host, node, table, turns_ms))
        .invariant("load-keeps-states", |it| {
            it.oracle::<History>().lock().lost.clone().map_or(Ok(()), Err)
        })
}

fn with_faults(seed: u64, table: Table) -> World {
    let world = world(seed, table).faults(Faults::Random(5));
    world.workload(move |host, node| client::after_faults(host, node, table))
}

/// Returns a world in which leases lapse. In two of three, nothing can be decided meanwhile, so no state may be lost.
fn with_lapse(seed: u64, table: Table) -> World {
    let mut chance = Chance::new(seed);
    let (at_ms, ms) = (4_000 + chance.below(2_000) as u64, 4_000 + chance.below(8_000) as u64);
    let first = chance.below(3);
    let pause = |count| {
        let nodes = (first..first + count).map(|node| node % 3);
        nodes.fold(Plan::new(), |plan, node| plan.at(at_ms, Fault::Pause { node, ms }))
    };
    let (plan, is_outage) = match (seed / 8 % 3, table) {
        (0, Table::SharedLog) => (Plan::new().at(at_ms, StoreFault::Down { ms }), true),
        (0, Table::Voters) => (pause(2), true),
        (1, Table::Voters) => (pause(3), true),
        // The client would lead by the log.
        (1, Table::SharedLog) => (pause(3).at(at_ms, StoreFault::Down { ms }), true),
        _ => (Plan::new().at(at_ms, Fault::Partition { side: vec![first], ms }), false),
    };
    let lasts = Duration::from_millis(at_ms + ms + 4_000);
    with_faults(seed, table).plan(plan).lasts(lasts).finally(KEEPS_STATES, move |snapshot| {
        snapshot.oracle::<History>().lock().lost.clone().filter(|_| is_outage).map_or(Ok(()), Err)
    })
}

fn with_restarts(seed: u64, table: Table) -> World {
    let mut chance = Chance::new(seed);
    let mut faults = Vec::new();
    for round in 0..2 {
        let (at_ms, node) = (4_000 + 7_000 * round + chance.below(1_000) as u64, chance.below(3));
        // The messages and markers of another node come late.
        let (from, extra_ms) = ((node + 1 + chance.below(2)) % 3, chance.below(80) as u64 + 1);
        faults.push(Planned {
            at_ms: at_ms - 200,
            fault: Fault::Delay { from, to: node, extra_ms, ms: 1_000 },
        });
        let down_ms = 1 + chance.below(1_000) as u64;
        faults.push(Planned { at_ms, fault: Fault::Leave { node, down_ms } });
    }
    let mut world =
        world(seed, table).lasts(Duration::from_secs(15)).faults(Faults::Planned(faults));
    world = world.with_deadlines();
    world.workload(move |host, node| client::without_losses(host, node, table))
}

fn world(seed: u64, table: Table) -> World {
    let mut world = World::new(seed).nodes(VOTERS.len(), move |host| start(host, table));
    // In a slow network more faults strike in the middle of a decision, and a run takes fewer steps.
    world = world.step(Duration::from_millis(if seed % 16 == 15 { 1 } else { 10 }));
    history::INVARIANTS.into_iter().fold(world, |world, name| {
        world.invariant(name, move |snapshot| {
            snapshot.oracle::<History>().lock().holds(name)?;
            snapshot.oracle::<deadline::Deadline>().lock().holds(name, snapshot)
        })
    })
}

impl Table {
    fn builder(self, database: &Database, node: &Node) -> OwnershipBuilder {
        match self {
            Self::Voters => Ownership::builder(node).voters(VOTERS),
            Self::SharedLog => Ownership::builder(node).shared_log(database.log()),
        }
    }
}

async fn start(host: Host, table: Table) -> Result<Node, StartError> {
    let node = host.node().start().await?;
    let started = node.clone();
    tokio::spawn(async move {
        tokio::select! {
            biased;
            () = node.system().stopped() => {}
            () = work(&host, &node, table) => {}
        }
    });
    Ok(started)
}

async fn work(host: &Host, node: &Node, table: Table) {
    if let Err(why) = bugs::damage_log(host).await {
        host.note(why);
    }
    let stage = Stage::simulated(host);
    let application = match table {
        Table::Voters => Application::start(&stage, node, host.storage()).await,
        Table::SharedLog => {
            let database = Database::open(host).await;
            Application::start_by(&stage, node, || table.builder(&database, node)).await
        }
    };
    tokio::join!(
        persist(&stage, || alarms::declare(host, &application.owned)),
        application.run(|| !host.faults_are_over()),
    );
}

/// Repeats a step until it succeeds.
async fn persist<T, E: ToString, F: Future<Output = Result<T, E>>>(
    stage: &Stage,
    step: impl Fn() -> F,
) -> T {
    loop {
        match step().await {
            Ok(value) => return value,
            Err(why) => stage.report(Event::Note(why.to_string())),
        }
        sleep(PAUSE).await;
    }
}
