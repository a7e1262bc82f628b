//! The faults of the database of durable actors.

use serde::{Deserialize, Serialize};

use crate::chance::Chance;

/// A fault of the [store](crate::Host::store) of durable actors. Machines are numbered from 0. Times are
/// in milliseconds of the world's clock.
///
/// With the feature `app`, the faults of [`search`](crate::search()), and those that a test asks for, also strike each
/// file of SQLite, including the program's own SQL. A statement then fails as interrupted, and a commit with
/// an unknown outcome fails with the code `SQLITE_IOERR_NOMEM`.
///
/// In [PostgreSQL](crate::World::postgres), a call fails by the reset of its connection, and a cut stalls that.
/// In both of these real databases, only commits have unknown outcomes. SQLite needs a write-ahead log for them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub enum StoreFault {
    /// All calls fail. A call that has just taken effect loses its answer.
    #[serde(rename = "store_down")]
    Down {
        /// The duration.
        ms: u64,
    },
    /// All calls that write fail, as on a full disk or on a standby.
    #[serde(rename = "store_read_only")]
    ReadOnly {
        /// The duration.
        ms: u64,
    },
    /// Calls take longer, partly before their effect and partly after it.
    #[serde(rename = "store_slow")]
    Slow {
        /// The additional time of each call.
        extra_ms: u64,
        /// The duration.
        ms: u64,
    },
    /// One machine does not reach the store. Its calls fail after two seconds.
    #[serde(rename = "store_cut")]
    Cut {
        /// The machine.
        node: usize,
        /// The duration.
        ms: u64,
    },
    /// One machine reaches a standby, so only its calls that write fail. This fault is never drawn.
    /// [`StoreFault::standby`] creates it.
    #[serde(rename = "store_standby")]
    #[non_exhaustive]
    Standby {
        /// The machine.
        node: usize,
        /// The duration.
        ms: u64,
    },
    /// Half of the calls take effect, and then fail with an unknown outcome.
    #[serde(rename = "store_loses_answers")]
    LosesAnswers {
        /// The duration.
        ms: u64,
    },
    /// A third of the calls fail with an unknown outcome, and take effect afterwards. In a real database they take effect at once.
    #[serde(rename = "store_delays")]
    Delays {
        /// The longest time from the failure to the effect.
        by_ms: u64,
        /// The duration.
        ms: u64,
    },
    /// The store returns to an earlier moment, as after a failover to a standby that lags. This fault
    /// is never drawn, because it undoes turns that were answered. It fails a run with a real database.
    #[serde(rename = "store_restored")]
    Restored {
        /// The age of the backup.
        back_ms: u64,
    },
}

impl StoreFault {
    /// The names of the variants in JSON.
    pub(crate) const NAMES: [&str; 8] = [
        "store_down",
        "store_read_only",
        "store_slow",
        "store_cut",
        "store_standby",
        "store_loses_answers",
        "store_delays",
        "store_restored",
    ];

    /// Returns the fault that lets one machine only read, for `ms` milliseconds.
    #[must_use]
    pub fn standby(node: usize, ms: u64) -> Self {
        Self::Standby { node, ms }
    }

    /// Returns the machine, if the fault names one.
    pub(crate) fn machine(&self) -> Option<usize> {
        match self {
            Self::Cut { node, .. } | Self::Standby { node, .. } => Some(*node),
            _ => None,
        }
    }

    /// Returns the longest time in the fault.
    pub(crate) fn longest_ms(&self) -> u64 {
        self.clone().times().into_iter().map(|ms| *ms).max().unwrap_or_default()
    }

    /// Returns shorter or milder versions of the fault, for the reduction of a failed run.
    pub(crate) fn milder(&self) -> Vec<Self> {
        let halved = |at| {
            let mut fault = self.clone();
            *fault.times().into_iter().nth(at).filter(|ms| **ms > 1)? /= 2;
            Some(fault)
        };
        (0..2).filter_map(halved).collect()
    }

    fn times(&mut self) -> Vec<&mut u64> {
        match self {
            Self::Down { ms }
            | Self::ReadOnly { ms }
            | Self::Cut { ms, .. }
            | Self::Standby { ms, .. }
            | Self::LosesAnswers { ms }
            | Self::Restored { back_ms: ms } => vec![ms],
            Self::Slow { extra_ms: more, ms } | Self::Delays { by_ms: more, ms } => vec![ms, more],
        }
    }

    /// Draws a fault of any kind but [`Standby`](Self::Standby) and [`Restored`](Self::Restored), for a world of one or more machines.
    pub(crate) fn draw(chance: &mut Chance, nodes: usize) -> Self {
        let mut up_to = |most: usize| 1 + chance.below(most) as u64;
        let (ms, extra_ms, by_ms) = (up_to(4_000), up_to(400), up_to(3_000));
        match chance.below(8) {
            0 => Self::Down { ms },
            1 => Self::ReadOnly { ms },
            2 => Self::Slow { extra_ms, ms },
            3 => Self::Cut { node: chance.below(nodes), ms },
            4 | 5 => Self::LosesAnswers { ms },
            _ => Self::Delays { by_ms, ms },
        }
    }
}
