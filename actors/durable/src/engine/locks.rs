//! The turns of actors whose rows another transaction has locked. They wait while all others are committed.

use std::sync::Arc;
use std::time::Duration;

use super::batch::Done;
use super::shard::Shard;
use super::{Engine, Note};

/// The time after which such turns are in a commit again.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// Returns whether the commit of a batch can leave out turns of these keys.
pub(super) fn can_leave_out(batch: &[Done], keys: &[Arc<str>]) -> bool {
    batch.iter().any(|it| it.needs_rows() && keys.contains(it.job.key()))
}

impl Engine {
    /// Lets the pending turns of these keys wait.
    pub(super) fn locked(&mut self, keys: &[Arc<str>]) {
        self.flights.locked_until = Some(self.now.instant + RETRY_INTERVAL);
        for key in keys {
            let waits = self.unsent.pending.iter().any(|it| it.needs_rows() && it.job.key() == key);
            if let Some(actor) = self.actor(key).filter(|it| waits && !it.is_locked) {
                actor.is_locked = true;
                self.drop_letters(key);
                self.suspects.free(key);
                self.note(Note::Locked(key.clone()));
            }
        }
    }

    /// Moves the pending turns that wait for a lock to the back, and returns the number of the others.
    pub(super) fn unlocked_len(&mut self) -> usize {
        if self.flights.locked_until.is_none_or(|it| it <= self.now.instant) {
            return self.unsent.pending.len();
        }
        let waits = |done: &Done| done.is_locked(&self.shards[usize::from(done.shard)]);
        self.unsent.pending.make_contiguous().sort_by_key(waits);
        self.unsent.pending.partition_point(|it| !waits(it))
    }
}

impl Done {
    /// Returns `false` for a new tell, which only inserts rows.
    pub(super) fn needs_rows(&self) -> bool {
        !(self.job.is_tell() && self.is_handled)
    }

    fn is_locked(&self, shard: &Shard) -> bool {
        self.needs_rows() && shard.actors.get(self.job.key()).is_some_and(|it| it.is_locked)
    }
}
