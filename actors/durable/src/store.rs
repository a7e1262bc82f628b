//! The database of durable actors, as the runtime sees it.
//!
//! A program needs this module only to implement another [`Store`].
//!
//! Each kind has [`SHARDS`] shards, and each shard a random *stamp*. A holder [claims](Store::claim) a
//! shard by replacing its stamp, and each [commit](Store::commit) replaces it again by compare-and-set.
//! That one comparison refuses a former holder, recognizes a repeated commit and detects a restored backup.
//!
//! A key's *queue* is its mail that is due, merged from two lists: the mail whose `due` is 0 by `n`, and the other mail
//! by `due` and `n`. The head of the first list goes first unless its `sent` is above the `due` of the other head.
//!
//! Times are milliseconds since 1970. Keys, ids and names are compared as bytes.

mod commit;
mod key_events;
mod lookup;
mod memory;
pub(crate) mod probe;
pub(crate) mod queues;
mod read;

use std::fmt;
use std::future::ready;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use thiserror::Error;
use tokio::time::Instant;
use umbel_actors::Traces;
use umbel_derive::DebugAsDisplay;

pub use self::commit::{Commit, Committed, Fence, Forgotten, NewReceipt};
pub use self::key_events::{KeyEvents, KeyRead};
pub use self::lookup::Lookup;
pub use self::memory::{MemoryStore, Tables};
use self::probe::{FeedProbe, Probe};
pub use self::queues::{ALL_KEYS, Crashes, Erase, Erased, Heads, Numbers, Part, Share};
pub use self::read::{Mailbox, Read, Snapshot};
pub use crate::data::rows::{
    Backlog, Claimed, EventRow, EventRows, Followed, Listing, Mail, Meta, NEVER, Place, Posted,
    Receipt, SHARDS, State, Sweep, Waiting, Which, shard_of, shards,
};

/// The length of the values after which a [`Store`] adds no further row to a list that it returns: 16 MiB.
pub const LIST_BYTES: usize = 16 << 20;

/// The kind that the default of [`Store::check_writable`] claims. No durable actor can have it.
const CHECKS: &str = "$umbel/checks/1";

/// The outcome of a call of a [`Store`].
pub type Stored<'a, T> = BoxFuture<'a, Result<T, StoreError>>;

