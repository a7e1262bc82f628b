//! The supervision trees directly under a system's root.

use std::collections::BTreeMap;

use ractor::ActorStatus;
use umbel_supervision::SupervisorRef;

/// Number of trees below which each new one removes those that have ended.
const FEW: usize = 64;

/// The trees of a system, oldest first. Some may have ended.
#[derive(Default)]
pub(super) struct Trees {
    /// Each tree with the id of the first actor that is younger.
    by_id: BTreeMap<u64, (u64, SupervisorRef)>,
    /// The number of trees at which those that have ended are removed. Each owned actor has a tree,
    /// and checking thousands of them at each start took a third of a claim.
    sweep_at: usize,
}

impl Trees {
    pub(super) fn insert(&mut self, next_actor: u64, tree: SupervisorRef) {
        if !(FEW..self.sweep_at).contains(&self.by_id.len()) {
            self.by_id.retain(|_, (_, tree)| tree.cell().get_status() < ActorStatus::Stopped);
            self.sweep_at = 2 * self.by_id.len();
        }
        self.by_id.insert(tree.cell().get_id().pid(), (next_actor, tree));
    }

    /// Returns the trees that have not ended, each with the id of the first actor that is younger.
    pub(super) fn running(&self) -> impl Iterator<Item = &(u64, SupervisorRef)> {
        self.by_id.values().filter(|(_, tree)| tree.cell().get_status() < ActorStatus::Stopped)
    }

    pub(super) fn iter(&self) -> impl ExactSizeIterator<Item = &SupervisorRef> {
        self.by_id.values().map(|(_, tree)| tree)
    }
}
