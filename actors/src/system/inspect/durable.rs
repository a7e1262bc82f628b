//! Readings of durable actors. They are here because the observer does not depend on their crate.

use std::sync::Arc;

use futures_util::future::BoxFuture;

/// The durable actors of a node on one store. The observer checks the permissions.
pub trait DurableView: Send + Sync {
    /// Returns the conditions, without a call of the store.
    fn read(&self) -> Reading;

    /// Returns whether a kind has a worker, or `None` if it was never started on this store.
    fn runs(&self, kind: &str) -> Option<bool>;

    /// Returns whether the store knows a kind. A reading omits one that does not run and has no mail.
    fn stores<'a>(&'a self, kind: &'a str) -> BoxFuture<'a, Result<bool, String>>;

    /// Returns a page of the dead letters of a kind. The name of the first page is empty.
    fn dead<'a>(&'a self, kind: &'a str, page: &'a str) -> BoxFuture<'a, Result<Page, String>>;

    /// Sends one dead letter or all again, and returns their number.
    fn retry<'a>(&'a self, kind: &'a str, id: Option<i64>) -> BoxFuture<'a, Result<u64, String>>;

    /// Deletes one dead letter or all, and returns their number.
    fn discard<'a>(&'a self, kind: &'a str, id: Option<i64>) -> BoxFuture<'a, Result<u64, String>>;

    /// Returns some keys that have a state and follow `after`. Only the end of the keys gives none.
    fn keys<'a>(
        &'a self,
        kind: &'a str,
        after: &'a str,
    ) -> BoxFuture<'a, Result<Vec<Arc<str>>, String>>;

    /// Returns the stored rows of one actor.
    fn inspect<'a>(
        &'a self,
        kind: &'a str,
        key: &'a str,
    ) -> BoxFuture<'a, Result<Inspected, String>>;

    /// Changes one actor, and returns the number of deleted messages. The empty key pauses or resumes the kind.
    fn control(
        self: Arc<Self>,
        kind: String,
        key: String,
        control: Control,
    ) -> BoxFuture<'static, Result<u64, String>>;
}

/// A change of one actor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Control {
    /// Its mail waits.
    Pause,
    /// Its mail goes on.
    Resume,
    /// The message with this id is deleted, or all its mail.
    Cancel(Option<i64>),
    /// All its rows are deleted.
    Purge,
}

/// The stored rows of one actor.
#[derive(Debug)]
pub struct Inspected {
    /// The state, as JSON.
    pub state: Option<Arc<str>>,
    /// The first of its reminders, waiting messages and dead letters.
    pub mail: Vec<Letter>,
    /// True if it has further ones.
    pub has_more: bool,
    /// True if its key is paused.
    pub is_paused: bool,
    /// True if its kind is paused.
    pub is_kind_paused: bool,
}

/// The conditions at one moment.
#[derive(Debug)]
pub struct Reading {
    /// The cause of the oldest outage.
    pub outage: Option<String>,
    /// The age of that outage.
    pub outage_ms: u64,
    /// The age of the last survey of the store.
    pub surveyed_ms_ago: Option<u64>,
    /// The kinds that this node runs, or that the survey has found.
    pub kinds: Vec<KindReading>,
}

/// The condition of a kind.
#[derive(Debug, Default)]
pub struct KindReading {
    /// The name in the store.
    pub name: String,
    /// Number of dead letters.
    pub dead: u64,
    /// The time for which the oldest due message had waited.
    pub late_ms: u64,
    /// True if this node runs the kind.
    pub runs: bool,
    /// The time for a turn.
    pub turn_within_ms: u64,
    /// Number of the shards that this node should hold.
    pub shards: u64,
    /// Number of those that another process keeps claiming.
    pub contested: u64,
    /// Number of confirmed commits that the store has recently lost.
    pub lost_commits: u64,
    /// Number of the stored messages that keep failing.
    pub failing: u64,
    /// The last error of these messages.
    pub failure: Option<String>,
    /// The followed projections.
    pub projections: Vec<Lag>,
    /// The first paused keys. An empty one stands for the kind.
    pub paused: Vec<Arc<str>>,
}

/// The condition of a projection.
#[derive(Clone, Debug, Default)]
pub struct Lag {
    /// The name in the store.
    pub name: String,
    /// Number of the events that it has not applied.
    pub behind: u64,
    /// The age of the oldest of them.
    pub late_ms: u64,
    /// The reason why it has stopped.
    pub error: Option<String>,
}

/// A page of dead letters.
#[derive(Debug)]
pub struct Page {
    /// The dead letters.
    pub letters: Vec<Letter>,
    /// The name of the next page, unless this is the last.
    pub next_page: Option<String>,
}

/// A stored message.
#[derive(Debug)]
pub struct Letter {
    /// The id.
    pub id: i64,
    /// The key of the receiver.
    pub key: Arc<str>,
    /// The name, if the message is a reminder.
    pub reminder: Option<Arc<str>>,
    /// The time at which it was sent, in milliseconds since 1970.
    pub sent: u64,
    /// The time from which it runs. A dead letter has none.
    pub due: Option<u64>,
    /// Number of its attempts.
    pub attempts: u64,
    /// Number of its turns that have begun and not ended.
    pub crashes: u64,
    /// The reason of the last failure.
    pub error: Arc<str>,
    /// The message, as JSON.
    pub message: Arc<str>,
}
