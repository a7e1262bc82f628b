//! The facts that the table keeps beside its grants.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use umbel_cluster::protocol::NodeName;

use crate::grants::row::{Kind, SessionId};
use crate::grants::terms::Offer;

/// The facts about the cluster and its sessions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Facts {
    pub(crate) settings: Settings,
    /// The terms of each offered kind. Only a migration leaves several, if it cannot tell which one counts.
    pub(crate) offers: BTreeMap<SessionId, BTreeMap<Kind, Vec<Offer>>>,
    pub(crate) database_checkers: BTreeSet<SessionId>,
}

/// The decisions of operators about the whole cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Settings {
    /// True while no move for balance begins.
    pub is_balancing_paused: bool,
    /// The nodes that must not vote.
    pub removed: BTreeSet<NodeName>,
    /// The spares that get the next free seats.
    pub preferred: BTreeSet<NodeName>,
    /// The index to which the last recovery has raised the table, or 0 if there was none.
    pub floor: u64,
}

/// A new value for one of the [`Settings`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Setting {
    /// Whether balancing is paused.
    BalancingPaused(bool),
    /// Whether this node is removed.
    Removed(NodeName, bool),
    /// Whether this node is preferred.
    Preferred(NodeName, bool),
    /// The floor of a recovery.
    Floor(u64),
}

impl Settings {
    /// Returns whether a setting has this value already.
    #[must_use]
    pub fn has(&self, setting: &Setting) -> bool {
        match setting {
            Setting::BalancingPaused(is_paused) => self.is_balancing_paused == *is_paused,
            Setting::Removed(node, is_in) => self.removed.contains(node) == *is_in,
            Setting::Preferred(node, is_in) => self.preferred.contains(node) == *is_in,
            Setting::Floor(floor) => self.floor == *floor,
        }
    }

    pub(crate) fn set(&mut self, setting: Setting) {
        match setting {
            Setting::BalancingPaused(is_paused) => self.is_balancing_paused = is_paused,
            Setting::Removed(node, true) => _ = self.removed.insert(node),
            Setting::Removed(node, false) => _ = self.removed.remove(&node),
            Setting::Preferred(node, true) => _ = self.preferred.insert(node),
            Setting::Preferred(node, false) => _ = self.preferred.remove(&node),
            Setting::Floor(floor) => self.floor = floor,
        }
    }
}

#[cfg(test)]
mod tests;
