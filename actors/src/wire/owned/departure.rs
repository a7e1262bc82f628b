//! The planned end of an owned actor on this node.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use super::Grant;
use crate::address::Address;
use crate::lifecycle::{Event, Grace, Lifecycle, Phase};
use crate::message::Message;
use crate::system::{Losses, ShutdownReport};

const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// The time and the losses of a move, which an owned actor shares with its children.
#[derive(Debug)]
pub(crate) struct Departure {
    pub(crate) grace: Grace,
    pub(crate) losses: Mutex<Losses>,
}

impl Grant {
    /// Begins a move. The actor has until `end`, and its piped work until `work_end`.
    pub fn depart(&self, work_end: Instant, end: Instant) {
        let grace = Grace { end, work_end };
        self.departure.get_or_init(|| Departure { grace, losses: Mutex::default() });
    }

    /// Describes the losses of the actor and its children since the move began, if there are any.
    #[must_use]
    pub fn losses(&self) -> Option<String> {
        let mut report = ShutdownReport::default();
        self.departure.get()?.losses.lock().add_to(&mut report);
        (!report.is_clean()).then(|| report.summary())
    }
}

/// Ends the streams and intervals of a local actor, and waits until it has nothing more to do.
///
/// Unlike in a drain, the mailbox stays open. So the actor can finish a task in steps, and get the
/// results of its children.
pub async fn wind_down<M: Message>(actor: &Address<M>) {
    let Some(slot) = actor.slot() else { return };
    // The messages that are waiting now may still need them.
    if let Some(incarnation) = slot.incarnation() {
        let Lifecycle { progress, gate, .. } = &incarnation.lifecycle;
        let last_step = progress.steps() + 2 * gate.depth();
        while progress.steps() < last_step && gate.depth() > 0 && !gate.is_closed() {
            sleep(POLL_INTERVAL).await;
        }
    }
    loop {
        let mut emptied = None;
        if let Some(incarnation) = slot.incarnation() {
            let lifecycle = &incarnation.lifecycle;
            lifecycle.record(Event::WindsDown);
            lifecycle.progress.wait().await;
            if is_idle(lifecycle) {
                emptied = Some(incarnation);
            }
        }
        // Also lets an actor end that has stopped itself in its last message.
        sleep(POLL_INTERVAL).await;
        if emptied.is_some_and(|it| it.lifecycle.state().phase() == Phase::Running) {
            return;
        }
    }
}

fn is_idle(actor: &Lifecycle) -> bool {
    let steps = actor.progress.steps();
    let is_empty = !actor.has_jobs() && actor.gate.depth() == 0;
    is_empty && steps.is_multiple_of(2) && actor.progress.steps() == steps
}
