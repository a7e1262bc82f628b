//! The scenario `operations`: planned changes of a cluster whose entities are busy and whose disks
//! are slow.

mod account;
mod application;
mod client;
mod ledger;
mod witness;

use std::time::Duration;

use umbel_sims::__private::{Chance, TrialWorld};
use umbel_sims::{Fault, Operation, Plan, Snapshot, World};

use self::ledger::{INVARIANTS, LEAD_PASSES, Ledger};
use crate::scenarios::ownership::KEEPS_STATES;

pub(crate) const NAME: &str = "operations";

/// The time at which the disks become slow. The cluster forms before, which saves steps.
const SLOW_FROM_MS: u64 = 1_500;

/// Time for which the only first voter listens before it forms the group.
const LISTENS_MS: u64 = 5_000;

/// Time after an addition in which the leader begins to balance the shards.
const BALANCES_AFTER_MS: u64 = 11_000;

/// The course of a run.
struct Story {
    nodes: usize,
    spares: usize,
    /// The number of first machines whose disks stay fast.
    fast_disks: usize,
    plan: Plan,
    /// The time after the last entry of the plan for which the faults last.
    tail_ms: u64,
}

/// Returns a world with one of the stories. In three of four, everything is planned.
pub(crate) fn world(seed: u64) -> World {
    let chance = &mut Chance::new(seed);
    let at_ms = 3_000 + chance.below(3_000) as u64;
    let is_outage = seed % 16 == 15;
    let Story { nodes, spares, fast_disks, mut plan, tail_ms } = match seed % 8 {
        0 | 4 => Story::rolling_restart(chance, at_ms),
        1 => Story::shrinking(chance, at_ms),
        2 => Story::growing_and_shrinking(chance, LISTENS_MS + at_ms),
        5 => Story::new_disk_of_the_founder(chance, LISTENS_MS + at_ms),
        6 => Story::new_disk_of_a_voter(chance, at_ms),
        _ if is_outage => Story::outage_during_moves(chance, LISTENS_MS + at_ms),
        _ => Story::interrupted_move(chance, at_ms),
    };
    let last_ms = plan.faults().map(|(at_ms, _)| at_ms).max().unwrap_or_default();
    // An entry of the log takes a write and a sync, so twice this time.
    let extra_ms = [0, 15, 50, 50][chance.below(4)];
    for node in (fast_disks..nodes + spares).filter(|_| extra_ms > 0) {
        plan = plan.at(SLOW_FROM_MS, Fault::DiskSlow { node, extra_ms, ms: 120_000 });
    }
    let mut world = World::new(seed).named(NAME).nodes(nodes, application::start);
    world = world.step(Duration::from_millis(10));
    let world = world.spares(spares, application::start).workload(client::run).plan(plan);
    let world = world.lasts(Duration::from_millis(last_ms + tail_ms)).check_operations();
    let holds = |name| move |it: &Snapshot<'_>| it.oracle::<Ledger>().lock().holds(name);
    let world = world.finally(LEAD_PASSES, holds(LEAD_PASSES));
    let world = if is_outage { world.finally(KEEPS_STATES, holds(KEEPS_STATES)) } else { world };
    INVARIANTS.into_iter().fold(world, |world, name| world.invariant(name, holds(name)))
}

impl Story {
    fn of(nodes: usize, plan: Plan) -> Self {
        Self { nodes, spares: 0, fast_disks: 0, plan, tail_ms: 500 }
    }

    fn rolling_restart(chance: &mut Chance, at_ms: u64) -> Self {
        Self::of(3, Plan::new().at(at_ms, Operation::RollingRestart { down_ms: down_ms(chance) }))
    }

    /// Three voters and a fourth node shrink to two nodes, or to one.
    fn shrinking(chance: &mut Chance, at_ms: u64) -> Self {
        let count = 2 + chance.below(2);
        Self::of(4, remove(chance, Plan::new(), at_ms, (count, 4)))
    }

