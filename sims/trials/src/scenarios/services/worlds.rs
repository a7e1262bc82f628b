//! The scenarios of the application of services: three nodes, ten seconds, four faults.

use umbel_sims::__private::TrialWorld;
use umbel_sims::{Faults, World};

use super::{CLERK, LEDGER, ORDERS};

pub(crate) const NAME: &str = "services";
pub(crate) const RELOAD: &str = "reload";

const NODES: usize = 3;

/// Services are killed during calls.
pub(crate) fn world(seed: u64) -> World {
    World::new(seed)
        .named(NAME)
        .nodes(NODES, super::with_clerk)
        .workload(|host, node| super::close(host, node, NODES, &[CLERK]))
        .faults(Faults::Random(4))
        .limits(super::LIMITS)
}

/// Modules are replaced during use.
pub(crate) fn reload(seed: u64) -> World {
    let mut world = World::new(seed);
    // A call of the ledger can stall twice, and must still be answered within 2 s.
    world = world.stall_ms_max(768);
    world
        .named(RELOAD)
        .nodes(NODES, super::with_departments)
        .workload(|host, node| super::close(host, node, NODES, &[LEDGER, ORDERS]))
        .faults(Faults::Random(4))
        .limits(super::LIMITS)
}
