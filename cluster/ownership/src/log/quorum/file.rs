//! The file of a voter: reading it, and replacing it by one that begins with a snapshot.

use std::io;
use std::sync::Arc;

use thiserror::Error;
use umbel_actors::storage::{
    Journal, JournalError, JournalOptions, Storage, StorageError, StoragePath,
};

use super::error::StartError;
use super::kept::{Base, Kept, Owner, Record};

/// Maximum length of a record. The longest one is the snapshot.
const RECORD_BYTES_MAX: u32 = 1 << 30;

/// The reason why something was not stored. The voter stops then.
#[derive(Debug, Error)]
pub(super) enum WriteError {
    #[error(transparent)]
    Journal(#[from] JournalError),
    #[error(transparent)]
    Storage(#[from] StorageError),
    #[error("the log was closed, or an earlier write failed")]
    Closed,
}

impl From<WriteError> for io::Error {
    fn from(why: WriteError) -> Self {
        Self::other(why)
    }
}

/// An open file, and its content.
pub(super) struct Opened {
    pub(super) journal: Journal,
    pub(super) owner: Option<Owner>,
    /// The version of the file, or 0 without an owner.
    pub(super) version: u8,
    pub(super) kept: Kept,
}

/// Opens or creates a file. Adds no record.
pub(super) async fn open(storage: &dyn Storage, path: &StoragePath) -> Result<Opened, StartError> {
    let (mut owner, mut version, mut kept, mut number) = (None, 0, Kept::default(), 0);
    let mut refused = None;
    let journal = Journal::open(storage, path, options(), |record| {
        number += 1;
        match Record::decode(record) {
            _ if refused.is_some() => {}
            Ok(Record::Owner(found)) => (owner, version) = (Some(found), record[0]),
            Ok(record) => kept.add(record),
            Err(why) => {
                let (path, why) = (path.clone(), why.to_string());
                refused = Some(StartError::Unreadable { path, number, why });
            }
        }
    })
    .await?;
    refused.map_or(Ok(Opened { journal, owner, version, kept }), Err)
}

/// A new file with a snapshot, beside the file that it will replace.
pub(super) struct Replacement<'a> {
    storage: &'a dyn Storage,
    path: &'a StoragePath,
    new: StoragePath,
    journal: Journal,
}

impl<'a> Replacement<'a> {
    /// Writes the snapshot, which can take long. The old file stays in use meanwhile.
    pub(super) async fn begin(
        storage: &'a dyn Storage,
        path: &'a StoragePath,
        owner: Owner,
        base: Arc<Base>,
    ) -> Result<Self, WriteError> {
        let new = path.with_suffix(".new").map_err(|_| WriteError::Closed)?;
        match storage.remove(&new).await {
            Ok(()) | Err(StorageError::NotFound { .. }) => {}
            Err(why) => return Err(why.into()),
        }
        let mut journal = Journal::open(storage, &new, options(), |_| {}).await?;
        let records = [Record::Owner(owner), Record::Base(base)].map(|record| record.encode());
        journal.append_and_sync(&records).await?;
        Ok(Self { storage, path, new, journal })
    }

    /// Adds the records that follow the snapshot, and replaces the old file durably.
    pub(super) async fn finish(mut self, records: &[Record]) -> Result<Journal, WriteError> {
        self.journal
            .append_and_sync(&records.iter().map(Record::encode).collect::<Vec<_>>())
            .await?;
        self.storage.rename(&self.new, self.path).await?;
        self.storage.sync_directory(&self.path.parent()).await?;
        Ok(self.journal)
    }
}

fn options() -> JournalOptions {
    JournalOptions { record_bytes_max: RECORD_BYTES_MAX, ..JournalOptions::default() }
}