/// A database for durable actors. Each call takes effect at one instant, or not at all.
///
/// A call may take effect after it has failed with [`StoreError::Unknown`], and after its future was dropped.
///
/// A store that wraps another one should also pass on the methods that have a default.
pub trait Store: fmt::Debug + Send + Sync + 'static {
    /// Checks that the store can serve a deployment, and takes the locks that it needs for that.
    ///
    /// # Errors
    /// Returns the reason why it cannot.
    fn attach(&self, _deployment: Deployment) -> Result<(), String> {
        Ok(())
    }

    /// Returns the random number that sets the ids of this database apart from those of others, or 0. It never changes.
    fn identity(&self) -> i64;

    /// Gives shards a new stamp, and raises their versions by one. A new shard gets version 1. `shards`
    /// and the result are in ascending order. A later read sees all commits under earlier stamps.
    fn claim<'a>(&'a self, kind: &'a str, shards: &'a [u8], stamp: i64)
    -> Stored<'a, Vec<Claimed>>;

    /// Reads states and receipts. The stamps are not older than any of them. Each mailbox has only its `next_due`.
    fn read<'a>(&'a self, read: &'a Read) -> Stored<'a, Snapshot>;

    /// Reads as [`read`](Self::read) does, and adds a start of the queue for some keys of each shard.
    ///
    /// It leaves out the keys that are skipped, paused or held. Its work does not depend on the backlog of any key.
    fn read_queues<'a>(&'a self, read: &'a Read, share: Share) -> Stored<'a, Heads>;

    /// Writes all of a commit, or nothing. It is on disk when this returns, also if it was a repetition.
    ///
    /// The commit of a tell without a holder has no shards.
    fn commit<'a>(&'a self, commit: &'a Commit) -> Stored<'a, Committed>;

    /// Returns up to `limit` events of each shard whose numbers are above the one in `after`. A
    /// shard's events are in order, and only expired ones are left out before the last one returned.
    fn events<'a>(
        &'a self,
        kind: &'a str,
        after: &'a [u64; SHARDS],
        limit: usize,
    ) -> Stored<'a, EventRows>;

    /// Deletes some expired receipts and events. Returns `true` if more may be left.
    fn sweep<'a>(&'a self, sweep: &'a Sweep) -> Stored<'a, bool>;

    /// Returns up to `limit` states that follow the key `after` in the store's own order of keys.
    fn states<'a>(
        &'a self,
        kind: &'a str,
        after: Option<&'a str>,
        limit: usize,
    ) -> Stored<'a, Vec<(Arc<str>, State)>>;

    /// Returns mail in the order of its places.
    fn mail<'a>(&'a self, listing: &'a Listing) -> Stored<'a, Vec<Waiting>>;

    /// Returns the start of a key's timed mail, of its plain mail and of its dead letters, up to `limit` of each.
    fn mail_of<'a>(&'a self, kind: &'a str, key: &'a str, limit: usize)
    -> Stored<'a, Vec<Waiting>>;

    /// Replaces the numbers of crashes of mail in place. It skips mail that is gone or locked. The change must outlast
    /// this process, but need not be on disk.
    fn set_crashes<'a>(&'a self, kind: &'a str, counts: &'a [Crashes]) -> Stored<'a, ()>;

    /// Makes dead letters due, and returns their number. Each gets a `due` of 0, and loses its attempts, its crashes
    /// and its postponement.
    fn retry<'a>(&'a self, kind: &'a str, which: Which) -> Stored<'a, u64>;

    /// Deletes dead letters, and returns their number.
    fn discard<'a>(&'a self, kind: &'a str, which: Which) -> Stored<'a, u64>;

    /// Returns the backlog of each kind that has mail, in the order of the kinds' bytes.
    fn survey(&self, now: i64) -> Stored<'_, Vec<Backlog>>;

    /// Pauses a key, or [`ALL_KEYS`].
    fn pause<'a>(&'a self, kind: &'a str, key: &'a str) -> Stored<'a, ()>;

    /// Ends the pause of a key, or that of [`ALL_KEYS`]. Other pauses stay.
    fn resume<'a>(&'a self, kind: &'a str, key: &'a str) -> Stored<'a, ()>;

    /// Returns up to `limit` paused keys that follow `after`, in the order of their bytes.
    fn paused<'a>(
        &'a self,
        kind: &'a str,
        after: Option<&'a str>,
        limit: usize,
    ) -> Stored<'a, Vec<Arc<str>>>;

    /// Returns whether a key, or [`ALL_KEYS`], has a pause of its own.
    fn is_paused<'a>(&'a self, kind: &'a str, key: &'a str) -> Stored<'a, bool>;

    /// Deletes some rows of a key, and replaces the stamp of its shard. It is on disk when this returns.
    ///
    /// If the shard already has the new stamp, it deletes nothing. With a third stamp, it is fenced.
    fn erase<'a>(&'a self, erase: &'a Erase) -> Stored<'a, Erased>;

    /// Returns how many events in these ranges were erased.
    fn purged<'a>(&'a self, kind: &'a str, ranges: &'a [Numbers]) -> Stored<'a, u64>;

    /// Reserves the next free `span` of a rate's time, and returns the wait until it begins. All times are microseconds.
    ///
    /// If that wait exceeds `wait_max`, it reserves nothing. A store without a clock of its own uses `now`.
    fn reserve<'a>(&'a self, name: &'a str, now: i64, span: i64, wait_max: i64) -> Stored<'a, i64>;

    /// Stores the milliseconds for which a kind keeps its answers.
    fn set_keep_answers<'a>(&'a self, kind: &'a str, ms: i64) -> Stored<'a, ()>;

    /// Returns that time, if it was ever stored.
    fn keep_answers<'a>(&'a self, kind: &'a str) -> Stored<'a, Option<i64>>;

    /// Returns up to `limit` projections that a program follows. Those that have stopped come first.
    fn followed(&self, _limit: usize) -> Stored<'_, Vec<Followed>> {
        Box::pin(async { Ok(Vec::new()) })
    }

    /// Fails if the database would refuse this process's commits whatever their data, as a standby does.
    ///
    /// Each node of a cluster calls this once a second, and gives way if it fails only there. The default claims one
    /// shard of a reserved kind.
    fn check_writable(&self) -> Stored<'_, ()> {
        Box::pin(async { self.claim(CHECKS, &[0], 0).await.map(drop) })
    }

    /// Returns a store of the same data that shares no connection and no task with this one, and keeps its locks.
    ///
    /// A cluster's shared log calls that store from the node's control thread, so that busy actors cannot delay the
    /// leases. Its calls must not block. With `None`, the default, the log calls this store on the application's runtime.
    fn dedicated(&self) -> Option<Box<dyn Store>> {
        None
    }

    /// Returns the calls that the holder of a kind may have in progress together. The default is [`Overlap::None`].
    ///
    /// A holder asks at each step, so this must be quick. The result may change, for example while connections are
    /// scarce.
    fn overlap(&self) -> Overlap {
        Overlap::None
    }

    /// Returns a time from which a further kind should count its polls, if the store combines simultaneous ones.
    fn join_polls(&self) -> Option<Instant> {
        None
    }

    /// Reads as [`read_queues`](Self::read_queues) does, for a kind that expects no mail. It may take longer.
    fn poll<'a>(&'a self, read: &'a Read, share: Share) -> Stored<'a, Heads> {
        self.read_queues(read, share)
    }

    /// Returns those of some kinds that may have a pause. It spares a call of [`paused`](Self::paused) for each other one.
    fn with_pauses(&self, kinds: Vec<String>) -> Stored<'_, Vec<String>> {
        done(kinds)
    }

    /// Returns the ids in a lookup that belong to mail whose `due` is 0. The default searches by [`mail`](Self::mail).
    fn waiting<'a>(&'a self, lookup: &'a Lookup) -> Stored<'a, Vec<i64>> {
        Box::pin(lookup.by_pages(self))
    }

    /// Returns events of one key. The default searches the key's shard by [`events`](Self::events).
    fn key_events<'a>(&'a self, read: &'a KeyRead) -> Stored<'a, KeyEvents> {
        Box::pin(read.by_pages(self))
    }

    /// Takes the tracer of the system, for the mail that a program inserts through the store.
    fn set_traces(&self, _traces: &Arc<dyn Traces>) {}

    /// Returns the observer of a simulation.
    #[doc(hidden)]
    fn probe(&self) -> Option<Arc<dyn Probe>> {
        None
    }

    /// Returns a simulation's observer of feeds. The store reports its events to it.
    #[doc(hidden)]
    fn feed_probe(&self) -> Option<Arc<dyn FeedProbe>> {
        None
    }
}

