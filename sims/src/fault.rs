//! The faults of a world.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use umbel_derive::DebugAsDisplay;

use crate::chance::Chance;

/// A fault. Machines are numbered from 0. Times are in milliseconds of the world's clock.
///
/// [`NetworkFault`](crate::NetworkFault) has further faults of the network.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Fault {
    /// The process is killed, and its machine closes its connections. Later it is started again.
    Kill {
        /// The machine.
        node: usize,
        /// The downtime.
        down_ms: u64,
    },
    /// The machine loses its power. Peers see no error, and the disk loses what was not synced.
    PowerLoss {
        /// The machine.
        node: usize,
        /// The downtime.
        down_ms: u64,
    },
    /// The node leaves the cluster and ends. Later it is started again.
    Leave {
        /// The machine.
        node: usize,
        /// The downtime.
        down_ms: u64,
    },
    /// The process is paused. Afterwards it processes everything that has arrived.
    Pause {
        /// The machine.
        node: usize,
        /// The duration.
        ms: u64,
    },
    /// The process gets little time.
    Slow {
        /// The machine.
        node: usize,
        /// The interval between two turns of the process.
        turn_ms: u64,
        /// The duration.
        ms: u64,
    },
    /// The machine's wall clock is changed.
    ClockJump {
        /// The machine.
        node: usize,
        /// The change. Negative values set the clock back.
        by_ms: i64,
    },
    /// The machine's clocks, including that of its timers, run at a wrong rate.
    ClockDrift {
        /// The machine.
        node: usize,
        /// The error in millionths. Negative values slow the clocks down.
        millionths: i64,
        /// The duration.
        ms: u64,
    },
    /// The machine's disk is full.
    DiskFull {
        /// The machine.
        node: usize,
        /// The duration.
        ms: u64,
    },
    /// The machine's disk fails the next writes or syncs. Data whose sync failed is lost with a
    /// power cut.
    DiskFails {
        /// The machine.
        node: usize,
        /// The number of writes.
        writes: u32,
        /// The number of syncs.
        syncs: u32,
        /// The maximum duration.
        ms: u64,
    },
    /// The machine's disk is slow.
    DiskSlow {
        /// The machine.
        node: usize,
        /// The additional time of each operation.
        extra_ms: u64,
        /// The duration.
        ms: u64,
    },
    /// Nothing gets through in one direction. Data arrives afterwards, as with TCP.
    Cut {
        /// The sending machine.
        from: usize,
        /// The receiving machine.
        to: usize,
        /// The duration.
        ms: u64,
    },
    /// Nothing gets through between these machines and all others, in both directions. Clients are
    /// on the other side.
    Partition {
        /// The machines on one side.
        side: Vec<usize>,
        /// The duration.
        ms: u64,
    },
    /// Existing connections stall in one direction. New connections work.
    Stall {
        /// The sending machine.
        from: usize,
        /// The receiving machine.
        to: usize,
        /// The duration.
        ms: u64,
    },
    /// All connections between two machines are reset.
    Reset {
        /// The first machine.
        a: usize,
        /// The second machine.
        b: usize,
    },
    /// The existing connections between two machines drop all data for ever, without an error. New
    /// connections work.
    Blackhole {
        /// The first machine.
        a: usize,
        /// The second machine.
        b: usize,
    },
    /// Connections that are opened in one direction are accepted but never carry any data, not even
    /// after the end of the fault. Existing connections work.
    HalfOpen {
        /// The dialling machine.
        from: usize,
        /// The dialled machine.
        to: usize,
        /// The duration.
        ms: u64,
    },
    /// Packets take longer in one direction.
    Delay {
        /// The sending machine.
        from: usize,
        /// The receiving machine.
        to: usize,
        /// The additional time of each packet.
        extra_ms: u64,
        /// The duration.
        ms: u64,
    },
    /// The bandwidth is low in one direction.
    SlowLink {
        /// The sending machine.
        from: usize,
        /// The receiving machine.
        to: usize,
        /// The bandwidth.
        bytes_per_second: u64,
        /// The duration.
        ms: u64,
    },
}

impl Fault {
    /// Returns the highest machine number in the fault.
    pub(crate) fn highest(&self) -> usize {
        match self {
            Self::Kill { node, .. }
            | Self::PowerLoss { node, .. }
            | Self::Leave { node, .. }
            | Self::Pause { node, .. }
            | Self::Slow { node, .. }
            | Self::ClockJump { node, .. }
            | Self::ClockDrift { node, .. }
            | Self::DiskFull { node, .. }
            | Self::DiskFails { node, .. }
            | Self::DiskSlow { node, .. } => *node,
            Self::Cut { from: a, to: b, .. }
            | Self::Stall { from: a, to: b, .. }
            | Self::HalfOpen { from: a, to: b, .. }
            | Self::Delay { from: a, to: b, .. }
            | Self::SlowLink { from: a, to: b, .. }
            | Self::Reset { a, b }
            | Self::Blackhole { a, b } => *a.max(b),
            Self::Partition { side, .. } => side.iter().copied().max().unwrap_or(0),
        }
    }

