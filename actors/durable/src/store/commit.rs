//! The net effect of many turns, which a store writes at once.

use std::sync::Arc;

use super::{EventRow, Place, Posted, Receipt, State};

/// The argument of [`Store::commit`](super::Store::commit). A store applies the lists in this order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Commit {
    /// The kind.
    pub kind: &'static str,
    /// The new stamp of all its shards.
    pub stamp: i64,
    /// The shards, in ascending order. At the first one that lacks its old stamp, the commit ends: it
    /// is a repetition if this shard or a later one of the kind has the new stamp, and else it is fenced.
    /// A tell without a holder has none.
    pub shards: Vec<Fence>,
    /// The places and ids of the mail to delete. If one is gone, the commit is fenced.
    pub taken: Vec<(Place, i64)>,
    /// The reminders and actors to delete.
    pub forgotten: Vec<Forgotten>,
    /// The states to write, each key at most once.
    pub states: Vec<(Arc<str>, State)>,
    /// The mail to insert, in order. A second reminder of the same name is rejected.
    pub mail: Vec<Posted>,
    /// The receipts to insert. A second one of the same key and id is rejected.
    pub receipts: Vec<NewReceipt>,
    /// The events to insert.
    pub events: Vec<EventRow>,
    /// The numbers of the turns, in order, for the checks of a simulation. They are not stored.
    pub turns: Vec<u64>,
}

/// A shard in a commit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fence {
    /// The shard.
    pub shard: u8,
    /// The stamp that it must have.
    pub stamp: i64,
    /// Its new version.
    pub version: i64,
    /// The number of its last event after the commit.
    pub events: u64,
}

/// A reminder or an actor that a commit deletes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Forgotten {
    /// The key of the actor.
    pub key: Arc<str>,
    /// The name of the reminder, or `None` for the state and all reminders.
    pub name: Option<Arc<str>>,
}

/// A receipt in a commit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewReceipt {
    /// The key of the actor.
    pub key: Arc<str>,
    /// The id of the request.
    pub id: Arc<str>,
    /// The receipt.
    pub receipt: Receipt,
    /// The time after which it may be swept.
    pub until: i64,
}

/// The result of a successful commit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Committed {
    /// This call has written it.
    Done,
    /// An earlier call has written it.
    Again,
}
