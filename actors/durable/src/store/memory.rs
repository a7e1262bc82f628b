//! A store in memory. It is the model to which the tests hold the databases.

mod tables;

use std::future::ready;
use std::ops::DerefMut;
use std::sync::Arc;

use parking_lot::Mutex;

pub use self::tables::Tables;
use super::{
    Backlog, Claimed, Commit, Committed, Crashes, Erase, Erased, EventRows, Heads, KeyEvents,
    KeyRead, Listing, Numbers, Read, SHARDS, Share, Snapshot, State, Store, Stored, Sweep, Waiting,
    Which, done,
};

/// A store that keeps everything in memory, for tests. Clones share their data, so a test can start a
/// second system on the data of the first.
#[derive(Clone, Debug, Default)]
pub struct MemoryStore(Arc<Mutex<Tables>>);

impl MemoryStore {
    /// Creates an empty store.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Locks the data, for example to copy it as a backup, or to restore one.
    pub fn tables(&self) -> impl DerefMut<Target = Tables> {
        self.0.lock()
    }
}

impl Store for MemoryStore {
    fn identity(&self) -> i64 {
        0
    }

    fn dedicated(&self) -> Option<Box<dyn Store>> {
        Some(Box::new(self.clone()))
    }

    fn claim<'a>(
        &'a self,
        kind: &'a str,
        shards: &'a [u8],
        stamp: i64,
    ) -> Stored<'a, Vec<Claimed>> {
        done(self.tables().claim(kind, shards, stamp))
    }

    fn read<'a>(&'a self, read: &'a Read) -> Stored<'a, Snapshot> {
        done(self.tables().read(read))
    }

    fn commit<'a>(&'a self, commit: &'a Commit) -> Stored<'a, Committed> {
        Box::pin(ready(self.tables().commit(commit)))
    }

    fn events<'a>(
        &'a self,
        kind: &'a str,
        after: &'a [u64; SHARDS],
        limit: usize,
    ) -> Stored<'a, EventRows> {
        done(self.tables().events(kind, after, limit))
    }

    fn key_events<'a>(&'a self, read: &'a KeyRead) -> Stored<'a, KeyEvents> {
        done(self.tables().key_events(read))
    }

    fn sweep<'a>(&'a self, sweep: &'a Sweep) -> Stored<'a, bool> {
        self.tables().sweep(sweep);
        done(false)
    }

    fn states<'a>(
        &'a self,
        kind: &'a str,
        after: Option<&'a str>,
        limit: usize,
    ) -> Stored<'a, Vec<(Arc<str>, State)>> {
        done(self.tables().states(kind, after, limit))
    }

    fn mail<'a>(&'a self, listing: &'a Listing) -> Stored<'a, Vec<Waiting>> {
        done(self.tables().mail(listing))
    }

    fn retry<'a>(&'a self, kind: &'a str, which: Which) -> Stored<'a, u64> {
        done(self.tables().retry(kind, which))
    }

    fn discard<'a>(&'a self, kind: &'a str, which: Which) -> Stored<'a, u64> {
        done(self.tables().discard(kind, which))
    }

    fn survey(&self, now: i64) -> Stored<'_, Vec<Backlog>> {
        done(self.tables().survey(now))
    }

    fn read_queues<'a>(&'a self, read: &'a Read, share: Share) -> Stored<'a, Heads> {
        done(self.tables().read_queues(read, share))
    }

    fn pause<'a>(&'a self, kind: &'a str, key: &'a str) -> Stored<'a, ()> {
        self.tables().pause(kind, key);
        done(())
    }

    fn resume<'a>(&'a self, kind: &'a str, key: &'a str) -> Stored<'a, ()> {
        self.tables().resume(kind, key);
        done(())
    }

    fn paused<'a>(
        &'a self,
        kind: &'a str,
        after: Option<&'a str>,
        limit: usize,
    ) -> Stored<'a, Vec<Arc<str>>> {
        done(self.tables().paused(kind, after, limit))
    }

    fn is_paused<'a>(&'a self, kind: &'a str, key: &'a str) -> Stored<'a, bool> {
        done(self.tables().is_paused(kind, key))
    }

    fn mail_of<'a>(
        &'a self,
        kind: &'a str,
        key: &'a str,
        limit: usize,
    ) -> Stored<'a, Vec<Waiting>> {
        done(self.tables().mail_of(kind, key, limit))
    }

    fn erase<'a>(&'a self, erase: &'a Erase) -> Stored<'a, Erased> {
        Box::pin(ready(self.tables().erase(erase)))
    }

    fn purged<'a>(&'a self, kind: &'a str, ranges: &'a [Numbers]) -> Stored<'a, u64> {
        done(self.tables().purged(kind, ranges))
    }

    fn reserve<'a>(&'a self, name: &'a str, now: i64, span: i64, wait_max: i64) -> Stored<'a, i64> {
        done(self.tables().reserve(name, now, span, wait_max))
    }

    fn set_crashes<'a>(&'a self, kind: &'a str, counts: &'a [Crashes]) -> Stored<'a, ()> {
        self.tables().set_crashes(kind, counts);
        done(())
    }

    fn set_keep_answers<'a>(&'a self, kind: &'a str, ms: i64) -> Stored<'a, ()> {
        self.tables().set_keep_answers(kind, ms);
        done(())
    }

    fn keep_answers<'a>(&'a self, kind: &'a str) -> Stored<'a, Option<i64>> {
        done(self.tables().keep_answers(kind))
    }
}