    /// Returns shorter or milder versions of the fault, for the reduction of a failed run. Empty if
    /// there are none.
    pub(crate) fn milder(&self) -> Vec<Self> {
        let mut milder = Vec::new();
        let mut with = |change: &dyn Fn(&mut Self)| {
            let mut fault = self.clone();
            change(&mut fault);
            if fault != *self {
                milder.push(fault);
            }
        };
        let halve = |value: &mut u64| *value = (*value / 2).max(1);
        with(&|fault| match fault {
            Self::Kill { down_ms: ms, .. }
            | Self::PowerLoss { down_ms: ms, .. }
            | Self::Leave { down_ms: ms, .. }
            | Self::Pause { ms, .. }
            | Self::Slow { ms, .. }
            | Self::ClockDrift { ms, .. }
            | Self::DiskFull { ms, .. }
            | Self::DiskFails { ms, .. }
            | Self::DiskSlow { ms, .. }
            | Self::Cut { ms, .. }
            | Self::Partition { ms, .. }
            | Self::Stall { ms, .. }
            | Self::HalfOpen { ms, .. }
            | Self::Delay { ms, .. }
            | Self::SlowLink { ms, .. } => halve(ms),
            Self::ClockJump { by_ms, .. } => *by_ms /= 2,
            Self::Reset { .. } | Self::Blackhole { .. } => {}
        });
        with(&|fault| match fault {
            Self::PowerLoss { node, down_ms } | Self::Leave { node, down_ms } => {
                *fault = Self::Kill { node: *node, down_ms: *down_ms };
            }
            Self::Blackhole { a, b } => *fault = Self::Reset { a: *a, b: *b },
            Self::Slow { turn_ms, .. } => halve(turn_ms),
            Self::ClockDrift { millionths, .. } => *millionths /= 2,
            Self::Delay { extra_ms, .. } | Self::DiskSlow { extra_ms, .. } => halve(extra_ms),
            _ => {}
        });
        milder
    }
}

/// A fault and its time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Planned {
    /// The time in milliseconds from the start.
    pub at_ms: u64,
    /// The fault.
    pub fault: Fault,
}

impl Planned {
    /// Returns the time of the fault.
    #[must_use]
    pub fn at(&self) -> Duration {
        Duration::from_millis(self.at_ms)
    }
}

/// The faults of a world.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Faults {
    /// The given number of faults, drawn from the seed over all variants of [`Fault`].
    Random(usize),
    /// The given faults.
    Planned(Vec<Planned>),
}

/// The error for a text that is not a list of faults.
#[derive(DebugAsDisplay, thiserror::Error)]
#[error("not a list of faults in JSON: {0}")]
pub struct NotFaults(#[from] serde_json::Error);

/// Parses a list of faults in JSON, as failed runs print it.
impl std::str::FromStr for Faults {
    type Err = NotFaults;

    fn from_str(json: &str) -> Result<Self, NotFaults> {
        Ok(Self::Planned(serde_json::from_str(json)?))
    }
}

impl Faults {
    /// Returns an empty list.
    #[must_use]
    pub fn none() -> Self {
        Self::Planned(Vec::new())
    }

    pub(crate) fn plan(&self, chance: &mut Chance, nodes: usize, end: Duration) -> Vec<Planned> {
        let mut plan = match self {
            Self::Planned(plan) => plan.clone(),
            // There is no machine to draw. `admit` reports that.
            Self::Random(_) if nodes == 0 => Vec::new(),
            Self::Random(count) => {
                let span = end.as_millis() as usize;
                let draw =
                    |_| Planned { at_ms: chance.below(span) as u64, fault: draw(chance, nodes) };
                (0..*count).map(draw).collect()
            }
        };
        plan.sort_by_key(|planned| planned.at_ms);
        plan
    }
}

/// Draws a fault of any kind. A world of one machine has no network faults.
fn draw(chance: &mut Chance, nodes: usize) -> Fault {
    let node = chance.below(nodes);
    let other = (node + 1 + chance.below(nodes.saturating_sub(1).max(1))) % nodes;
    let mut up_to = |most: usize| 1 + chance.below(most) as u64;
    let (short, long) = (up_to(2_000), up_to(8_000));
    let (from, to, a, b) = (node, other, node, other);
    match chance.below(if nodes > 1 { 28 } else { 14 }) {
        0..3 => Fault::Kill { node, down_ms: short },
        3..6 => Fault::PowerLoss { node, down_ms: long },
        6 => Fault::Leave { node, down_ms: short },
        7 => Fault::Pause { node, ms: long },
        8 => Fault::Slow { node, turn_ms: 2 + chance.below(200) as u64, ms: long },
        9 => Fault::ClockJump { node, by_ms: chance.below(4_000) as i64 - 2_000 },
        10 => {
            let millionths = chance.below(20_000) as i64 - 10_000;
            Fault::ClockDrift { node, millionths, ms: long }
        }
        11 => Fault::DiskFull { node, ms: long },
        12 => {
            let (writes, syncs) = (chance.below(3) as u32, 1 + chance.below(3) as u32);
            Fault::DiskFails { node, writes, syncs, ms: long }
        }
        13 => Fault::DiskSlow { node, extra_ms: 1 + chance.below(300) as u64, ms: long },
        14..17 => Fault::Cut { from, to, ms: long },
        17..20 => {
            // At least one machine is on each side.
            let side = (0..nodes).filter(|one| *one == node || *one != other && chance.one_in(2));
            Fault::Partition { side: side.collect(), ms: long }
        }
        20 => Fault::Stall { from, to, ms: long },
        21..23 => Fault::Reset { a, b },
        23 => Fault::Blackhole { a, b },
        24 => Fault::HalfOpen { from, to, ms: long },
        25 => Fault::Delay { from, to, extra_ms: 1 + chance.below(500) as u64, ms: long },
        _ => Fault::SlowLink {
            from,
            to,
            bytes_per_second: 1_000 + chance.below(100_000) as u64,
            ms: long,
        },
    }
}
