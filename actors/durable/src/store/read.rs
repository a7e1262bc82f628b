//! A read of all that the next turns of a holder need.

use std::sync::Arc;

use super::{LIST_BYTES, Receipt, State, Waiting};

/// The argument of [`Store::read`](super::Store::read) and of [`Store::read_queues`](super::Store::read_queues).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Read {
    /// The kind.
    pub kind: &'static str,
    /// The shards whose stamps are wanted, in ascending order.
    pub stamps: Vec<u8>,
    /// The keys whose states are wanted.
    pub states: Vec<Arc<str>>,
    /// The keys and ids whose receipts are wanted. A receipt counts until it is swept.
    pub receipts: Vec<(Arc<str>, Arc<str>)>,
    /// The shards whose mail is wanted, in any order.
    pub mail: Vec<u8>,
    /// The keys whose mail is left out, because the holder has some of it.
    pub skipped: Vec<Arc<str>>,
    /// The time up to which mail is due.
    pub now: i64,
    /// The aim for the number of a shard's rows of mail.
    pub mail_max: usize,
}

/// The result of [`Store::read`](super::Store::read). Each list is in the order of the request.
///
/// The lists of states, of receipts and of mail each end early after the row with which their values reach
/// [`LIST_BYTES`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Snapshot {
    /// The stamps. A shard that was never claimed has none.
    pub stamps: Vec<Option<i64>>,
    /// The states.
    pub states: Vec<Option<State>>,
    /// The receipts.
    pub receipts: Vec<Option<Receipt>>,
    /// The mail of each shard.
    pub mail: Vec<Mailbox>,
}

impl Snapshot {
    /// Returns whether the mail has ended early, because of its length.
    pub(crate) fn is_cut(&self) -> bool {
        let lists = self.mail.iter().flat_map(|it| it.timed.iter().chain(&it.plain));
        lists.map(|it| it.mail.message.len()).sum::<usize>() >= LIST_BYTES
    }
}

/// The mail of a shard that is due, without that of skipped keys.
///
/// Two lists keep a backlog of one sort from starving the other.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Mailbox {
    /// The mail whose `due` is above 0 and at most `now`. That of each key is ordered by `due` and `n`.
    pub timed: Vec<Waiting>,
    /// The mail whose `due` is 0. That of each key is ordered by `n`.
    pub plain: Vec<Waiting>,
    /// The earliest `due` above `now` and below [`NEVER`](super::NEVER), of any key.
    pub next_due: Option<i64>,
}
