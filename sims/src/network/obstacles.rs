//! The effects that faults have on the network at one moment, for invariants.

use std::time::Duration;

use super::{Network, Side};
use crate::network_fault::Lane;

/// The effects that faults have on the network at one moment.
#[derive(Debug, Default)]
pub(crate) struct Obstacles {
    pub(crate) blocked: Vec<Blocked>,
    /// The directions with a delay or a low bandwidth.
    pub(crate) slow: Vec<(usize, usize)>,
    /// True if no fault is in force, and no lane is blocked.
    pub(crate) is_calm: bool,
}

/// A direction of a lane that passes no data, although the receiving node waits for some.
#[derive(Debug)]
pub(crate) struct Blocked {
    /// The sending and the receiving machine.
    pub(crate) way: (usize, usize),
    pub(crate) lane: Lane,
    pub(crate) since: Duration,
}

impl Network {
    pub(crate) fn obstacles(&self) -> Obstacles {
        let open = self.connections.values();
        let ends = open.flat_map(|connection| Side::BOTH.map(|side| (connection, side)));
        let blocked = ends.filter_map(|(connection, side)| {
            let since = connection.blocked_since(side)?;
            Some(Blocked { way: connection.way(side)?, lane: connection.lane?, since })
        });
        let blocked: Vec<_> = blocked.collect();
        let slow = self.paths.iter().filter(|(_, path)| path.is_slow()).map(|(way, _)| *way);
        let is_calm = blocked.is_empty() && self.paths.is_empty() && self.stalls.is_empty();
        Obstacles { blocked, slow: slow.collect(), is_calm }
    }

    /// Returns whether a node on the machine accepts connections.
    pub(crate) fn listens(&self, machine: usize) -> bool {
        self.doors.values().any(|door| door.is_of_node && door.place().machine == machine)
    }
}
