//! Errors of a trail.

use thiserror::Error;
use umbel_actors::storage::StorageError;
use umbel_derive::DebugAsDisplay;

/// The reason why a trail cannot be written or trusted.
#[derive(Clone, DebugAsDisplay, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum TrailError {
    /// The content does not match its chain.
    #[error(
        "the trail is damaged in the batch that begins with record {record}; restore it from a backup"
    )]
    Damaged {
        /// The first record that cannot be trusted.
        record: u64,
    },
    /// Records were removed.
    #[error("records {from} to {to} of the trail are missing; restore them from a backup")]
    Missing {
        /// The first missing record.
        from: u64,
        /// The last missing record.
        to: u64,
    },
    /// A checkpoint was not signed with the key, or contradicts an anchor.
    #[error("the checkpoint after record {record} does not match the key or an anchor")]
    Forged {
        /// The count of the checkpoint.
        record: u64,
    },
    /// The node had another trail, whose folder is lost or was replaced.
    #[error(
        "this node's former trail with {records} records is missing; restore its folder, or accept the loss by removing {anchor:?} from the sessions (in a database, the tables agent_record and agent_session)"
    )]
    #[non_exhaustive]
    Replaced {
        /// Number of records that the former trail is known to have had.
        records: u64,
        /// The name of the anchor among the sessions.
        anchor: String,
    },
    /// The entry was not appended.
    #[error("the trail did not take the entry: {0}")]
    NotAppended(&'static str),
    /// A file or an anchor cannot be used. Accepted entries are written when the storage recovers.
    #[error("the trail is unavailable: {0}")]
    Unavailable(String),
    /// Another writer has the trail open. This one has changed nothing.
    #[error("the trail already has a writer; stop that one first, or use another storage")]
    InUse,
    /// The definition of a report is wrong.
    #[error("invalid report: {0}")]
    InvalidReport(String),
}

/// Returns [`TrailError::Replaced`].
pub(crate) fn replaced(records: u64, anchor: &str) -> TrailError {
    TrailError::Replaced { records, anchor: anchor.into() }
}

impl From<StorageError> for TrailError {
    fn from(why: StorageError) -> Self {
        Self::Unavailable(why.to_string())
    }
}
