//! The state machine of an incarnation. `docs/reference/life-cycle.md` has the same rules in words.
//!
//! ```text
//! Starting ──► Running ──► Draining ──► Stopping ──► Ended
//!    └────────────┴───────────────────────▲
//! ```
//!
//! The state is the set of the events so far. So their order does not matter, none can be undone,
//! and each is one atomic `or`.

/// A request to end. Each includes those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Request {
    /// Takes no new messages, handles the accepted ones, and stops.
    Drain,
    /// Stops after the current message.
    Stop,
    /// Ends at the next `await`, without another hook.
    Kill,
}

/// An event that changes the state.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Event {
    /// The start hook has returned.
    Started,
    /// The actor is about to move to another node.
    WindsDown,
    /// A request has arrived.
    Asked(Request),
    /// The supervisor, the parent or the system waits for the end.
    Dismissed,
    /// The actor has handled its last message.
    Closed,
    /// Everything of the incarnation was dropped.
    Ended,
}

/// The part of its life cycle that an incarnation is in.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Phase {
    /// The mailbox is open, and the start hook runs.
    Starting,
    /// The mailbox is open, and the actor handles its messages.
    Running,
    /// The mailbox is closed, and the actor handles the messages in it.
    Draining,
    /// The mailbox is closed, and the actor takes no more messages from it.
    Stopping,
    /// Nothing of the incarnation is left.
    Ended,
}

/// The events that have happened to an incarnation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct State(pub(super) u8);

impl Event {
    #[inline]
    pub(super) fn bit(self) -> u8 {
        match self {
            Self::Started => 1,
            Self::Asked(Request::Drain) => 1 << 1,
            Self::Asked(Request::Stop) => 1 << 2,
            Self::Asked(Request::Kill) => 1 << 3,
            Self::Dismissed => 1 << 4,
            Self::Closed => 1 << 5,
            Self::Ended => 1 << 6,
            Self::WindsDown => 1 << 7,
        }
    }
}

impl State {
    /// Returns whether an event has happened.
    #[inline]
    pub(crate) fn has(self, event: Event) -> bool {
        self.0 & event.bit() != 0
    }

    #[inline]
    pub(crate) fn phase(self) -> Phase {
        if self.has(Event::Ended) {
            Phase::Ended
        } else if self.has(Event::Closed) || self.has(Event::Asked(Request::Kill)) {
            Phase::Stopping
        } else if self.has(Event::Asked(Request::Drain)) {
            Phase::Draining
        } else if self.has(Event::Started) {
            Phase::Running
        } else {
            Phase::Starting
        }
    }

    /// Returns whether the actor may take another message.
    #[inline]
    pub(crate) fn takes_next(self) -> bool {
        !self.has(Event::Asked(Request::Stop)) && self.phase() < Phase::Stopping
    }

    /// Returns whether a hook may wait for the restart of another actor. That restart may in turn
    /// wait for the end of this incarnation.
    pub(crate) fn waits_for_restarts(self) -> bool {
        !self.has(Event::Dismissed) && self.phase() < Phase::Stopping
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const EVENTS: [Event; 8] = [
        Event::WindsDown,
        Event::Started,
        Event::Asked(Request::Drain),
        Event::Asked(Request::Stop),
        Event::Asked(Request::Kill),
        Event::Dismissed,
        Event::Closed,
        Event::Ended,
    ];

    #[test]
    fn in_every_state_no_event_leads_back() {
        for before in (0..=u8::MAX).map(State) {
            for event in EVENTS {
                let after = State(before.0 | event.bit());
                assert!(after.phase() >= before.phase(), "{before:?} {event:?}");
                assert!(after.takes_next() <= before.takes_next(), "{before:?} {event:?}");
                assert!(after.waits_for_restarts() <= before.waits_for_restarts());
            }
        }
    }

    #[test]
    fn after_a_drain_the_actor_takes_messages_and_after_a_stop_or_a_kill_it_does_not() {
        let after = |request| State(Event::Started.bit() | Event::Asked(request).bit());
        let requests = [Request::Drain, Request::Stop, Request::Kill];
        assert_eq!(requests.map(|it| after(it).takes_next()), [true, false, false]);
    }
}
