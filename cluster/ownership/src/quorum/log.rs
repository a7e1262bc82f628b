//! The log, the vote and the newest snapshot of a voter, in one journal.
//!
//! All of it is in memory as well. The journal only grows, until a snapshot begins a new one.

use std::fmt::Debug;
use std::ops::RangeBounds;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use openraft::storage::{LogFlushed, RaftLogStorage};
use openraft::{
    AnyError, Entry, EntryPayload, LogId, LogState, RaftLogReader, StorageIOError, Vote,
};
use parking_lot::Mutex;
use thiserror::Error;
use tokio::sync::{Mutex as AsyncMutex, watch};
use umbel_actors::storage::{
    Journal, JournalError, JournalOptions, Storage, StorageError, StoragePath,
};

use super::error::StartError;
use super::format::{Line, decode, encode};
use super::group::Group;
use super::kept::{Base, Kept, Owner, Record};

/// Maximum length of a record. The longest one is the snapshot.
const RECORD_BYTES_MAX: u32 = 1 << 30;

/// Maximum total length of the entries in one request to another voter. A longer entry is sent
/// alone.
const ENTRIES_BYTES_MAX: usize = 24 * 1024;

/// The storage of a voter. Clones are the same storage.
#[derive(Clone, Debug)]
pub(super) struct Log(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    storage: Arc<dyn Storage>,
    path: StoragePath,
    owner: Owner,
    /// The file, unless the log is closed. It also closes if a write fails or is abandoned: nothing
    /// must follow a record whose fate is unknown.
    journal: AsyncMutex<Option<Journal>>,
    kept: Mutex<Kept>,
    /// The length of the file without its snapshot.
    grown_bytes: watch::Sender<u64>,
}