/// The calls of a [`Store`] that the holder of one kind may have in progress together.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Overlap {
    /// The holder makes one claim, read or commit at a time.
    #[default]
    None,
    /// One read without mail may run beside the other calls, also beside a commit of the same shards.
    Reads,
    /// In addition, up to four commits may run together, or three and a read of mail. These have no shard in common,
    /// but a commit can insert mail for any shard.
    Commits,
}

/// The processes that hold the shards of a store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Deployment {
    /// One process holds all shards.
    Alone,
    /// Development nodes share the shards. They are on one machine.
    Development,
    /// Nodes on several machines share the shards.
    Production,
}

/// The reason why a call of a [`Store`] has failed. It can have taken effect only after
/// [`Unknown`](Self::Unknown) and [`Malformed`](Self::Malformed).
#[derive(Clone, DebugAsDisplay, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum StoreError {
    /// The database is down, full or read-only, or refuses all calls for another reason.
    #[error("the database is unavailable: {0}")]
    Unavailable(String),
    /// The call was sent, and no answer has arrived.
    #[error("the database has not answered: {0}")]
    Unknown(String),
    /// A shard of the commit has another stamp, or a message that the commit takes from it is gone.
    #[error("shard {shard} has another holder")]
    Fenced {
        /// The shard.
        shard: u8,
    },
    /// The database refuses a value of the commit, for example because of a unique index.
    #[error("the database has rejected a value: {0}")]
    Rejected(String),
    /// Another transaction has locked rows of these keys. The commit can succeed without their turns.
    #[error("another transaction has locked the rows of {0:?}")]
    Locked(Vec<Arc<str>>),
    /// The database has answered, and the store cannot read the result. Waiting does not help.
    #[error(
        "the database has returned a malformed result ({0}): undo edits of its tables and functions, or upgrade Umbel"
    )]
    Malformed(String),
    /// A state of the commit violates a unique index of the program. A store may return this instead of
    /// [`Rejected`](Self::Rejected), so that a caller gets [`DurableError::NotUnique`](crate::DurableError::NotUnique).
    #[error("the database has rejected a value: {0}")]
    NotUnique(String),
}

fn done<'a, T: Send + 'a>(value: T) -> Stored<'a, T> {
    Box::pin(ready(Ok(value)))
}
