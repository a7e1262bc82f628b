//! A log of records in one file.

use std::fmt;
use std::sync::Arc;

use super::{OpenMode, Storage, StorageError, StorageFile, StoragePath};

mod error;
mod layout;
mod replay;

pub use error::JournalError;
use layout::{HEADER_BYTES, Header, Mark};
use replay::Replay;

/// The default maximum length of a record: 1 MiB.
pub const RECORD_BYTES_MAX: u32 = 1024 * 1024;

/// The default maximum length of a journal: 1 GiB.
pub const JOURNAL_BYTES_MAX: u64 = 1024 * 1024 * 1024;

/// An append-only log of records that survives crashes.
///
/// [`append`](Self::append) writes a record, [`sync`](Self::sync) makes all records so far durable,
/// and [`open`](Self::open) reads them back in order.
///
/// After a power loss, records that were not synced may be incomplete. Checksums (CRC-32C) detect
/// this: the journal ends before the first incomplete record, and the rest of the file is removed.
/// So a record cannot reappear if one before it was lost. All records that `open` returns are
/// durable.
///
/// Each sync stores the position up to which the journal is durable. Damage before that position is
/// not the result of a crash but a fault of the disk, and is reported as an error. There is one
/// exception: the stored position becomes durable only with the next sync. So after a power loss,
/// damage to the records of the last sync can look like an incomplete write.
///
/// A journal needs a file of its own, and its length is limited. To start a new one, write a
/// summary of the records elsewhere and make it durable, create a journal with another name, and
/// remove this one.
///
/// A journal is not replicated. A program that keeps copies on several nodes must itself update a
/// copy that has missed records.
///
/// ```
/// use std::sync::Arc;
/// use umbel::actors::storage::{DirStorage, Journal, JournalOptions, Storage, StoragePath};
///
/// # use umbel::tokio;
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let directory = std::env::temp_dir().join(format!("orders-{}", std::process::id()));
/// # std::fs::create_dir(&directory)?;
/// let storage: Arc<dyn Storage> = Arc::new(DirStorage::open(&directory).await?);
/// let path: StoragePath = "orders.log".parse()?;
///
/// let mut log = Journal::open(&*storage, &path, JournalOptions::default(), |_| {}).await?;
/// log.append(b"two apples").await?;
/// log.append(b"a pear").await?;
/// log.sync().await?;                     // now the records survive a power loss
/// drop(log);
///
/// let mut orders = Vec::new();
/// let keep = |record: &[u8]| orders.push(record.to_vec());
/// Journal::open(&*storage, &path, JournalOptions::default(), keep).await?;
/// assert_eq!(orders, [b"two apples".to_vec(), b"a pear".to_vec()]);
/// # std::fs::remove_dir_all(directory)?;
/// # Ok(())
/// # }
/// ```
pub struct Journal {
    file: Arc<dyn StorageFile>,
    path: StoragePath,
    options: JournalOptions,
    /// The offset of the next record.
    end: u64,
    /// The checksum of the last record, from which that of the next one continues.
    chain: u32,
    /// The offset up to which records are durable.
    synced: u64,
    /// The place for the next stored position.
    mark: Mark,
    /// True if that place may hold a position beyond `end`, because `append_and_sync` was dropped.
    is_mark_ahead: bool,
    replayed: Replayed,
    /// Set when a sync has failed.
    broken: bool,
}

/// The limits of a [`Journal`].
#[derive(Clone, Copy, Debug)]
pub struct JournalOptions {
    /// Maximum length of a record in bytes. Default: [`RECORD_BYTES_MAX`].
    ///
    /// Reading a record takes as much memory. Do not choose a lower value than the longest record
    /// in the journal, which could not be opened then.
    pub record_bytes_max: u32,
    /// Maximum length of the file in bytes. Default: [`JOURNAL_BYTES_MAX`].
    ///
    /// A longer journal can still be opened, but accepts no more records.
    pub journal_bytes_max: u64,
}

impl Default for JournalOptions {
    fn default() -> Self {
        Self { record_bytes_max: RECORD_BYTES_MAX, journal_bytes_max: JOURNAL_BYTES_MAX }
    }
}

/// The result of opening a [`Journal`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Replayed {
    /// The number of records that were read.
    pub records: u64,
    /// The number of bytes that were removed behind the last complete record, where a crash
    /// interrupted a write.
    pub torn_bytes: u64,
}

