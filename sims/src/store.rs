//! The database of durable actors in a world.

mod bugs;
mod committed;
mod data;
mod databases;
mod probe;
mod server;
mod trials;

use std::fmt;
use std::sync::Arc;

use tokio::sync::oneshot;
use umbel_actors::Clock;
use umbel_durable::__private::{FeedProbe, Probe, Safeguard, Step};
use umbel_durable::store::{
    self, Backlog, Claimed, Commit, Crashes, Erase, Erased, EventRows, Heads, KeyEvents, KeyRead,
    Listing, Numbers, Overlap, Part, Read, SHARDS, Share, State, Stored, Sweep, Waiting,
};
use umbel_durable::{Store, StoreError, Which};

pub use self::committed::{Committed, StoredMail};
use self::data::Data;
pub(crate) use self::databases::Databases;
pub(crate) use self::probe::SqlProbe;
use self::server::Call;
pub(crate) use self::server::{Access, Refusal, Server};
pub use self::trials::TrialStore;
use crate::bug::Bug;
use crate::machine::MachineClock;
use crate::network::Place;
use crate::process_fault::Point;
use crate::shared::Shared;

/// One process's connection to the store of a world, which [`Host::store`](crate::Host::store) returns.
///
/// A call takes a few milliseconds, and takes effect at one instant in between. It does so even if its
/// caller has died or given up by then. [`StoreFault`](crate::StoreFault) has the faults.
///
/// A world checks the guarantees of the durable actors that use it. The page `docs/internals/invariants.md` in
/// the repository lists these invariants.
#[derive(Clone)]
pub struct SimStore {
    shared: Arc<Shared>,
    place: Place,
    clock: MachineClock,
}

/// The way from the durable actors of a process to the invariants.
struct Observer(SimStore);

