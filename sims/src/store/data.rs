//! The content of the store, and the effect of each call.

use umbel_durable::__private::FeedProbe;
use umbel_durable::store::{
    Claimed, Commit, Committed, EventRows, Heads, KeyEvents, KeyRead, Read, SHARDS, Share,
    Snapshot, Sweep, Tables,
};
use umbel_durable::{StoreError, Which};

use super::bugs::Bugs;
use super::committed::all_mail;
use crate::bug::Bug;
use crate::invariants::{Content, Feeds, Ledger, Timeline};

/// The content of the store, with the account that the invariants keep of it.
#[derive(Default)]
pub(crate) struct Data {
    tables: Tables,
    pub(crate) ledger: Ledger,
    pub(crate) feeds: Feeds,
    bugs: Bugs,
    /// An event that the store rejects, as a constraint of a user's database would.
    pub(crate) forbidden_event: Option<&'static str>,
    pub(crate) restores: usize,
    /// The machine and the turns of the latest commit, until the run has seen it.
    pub(super) written: Option<(usize, Vec<u64>)>,
}

/// The content of the store at an earlier moment.
pub(super) struct Backup(Tables, Content, Timeline);

impl Data {
    pub(super) fn new(bug: Option<Bug>) -> Self {
        Self { bugs: Bugs::new(bug), ..Self::default() }
    }

    pub(super) fn tables(&self) -> &Tables {
        &self.tables
    }

    pub(super) fn backup(&self) -> Backup {
        Backup(self.tables.clone(), self.ledger.backup(), self.feeds.of_store.backup())
    }

    pub(super) fn restore(&mut self, Backup(tables, content, timeline): Backup) {
        self.feeds.of_store.restore(timeline);
        self.ledger.restore(content, &tables);
        (self.tables, self.restores) = (tables, self.restores + 1);
    }

    /// Compares the stored mail with the ledger.
    pub(crate) fn compare_mail(&mut self) {
        self.ledger.compare_mail(|kind| all_mail(&self.tables, kind));
    }

    pub(super) fn claim(&mut self, kind: &str, shards: &[u8], stamp: i64) -> Vec<Claimed> {
        self.ledger.fences.claimed(kind, shards, stamp);
        self.tables.claim(kind, shards, stamp)
    }

    pub(super) fn read(&self, read: &Read) -> Snapshot {
        self.bugs.read(&self.tables, read, self.tables.read(read))
    }

    pub(super) fn read_queues(&mut self, read: &Read, share: Share) -> Heads {
        self.ledger.controls.in_order.extend(share.in_order.then_some(read.kind));
        let heads = self.tables.read_queues(read, share);
        Heads { snapshot: self.bugs.read(&self.tables, read, heads.snapshot), ..heads }
    }

    pub(super) fn tables_mut(&mut self) -> &mut Tables {
        &mut self.tables
    }

    pub(super) fn commit(
        &mut self,
        machine: usize,
        commit: &Commit,
    ) -> Result<Committed, StoreError> {
        if commit.events.iter().any(|it| Some(&*it.json) == self.forbidden_event) {
            return Err(StoreError::Rejected("a constraint forbids the event".into()));
        }
        let result = self.bugs.commit(&mut self.tables, commit);
        match result {
            Ok(Committed::Done) => {
                self.ledger.committed(commit, &self.tables);
                self.feeds.of_store.stored(commit.kind, &commit.events);
                self.written = Some((machine, commit.turns.clone()));
            }
            Err(StoreError::Rejected(_)) => self.ledger.rejected(commit),
            _ => {}
        }
        result
    }

    pub(super) fn events(&mut self, kind: &str, after: &[u64; SHARDS], limit: usize) -> EventRows {
        let page = self.tables.events(kind, &self.bugs.cursor(after), limit);
        if limit > 0 {
            self.ledger.paged(kind, after, &page);
        }
        page
    }

    pub(super) fn key_events(&self, read: &KeyRead) -> KeyEvents {
        self.bugs.key_events(self.tables.key_events(read))
    }

    pub(super) fn sweep(&mut self, sweep: &Sweep) {
        self.ledger.swept(sweep);
        self.feeds.of_store.sweeps(sweep);
        self.tables.sweep(sweep);
    }

    pub(super) fn retry(&mut self, kind: &str, which: Which) -> u64 {
        self.ledger.end_dead(kind, which, true);
        self.tables.retry(kind, which)
    }

    pub(super) fn discard(&mut self, kind: &str, which: Which) -> u64 {
        self.ledger.end_dead(kind, which, false);
        self.tables.discard(kind, which)
    }
}
