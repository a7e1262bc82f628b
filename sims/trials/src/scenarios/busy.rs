//! The scenario `busy`: the worlds of other scenarios, with a control thread in each process.

use std::time::Duration;

use umbel_sims::__private::{Chance, Outline, TrialWorld, draw_busy};
use umbel_sims::{Plan, ProcessFault, World};

use super::{durable, network, operations, ownership, standard};

pub(super) const NAME: &str = "busy";

/// Returns a world with one of the stories. Their number is prime, so each meets all variants of its scenario.
pub(super) fn world(seed: u64) -> World {
    // `diskless` allows no failed ask in its planned restarts, which have even seeds.
    let owners = if seed.is_multiple_of(2) { ownership::ownership } else { ownership::diskless };
    let world = match seed % 7 {
        0 | 1 if seed % 21 >= 7 => ownership::with_busy_moves(seed).check_operations(),
        0 | 1 => {
            let calm = owners(seed).plan(Plan::new()).lasts(Duration::from_secs(16));
            with_load(calm.check_operations().check_network())
        }
        2 => with_load(owners(seed)),
        3 => with_load(durable::world(seed)),
        4 => with_load(standard::world(seed)),
        5 => with_control_threads(operations::world(seed)),
        _ => with_control_threads(network::world(seed)),
    };
    world.named(NAME)
}

/// Adds three times in which an application is busy.
fn with_load(world: World) -> World {
    let Outline { seed, machines, lasts } = world.outline();
    let (mut chance, mut plan) = (Chance::of(seed, &[u64::MAX - 9]), world.all_planned());
    for _ in 0..3 {
        let at_ms = chance.below(lasts.as_millis() as usize / 2) as u64;
        plan = plan.at(at_ms, draw_busy(&mut chance, machines));
    }
    world.plan(plan)
}

/// Adds a fault that takes no time, to a world that demands timely answers.
fn with_control_threads(world: World) -> World {
    let plan = world.all_planned().at(0, ProcessFault::busy(0, 0));
    world.plan(plan)
}
