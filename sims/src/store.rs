//! The database of durable actors in a world.

mod committed;
mod data;
mod server;

use std::fmt;
use std::sync::Arc;

use tokio::sync::oneshot;
use umbel_durable::store::{
    self, Backlog, Claimed, Commit, EventRows, Listing, Read, SHARDS, State, Stored, Sweep, Waiting,
};
use umbel_durable::{Store, StoreError, Which};

pub use self::committed::{Committed, StoredMail};
use self::data::Data;
pub(crate) use self::server::Server;
use self::server::{Access, Call};
use crate::network::Place;
use crate::shared::Shared;

/// One process's connection to the store of a world, which [`Host::store`](crate::Host::store) returns.
///
/// A call takes a few milliseconds, and takes effect at one instant in between. It does so even if its
/// caller has died or given up by then. [`StoreFault`](crate::StoreFault) has the faults.
#[derive(Clone)]
pub struct SimStore {
    shared: Arc<Shared>,
    place: Place,
}

impl SimStore {
    pub(crate) fn new(shared: Arc<Shared>, place: Place) -> Self {
        Self { shared, place }
    }

    fn call<T: Send + 'static>(
        &self,
        (name, access): (&'static str, Access),
        effect: impl FnOnce(&mut Data) -> Result<T, StoreError> + Send + 'static,
    ) -> Stored<'_, T> {
        Box::pin(async move {
            let (caller, answer) = oneshot::channel();
            let effect = Box::new(|data: &mut Data| Ok(Box::new(effect(data)?) as _));
            self.shared.store().send(Call { place: self.place, name, access, effect }, caller);
            let answer = answer.await.expect("the store answers each call")?;
            Ok(*answer.downcast().expect("an answer has the type of its call"))
        })
    }
}

impl Store for SimStore {
    fn claim<'a>(
        &'a self,
        kind: &'a str,
        shards: &'a [u8],
        stamp: i64,
    ) -> Stored<'a, Vec<Claimed>> {
        let (kind, shards) = (kind.to_owned(), shards.to_vec());
        self.call(("claim", Access::Write), move |it| Ok(it.claim(&kind, &shards, stamp)))
    }

    fn read<'a>(&'a self, read: &'a Read) -> Stored<'a, store::Snapshot> {
        let read = read.clone();
        self.call(("read", Access::Read), move |it| Ok(it.read(&read)))
    }

    fn commit<'a>(&'a self, commit: &'a Commit) -> Stored<'a, store::Committed> {
        let commit = commit.clone();
        self.call(("commit", Access::Write), move |it| it.commit(&commit))
    }

    fn events<'a>(
        &'a self,
        kind: &'a str,
        after: &'a [u64; SHARDS],
        limit: usize,
    ) -> Stored<'a, EventRows> {
        let (kind, after) = (kind.to_owned(), *after);
        self.call(("events", Access::Read), move |it| Ok(it.events(&kind, &after, limit)))
    }

    fn sweep<'a>(&'a self, sweep: &'a Sweep) -> Stored<'a, bool> {
        let sweep = sweep.clone();
        self.call(("sweep", Access::Write), move |it| {
            it.sweep(&sweep);
            Ok(false)
        })
    }

    fn states<'a>(
        &'a self,
        kind: &'a str,
        after: Option<&'a str>,
        limit: usize,
    ) -> Stored<'a, Vec<(Arc<str>, State)>> {
        let (kind, after) = (kind.to_owned(), after.map(str::to_owned));
        self.call(("states", Access::Read), move |it| {
            Ok(it.tables().states(&kind, after.as_deref(), limit))
        })
    }

    fn mail<'a>(&'a self, listing: &'a Listing) -> Stored<'a, Vec<Waiting>> {
        let listing = listing.clone();
        self.call(("mail", Access::Read), move |it| Ok(it.tables().mail(&listing)))
    }

    fn retry<'a>(&'a self, kind: &'a str, which: Which, now: i64) -> Stored<'a, u64> {
        let kind = kind.to_owned();
        self.call(("retry", Access::Write), move |it| Ok(it.retry(&kind, which, now)))
    }

    fn discard<'a>(&'a self, kind: &'a str, which: Which) -> Stored<'a, u64> {
        let kind = kind.to_owned();
        self.call(("discard", Access::Write), move |it| Ok(it.discard(&kind, which)))
    }

    fn survey(&self, now: i64) -> Stored<'_, Vec<Backlog>> {
        self.call(("survey", Access::Read), move |it| Ok(it.tables().survey(now)))
    }
}

impl fmt::Debug for SimStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SimStore").field("machine", &self.place.machine).finish_non_exhaustive()
    }
}
