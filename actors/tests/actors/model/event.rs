//! The events that the world logs, and the checker judges.

use umbel_actors::{AskError, ShutdownReport};

/// The number of an actor, an incarnation, a client, a message, a watch or a resource. No two share one.
pub(crate) type Id = u32;

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Event {
    /// The start hook of an incarnation was called. `parent` is an incarnation.
    Began {
        incarnation: Id,
        actor: Id,
        parent: Option<Id>,
        keeps_unread: bool,
    },
    /// The start hook has succeeded.
    Started(Id),
    /// The hook `stopped` was called.
    Stopping(Id),
    /// The hook `stopped` has succeeded.
    Stopped(Id),
    /// A hook fails or panics.
    Fails(Id),
    /// The state of an incarnation was dropped.
    Ended(Id),
    /// A timer, piped work or a stream of an incarnation holds a resource.
    Held {
        resource: Id,
        by: Id,
    },
    Released(Id),

    /// A message was created. `from` is an incarnation, a client or a stream.
    Offered {
        message: Id,
        from: Id,
        to: Id,
        way: Way,
    },
    /// A tell has succeeded.
    Accepted(Id),
    /// A message was dropped by the call that was to send it.
    Returned(Id),
    Handled {
        message: Id,
        by: Id,
    },
    Stashed(Id),
    /// A message was dropped elsewhere, without being handled.
    Discarded(Id),
    /// An ask has ended with the number of its request or an error, or was cancelled.
    Concluded(Id, Option<Result<Id, AskError>>),
    DeadLetters {
        to: Id,
        count: u64,
        is_of_timer: bool,
    },

    /// An incarnation or a client watches an actor.
    Watches {
        watch: Id,
        by: Id,
        actor: Id,
    },
    Unwatches {
        by: Id,
        actor: Id,
    },
    Notified(Id),

    /// An incarnation or a client has begun an operation that may wait.
    Waits(Id),
    Waited(Id),
    /// The program kills an actor, ends a cell, cancels a start, or lets a task panic.
    Disturbs,
    /// Each script has had the time to finish.
    Settled,
    ShutdownBegan,
    ShutdownEnded {
        report: ShutdownReport,
        is_in_time: bool,
    },
    /// Each script has had the time to finish after the shutdown.
    Finished,
}

/// The way in which a message is sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Way {
    Tell,
    Urgent,
    Ask,
    /// By `send_to_self`, or as an item of a stream. Its loss is always reported.
    Own,
    /// By a timer, piped work or an idle timeout of the sender. It ends with that incarnation.
    Owned,
    /// By the watch with this number.
    Notice(Id),
    /// By a timer of the system. It ends with the receiver.
    Timer,
}