impl Journal {
    /// Opens a journal, or creates it if it does not exist. Passes each record to `replay`, in
    /// order. Needs memory for one record and 64 KiB.
    ///
    /// When this method returns, these records and the name of the journal are durable.
    ///
    /// # Errors
    /// Returns [`JournalError::NotAJournal`], [`JournalError::Damaged`],
    /// [`JournalError::RecordBeyondLimit`] or [`JournalError::Storage`]. Discard the records that
    /// `replay` got. Only incomplete records may have been removed from the file.
    pub async fn open(
        storage: &dyn Storage,
        path: &StoragePath,
        options: JournalOptions,
        replay: impl FnMut(&[u8]) + Send,
    ) -> Result<Self, JournalError> {
        let file = storage.open(path, OpenMode::Create).await?;
        let length = file.length().await?;
        let (synced, mark) = match Header::of(&file.read(0, HEADER_BYTES as usize).await?, length) {
            Header::Whole { synced, next } => (synced, next),
            Header::Unfinished => {
                file.write(0, layout::new_header()).await?;
                file.sync().await?;
                (HEADER_BYTES, Mark::SECOND)
            }
            Header::Unmarked => {
                return Err(JournalError::Damaged {
                    path: path.clone(),
                    at_bytes: layout::MARKS_AT,
                    synced_bytes: HEADER_BYTES,
                });
            }
            Header::Foreign => return Err(JournalError::NotAJournal { path: path.clone() }),
        };
        let length = length.max(HEADER_BYTES);
        let found = Replay::new(&*file, path, length).run(options.record_bytes_max, replay).await?;
        if found.end < synced {
            return Err(JournalError::Damaged {
                path: path.clone(),
                at_bytes: found.end,
                synced_bytes: synced,
            });
        }
        let mut journal = Self {
            file,
            path: path.clone(),
            options,
            end: found.end,
            chain: found.chain,
            synced,
            mark,
            is_mark_ahead: false,
            replayed: Replayed { records: found.records, torn_bytes: length - found.end },
            broken: false,
        };
        journal.settle(length).await?;
        storage.sync_directory(&path.parent()).await?;
        Ok(journal)
    }

    /// Appends a record, which may be empty. It is durable after the next [`sync`](Self::sync).
    /// Until then, a power loss can destroy it, alone or together with earlier records that were
    /// not synced.
    ///
    /// # Errors
    /// Returns [`JournalError::RecordTooLarge`], [`JournalError::Full`], [`JournalError::Broken`]
    /// or [`JournalError::Storage`]. The record was not appended. Except after `Broken`, the
    /// journal is unchanged and the call can be repeated, for example when the disk has space
    /// again.
    ///
    /// If a write fails, or its future is dropped, parts of the record stay behind the end of the
    /// journal until the next record overwrites them. If the process ends before that record is
    /// durable, the next `open` may find the failed record as the last one. Its state is unknown,
    /// like that of a request without an answer.
    pub async fn append(&mut self, record: &[u8]) -> Result<(), JournalError> {
        self.append_all(&[record]).await
    }

    /// Appends several records, in order, with a single write. This is faster than a write for each
    /// record, but no transaction: a power loss before the next [`sync`](Self::sync) can destroy
    /// some of them and keep those before.
    ///
    /// # Errors
    /// Returns the same errors as [`append`](Self::append). No record was appended. As there, the next
    /// `open` may find the first ones nevertheless.
    pub async fn append_all(
        &mut self,
        records: &[impl AsRef<[u8]> + Sync],
    ) -> Result<(), JournalError> {
        let (bytes, end, chain) = self.frame(records)?;
        self.retract_mark().await?;
        // Written at an offset and not at the end of the file, where parts of a failed record may
        // be.
        self.file.write(self.end, bytes).await?;
        (self.end, self.chain) = (end, chain);
        Ok(())
    }

    /// Does the same as [`append_all`](Self::append_all) and then [`sync`](Self::sync), in less time.
    ///
    /// # Errors
    /// Returns the error of either method, with the same consequences.
    pub async fn append_and_sync(
        &mut self,
        records: &[impl AsRef<[u8]> + Sync],
    ) -> Result<(), JournalError> {
        if records.is_empty() {
            return self.sync().await;
        }
        let (bytes, end, chain) = self.frame(records)?;
        self.retract_mark().await?;
        self.is_mark_ahead = true;
        let marked = self.file.write_sync_and_mark((self.end, bytes), self.mark.at(end)).await;
        self.is_mark_ahead = false;
        self.broken = matches!(marked, Err(StorageError::SyncFailed { .. }));
        if marked? {
            self.mark = self.mark.next();
        }
        (self.end, self.chain, self.synced) = (end, chain, end);
        Ok(())
    }

