//! The state machines of ownership alone, under pauses, drifting clocks and deposed leaders.
//!
//! Raft is reduced to its promises: there is one log, and only the elected node passes a check of its
//! leadership. A deposed leader works on until it reads of its successor, and a proposal can be
//! committed long after its leader's end. An operator pauses and resumes the balancing, and clients that
//! offer nothing come and go until the end. In a quarter of the runs, the only faults are outages of the whole log.

mod judge;
mod node;
mod world;

use std::time::Duration;

use umbel_sims::Outcome;

use self::world::World;

pub(crate) const NAME: &str = "leases";

const FAULTS_END: Duration = Duration::from_secs(25);

/// A deliberate bug around the state machines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mutant {
    /// A node counts its lease from the confirmation.
    LateStop,
    /// A leader expires sessions after half of their lease.
    EarlyExpiry,
    /// A leader confirms renewals without a check of its leadership.
    DeposedConfirms,
    /// An expiry takes effect in a later leader epoch.
    StaleExpiry,
    /// The target of a move acts before the holder has yielded.
    EagerShard,
    /// Nodes act under the number of the row instead of that of the grant.
    ReusedEpoch,
    /// A leader assigns rows only in the first seconds.
    ForgottenGrant,
    /// A holder never yields.
    LostYield,
    /// A leader moves shards although they are balanced.
    PingPong,
    /// A leader plans as if balancing were not paused.
    IgnoredPause,
    /// A leader takes clients for nodes that offer the shards.
    RestlessClients,
    /// A node gives its session up when its lease lapses.
    LapseKills,
    /// A leader counts the time in which it can confirm nothing.
    OutageCounts,
    /// A frozen node goes on without a confirmation.
    EagerThaw,
}

impl Mutant {
    pub(crate) const ALL: [Self; 14] = [
        Self::LateStop,
        Self::EarlyExpiry,
        Self::DeposedConfirms,
        Self::StaleExpiry,
        Self::EagerShard,
        Self::ReusedEpoch,
        Self::ForgottenGrant,
        Self::LostYield,
        Self::PingPong,
        Self::IgnoredPause,
        Self::RestlessClients,
        Self::LapseKills,
        Self::OutageCounts,
        Self::EagerThaw,
    ];
}

/// Runs one seed.
pub(crate) fn run(seed: u64, mutant: Option<Mutant>, keep_lines: bool) -> Outcome {
    let mut world = World::new(seed, mutant, keep_lines);
    while world.now < FAULTS_END {
        world.maybe_fault(FAULTS_END);
        world.step();
    }
    world.set_paused(false);
    let settled = loop {
        world.step();
        if world.judge.is_settled(world.now, world.now - FAULTS_END, &world.table) {
            break Some(world.now - FAULTS_END);
        }
        if world.now - FAULTS_END > judge::BALANCED_WITHIN {
            break None;
        }
    };
    Outcome {
        scenario: NAME.to_owned(),
        seed,
        ok: world.judge.violations.is_empty(),
        trace: format!("{:016x}", world.trace.hash()),
        events: world.trace.events(),
        sim_seconds: world.now.as_secs_f64(),
        settled_after_seconds: settled.map(|after| after.as_secs_f64()),
        violations: world.judge.violations,
        faults: Vec::new(),
        plan: None,
        replay: None,
        lines: world.trace.take_lines(),
    }
}
