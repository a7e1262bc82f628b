//! The phases of a module's instance: serving, retiring and cut off.

use tokio::sync::watch;

/// A phase in the life of a module's instance. Phases follow each other in this order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Phase {
    /// The instance accepts new work, or will do so when it has started.
    #[default]
    Serving,
    /// The instance finishes its current work.
    Retiring,
    /// Unfinished work is cut off.
    CutOff,
}

/// The current phase of one instance. Clones share it.
#[derive(Clone, Debug)]
pub(crate) struct Phases(watch::Sender<Phase>);

impl Phases {
    pub(crate) fn new() -> Self {
        Self(watch::Sender::new(Phase::default()))
    }

    /// Begins a phase, unless it or a later one has already begun.
    pub(crate) fn begin(&self, phase: Phase) {
        self.0.send_if_modified(|now| {
            let is_later = phase > *now;
            *now = phase.max(*now);
            is_later
        });
    }

    /// Returns whether both are the phases of the same instance.
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        self.0.same_channel(&other.0)
    }

    pub(crate) fn now(&self) -> Phase {
        *self.0.borrow()
    }

    /// Waits until `phase` or a later one has begun.
    pub(crate) async fn until(&self, phase: Phase) {
        // The sender is in `self`, so the channel is open.
        let _ = self.0.subscribe().wait_for(|now| *now >= phase).await;
    }
}
