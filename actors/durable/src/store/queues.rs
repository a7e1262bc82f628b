//! The calls by which Umbel's own stores keep the mail of each key apart.
//!
//! A key's *queue* is its mail that is due, merged from two lists: the mail whose `due` is 0 by `n`, and the other mail
//! by `due` and `n`. The head of the first list goes first unless its `sent` is above the `due` of the other head.
//!
//! A *retry* is mail whose `due` is above 0 and below `NEVER`, and which has attempts or is postponed.
//!
//! Such a store also takes a commit without shards, which is a tell that has no holder.

use std::sync::Arc;

use tokio::time::Instant;

use super::{Place, Read, Snapshot, Stored, Waiting, Which};

/// The key whose pause holds all keys of its kind. No actor has it.
pub const ALL_KEYS: &str = "";

/// The mail of a store as one queue for each key.
///
/// Only Umbel's own stores implement this trait, and its methods can change in any release. A wrapper passes it on by
/// [`Store::queues`](super::Store::queues).
pub trait Queues: Send + Sync {
    /// Reads as [`Store::read`](super::Store::read) does, but returns a start of the queue for some keys of each
    /// shard. `mail_max` is only the aim for the number of a shard's rows.
    ///
    /// It leaves out the keys that are skipped, paused or held. Its work does not depend on the backlog of any key.
    #[doc(hidden)]
    fn read_queues<'a>(&'a self, read: &'a Read, share: Share) -> Stored<'a, Heads>;

    /// Returns [`Store::identity`](super::Store::identity), for a wrapper.
    #[doc(hidden)]
    fn database_identity(&self) -> i64 {
        0
    }

    /// Returns a time from which a further kind should count its polls, if the store combines simultaneous ones.
    #[doc(hidden)]
    fn join_polls(&self) -> Option<Instant> {
        None
    }

    /// Reads as [`read_queues`](Self::read_queues) does, for a kind that expects no mail. It may take longer.
    #[doc(hidden)]
    fn poll<'a>(&'a self, read: &'a Read, share: Share) -> Stored<'a, Heads> {
        self.read_queues(read, share)
    }

    /// Pauses a key, or [`ALL_KEYS`].
    #[doc(hidden)]
    fn pause<'a>(&'a self, kind: &'a str, key: &'a str) -> Stored<'a, ()>;

    /// Ends the pause of a key, or that of [`ALL_KEYS`]. Other pauses stay.
    #[doc(hidden)]
    fn resume<'a>(&'a self, kind: &'a str, key: &'a str) -> Stored<'a, ()>;

    /// Returns up to `limit` paused keys that follow `after`, in the order of their bytes.
    #[doc(hidden)]
    fn paused<'a>(
        &'a self,
        kind: &'a str,
        after: Option<&'a str>,
        limit: usize,
    ) -> Stored<'a, Vec<Arc<str>>>;

    /// Returns those of some kinds that may have a pause. It spares a call of [`paused`](Self::paused) for each other one.
    #[doc(hidden)]
    fn with_pauses(&self, kinds: Vec<String>) -> Stored<'_, Vec<String>> {
        Box::pin(async { Ok(kinds) })
    }

    /// Returns whether a key, or [`ALL_KEYS`], has a pause of its own.
    #[doc(hidden)]
    fn is_paused<'a>(&'a self, kind: &'a str, key: &'a str) -> Stored<'a, bool>;

    /// Returns the start of a key's timed mail, of its plain mail and of its dead letters, up to `limit` of each.
    #[doc(hidden)]
    fn mail_of<'a>(&'a self, kind: &'a str, key: &'a str, limit: usize)
    -> Stored<'a, Vec<Waiting>>;

    /// Deletes some rows of a key, and replaces the stamp of its shard. It is on disk when this returns.
    ///
    /// If the shard already has the new stamp, it deletes nothing. With a third stamp, it is fenced.
    #[doc(hidden)]
    fn erase<'a>(&'a self, erase: &'a Erase) -> Stored<'a, Erased>;

    /// Returns how many events in these ranges were erased.
    #[doc(hidden)]
    fn purged<'a>(&'a self, kind: &'a str, ranges: &'a [Numbers]) -> Stored<'a, u64>;

    /// Reserves the next free `span` of a kind's time, and returns the wait until it begins. Both are microseconds.
    ///
    /// If that wait exceeds `wait_max`, it reserves nothing. A store without a clock of its own uses `now`.
    #[doc(hidden)]
    fn reserve<'a>(&'a self, kind: &'a str, now: i64, span: i64, wait_max: i64) -> Stored<'a, i64>;

    /// Replaces the errors of mail in place. It skips mail that is gone or locked. The change must outlast this
    /// process, but need not be on disk.
    #[doc(hidden)]
    fn set_errors<'a>(&'a self, kind: &'a str, errors: &'a [NewError]) -> Stored<'a, ()>;

    /// Makes dead letters due as [`Store::retry`](super::Store::retry) does, but keeps their `sent`.
    #[doc(hidden)]
    fn retry_in_place<'a>(&'a self, kind: &'a str, which: Which) -> Stored<'a, u64>;

    /// Stores the milliseconds for which a kind keeps its answers.
    #[doc(hidden)]
    fn set_keep_answers<'a>(&'a self, kind: &'a str, ms: i64) -> Stored<'a, ()>;

    /// Returns that time, if it was ever stored.
    #[doc(hidden)]
    fn keep_answers<'a>(&'a self, kind: &'a str) -> Stored<'a, Option<i64>>;
}

