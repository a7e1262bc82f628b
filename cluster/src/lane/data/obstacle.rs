//! The reasons why a sender has to wait for a lane.

use umbel_actors::__private::deadlock::Holders;

use super::{DataLane, Target};

/// The reason why a sender has to wait. Its number changes whenever the peer makes progress with it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Obstacle {
    /// The data lane has no credit.
    Credit(u64),
    /// Large messages are in transfer, or hold the credit of the bulk lane.
    Large(u64),
}

impl DataLane {
    /// Returns whether a message of any size was accepted and is not written.
    pub(crate) fn has_unwritten(&self) -> bool {
        self.outbox.has_unwritten() || self.bulk.has_unwritten()
    }

    /// Returns the reason why the current task cannot send to `target` now, if there is one.
    pub(crate) fn obstacle(&self, target: &Target) -> Option<Obstacle> {
        if !self.outbox.has_room() {
            return Some(Obstacle::Credit(self.outbox.granted()));
        }
        self.send_pauses.is_paused(|| target.clone()).then(|| self.bulk_obstacle())
    }

    /// Returns the actors of this node for which the peer's senders have to wait.
    pub(crate) fn holders(&self) -> Holders {
        Holders { bulk: self.bulk.holders(), ..self.inbound.holders() }
    }

    /// Returns the obstacle of a large message that waits for credit.
    pub(crate) fn bulk_obstacle(&self) -> Obstacle {
        Obstacle::Large(self.bulk.progress())
    }
}
