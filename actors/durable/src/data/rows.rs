//! The rows of a store, and their shards.

mod meta;

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use umbel_actors::__private::rendezvous;

pub use self::meta::Meta;
use crate::data::buffered::{is_marked, marked_if, unmarked};

/// The number of shards of each kind. It never changes.
pub const SHARDS: usize = 64;

/// The `due` of a dead letter.
pub const NEVER: i64 = i64::MAX;

/// The state of an actor.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct State {
    /// The [format](crate::Durable::FORMAT) of the program that has written it.
    pub format: u32,
    /// The value. A store returns the text as it got it.
    pub json: Arc<str>,
}

/// The stored answer to a request with an id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Receipt {
    /// A hash of the request's message.
    pub digest: i64,
    /// The answer, as JSON.
    pub answer: Arc<str>,
}

/// A stored message, a reminder or a dead letter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mail {
    /// A number that follows from its cause, and stays the same in all attempts.
    pub id: i64,
    /// The key of the receiver.
    pub key: Arc<str>,
    /// The message, as JSON.
    pub message: Arc<str>,
    /// The name of a reminder. An actor has at most one of each name.
    pub name: Option<Arc<str>>,
    /// The schedule of a periodic reminder.
    pub repeat: Option<Arc<str>>,
    /// The time at which it was sent. For a reminder that has failed, the time at which it was first due.
    pub sent: i64,
    /// The time from which it is handled: 0 for at once, and [`NEVER`] for a dead letter.
    pub due: i64,
    /// The number of attempts that have failed.
    pub attempts: u32,
    /// The reason of the last failure or postponement, for people to read.
    pub error: Option<Arc<str>>,
    /// Further facts.
    pub meta: Meta,
}

/// Mail for an actor of any kind. It belongs to the [shard](shard_of) of its key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Posted {
    /// The kind of the receiver.
    pub kind: &'static str,
    /// The mail.
    pub mail: Mail,
}

/// Mail in a store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Waiting {
    /// A number from the store, which is higher for later mail of the same commit or of a later one.
    pub n: i64,
    /// The mail.
    pub mail: Mail,
}

/// The place of mail among that of its kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Place {
    /// The shard of the receiver.
    pub shard: u8,
    /// The [time](Mail::due) of the mail.
    pub due: i64,
    /// The [number](Waiting::n) of the mail.
    pub n: i64,
}

/// A shard that was claimed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Claimed {
    /// The shard.
    pub shard: u8,
    /// The number of its claims and commits.
    pub version: i64,
    /// The number of its last event.
    pub events: u64,
}

/// An event.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EventRow {
    /// The shard of the actor.
    pub shard: u8,
    /// The position among the events of the shard, from 1 and without gaps.
    pub number: u64,
    /// The key of the actor.
    pub key: Arc<str>,
    /// The time of the turn.
    pub at: i64,
    /// The event, as JSON.
    pub json: Arc<str>,
}

/// The result of [`Store::events`](crate::Store::events).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EventRows {
    /// The number of the last event of each shard.
    pub heads: [u64; SHARDS],
    /// The events, by shard and number.
    pub events: Vec<EventRow>,
}

/// The rows of a kind that have expired.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sweep {
    /// The kind.
    pub kind: &'static str,
    /// Receipts whose `until` is before this time have expired.
    pub now: i64,
    /// Events from before this time have expired. They are deleted from the start of each shard.
    pub events_before: Option<i64>,
}

/// A page of the mail of a kind.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listing {
    /// The kind.
    pub kind: String,
    /// True to list only dead letters.
    pub only_dead: bool,
    /// The place of the last mail of the previous page.
    pub after: Option<Place>,
    /// Maximum number of rows.
    pub limit: usize,
}

/// A choice among the dead letters of a kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Which {
    /// The dead letter with this [id](Mail::id).
    One(i64),
    /// All dead letters.
    All,
}

/// The mail of a kind that needs attention.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Backlog {
    /// The kind.
    pub kind: String,
    /// The number of dead letters, up to [`Backlog::DEAD_MAX`].
    pub dead: u64,
    /// The earliest time since which mail is due. Of the mail whose `due` is 0, only the first one of
    /// each shard counts, with its `sent`.
    pub due_since: Option<i64>,
}

impl Mail {
    /// Returns the time from which this attempt is due.
    pub(crate) fn time(&self) -> i64 {
        if self.due == 0 { self.sent } else { self.due }
    }

    /// Returns the time from which the first attempt was due.
    pub(crate) fn due_at(&self) -> i64 {
        if self.is_retry() { self.sent } else { self.time() }
    }

    /// Returns whether this is a further try, after a failure or a postponement.
    #[must_use]
    pub fn is_retry(&self) -> bool {
        (1..NEVER).contains(&self.due) && (self.attempts > 0 || self.meta.is_postponed)
    }

    /// Returns the message as its sender has encoded it, with the mark of a buffered value.
    pub(crate) fn encoded(&self) -> Arc<str> {
        marked_if(self.message.clone(), self.meta.is_buffered)
    }

    /// Returns mail with an encoded message. It is due at once, and has no id or time yet.
    pub(crate) fn plain(key: Arc<str>, encoded: Arc<str>) -> Self {
        let is_buffered = is_marked(&encoded);
        Self {
            id: 0,
            key,
            message: if is_buffered { unmarked(&encoded).into() } else { encoded },
            name: None,
            repeat: None,
            sent: 0,
            due: 0,
            attempts: 0,
            error: None,
            meta: Meta { is_buffered, ..Meta::default() },
        }
    }
}

impl Backlog {
    /// The number of dead letters at which a store stops counting.
    pub const DEAD_MAX: u64 = 10_000;
}

impl Waiting {
    /// Returns the place of the mail.
    #[must_use]
    pub fn place(&self) -> Place {
        Place { shard: shard_of(&self.mail.key), due: self.mail.due, n: self.n }
    }
}

/// A projection that should keep up with the events of a kind.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Followed {
    /// The kind.
    pub kind: String,
    /// The name of the projection.
    pub name: String,
    /// Its [`Cursor`](crate::Cursor), as JSON.
    pub cursor: String,
    /// The reason why a follower has stopped at that cursor.
    pub error: Option<String>,
}

/// Returns the shard of a key. This never changes, because the database has mail and events by shard.
#[must_use]
pub fn shard_of(key: &str) -> u8 {
    (rendezvous::mixed(rendezvous::place(key.as_bytes())) >> (u64::BITS - SHARDS.ilog2())) as u8
}

/// Returns all shards, in ascending order.
pub fn shards() -> impl Iterator<Item = u8> + Clone {
    0..SHARDS as u8
}
