//! The faults of single connections, directions and paths.

use serde::{Deserialize, Serialize};

use crate::chance::Chance;

/// A fault of one connection, one direction or one path. Machines are numbered from 0. Times are in
/// milliseconds of the world's clock.
///
/// These faults lose packets, and the sender repeats them as TCP does. Each direction of each
/// connection has a timer of its own, which starts at about 0.2 s and doubles up to 120 s. The timer
/// of a new connection starts at 1 s. So a cut of 2 s is a silence of about 3 s, and the connections
/// return one by one. The end of a world's faults does not reset the timers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
#[non_exhaustive]
pub enum NetworkFault {
    /// The connection of one lane passes no more data, for ever and without an error, as if a
    /// firewall had forgotten it. Other lanes and new connections work. Nothing happens if the lane
    /// is not open.
    DeadConnection {
        /// The first machine.
        a: usize,
        /// The second machine.
        b: usize,
        /// The lane.
        lane: Lane,
    },
    /// The same as [`DeadConnection`](Self::DeadConnection), in one direction.
    DeadDirection {
        /// The sending machine.
        from: usize,
        /// The receiving machine.
        to: usize,
        /// The lane.
        lane: Lane,
    },
    /// All packets in one direction are lost. Data in the other direction arrives.
    OneWayCut {
        /// The sending machine.
        from: usize,
        /// The receiving machine.
        to: usize,
        /// The duration.
        ms: u64,
    },
    /// All packets between two machines are lost.
    PairCut {
        /// The first machine.
        a: usize,
        /// The second machine.
        b: usize,
        /// The duration.
        ms: u64,
    },
    /// All packets between one machine and all others are lost, including those of clients.
    HostCut {
        /// The machine.
        node: usize,
        /// The duration.
        ms: u64,
    },
    /// Large packets between two machines are lost, as in a tunnel with a wrong MTU. A direction of
    /// a connection is stuck from its first large write on.
    ///
    /// The handshake of a new connection has packets of 1,300 bytes. A connection for which its node
    /// has requested smaller packets than `bytes_max` is not affected.
    LargePacketsLost {
        /// The first machine.
        a: usize,
        /// The second machine.
        b: usize,
        /// The largest write that arrives.
        bytes_max: usize,
        /// The duration.
        ms: u64,
    },
}

/// A lane of the link between two nodes. Each lane has a connection of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Lane {
    /// The lane of heartbeats, membership and the registry.
    Control,
    /// The lane of messages, answers and publications.
    Data,
    /// The lane of large messages, which the first one opens.
    Bulk,
}

impl NetworkFault {
    /// The names of the variants in JSON.
    pub(crate) const NAMES: [&str; 6] = [
        "dead_connection",
        "dead_direction",
        "one_way_cut",
        "pair_cut",
        "host_cut",
        "large_packets_lost",
    ];

    /// Returns the machines that the fault names. A fault of one machine names it twice.
    pub(crate) fn machines(&self) -> (usize, usize) {
        match *self {
            Self::DeadConnection { a, b, .. }
            | Self::DeadDirection { from: a, to: b, .. }
            | Self::OneWayCut { from: a, to: b, .. }
            | Self::PairCut { a, b, .. }
            | Self::LargePacketsLost { a, b, .. } => (a, b),
            Self::HostCut { node, .. } => (node, node),
        }
    }

    /// Returns the duration, if the fault has one.
    pub(crate) fn ms(&self) -> Option<u64> {
        self.clone().ms_mut().copied()
    }

    fn ms_mut(&mut self) -> Option<&mut u64> {
        match self {
            Self::OneWayCut { ms, .. }
            | Self::PairCut { ms, .. }
            | Self::HostCut { ms, .. }
            | Self::LargePacketsLost { ms, .. } => Some(ms),
            Self::DeadConnection { .. } | Self::DeadDirection { .. } => None,
        }
    }

    /// Returns shorter or narrower versions of the fault, for the reduction of a failed run.
    pub(crate) fn milder(&self) -> Vec<Self> {
        let mut shorter = self.clone();
        if let Some(ms) = shorter.ms_mut() {
            *ms = (*ms / 2).max(1);
        }
        let (a, b) = self.machines();
        let one_way = [(a, b), (b, a)].into_iter().filter_map(|(from, to)| match *self {
            Self::DeadConnection { lane, .. } => Some(Self::DeadDirection { from, to, lane }),
            Self::PairCut { ms, .. } => Some(Self::OneWayCut { from, to, ms }),
            _ => None,
        });
        [shorter].into_iter().chain(one_way).filter(|fault| fault != self).collect()
    }

    /// Draws a fault of any kind, for a world of two or more machines.
    pub(crate) fn draw(chance: &mut Chance, nodes: usize) -> Self {
        let a = chance.below(nodes);
        let b = (a + 1 + chance.below(nodes - 1)) % nodes;
        let (from, to) = (a, b);
        let lane = [Lane::Control, Lane::Data, Lane::Data, Lane::Data, Lane::Bulk][chance.below(5)];
        // With the default settings, a short cut must do no harm, and a long one ends links.
        let (short, long) = (1_000 + chance.below(1_001), 2_000 + chance.below(10_001));
        let (short, long) = (short as u64, long as u64);
        // The smaller size stops handshakes, too.
        let bytes_max = if long % 2 == 0 { 1_280 } else { 1_400 };
        match chance.below(10) {
            0 => Self::DeadConnection { a, b, lane },
            1 => Self::DeadDirection { from, to, lane },
            2 => Self::OneWayCut { from, to, ms: long },
            3 => Self::PairCut { a, b, ms: short },
            4 | 5 => Self::PairCut { a, b, ms: long },
            6 | 7 => Self::HostCut { node: a, ms: short },
            8 => Self::HostCut { node: a, ms: long },
            _ => Self::LargePacketsLost { a, b, bytes_max, ms: long },
        }
    }
}
