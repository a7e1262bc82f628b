//! The content of the store, and the effect of each call.

use umbel_durable::store::{
    Claimed, Commit, Committed, EventRows, Read, SHARDS, Snapshot, Sweep, Tables,
};
use umbel_durable::{StoreError, Which};

/// The content of the store.
#[derive(Default)]
pub(super) struct Data {
    tables: Tables,
}

/// The content of the store at an earlier moment.
pub(super) struct Backup(Tables);

impl Data {
    pub(super) fn tables(&self) -> &Tables {
        &self.tables
    }

    pub(super) fn backup(&self) -> Backup {
        Backup(self.tables.clone())
    }

    pub(super) fn restore(&mut self, Backup(tables): Backup) {
        self.tables = tables;
    }

    pub(super) fn claim(&mut self, kind: &str, shards: &[u8], stamp: i64) -> Vec<Claimed> {
        self.tables.claim(kind, shards, stamp)
    }

    pub(super) fn read(&mut self, read: &Read) -> Snapshot {
        self.tables.read(read)
    }

    pub(super) fn commit(&mut self, commit: &Commit) -> Result<Committed, StoreError> {
        self.tables.commit(commit)
    }

    pub(super) fn events(&mut self, kind: &str, after: &[u64; SHARDS], limit: usize) -> EventRows {
        self.tables.events(kind, after, limit)
    }

    pub(super) fn sweep(&mut self, sweep: &Sweep) {
        self.tables.sweep(sweep);
    }

    pub(super) fn retry(&mut self, kind: &str, which: Which, now: i64) -> u64 {
        self.tables.retry(kind, which, now)
    }

    pub(super) fn discard(&mut self, kind: &str, which: Which) -> u64 {
        self.tables.discard(kind, which)
    }
}
