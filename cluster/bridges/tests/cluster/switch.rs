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
    ($($name:ident($($argument:ident: $type:ty),*) -> $result:ty;)*) => {$(
        fn $name<'a>(&'a self, $($argument: $type),*) -> Stored<'a, $result> {
            match self.0.lock().clone() {
                Some(store) => Box::pin(async move { store.$name($($argument),*).await }),
                None => Box::pin(ready(Err(StoreError::Unavailable("it is down".into())))),
            }
        }
    )*};
}

impl Store for Switch {
    fn identity(&self) -> i64 {
        0
    }

    pass_on! {
        claim(kind: &'a str, shards: &'a [u8], stamp: i64) -> Vec<Claimed>;
        read(read: &'a Read) -> Snapshot;
        commit(commit: &'a Commit) -> Committed;
        events(kind: &'a str, after: &'a [u64; SHARDS], limit: usize) -> EventRows;
        sweep(sweep: &'a Sweep) -> bool;
        states(kind: &'a str, after: Option<&'a str>, limit: usize) -> Vec<(Arc<str>, State)>;
        mail(listing: &'a Listing) -> Vec<Waiting>;
        retry(kind: &'a str, which: Which) -> u64;
        discard(kind: &'a str, which: Which) -> u64;
        survey(now: i64) -> Vec<Backlog>;
    }

    umbel_testkit::calls_for_keys!(pass_on);
}
