//! Stores for the sessions of agents, and for their long-term memory.

// `anchor` and `tally` keep the runtime's own data among the sessions.

mod anchor;
mod file_sessions;
mod grant;
mod marks;
mod memory;
pub(crate) mod tally;

use thiserror::Error;
use umbel_actors::storage::{JournalError, StorageError};
use umbel_derive::DebugAsDisplay;

pub(crate) use self::anchor::SessionAnchor;
pub use self::file_sessions::FileSessions;
pub use self::grant::Grant;
pub(crate) use self::memory::space_of;
pub use self::memory::{Note, OWN_SPACE, Recall, Recalled};
use crate::BoxFuture;

/// The journals of agents, by `kind/key`. Names that begin with `~` are journals of the runtime.
pub trait SessionStore: Send + Sync + 'static {
    /// Reads a journal. Stores nothing for an unknown agent. A shared store fences all earlier logs of the agent.
    ///
    /// # Errors
    /// Returns [`StoreError::Failed`] if the journal cannot be read.
    fn open<'a>(&'a self, agent: &'a str) -> BoxFuture<'a, Result<OpenSession, StoreError>>;

    /// Returns the agents that were written and have not [rested](SessionLog::rest) since.
    ///
    /// # Errors
    /// Returns [`StoreError::Failed`] if the store has failed.
    fn busy(&self) -> BoxFuture<'_, Result<Vec<String>, StoreError>>;

    /// Returns each agent that has [rested](SessionLog::rest) with a date up to `until_ms`, and that date.
    ///
    /// # Errors
    /// Returns [`StoreError::Failed`] if the store has failed.
    fn dated(&self, until_ms: u64) -> BoxFuture<'_, Result<Vec<(String, u64)>, StoreError>>;

    /// Removes a journal, if it exists.
    ///
    /// # Errors
    /// Returns [`StoreError::Failed`] if the store has failed.
    fn remove<'a>(&'a self, agent: &'a str) -> BoxFuture<'a, Result<(), StoreError>>;

    /// Does the same as [`open`](Self::open) for a node of a cluster.
    ///
    /// The default ignores the grant, and the node warns of that once. A wrapper should pass this call on.
    ///
    /// # Errors
    /// Returns [`StoreError::Fenced`] if the holder of a later grant has opened the journal, and the errors of
    /// [`open`](Self::open).
    fn open_under<'a>(
        &'a self,
        agent: &'a str,
        grant: &'a Grant,
    ) -> BoxFuture<'a, Result<OpenSession, StoreError>> {
        grant.ignored_by(std::any::type_name::<Self>());
        self.open(agent)
    }

    /// Does the same as [`remove`](Self::remove) for a node of a cluster.
    ///
    /// The default ignores the grant, and the node warns of that once. A wrapper should pass this call on.
    ///
    /// # Errors
    /// Returns [`StoreError::Fenced`] if the holder of a later grant has opened the journal, and the errors of
    /// [`remove`](Self::remove).
    fn remove_under<'a>(
        &'a self,
        agent: &'a str,
        grant: &'a Grant,
    ) -> BoxFuture<'a, Result<(), StoreError>> {
        grant.ignored_by(std::any::type_name::<Self>());
        self.remove(agent)
    }

    /// Returns the reasons why [`busy`](Self::busy) or [`dated`](Self::dated) has left agents out, for the health.
    fn problems(&self) -> Vec<String> {
        Vec::new()
    }
}

/// A journal, and its records so far.
pub type OpenSession = (Box<dyn SessionLog>, Vec<String>);

/// The journal of one agent. It is not used again after an error.
pub trait SessionLog: Send + Sync {
    /// Appends records durably. A crash may keep only the first ones.
    ///
    /// # Errors
    /// Returns [`StoreError::Fenced`] if a later log of the agent was opened, and [`StoreError::Failed`] if
    /// the records may not be durable.
    fn append(&mut self, records: Vec<String>) -> BoxFuture<'_, Result<(), StoreError>>;

    /// Replaces all records by one, atomically and durably.
    ///
    /// # Errors
    /// Returns the same errors as [`append`](Self::append).
    fn replace(&mut self, record: String) -> BoxFuture<'_, Result<(), StoreError>>;

    /// Notes that the agent has no work, until the next write. A session that can expire has a date, since 1970.
    ///
    /// # Errors
    /// Returns [`StoreError::Failed`] if the store has failed.
    fn rest(&mut self, dated_ms: Option<u64>) -> BoxFuture<'_, Result<(), StoreError>>;
}

/// A failure of a store of sessions or notes.
#[derive(Clone, DebugAsDisplay, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum StoreError {
    /// The log or the grant is no longer the latest. Nothing was written.
    #[error("another node has opened the session")]
    Fenced,
    /// The input cannot be stored. Nothing was written.
    #[error("{0}")]
    Invalid(String),
    /// The store has failed. A write may have taken effect.
    #[error("{0}")]
    Failed(String),
}

impl From<StorageError> for StoreError {
    fn from(why: StorageError) -> Self {
        Self::Failed(why.to_string())
    }
}

impl From<JournalError> for StoreError {
    fn from(why: JournalError) -> Self {
        Self::Failed(why.to_string())
    }
}
