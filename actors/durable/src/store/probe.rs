//! The observations and the planted bugs of a simulation.

mod feeds;

use std::sync::Arc;

use futures_util::future::BoxFuture;

pub use self::feeds::{FeedProbe, Origin, ReaderProbe, observed};
use crate::DurableError;
use crate::data::rows::{Mail, Posted, State};
use crate::requests::request::Request;

/// An observer of the durable actors of one process.
pub trait Probe: Send + Sync {
    /// Takes note of a step.
    fn observe(&self, kind: &'static str, step: Step<'_>);

    /// Returns whether a safeguard is left out, to show that the invariants notice it. Only a build with
    /// the feature `mutants` asks.
    fn omits(&self, safeguard: Safeguard) -> bool;
}

/// An observer of one process's use of a real database.
pub trait DatabaseProbe: Send + Sync {
    /// Returns the observer of its events.
    fn feeds(&self) -> Arc<dyn FeedProbe>;

    /// Waits before a commit of these turns is sent. The process may be interrupted meanwhile.
    fn commits(&self, turns: &[u64]) -> BoxFuture<'_, ()>;

    /// Waits before the caller learns that the commit is written. The process may be interrupted meanwhile.
    fn committed(&self, turns: &[u64]) -> BoxFuture<'_, ()>;
}

/// The reason for a turn.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum Cause<'a> {
    /// A request.
    Request(&'a Request),
    /// Stored mail.
    Mail(&'a Mail),
}

/// A step of a caller or of a holder. The number of a turn is unique in the cluster.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum Step<'a> {
    /// A caller begins a request.
    Called(&'a Request),
    /// A holder takes a request.
    Arrived(&'a Request),
    /// A handler starts.
    Began {
        /// The number of the turn.
        turn: u64,
        /// The reason for it.
        cause: Cause<'a>,
        /// The state that the handler sees.
        state: Option<&'a State>,
        /// The holder's clock.
        now: i64,
        /// True if the kind is [pure](crate::Durable::PURE).
        is_pure: bool,
    },
    /// A turn waits for its commit, or for a check of its stamp if it writes nothing. A tell and the
    /// repetition of a request are turns that have not begun.
    Ended {
        /// The number of the turn.
        turn: u64,
        /// The reason for it.
        cause: Cause<'a>,
        /// False for a repetition, and for an attempt at mail that has failed.
        is_handled: bool,
        /// True if the turn needs a commit.
        writes: bool,
        /// The new state, if the turn changes or deletes it.
        change: Option<Option<&'a State>>,
        /// The mail that it inserts, in order.
        mail: &'a [Posted],
        /// The names of the reminders that it removes, or `None` for all.
        forgotten: &'a [Option<Arc<str>>],
        /// Its events, in order.
        events: &'a [Arc<str>],
        /// True if the holder fires each missed tick.
        catches_up: bool,
    },
    /// A turn that has begun is cancelled. It will be in no commit.
    Dropped {
        /// The number of the turn.
        turn: u64,
    },
    /// A holder sends the answer of a turn.
    Answered {
        /// The number of the turn.
        turn: u64,
    },
    /// A holder sends a call while one of its commits is in progress.
    Overlaps {
        /// False for a read.
        is_commit: bool,
    },
    /// A holder drops a shard, because the store differs from its memory.
    Fenced {
        /// The shard.
        shard: u8,
        /// The stamp with which the holder has claimed it.
        claim: i64,
    },
    /// A request returns to its caller.
    Returned(&'a Request, &'a Result<Arc<str>, DurableError>),
}

/// A safeguard of the runtime.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Safeguard {
    /// An answer waits for its commit.
    AnswerWaits,
    /// An answer that changes nothing waits for a check of the stamp.
    ReadChecksStamp,
    /// The error of a turn waits for the same check.
    ErrorChecksStamp,
    /// A holder drops the states of a shard that it has lost.
    DropsMemory,
    /// The state of a turn that the database has rejected is dropped.
    DropsFailedState,
    /// A turn that is not pure waits for the commit of the previous one.
    WaitsForCommit,
    /// A request sees a receipt that is not committed yet.
    SeesOwnReceipt,
    /// A refusal that follows an unknown outcome is reported as unknown.
    DoubtStays,
    /// A reminder whose time has passed still fires.
    FiresLate,
    /// A reminder that was read is dropped when it is forgotten.
    DropsForgotten,
    /// A holder reads its mail each second.
    Polls,
    /// A holder that was fenced claims its shard again.
    ClaimsAgain,
    /// An ask waits for the earlier tells of its caller.
    FollowsTells,
    /// A holder that was fenced asks its cluster before it claims again.
    ChecksGrant,
    /// The mail of an actor runs in the order of its times.
    OrdersByTime,
    /// A tick that has failed for good becomes a dead letter.
    KeepsTicks,
    /// The asks and the mail of an actor take turns.
    TakesTurns,
    /// The id of mail follows from its cause.
    DerivesIds,
    /// A read of a state that is not committed waits for that commit.
    ReadFollowsWrites,
    /// A read checks the stamp of a shard that is in a commit, too.
    ChecksBesideCommit,
    /// A read accepts the stamps of the holder's commits that overlap it.
    KnowsOwnStamps,
    /// Two commits in progress have no shard in common.
    CommitsApart,
    /// The mail of a shard is not read during its commit.
    MailWaitsForCommit,
    /// Only one read at a time loads states and receipts.
    LoadsInTurn,
    /// A feed takes the events of a hint only if they follow its last one.
    ChecksHint,
    /// A feed reads the store again after a claim or a lost hint.
    RereadsEvents,
    /// A turn gets a decoded state only if it begins with the text of that state.
    ChecksText,
}
