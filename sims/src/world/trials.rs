//! The parts of a [`World`] that only Umbel's own trials use.

use std::any::Any;
use std::sync::Arc;
use std::time::Duration;

use super::World;
use crate::bug::Bug;
use crate::invariants::{Invariant, Limits};

/// The settings of a world for a scenario.
pub trait TrialWorld {
    /// Adds the invariants that judge the records of the programs. Each run calls `invariants` for new ones.
    fn judged_by(self, invariants: fn() -> Vec<Box<dyn Invariant>>) -> Self;

    /// Sets the limits of what may accumulate at each node. Default: the limits of every node.
    fn limits(self, limits: Limits) -> Self;

    /// Sets the step of the world's clock, a divisor of 100 ms. Default: 1 ms.
    fn step(self, step: Duration) -> Self;

    /// Keeps stalls from overloading a scenario that demands timely answers under a steady load.
    fn with_deadlines(self) -> Self;

    /// Sets the longest stall of a turn that an explored scenario draws.
    fn stall_ms_max(self, stall_ms_max: u64) -> Self;

    /// Plants a mutant, to see it caught. The programs get `mutant` from their host, and the simulator has `bug`.
    fn plant(self, mutant: impl Any + Send + Sync, bug: Option<Bug>) -> Self;

    /// Returns the seed, the number of machines for nodes, and the time in which faults occur.
    fn outline(&self) -> Outline;

    /// Lets the seed draw a schedule, a theme and interruptions, also beside a plan.
    fn explored(self) -> Self;
}

impl TrialWorld for World {
    fn judged_by(self, invariants: fn() -> Vec<Box<dyn Invariant>>) -> Self {
        Self { own_invariants: invariants, ..self }
    }

    fn limits(self, limits: Limits) -> Self {
        Self { limits, ..self }
    }

    fn step(self, step: Duration) -> Self {
        Self { step, ..self }
    }

    fn with_deadlines(self) -> Self {
        Self { has_deadlines: true, ..self }
    }

    fn stall_ms_max(self, stall_ms_max: u64) -> Self {
        Self { stall_ms_max, ..self }
    }

    fn plant(self, mutant: impl Any + Send + Sync, bug: Option<Bug>) -> Self {
        Self { mutant: Some(Arc::new(mutant)), bug, ..self }
    }

    fn outline(&self) -> Outline {
        Outline { seed: self.seed, machines: self.programs.len(), lasts: self.lasts }
    }

    fn explored(self) -> Self {
        self.exploring_any_plan()
    }
}

/// The facts of a world from which a scenario draws faults of its own.
#[derive(Clone, Copy, Debug)]
pub struct Outline {
    /// The seed.
    pub seed: u64,
    /// The number of machines for nodes.
    pub machines: usize,
    /// The time in which faults occur.
    pub lasts: Duration,
}
