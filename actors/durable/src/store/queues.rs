//! The arguments and results of the calls that keep the mail of each key apart.

use std::sync::Arc;

use super::{Place, Snapshot, Waiting, Which};

/// The key whose pause holds all keys of its kind. No actor has it.
pub const ALL_KEYS: &str = "";

/// The place and the id of mail, and its new number of [crashes](super::Meta::crashes).
pub type Crashes = (Place, i64, u8);

/// A shard, the number of an event before a range, and the last number in that range.
pub type Numbers = (u8, u64, u64);

/// The argument of [`Store::erase`](super::Store::erase).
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

/// A sort of the rows of a key. These numbers never change.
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

/// The result of [`Store::erase`](super::Store::erase).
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
    /// True if a [retry](super::Mail::is_retry) *holds* its key: the key's queue then has only its retries that are due.
    pub in_order: bool,
}

/// The result of [`Store::read_queues`](super::Store::read_queues).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Heads {
    /// The rows. The lists of a mailbox are in order for each key.
    pub snapshot: Snapshot,
    /// The shards in which further keys may have mail. Each of them has brought some.
    pub more: Vec<u8>,
    /// The skipped keys that are paused, or [`ALL_KEYS`]. It can be empty in a read without mail.
    pub paused: Vec<Arc<str>>,
}

/// Mail in a queue, or as much of it as decides its position.
pub(crate) trait Queued {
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

/// Returns the start of a queue that fits into a share.
pub(crate) fn start_of<T: Queued>(
    share: Share,
    plain: impl IntoIterator<Item = T>,
    timed: impl IntoIterator<Item = T>,
) -> impl Iterator<Item = T> {
    let mut bytes = 0;
    merged(plain, timed).take(share.rows_max).take_while(move |it| {
        let has_room = bytes < share.bytes;
        bytes += it.bytes();
        has_room
    })
}

/// Merges the two lists of a queue.
pub(crate) fn merged<T: Queued>(
    plain: impl IntoIterator<Item = T>,
    timed: impl IntoIterator<Item = T>,
) -> impl Iterator<Item = T> {
    let (mut plain, mut timed) = (plain.into_iter().peekable(), timed.into_iter().peekable());
    std::iter::from_fn(move || {
        let is_first = |it: &T| timed.peek().is_none_or(|other| it.time() <= other.time());
        plain.next_if(is_first).or_else(|| timed.next())
    })
}