    /// Replaces a stored position that may be beyond the end. Otherwise the next record, which
    /// overwrites synced bytes, would look like damage.
    async fn retract_mark(&mut self) -> Result<(), JournalError> {
        if self.is_mark_ahead {
            let (at, bytes) = self.mark.at(self.synced);
            let written = self.file.write_and_sync(at, bytes).await;
            self.broken = matches!(written, Err(StorageError::SyncFailed { .. }));
            written?;
            self.is_mark_ahead = false;
        }
        Ok(())
    }

    /// Returns the bytes of records, and the end and the checksum of the journal with them.
    fn frame(&self, records: &[impl AsRef<[u8]>]) -> Result<(Vec<u8>, u64, u32), JournalError> {
        self.check_whole()?;
        // The length is stored plus one, and has to fit into four bytes.
        let max_bytes = self.options.record_bytes_max.min(u32::MAX - 1);
        let (mut bytes, mut chain) = (Vec::new(), self.chain);
        for record in records.iter().map(AsRef::as_ref) {
            let length = match u32::try_from(record.len()) {
                Ok(length) if length <= max_bytes => length,
                _ => return Err(JournalError::RecordTooLarge { bytes: record.len(), max_bytes }),
            };
            chain = layout::frame(&mut bytes, chain, length, record);
        }
        let end = self.end.saturating_add(bytes.len() as u64);
        if end > self.options.journal_bytes_max {
            let max_bytes = self.options.journal_bytes_max;
            return Err(JournalError::Full { path: self.path.clone(), max_bytes });
        }
        Ok((bytes, end, chain))
    }

    /// Makes all appended records durable. Does nothing if there are none since the last sync.
    ///
    /// # Errors
    /// Returns [`JournalError::Storage`] if the sync failed. It is then unknown which records since
    /// the last sync are durable, and all later calls return [`JournalError::Broken`]. Open the
    /// journal again to find out.
    pub async fn sync(&mut self) -> Result<(), JournalError> {
        self.check_whole()?;
        if self.synced == self.end {
            return Ok(());
        }
        let synced = self.file.sync().await;
        self.broken = synced.is_err();
        synced?;
        self.synced = self.end;
        self.note_synced().await;
        Ok(())
    }

    /// Returns the result of opening the journal.
    #[must_use]
    pub fn replayed(&self) -> Replayed {
        self.replayed
    }

    /// Returns the length of the file, in bytes.
    #[must_use]
    pub fn length_bytes(&self) -> u64 {
        self.end
    }

    fn check_whole(&self) -> Result<(), JournalError> {
        if self.broken { Err(JournalError::Broken { path: self.path.clone() }) } else { Ok(()) }
    }

    /// Removes incomplete records, and makes the records behind the last sync durable.
    async fn settle(&mut self, length: u64) -> Result<(), JournalError> {
        if self.end < length {
            self.file.truncate(self.end).await?;
        } else if self.end == self.synced {
            return Ok(());
        }
        // A sync is not enough. If an earlier sync failed, this data may be only in the system's
        // cache and not be written again. So write it once more. There is only as much as was
        // appended without a sync.
        let mut at = self.synced;
        while at < self.end {
            let part = (self.end - at).min(replay::CHUNK_BYTES as u64);
            let bytes = self.file.read(at, part as usize).await?;
            if bytes.len() as u64 != part {
                return Err(JournalError::Damaged {
                    path: self.path.clone(),
                    at_bytes: at + bytes.len() as u64,
                    synced_bytes: self.end,
                });
            }
            self.file.write(at, bytes).await?;
            at += part;
        }
        self.file.sync().await?;
        self.synced = self.end;
        self.note_synced().await;
        Ok(())
    }

    /// Stores the position up to which the journal is durable.
    async fn note_synced(&mut self) {
        let (at, bytes) = self.mark.at(self.synced);
        // The records are durable even if this write fails. The other stored position stays valid,
        // and the next sync writes this one again.
        if self.file.write(at, bytes).await.is_ok() {
            self.mark = self.mark.next();
        }
    }
}

impl fmt::Debug for Journal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Journal")
            .field("path", &self.path)
            .field("length_bytes", &self.end)
            .field("synced_bytes", &self.synced)
            .finish_non_exhaustive()
    }
}
