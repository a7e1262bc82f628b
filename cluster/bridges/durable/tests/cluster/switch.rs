//! A store whose database a test can take away or replace, as a failover does behind one address.

use std::future::ready;
use std::sync::Arc;

use parking_lot::Mutex;
use umbel::durable::store::{
    Backlog, Claimed, Commit, Committed, EventRows, Listing, Read, SHARDS, Snapshot, State, Stored,
    Sweep, Waiting,
};
use umbel::durable::{MemoryStore, Store, StoreError, Which};

/// A store that begins with an outage.
#[derive(Clone, Debug, Default)]
pub(crate) struct Switch(Arc<Mutex<Option<MemoryStore>>>);

impl Switch {
    pub(crate) fn connect(&self, store: &MemoryStore) {
        *self.0.lock() = Some(store.clone());
    }

    pub(crate) fn disconnect(&self) {
        *self.0.lock() = None;
    }
}

macro_rules! pass_on {
    ($switch:ident.$method:ident($($argument:expr),*)) => {
        match $switch.0.lock().clone() {
            Some(store) => Box::pin(async move { store.$method($($argument),*).await }),
            None => Box::pin(ready(Err(StoreError::Unavailable("it is down".into())))),
        }
    };
}

impl Store for Switch {
    fn claim<'a>(
        &'a self,
        kind: &'a str,
        shards: &'a [u8],
        stamp: i64,
    ) -> Stored<'a, Vec<Claimed>> {
        pass_on!(self.claim(kind, shards, stamp))
    }

    fn read<'a>(&'a self, read: &'a Read) -> Stored<'a, Snapshot> {
        pass_on!(self.read(read))
    }

    fn commit<'a>(&'a self, commit: &'a Commit) -> Stored<'a, Committed> {
        pass_on!(self.commit(commit))
    }

    fn events<'a>(
        &'a self,
        kind: &'a str,
        after: &'a [u64; SHARDS],
        limit: usize,
    ) -> Stored<'a, EventRows> {
        pass_on!(self.events(kind, after, limit))
    }

    fn sweep<'a>(&'a self, sweep: &'a Sweep) -> Stored<'a, bool> {
        pass_on!(self.sweep(sweep))
    }

    fn states<'a>(
        &'a self,
        kind: &'a str,
        after: Option<&'a str>,
        limit: usize,
    ) -> Stored<'a, Vec<(Arc<str>, State)>> {
        pass_on!(self.states(kind, after, limit))
    }

    fn mail<'a>(&'a self, listing: &'a Listing) -> Stored<'a, Vec<Waiting>> {
        pass_on!(self.mail(listing))
    }

    fn retry<'a>(&'a self, kind: &'a str, which: Which, now: i64) -> Stored<'a, u64> {
        pass_on!(self.retry(kind, which, now))
    }

    fn discard<'a>(&'a self, kind: &'a str, which: Which) -> Stored<'a, u64> {
        pass_on!(self.discard(kind, which))
    }

    fn survey(&self, now: i64) -> Stored<'_, Vec<Backlog>> {
        pass_on!(self.survey(now))
    }
}