impl SimStore {
    pub(crate) fn new(shared: Arc<Shared>, place: Place, clock: MachineClock) -> Self {
        Self { shared, place, clock }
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

    fn write<T: Send + 'static>(
        &self,
        name: &'static str,
        kind: &str,
        effect: impl FnOnce(&mut Data, &str) -> T + Send + 'static,
    ) -> Stored<'_, T> {
        let kind = kind.to_owned();
        self.call((name, Access::Write), move |it| Ok(effect(it, &kind)))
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
        self.shared.store().claimants.entry(kind.clone()).or_default().insert(self.place.machine);
        self.call(("claim", Access::Write), move |it| Ok(it.claim(&kind, &shards, stamp)))
    }

    fn read<'a>(&'a self, read: &'a Read) -> Stored<'a, store::Snapshot> {
        let read = read.clone();
        self.shared.store().data.ledger.sees_time(self.place.machine, wall_ms(&self.clock));
        self.call(("read", Access::Read), move |it| Ok(it.read(&read)))
    }

    fn commit<'a>(&'a self, commit: &'a Commit) -> Stored<'a, store::Committed> {
        let (commit, machine) = (commit.clone(), self.place.machine);
        Box::pin(async move {
            if self.shared.turns().commit_reaches(Point::BeforeCommit, machine, &commit.turns) {
                self.shared.next_step().await;
            }
            self.call(("commit", Access::Write), move |it| it.commit(machine, &commit)).await
        })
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

    fn key_events<'a>(&'a self, read: &'a KeyRead) -> Stored<'a, KeyEvents> {
        let read = read.clone();
        self.call(("events of a key", Access::Read), move |it| Ok(it.key_events(&read)))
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

    fn retry<'a>(&'a self, kind: &'a str, which: Which) -> Stored<'a, u64> {
        let kind = kind.to_owned();
        self.call(("retry", Access::Write), move |it| Ok(it.retry(&kind, which)))
    }

    fn discard<'a>(&'a self, kind: &'a str, which: Which) -> Stored<'a, u64> {
        let kind = kind.to_owned();
        self.call(("discard", Access::Write), move |it| Ok(it.discard(&kind, which)))
    }

    fn survey(&self, now: i64) -> Stored<'_, Vec<Backlog>> {
        self.call(("survey", Access::Read), move |it| Ok(it.tables().survey(now)))
    }

    fn read_queues<'a>(&'a self, read: &'a Read, share: Share) -> Stored<'a, Heads> {
        let read = read.clone();
        self.shared.store().data.ledger.sees_time(self.place.machine, wall_ms(&self.clock));
        self.call(("read", Access::Read), move |it| Ok(it.read_queues(&read, share)))
    }

    fn pause<'a>(&'a self, kind: &'a str, key: &'a str) -> Stored<'a, ()> {
        let key = key.to_owned();
        self.write("pause", kind, move |it, kind| {
            it.tables_mut().pause(kind, &key);
            it.ledger.paused().insert((kind.into(), key));
        })
    }

    fn resume<'a>(&'a self, kind: &'a str, key: &'a str) -> Stored<'a, ()> {
        let key = key.to_owned();
        self.write("resume", kind, move |it, kind| {
            it.tables_mut().resume(kind, &key);
            it.ledger.paused().remove(&(kind.into(), key));
        })
    }

    fn paused<'a>(
        &'a self,
        kind: &'a str,
        after: Option<&'a str>,
        limit: usize,
    ) -> Stored<'a, Vec<Arc<str>>> {
        let (kind, after) = (kind.to_owned(), after.map(str::to_owned));
        self.call(("paused", Access::Read), move |it| {
            Ok(it.tables().paused(&kind, after.as_deref(), limit))
        })
    }

    fn is_paused<'a>(&'a self, kind: &'a str, key: &'a str) -> Stored<'a, bool> {
        let (kind, key) = (kind.to_owned(), key.to_owned());
        self.call(("paused", Access::Read), move |it| Ok(it.tables().is_paused(&kind, &key)))
    }

    fn mail_of<'a>(
        &'a self,
        kind: &'a str,
        key: &'a str,
        limit: usize,
    ) -> Stored<'a, Vec<Waiting>> {
        let (kind, key) = (kind.to_owned(), key.to_owned());
        self.call(("mail", Access::Read), move |it| Ok(it.tables().mail_of(&kind, &key, limit)))
    }

    fn erase<'a>(&'a self, erase: &'a Erase) -> Stored<'a, Erased> {
        let erase = erase.clone();
        self.call(("erase", Access::Write), move |it| {
            it.ledger.erases(erase.kind);
            if erase.part == Part::Events {
                it.feeds.of_store.purges(erase.kind, &erase.key);
            }
            it.tables_mut().erase(&erase)
        })
    }

    fn purged<'a>(&'a self, kind: &'a str, ranges: &'a [Numbers]) -> Stored<'a, u64> {
        let (kind, ranges) = (kind.to_owned(), ranges.to_vec());
        self.call(("purged", Access::Read), move |it| Ok(it.tables().purged(&kind, &ranges)))
    }

    fn reserve<'a>(&'a self, name: &'a str, _: i64, span: i64, wait_max: i64) -> Stored<'a, i64> {
        // As a database does, the store uses one clock for all machines.
        let now = self.shared.now().as_micros() as i64;
        self.write("reserve", name, move |it, name| {
            it.ledger.controls.rated.extend(name.rsplit_once('/').map(|(kind, _)| kind.to_owned()));
            it.tables_mut().reserve(name, now, span, wait_max)
        })
    }

    fn set_crashes<'a>(&'a self, kind: &'a str, counts: &'a [Crashes]) -> Stored<'a, ()> {
        let counts = counts.to_vec();
        self.write("mark", kind, move |it, kind| {
            it.ledger.controls.isolates |= counts.iter().any(|(.., crashes)| *crashes == 2);
            it.tables_mut().set_crashes(kind, &counts);
        })
    }

    fn set_keep_answers<'a>(&'a self, kind: &'a str, ms: i64) -> Stored<'a, ()> {
        self.write("options", kind, move |it, kind| it.tables_mut().set_keep_answers(kind, ms))
    }

    fn keep_answers<'a>(&'a self, kind: &'a str) -> Stored<'a, Option<i64>> {
        let kind = kind.to_owned();
        self.call(("options", Access::Read), move |it| Ok(it.tables().keep_answers(&kind)))
    }

    fn check_writable(&self) -> Stored<'_, ()> {
        self.call(("check", Access::Check), |_| Ok(()))
    }

    fn dedicated(&self) -> Option<Box<dyn Store>> {
        Some(Box::new(self.clone()))
    }

    fn overlap(&self) -> Overlap {
        self.shared.store().overlap()
    }

    fn identity(&self) -> i64 {
        0
    }

    fn feed_probe(&self) -> Option<Arc<dyn FeedProbe>> {
        Some(self.shared.store().data.feeds.of_store.probe(Some(self.place.machine)))
    }

    fn probe(&self) -> Option<Arc<dyn Probe>> {
        Some(Arc::new(Observer(self.clone())))
    }
}

impl Probe for Observer {
    fn observe(&self, kind: &'static str, step: Step<'_>) {
        let SimStore { shared, place, clock } = &self.0;
        if let Step::Overlaps { is_commit } = step {
            let (machine, call) = (place.machine, if is_commit { "commit" } else { "read" });
            shared.network().note(format_args!("m{machine} store: a {call} beside a commit"));
        }
        shared.store().data.ledger.observe((*place, wall_ms(clock)), kind, step);
    }

    fn omits(&self, safeguard: Safeguard) -> bool {
        self.0.shared.bug() == Some(Bug::Omits(safeguard))
    }
}

impl fmt::Debug for SimStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SimStore").field("machine", &self.place.machine).finish_non_exhaustive()
    }
}

/// Returns the time of a wall clock as the store has it.
pub(crate) fn wall_ms(clock: &MachineClock) -> i64 {
    clock.now().as_millis() as i64
}