/// The reason why something was not stored. The voter stops then.
#[derive(Debug, Error)]
pub(super) enum LogError {
    #[error(transparent)]
    Journal(#[from] JournalError),
    #[error(transparent)]
    Storage(#[from] StorageError),
    #[error("the log was closed, or an earlier write failed")]
    Closed,
}

impl From<LogError> for openraft::StorageError<u64> {
    fn from(why: LogError) -> Self {
        StorageIOError::write(AnyError::new(&why)).into()
    }
}

impl Log {
    /// Opens the log of a voter. If the disk is empty, creates a log of `new`, and returns when that
    /// is durable.
    pub(super) async fn open(
        storage: Arc<dyn Storage>,
        path: StoragePath,
        new: Owner,
    ) -> Result<Self, StartError> {
        let (mut owner, mut kept, mut number) = (None, Kept::default(), 0);
        let mut refused = None;
        let mut journal = Journal::open(&*storage, &path, options(), |record| {
            number += 1;
            match decode(record) {
                _ if refused.is_some() => {}
                Ok(Record::Owner(found)) => owner = Some(found),
                Ok(record) => kept.add(record),
                Err(why) => {
                    let (path, why) = (path.clone(), why.to_string());
                    refused = Some(StartError::Unreadable { path, number, why });
                }
            }
        })
        .await?;
        let owner = match (refused, owner) {
            (Some(why), _) => return Err(why),
            (None, Some(owner)) if (Owner { voter: new.voter, ..owner.clone() }) == new => owner,
            (None, None) if number == 0 => {
                journal.append_and_sync(&[encode(&Record::Owner(new.clone()))]).await?;
                new
            }
            (None, owner) => {
                let owner = owner.map(|it| format!("node {} of {}", it.node, it.cluster));
                let owner = owner.unwrap_or_else(|| "another program".to_owned());
                return Err(StartError::Foreign { path, owner });
            }
        };
        let log = Self(Arc::new(Inner {
            storage,
            path,
            owner,
            journal: AsyncMutex::new(None),
            kept: Mutex::new(kept),
            grown_bytes: watch::Sender::new(0),
        }));
        log.put_back(&mut *log.0.journal.lock().await, journal);
        Ok(log)
    }

    /// Returns the id of the voter.
    pub(super) fn voter(&self) -> u64 {
        self.0.owner.voter
    }

    /// Returns the newest snapshot.
    pub(super) fn base(&self) -> Option<Arc<Base>> {
        self.0.kept.lock().base.clone()
    }

    /// Returns the length of the file without its snapshot, and all changes of it.
    pub(super) fn grown_bytes(&self) -> watch::Receiver<u64> {
        self.0.grown_bytes.subscribe()
    }

    /// Closes the log, after the write that is in progress.
    pub(super) async fn close(&self) {
        self.0.journal.lock().await.take();
    }

    /// Begins a new file with a snapshot, which replaces the entries before it. Does nothing if the
    /// snapshot is outdated. When this method returns, the file is durable.
    pub(super) async fn rebase(&self, base: &Arc<Base>) -> Result<(), LogError> {
        let Inner { storage, path, owner, .. } = &*self.0;
        let mut place = self.0.journal.lock().await;
        let old = place.take().ok_or(LogError::Closed)?;
        let Some(records) = self.0.kept.lock().rebased(base) else {
            *place = Some(old);
            return Ok(());
        };
        let new = path.with_suffix(".new").map_err(|_| LogError::Closed)?;
        match storage.remove(&new).await {
            Ok(()) | Err(StorageError::NotFound { .. }) => {}
            Err(why) => return Err(why.into()),
        }
        let mut journal = Journal::open(&**storage, &new, options(), |_| {}).await?;
        let owner = Record::Owner(owner.clone());
        let records: Vec<_> = [owner].iter().chain(&records).map(encode).collect();
        journal.append_and_sync(&records).await?;
        storage.rename(&new, path).await?;
        storage.sync_directory(&path.parent()).await?;
        self.0.kept.lock().base = Some(base.clone());
        self.put_back(&mut place, journal);
        Ok(())
    }

    /// Writes records. When this method returns, they are durable.
    async fn write(&self, records: Vec<Record>) -> Result<(), LogError> {
        let mut place = self.0.journal.lock().await;
        let mut journal = place.take().ok_or(LogError::Closed)?;
        journal.append_and_sync(&records.iter().map(encode).collect::<Vec<_>>()).await?;
        records.into_iter().for_each(|record| self.0.kept.lock().add(record));
        self.put_back(&mut place, journal);
        Ok(())
    }

    fn put_back(&self, place: &mut Option<Journal>, journal: Journal) {
        let base_bytes = self.base().map_or(0, |base| base.table.len() as u64);
        self.0.grown_bytes.send_replace(journal.length_bytes().saturating_sub(base_bytes));
        *place = Some(journal);
    }
}

fn options() -> JournalOptions {
    JournalOptions { record_bytes_max: RECORD_BYTES_MAX, ..JournalOptions::default() }
}

type Stored<T> = Result<T, openraft::StorageError<u64>>;

impl RaftLogReader<Group> for Log {
    async fn try_get_log_entries<R: RangeBounds<u64> + Clone + Debug + Send>(
        &mut self,
        range: R,
    ) -> Stored<Vec<Entry<Group>>> {
        Ok(self.0.kept.lock().entries.range(range).map(|(_, entry)| entry.clone()).collect())
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> Stored<Vec<Entry<Group>>> {
        let kept = self.0.kept.lock();
        let mut bytes = 0;
        let fits = |(_, entry): &(&u64, &Entry<Group>)| {
            let is_first = bytes == 0;
            bytes += encode(&Line::from(*entry)).len();
            is_first || bytes <= ENTRIES_BYTES_MAX
        };
        Ok(kept
            .entries
            .range(start..end)
            .take_while(fits)
            .map(|(_, entry)| entry.clone())
            .collect())
    }
}

impl RaftLogStorage<Group> for Log {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Stored<LogState<Group>> {
        Ok(self.0.kept.lock().log_state())
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote<u64>) -> Stored<()> {
        Ok(self.write(vec![Record::Vote((*vote).into())]).await?)
    }

    async fn read_vote(&mut self) -> Stored<Option<Vote<u64>>> {
        Ok(self.0.kept.lock().vote.map(Into::into))
    }

    async fn append<I>(&mut self, entries: I, flushed: LogFlushed<Group>) -> Stored<()>
    where
        I: IntoIterator<Item = Entry<Group>> + Send,
        I::IntoIter: Send,
    {
        let record = |entry: Entry<Group>| {
            if let EntryPayload::Normal(batch) = &entry.payload {
                batch.is_written.store(true, Ordering::Relaxed);
            }
            Record::Entry((&entry).into())
        };
        let records = entries.into_iter().map(record).collect();
        self.write(records).await?;
        flushed.log_io_completed(Ok(()));
        Ok(())
    }

    async fn truncate(&mut self, from: LogId<u64>) -> Stored<()> {
        Ok(self.write(vec![Record::Cut(from.index)]).await?)
    }

    /// Drops entries from memory only. openraft calls this before a received snapshot is durable, so
    /// the file must keep them until then.
    async fn purge(&mut self, to: LogId<u64>) -> Stored<()> {
        self.0.kept.lock().drop_to(to.into());
        Ok(())
    }
}
