//! The planned changes of a cluster.

use serde::{Deserialize, Serialize};

/// A planned change of the cluster. Machines are numbered from 0. Times are in milliseconds of the
/// world's clock.
///
/// Operations run one after the other, as a careful operator does them. Each begins at its time in
/// the [`Plan`](crate::Plan), or as soon as no node is leaving and every program has returned its
/// node. The faults of a world end only after its last operation.
///
/// A node has 30 s to leave. An operation that makes no sense at its time does nothing, such as the
/// restart of a machine that was removed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
#[non_exhaustive]
pub enum Operation {
    /// The node leaves, and its program is started again.
    Restart {
        /// The machine.
        node: usize,
        /// The downtime.
        down_ms: u64,
    },
    /// All nodes but those of clients restart, in the order of their machines.
    RollingRestart {
        /// The downtime of each node.
        down_ms: u64,
    },
    /// The node leaves, and its program is started again with an empty disk.
    ReplaceDisk {
        /// The machine.
        node: usize,
        /// The downtime.
        down_ms: u64,
    },
    /// A [spare](crate::World::spares) or removed machine starts its program.
    Add {
        /// The machine.
        node: usize,
    },
    /// The node leaves, and its machine stays off. The machine keeps its disk.
    Remove {
        /// The machine.
        node: usize,
    },
    /// The node leaves, and its machine starts the program of [`World::upgrade_to`](crate::World::upgrade_to).
    #[non_exhaustive]
    Upgrade {
        /// The machine.
        node: usize,
    },
    /// The node leaves, and its machine starts its first program again.
    #[non_exhaustive]
    Rollback {
        /// The machine.
        node: usize,
    },
}

impl Operation {
    /// Creates [`Operation::Upgrade`].
    #[must_use]
    pub fn upgrade(node: usize) -> Self {
        Self::Upgrade { node }
    }

    /// Creates [`Operation::Rollback`].
    #[must_use]
    pub fn rollback(node: usize) -> Self {
        Self::Rollback { node }
    }

    /// The names of the variants in JSON.
    pub(crate) const NAMES: [&str; 7] =
        ["restart", "rolling_restart", "replace_disk", "add", "remove", "upgrade", "rollback"];

    /// Returns the machine, if the operation names one.
    pub(crate) fn machine(&self) -> Option<usize> {
        match *self {
            Self::Restart { node, .. }
            | Self::ReplaceDisk { node, .. }
            | Self::Upgrade { node }
            | Self::Rollback { node }
            | Self::Add { node }
            | Self::Remove { node } => Some(node),
            Self::RollingRestart { .. } => None,
        }
    }

    /// Returns the downtime of each node that returns.
    pub(crate) fn down_ms(&self) -> u64 {
        match *self {
            Self::Restart { down_ms, .. }
            | Self::RollingRestart { down_ms }
            | Self::ReplaceDisk { down_ms, .. } => down_ms,
            Self::Add { .. }
            | Self::Remove { .. }
            | Self::Upgrade { .. }
            | Self::Rollback { .. } => 0,
        }
    }

    /// Returns milder versions of the operation, for the reduction of a failed run.
    pub(crate) fn milder(&self) -> Vec<Self> {
        match *self {
            Self::ReplaceDisk { node, down_ms } => vec![Self::Restart { node, down_ms }],
            _ => Vec::new(),
        }
    }
}
