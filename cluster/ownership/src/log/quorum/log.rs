//! The log, the vote and the newest snapshot of a voter, in one journal.
//!
//! All of it is in memory as well. The journal only grows, until a snapshot begins a new one.

use std::fmt::Debug;
use std::io;
use std::ops::RangeBounds;
use std::sync::Arc;
use std::time::Duration;

use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::{LogState, RaftLogReader};
use parking_lot::Mutex;
use tokio::sync::{Mutex as AsyncMutex, watch};
use tokio::time::Instant;
use umbel_actors::storage::{Journal, Storage, StoragePath};

use super::error::StartError;
use super::file::{self, Opened, Replacement, WriteError};
use super::format::{Line, Position, encode};
use super::group::{Entry, Group, LogId, Vote};
use super::kept::{Base, Kept, Owner, Record, VERSION};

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
    /// Held while a new file is written. It is taken before `journal`.
    replacing: AsyncMutex<()>,
    kept: Mutex<Kept>,
    disk: Mutex<DiskUse>,
    /// The length of the file without its snapshot.
    grown_bytes: watch::Sender<u64>,
}

/// The length of a voter's file, and the syncs of its votes and entries since it started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskUse {
    /// The length of the file, with its snapshot.
    pub file_bytes: u64,
    /// The number of syncs.
    pub syncs: u64,
    /// The total time of the syncs, with their writes.
    pub sync_time: Duration,
    /// The time of the newest sync.
    pub last_sync: Duration,
}

impl Log {
    /// Opens the log of a voter. If the disk is empty, creates a log of `new`. Returns when the file has the
    /// current version durably, so that no earlier release opens it again.
    pub(super) async fn open(
        storage: Arc<dyn Storage>,
        path: StoragePath,
        new: Owner,
    ) -> Result<Self, StartError> {
        let Opened { mut journal, owner, version, kept } = file::open(&*storage, &path).await?;
        let owner = match owner {
            Some(owner) if (Owner { voter: new.voter, ..owner.clone() }) == new => owner,
            None if journal.replayed().records == 0 => new,
            owner => {
                let owner = owner.map(|it| format!("node {} of {}", it.node, it.cluster));
                let owner = owner.unwrap_or_else(|| "another program".to_owned());
                return Err(StartError::Foreign { path, owner });
            }
        };
        // After a crash, the file has this record or is as before. No later record counts without it.
        if version < VERSION {
            journal.append_and_sync(&[Record::Owner(owner.clone()).encode()]).await?;
        }
        let log = Self(Arc::new(Inner {
            storage,
            path,
            owner,
            journal: AsyncMutex::new(None),
            replacing: AsyncMutex::new(()),
            kept: Mutex::new(kept),
            disk: Mutex::default(),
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

    /// Returns the position of the last entry.
    pub(super) fn last(&self) -> Option<Position> {
        self.0.kept.lock().log_state().last_log_id.map(Into::into)
    }

    pub(super) fn disk(&self) -> DiskUse {
        *self.0.disk.lock()
    }

    /// Closes the log, after the writes that are in progress.
    pub(super) async fn close(&self) {
        let _replacing = self.0.replacing.lock().await;
        self.0.journal.lock().await.take();
    }

    /// Begins a new file with a snapshot, which replaces the entries before it. Does nothing if the
    /// snapshot is outdated. When this method returns, the file is durable.
    ///
    /// Other writes go on while the snapshot is written. openraft neither sends nor answers a
    /// heartbeat while one of them waits.
    pub(super) async fn rebase(&self, base: &Arc<Base>) -> Result<(), WriteError> {
        let Inner { storage, path, owner, .. } = &*self.0;
        let _replacing = self.0.replacing.lock().await;
        self.0.journal.lock().await.as_ref().ok_or(WriteError::Closed)?;
        if self.0.kept.lock().is_outdated(base) {
            return Ok(());
        }
        let new = Replacement::begin(&**storage, path, owner.clone(), base.clone()).await?;
        let mut place = self.0.journal.lock().await;
        let Some(records) = self.0.kept.lock().records_after(base) else { return Ok(()) };
        let _old = place.take().ok_or(WriteError::Closed)?;
        let journal = new.finish(&records).await?;
        self.0.kept.lock().base = Some(base.clone());
        self.put_back(&mut place, journal);
        Ok(())
    }

    /// Writes a record that changes nothing, to learn whether the disk works.
    pub(super) async fn probe(&self) -> Result<(), WriteError> {
        self.write(vec![Record::Owner(self.0.owner.clone())]).await
    }

    /// Writes records. When this method returns, they are durable.
    async fn write(&self, records: Vec<Record>) -> Result<(), WriteError> {
        let mut place = self.0.journal.lock().await;
        let mut journal = place.take().ok_or(WriteError::Closed)?;
        let since = Instant::now();
        journal.append_and_sync(&records.iter().map(Record::encode).collect::<Vec<_>>()).await?;
        self.count_sync(since.elapsed());
        records.into_iter().for_each(|record| self.0.kept.lock().add(record));
        self.put_back(&mut place, journal);
        Ok(())
    }

    fn count_sync(&self, time: Duration) {
        let mut disk = self.0.disk.lock();
        disk.syncs += 1;
        disk.sync_time += time;
        disk.last_sync = time;
    }

    fn put_back(&self, place: &mut Option<Journal>, journal: Journal) {
        let base_bytes = self.base().map_or(0, |base| base.table.0.len() as u64);
        self.0.grown_bytes.send_replace(journal.length_bytes().saturating_sub(base_bytes));
        self.0.disk.lock().file_bytes = journal.length_bytes();
        *place = Some(journal);
    }
}

impl RaftLogReader<Group> for Log {
    async fn try_get_log_entries<R: RangeBounds<u64> + Clone + Debug + Send>(
        &mut self,
        range: R,
    ) -> io::Result<Vec<Entry>> {
        Ok(self.0.kept.lock().entries.range(range).map(|(_, entry)| entry.clone()).collect())
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        let kept = self.0.kept.lock();
        let mut bytes = 0;
        let fits = |(_, entry): &(&u64, &Entry)| {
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

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(self.0.kept.lock().vote.map(Vote::from))
    }
}

impl RaftLogStorage<Group> for Log {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<Group>> {
        Ok(self.0.kept.lock().log_state())
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        Ok(self.write(vec![Record::Vote((*vote).into())]).await?)
    }

    async fn append<I>(&mut self, entries: I, flushed: IOFlushed<Group>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + Send,
        I::IntoIter: Send,
    {
        let records = entries.into_iter().map(|entry| Record::Entry(Line::from(&entry))).collect();
        self.write(records).await?;
        flushed.io_completed(Ok(()));
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        Ok(self.write(vec![Record::Cut(last.map_or(0, |last| last.index + 1))]).await?)
    }

    /// Drops entries from memory only. The snapshot that contains them has already replaced them in the file.
    async fn purge(&mut self, to: LogId) -> io::Result<()> {
        self.0.kept.lock().drop_to(to.into());
        Ok(())
    }
}
