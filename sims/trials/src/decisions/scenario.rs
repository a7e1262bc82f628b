//! A run: first with faults from a seed, then without. Then everything must become healthy.

use std::time::Duration;

use umbel_sims::__private::{Chance, Taking, twice};
use umbel_sims::Outcome;

use crate::decisions::fault;
use crate::decisions::invariants::has_converged;
use crate::decisions::mutant::Mutant;
use crate::decisions::world::World;

/// Time in which a cluster without faults has formed, and its nodes trust their own verdicts.
const FORMED_WITHIN: Duration = Duration::from_secs(7);

/// The end of the faults.
const FAULTS_END: Duration = Duration::from_secs(20);

/// Maximum time until everything is healthy again: several failed dials with the longest back-off
/// (5 s), and a silence that must be noticed first (5 s).
const SETTLED_WITHIN: Duration = Duration::from_secs(40);

/// Time for which everything must stay healthy.
const STAYS: Duration = Duration::from_secs(3);

/// Interval between two checks of the invariants.
const LOOK: Duration = Duration::from_millis(250);

/// Peers and registries of three to five nodes under faults.
///
/// ```
/// use umbel_trials::decisions::Decisions;
///
/// let run = Decisions::new().run(42);
/// assert!(run.ok, "{:?}", run.violations);
/// assert_eq!(run.trace, Decisions::new().run(42).trace);
/// ```
#[derive(Clone, Copy, Debug, Default)]
pub struct Decisions {
    mutant: Option<Mutant>,
    keep_lines: bool,
}

impl Decisions {
    /// The name of the scenario.
    pub const NAME: &'static str = "decisions";

    /// Creates the scenario.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Plants a bug.
    #[must_use]
    pub fn mutant(mut self, mutant: Mutant) -> Self {
        self.mutant = Some(mutant);
        self
    }

    /// Keeps all events in [`Outcome::lines`].
    #[must_use]
    pub fn keep_lines(mut self) -> Self {
        self.keep_lines = true;
        self
    }

    /// Runs one seed.
    #[must_use]
    pub fn run(&self, seed: u64) -> Outcome {
        let mut chance = Chance::new(seed);
        let nodes = 3 + chance.below(3);
        self.run_nodes(seed, chance, nodes)
    }

    /// Runs one seed with this number of nodes.
    ///
    /// In every fourth run, handshakes lose packets. In another fourth, all faults hit one host,
    /// and the other nodes must stay members. In half of all runs, connections back off as in TCP.
    pub(super) fn run_nodes(&self, seed: u64, mut chance: Chance, nodes: usize) -> Outcome {
        // Of two nodes, neither can tell which one has the fault.
        let bad_host = (seed % 4 == 2 && nodes > 2).then(|| chance.below(nodes));
        let faults = match bad_host {
            Some(node) => {
                let during = FORMED_WITHIN..FAULTS_END - Duration::from_secs(5);
                fault::plan_for_host(&mut chance, nodes, node, during)
            }
            None => fault::plan(&mut chance, nodes, FAULTS_END),
        };
        let mut world = World::new(chance, nodes, self.mutant, self.keep_lines);
        if let Some(bad_host) = bad_host {
            world.expect_members((0..nodes).filter(|node| *node != bad_host));
        }
        world.backs_off = seed % 8 >= 4;
        world.loses_handshakes = seed % 4 == 1;
        world.plan(&faults);
        while world.now < FAULTS_END {
            world.run_until(world.now + LOOK);
            world.check(false);
        }
        world.heal();
        let deadline = FAULTS_END + SETTLED_WITHIN;
        let mut converged = None;
        while world.violations.is_empty() && world.now < deadline {
            world.run_until(world.now + LOOK);
            world.check(false);
            let well = has_converged(&world.snapshot());
            converged = if well { converged.or(Some(world.now)) } else { None };
            if converged.is_some_and(|since| world.now >= since + STAYS) {
                break;
            }
        }
        world.check(true);
        let violations = std::mem::take(&mut world.violations);
        Outcome {
            scenario: Self::NAME.to_owned(),
            seed,
            ok: violations.is_empty(),
            trace: format!("{:016x}", world.trace.hash()),
            events: world.trace.events(),
            sim_seconds: world.now.as_secs_f64(),
            settled_after_seconds: converged.map(|at| (at - FAULTS_END).as_secs_f64()),
            violations,
            faults: Vec::new(),
            plan: None,
            replay: None,
            lines: world.trace.take_lines(),
        }
    }

    /// Runs one seed twice. If the runs differ, the violation `same-every-time` names the first
    /// event that differs.
    #[must_use]
    pub fn run_twice(&self, seed: u64) -> Outcome {
        twice(self.keep_lines, |Taking { keep_lines, .. }| Self { keep_lines, ..*self }.run(seed))
    }
}
