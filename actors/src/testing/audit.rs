//! The steps of all actors of a system, for a simulation that checks their life cycle.
//!
//! Without an audit, a message costs one branch when it is sent. With one, each message carries a
//! number in its rare metadata, for which the actor's loop looks anyway.

use std::sync::atomic::{AtomicU64, Ordering};

/// A receiver of the steps of a system's actors. The steps are in order only if the system runs on
/// one thread.
pub trait Audit: Send + Sync + 'static {
    /// Records a step of the actor with this id. A lock may be held, so it must not use the system.
    fn record(&self, actor: u64, step: Step);
}

/// A step in the life cycle of an actor. Incarnations and asks are named by their addresses in
/// memory, which later ones may reuse.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Step {
    /// An incarnation has begun.
    Begun {
        /// The incarnation.
        incarnation: usize,
        /// The name of the actor's type.
        kind: &'static str,
    },
    /// A message was accepted. One that is kept for the next incarnation is accepted again.
    Accepted {
        /// The number of the message.
        message: u64,
        /// False if the message may go before earlier ones.
        is_queued: bool,
        /// The ask of this system whose request the message is.
        ask: Option<usize>,
        /// The actor and the incarnation whose hook has sent the message.
        from: Option<(u64, usize)>,
    },
    /// An incarnation has taken a message out of its mailbox.
    Taken {
        /// The number of the message.
        message: u64,
        /// The incarnation.
        by: usize,
        /// True if the message was dropped, because its caller no longer waits.
        is_skipped: bool,
    },
    /// This number of messages was reported in a dead letter.
    Lost(u64),
    /// The caller of this ask has learned that its accepted request was not handled.
    Refused(usize),
    /// A hook has started to wait until it can send a message. The wait has this number.
    Waits(u64),
    /// The wait with this number has ended.
    Waited(u64),
    /// The incarnation has ended.
    Ended {
        /// True if a child or a task that it has to wait for is still there.
        has_dependents: bool,
    },
    /// The watchers are notified.
    Notified,
    /// The actor has ended for good.
    Gone,
}

/// A system's [`Audit`], and the source of its numbers.
pub(crate) struct Auditor {
    pub(crate) audit: Box<dyn Audit>,
    numbers: AtomicU64,
}

impl Auditor {
    pub(crate) fn new(audit: impl Audit) -> Self {
        Self { audit: Box::new(audit), numbers: AtomicU64::new(0) }
    }

    pub(crate) fn next_number(&self) -> u64 {
        self.numbers.fetch_add(1, Ordering::Relaxed)
    }
}