/// The place and the id of mail, and its new error.
pub type NewError = (Place, i64, Option<Arc<str>>);

/// A shard, the number of an event before a range, and the last number in that range.
pub type Numbers = (u8, u64, u64);

/// The argument of [`Queues::erase`].
#[derive(Clone, Debug)]
pub struct Erase {
    /// The kind.
    pub kind: &'static str,
    /// The key.
    pub key: Arc<str>,
    /// The stamp that the key's shard must have.
    pub stamp: i64,
    /// Its new stamp.
    pub fresh: i64,
    /// The rows that the call visits.
    pub part: Part,
    /// The mail among them that it deletes.
    pub which: Which,
    /// The `due` and the `n` of the mail after which it begins, or 0 and the number of an event.
    pub after: (i64, i64),
    /// Maximum number of rows that it visits.
    pub rows_max: usize,
}

/// A sort of rows. `umbel_erase_1` knows these numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    /// No rows, so that only the stamp changes.
    Nothing = 0,
    /// The key's mail whose `due` is above 0.
    Timed = 1,
    /// Its other mail.
    Plain = 2,
    /// Its receipts. A store with SQL keeps those of published events, without the key, until the events are erased.
    Receipts = 3,
    /// The events of its shard. The store keeps the numbers of those that it deletes.
    Events = 4,
    /// Its state and its pause.
    State = 5,
}

/// The result of [`Queues::erase`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Erased {
    /// The number of deleted messages.
    pub mail: u64,
    /// The `after` of the next call, if the part may have further rows.
    pub next: Option<(i64, i64)>,
}

/// The part of a read that one key may take.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Share {
    /// Maximum number of the rows of a key.
    pub rows_max: usize,
    /// The length of a key's messages after which it gets no further row.
    pub bytes: usize,
    /// True if a retry *holds* its key: the key's queue then has only its retries that are due.
    pub in_order: bool,
}

/// The result of [`Queues::read_queues`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Heads {
    /// The rows. The lists of a mailbox are in order for each key.
    pub snapshot: Snapshot,
    /// The shards in which further keys may have mail. Each of them has brought some.
    pub more: Vec<u8>,
    /// The skipped keys that are paused, or [`ALL_KEYS`]. It can be empty in a read without mail.
    pub paused: Vec<Arc<str>>,
    /// True for a store without queues of its own. One key can fill its read, and it has no pauses and counts no crashes.
    pub is_plain: bool,
}

/// Mail in a queue, or as much of it as decides its position.
pub trait Queued {
    /// Returns its `due`, or its `sent` if the `due` is 0.
    fn time(&self) -> i64;

    /// Returns the length of its message.
    fn bytes(&self) -> usize;
}

impl Queued for Waiting {
    fn time(&self) -> i64 {
        self.mail.time()
    }

    fn bytes(&self) -> usize {
        self.mail.message.len()
    }
}

impl Share {
    /// Returns this part of a queue.
    pub fn of<T: Queued>(self, queue: impl Iterator<Item = T>) -> impl Iterator<Item = T> {
        let mut bytes = 0;
        queue.take(self.rows_max).take_while(move |it| {
            let has_room = bytes < self.bytes;
            bytes += it.bytes();
            has_room
        })
    }
}

/// Merges the two lists of a queue.
pub fn merged<T: Queued>(
    plain: impl IntoIterator<Item = T>,
    timed: impl IntoIterator<Item = T>,
) -> impl Iterator<Item = T> {
    let (mut plain, mut timed) = (plain.into_iter().peekable(), timed.into_iter().peekable());
    std::iter::from_fn(move || {
        let is_first = |it: &T| timed.peek().is_none_or(|other| it.time() <= other.time());
        plain.next_if(is_first).or_else(|| timed.next())
    })
}