    /// One node grows to three, and one of them stays.
    fn growing_and_shrinking(chance: &mut Chance, at_ms: u64) -> Self {
        let grown = Self::growing(at_ms);
        // After the pause, the first leave meets the moves for balance.
        let (pause_ms, spread_ms) =
            if chance.one_in(3) { (BALANCES_AFTER_MS, 2_500) } else { (0, 4_000) };
        let at_ms = at_ms + pause_ms + chance.below(spread_ms) as u64;
        Self { plan: remove(chance, grown.plan, at_ms, (2, 3)), ..grown }
    }

    /// One node grows to three. Then the only first voter returns with an empty disk. That disk is
    /// fast, so it is open before the node has a link.
    fn new_disk_of_the_founder(chance: &mut Chance, at_ms: u64) -> Self {
        let grown = Self::growing(at_ms);
        let replace = Operation::ReplaceDisk { node: 0, down_ms: down_ms(chance) };
        let plan = grown.plan.at(at_ms + chance.below(4_000) as u64, replace);
        Self { plan, fast_disks: 1, ..grown }
    }

    /// One of three voters returns with an empty disk, and another one restarts at once.
    fn new_disk_of_a_voter(chance: &mut Chance, at_ms: u64) -> Self {
        let (node, down_ms) = (chance.below(3), down_ms(chance));
        let plan = Plan::new().at(at_ms, Operation::ReplaceDisk { node, down_ms });
        Self::of(3, plan.at(at_ms, Operation::Restart { node: other(chance, node), down_ms }))
    }

    /// A node leaves, and a fault hits it or another node while its busy entities move.
    fn interrupted_move(chance: &mut Chance, at_ms: u64) -> Self {
        let (leaver, down_ms) = (chance.below(3), down_ms(chance));
        let node = if chance.one_in(3) { leaver } else { other(chance, leaver) };
        let (peer, ms) = (other(chance, node), 1_000 + chance.below(7_000) as u64);
        let (fault, tail_ms) = match chance.below(7) {
            0 => (Fault::Kill { node, down_ms }, down_ms),
            1 => (Fault::PowerLoss { node, down_ms }, down_ms),
            2 => (Fault::Reset { a: node, b: peer }, 0),
            3 => (Fault::Pause { node, ms }, ms),
            4 => (Fault::Cut { from: node, to: peer, ms }, ms),
            _ => (Fault::Partition { side: vec![node], ms }, ms),
        };
        let plan = Plan::new().at(at_ms, Operation::Restart { node: leaver, down_ms });
        let plan = plan.at(at_ms + chance.below(1_500) as u64, fault);
        Self { tail_ms: tail_ms + 500, ..Self::of(3, plan) }
    }

    /// One node grows to three, and all stand still for longer than a lease while busy entities move for balance.
    fn outage_during_moves(chance: &mut Chance, at_ms: u64) -> Self {
        let grown = Self::growing(at_ms);
        let at_ms = at_ms + BALANCES_AFTER_MS + chance.below(2_500) as u64;
        let ms = 6_000 + chance.below(4_000) as u64;
        let plan = (0..3).fold(grown.plan, |plan, node| plan.at(at_ms, Fault::Pause { node, ms }));
        Self { plan, tail_ms: ms + 3_000, ..grown }
    }

    fn growing(at_ms: u64) -> Self {
        let plan = (1..3).fold(Plan::new(), |plan, node| plan.at(at_ms, Operation::Add { node }));
        Self { spares: 2, ..Self::of(1, plan) }
    }
}

/// Adds the removal of `count` of the `nodes`, in a random order.
fn remove(chance: &mut Chance, plan: Plan, at_ms: u64, (count, nodes): (usize, usize)) -> Plan {
    let mut left: Vec<_> = (0..nodes).collect();
    (0..count).fold(plan, |plan, _| {
        plan.at(at_ms, Operation::Remove { node: left.swap_remove(chance.below(left.len())) })
    })
}

/// Draws another one of three machines.
fn other(chance: &mut Chance, node: usize) -> usize {
    (node + 1 + chance.below(2)) % 3
}

fn down_ms(chance: &mut Chance) -> u64 {
    1 + chance.below(1_000) as u64
}
