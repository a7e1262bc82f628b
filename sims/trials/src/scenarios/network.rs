//! The scenario `network`: faults of single connections, directions and paths.

mod application;
mod books;
mod rooms;

use std::time::Duration;

use umbel_sims::__private::{Episode, TrialWorld};
use umbel_sims::{Faults, World};

use self::books::Books;

pub(super) const NAME: &str = "network";

const NODES: usize = 5;

/// The voters, on the first machines.
const VOTERS: [&str; 3] = ["n0", "n1", "n2"];

/// Five nodes, twenty seconds, two faults of the network. Every fourth seed has another fault, too.
///
/// More faults would find less: the invariants judge only the nodes that the faults have spared.
pub(super) fn world(seed: u64) -> World {
    let mut world = World::new(seed)
        .named(NAME)
        .nodes(NODES, application::start)
        .lasts(Duration::from_secs(20))
        .faults(Faults::Random(usize::from(seed % 4 == 3)))
        .network_faults(2)
        .check_network();
    world = world.with_deadlines();
    world = world.step(Duration::from_millis(5));
    books::INVARIANTS.into_iter().fold(world, |world, (name, holds)| {
        world.invariant(name, move |snapshot| {
            let (books, episode) = (snapshot.oracle::<Books>(), snapshot.oracle::<Episode>());
            holds(&mut books.lock(), &episode.lock(), snapshot.now)
        })
    })
}
