//! The options of entities that do not depend on their type.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;
use umbel_actors::__private::after;
use umbel_actors::MAILBOX_CAPACITY;

use super::remembered::AnyKeyStore;
use crate::error::OwnershipError;
use crate::grants::SHARDS_MAX;
use crate::holding::Lapse;
use crate::holding::shared::Shared;

/// The part of [`EntityOptions`](crate::EntityOptions) that does not depend on the type.
#[derive(Clone)]
pub(super) struct Settings {
    pub(super) queue_capacity: usize,
    pub(super) finish_within: Duration,
    pub(super) turn_within: Option<Duration>,
    pub(super) at_lapse: Lapse,
    /// True if the user has set that time, so that a leave does not extend it.
    pub(super) is_finish_within_set: bool,
    pub(super) shards: u16,
    pub(super) workers: u16,
    pub(super) idle_max: Duration,
    pub(super) entities_max: usize,
    pub(super) store: Option<Arc<dyn AnyKeyStore>>,
}

impl Settings {
    /// Returns the time by which an entity that begins to move now must have finished.
    pub(super) fn finish_by(&self, shared: &Shared) -> Instant {
        let deadline = after(self.finish_within);
        if self.is_finish_within_set { deadline } else { shared.extend(deadline) }
    }

    /// Checks that running entities can go on with `new` settings, which have the same shards.
    pub(super) fn check_change(&self, new: &Self) -> Result<(), OwnershipError> {
        let what = if self.workers != new.workers {
            "`workers`"
        } else if self.store.is_some() != new.store.is_some() {
            "`remember`"
        } else if self.at_lapse != new.at_lapse {
            "`end_with_lease`"
        } else {
            return Ok(());
        };
        let rule = "it cannot change while the entities run; unload their module first";
        Err(OwnershipError::invalid(what, rule))
    }

    /// Checks the settings, and returns the number of shards.
    pub(super) fn check(&self) -> Result<u16, OwnershipError> {
        let (what, rule) = if !self.shards.is_power_of_two() || self.shards > SHARDS_MAX {
            ("`shards`", "choose a power of two up to 4096")
        } else if !(1..=self.shards).contains(&self.workers) {
            ("`workers`", "choose from 1 to the number of shards")
        } else if self.idle_max < Duration::from_secs(1) {
            ("`passivate_after`", "choose at least 1s")
        } else if self.entities_max < self.workers.into() {
            ("`entities_max`", "choose at least 1 for each worker")
        } else if self.queue_capacity == 0 {
            ("`queue_capacity`", "choose at least 1")
        } else if self.turn_within == Some(Duration::ZERO) {
            ("`turn_within`", "choose more than zero")
        } else {
            return Ok(self.shards);
        };
        Err(OwnershipError::invalid(what, rule))
    }
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            queue_capacity: MAILBOX_CAPACITY,
            finish_within: Duration::from_secs(30),
            at_lapse: Lapse::Freeze,
            is_finish_within_set: false,
            turn_within: None,
            shards: 256,
            workers: 1,
            idle_max: Duration::from_secs(120),
            entities_max: 1_000_000,
            store: None,
        }
    }
}
