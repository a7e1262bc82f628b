//! The scenarios of the application of services: three nodes, ten seconds, four faults.

use crate::fault::Faults;
use crate::office::{self, CLERK, LEDGER, ORDERS};
use crate::world::World;

pub(super) const NAME: &str = "services";
pub(super) const RELOAD: &str = "reload";

const NODES: usize = 3;

/// Services are killed during calls.
pub(super) fn world(seed: u64) -> World {
    World::new(seed)
        .named(NAME)
        .nodes(NODES, office::with_clerk)
        .workload(|host, node| office::close(host, node, NODES, &[CLERK]))
        .faults(Faults::Random(4))
        .limits(office::LIMITS)
}

/// Modules are replaced during use.
pub(super) fn reload(seed: u64) -> World {
    World::new(seed)
        .named(RELOAD)
        .nodes(NODES, office::with_departments)
        .workload(|host, node| office::close(host, node, NODES, &[LEDGER, ORDERS]))
        .faults(Faults::Random(4))
        .limits(office::LIMITS)
}
