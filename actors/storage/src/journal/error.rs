use thiserror::Error;
use umbel_derive::DebugAsDisplay;

use crate::{StorageError, StoragePath};

/// The reason why a [`Journal`](crate::Journal) could not be opened, or did not accept a
/// record.
#[derive(DebugAsDisplay, Error)]
#[non_exhaustive]
pub enum JournalError {
    /// The file is not a journal. It was not changed.
    #[error("`{path}` is not a journal, or its header is damaged; the file was not changed")]
    NotAJournal {
        /// The file.
        path: StoragePath,
    },
    /// Durable records can no longer be read. The file was not changed, so that it can be repaired.
    #[error(
        "journal `{path}` is damaged at byte {at_bytes}, though it was synced up to byte {synced_bytes}; \
         the file was not changed: restore it from a copy"
    )]
    Damaged {
        /// The journal.
        path: StoragePath,
        /// The offset of the first incomplete record.
        at_bytes: u64,
        /// The offset up to which all records were durable.
        synced_bytes: u64,
    },
    /// The journal contains a complete record that exceeds the limit. The file was not changed.
    #[error(
        "journal `{path}` has a record of {bytes} bytes at byte {at_bytes}; raise the limit of {max_bytes} \
         to open it"
    )]
    RecordBeyondLimit {
        /// The journal.
        path: StoragePath,
        /// The offset of the record.
        at_bytes: u64,
        /// The length of the record.
        bytes: u32,
        /// The limit.
        max_bytes: u32,
    },
    /// The record exceeds the limit and was not appended.
    #[error("the record was not appended: it has {bytes} bytes, the limit is {max_bytes}")]
    RecordTooLarge {
        /// The length of the record.
        bytes: usize,
        /// The limit.
        max_bytes: u32,
    },
    /// The journal has reached its maximum length. The record was not appended.
    #[error(
        "journal `{path}` has reached its limit of {max_bytes} bytes; the record was not appended: \
         start a new journal"
    )]
    Full {
        /// The journal.
        path: StoragePath,
        /// The limit.
        max_bytes: u64,
    },
    /// An earlier sync failed. Nothing was changed.
    #[error(
        "an earlier sync of journal `{path}` failed: reopen it to see which records it contains"
    )]
    Broken {
        /// The journal.
        path: StoragePath,
    },
    /// The storage failed. The error describes the state of the data.
    #[error(transparent)]
    Storage(#[from] StorageError),
}
