//! The parts of a [`SimStore`] that only Umbel's own trials use.

use super::SimStore;

/// A scenario's access to the store.
pub trait TrialStore {
    /// Lets the store reject each commit with this event.
    fn forbid_event(&self, json: &'static str);

    /// Returns another database with the present content of this one.
    fn copy(&self) -> umbel_durable::MemoryStore;

    /// Lets some calls take so long that several others overtake them.
    fn make_uneven(&self);

    /// Adds the invariant `fences-true`.
    fn check_fences(&self);

    /// Returns whether the store has gone back to a backup.
    fn was_restored(&self) -> bool;
}

impl TrialStore for SimStore {
    fn forbid_event(&self, json: &'static str) {
        self.shared.store().data.forbidden_event = Some(json);
    }

    fn copy(&self) -> umbel_durable::MemoryStore {
        let copy = umbel_durable::MemoryStore::new();
        *copy.tables() = self.shared.store().data.tables().clone();
        copy
    }

    fn make_uneven(&self) {
        self.shared.store().is_uneven = true;
    }

    fn check_fences(&self) {
        self.shared.store().data.ledger.fences.are_checked = true;
    }

    fn was_restored(&self) -> bool {
        self.shared.store().data.restores > 0
    }
}
