//! The time that a shutdown or a move gives to the actors that it ends.

use std::time::Duration;

use tokio::time::Instant;
use umbel_supervision::__private::time_to_drain;

use crate::address::slot::SlotHead;
use crate::runtime::clock::{FAR_OFF, after};
use crate::system::{Losses, SHUTDOWN_PER_ACTOR};

/// The grace period of a shutdown or a move. The default limits of all actors expire at its end at the
/// earliest. They are all delayed alike, so those of children still expire before that of their parent.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Grace {
    pub(crate) end: Instant,
    /// The time from which no drain waits for piped work, however late it has begun.
    pub(crate) work_end: Instant,
}

impl Grace {
    /// Returns the first half of a shutdown. The rest is for the actors behind one that is stuck.
    pub(crate) fn of_shutdown(deadline: Duration) -> Self {
        // Without a deadline, only the default limits end an actor that is stuck.
        let period = if deadline < FAR_OFF { deadline / 2 } else { Duration::ZERO };
        Self { end: after(period), work_end: after(deadline / 8 * 5) }
    }

    /// Returns the time that is added to a default limit which begins now.
    pub(crate) fn extra_time(&self) -> Duration {
        self.end.saturating_duration_since(after(SHUTDOWN_PER_ACTOR))
    }

    /// Returns the end of a wait for piped work which begins now.
    pub(crate) fn work_deadline(&self) -> Instant {
        after(self.extra_time() + time_to_drain(SHUTDOWN_PER_ACTOR)).min(self.work_end)
    }
}

impl SlotHead {
    /// Returns the grace period of the shutdown or the move that is ending the actor.
    pub(crate) fn grace(&self) -> Option<Grace> {
        let of_move = || Some(self.grant.get()?.departure.get()?.grace);
        self.system.upgrade()?.grace().or_else(of_move)
    }

    /// Returns the time that is added to a default limit which begins now.
    pub(crate) fn extra_time(&self) -> Duration {
        self.grace().map_or(Duration::ZERO, |grace| grace.extra_time())
    }

    /// Adds a loss to the report of the shutdown or the move that is ending the actor.
    pub(crate) fn record_loss(&self, record: impl Fn(&mut Losses)) {
        if let Some(departure) = self.grant.get().and_then(|grant| grant.departure.get()) {
            record(&mut departure.losses.lock());
        }
        if let Some(system) = self.system.upgrade() {
            system.record_loss(record);
        }
    }
}
