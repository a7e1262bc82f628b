//! The supervision trees directly under a system's root.

use std::collections::BTreeMap;

use ractor::{ActorId, ActorStatus};
use umbel_supervision::SupervisorRef;

/// Number of trees below which each new one removes those that have ended.
const FEW: usize = 64;

/// The trees of a system, oldest first. Some may have ended.
#[derive(Default)]
pub(super) struct Trees {
    by_id: BTreeMap<u64, SupervisorRef>,
    /// The number of trees at which those that have ended are removed. Each owned actor has a tree,
    /// and checking thousands of them at each start took a third of a claim.
    sweep_at: usize,
}

impl Trees {
    pub(super) fn insert(&mut self, tree: SupervisorRef) {
        if !(FEW..self.sweep_at).contains(&self.by_id.len()) {
            self.by_id.retain(|_, tree| tree.cell().get_status() < ActorStatus::Stopped);
            self.sweep_at = 2 * self.by_id.len();
        }
        self.by_id.insert(tree.cell().get_id().pid(), tree);
    }

    pub(super) fn get(&self, id: ActorId) -> Option<&SupervisorRef> {
        self.by_id.get(&id.pid())
    }

    pub(super) fn iter(&self) -> impl ExactSizeIterator<Item = &SupervisorRef> {
        self.by_id.values()
    }
}
