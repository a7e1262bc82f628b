//! The system and the store on which the tests run.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, timeout};
use umbel::System;
use umbel::actors::Clock;
use umbel::durable::store::{
    Backlog, Claimed, Commit, Committed, Crashes, Erase, Erased, EventRows, Heads, Listing,
    Numbers, Overlap, Read, SHARDS, Share, Snapshot, State, Stored, Sweep, Waiting,
};
use umbel::durable::{Durables, MemoryStore, Store, StoreError, Which};

/// The wall clock at the start of a test: Monday, 2026-01-05 00:00 UTC.
pub(crate) const START: Duration = Duration::from_secs(1_767_571_200);

/// The time that a call of the store takes.
const LATENCY: Duration = Duration::from_millis(1);

/// A store in memory whose calls take time and can fail, and the clock of its systems.
#[derive(Clone, Debug)]
pub(crate) struct Bench {
    pub(crate) memory: MemoryStore,
    pub(crate) faults: Arc<Mutex<Faults>>,
    began: Instant,
    /// The calls that it allows together.
    pub(crate) overlap: Overlap,
}

/// A point at which the calls with the state of a key wait.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Hold {
    /// Before the effect of a commit.
    Commit(&'static str),
    /// After the effect of a commit.
    Answer(&'static str),
    /// After the effect of a read.
    Load(&'static str),
}

#[derive(Debug, Default)]
pub(crate) struct Faults {
    pub(crate) is_down: bool,
    /// True if calls take effect, and their results cannot be read.
    pub(crate) is_malformed: bool,
    /// The number of further commits that take effect, and whose answers are lost.
    pub(crate) lost_answers: usize,
    /// A commit is rejected if one of its states contains this text.
    pub(crate) poison: Option<&'static str>,
    /// The key whose state another transaction has locked.
    pub(crate) locked: Option<&'static str>,
    /// The number of turns in each successful commit.
    pub(crate) commits: Vec<usize>,
    /// The number of the listings of mail.
    pub(crate) listings: usize,
    pub(crate) holds: Vec<Hold>,
    /// The number of the listings of paused keys.
    pub(crate) pause_listings: usize,
}

impl Bench {
    pub(crate) fn new() -> Self {
        Self {
            memory: MemoryStore::new(),
            faults: Arc::default(),
            began: Instant::now(),
            overlap: Overlap::Commits,
        }
    }

    /// Starts a further process on this store.
    pub(crate) async fn start(&self) -> (System, Durables) {
        let system = System::builder("test").clock(self.clone()).start();
        let durables = Durables::start(&system, self.clone()).await.unwrap();
        (system, durables)
    }

    /// Returns the committed state of an actor.
    pub(crate) fn state(&self, kind: &str, key: &str) -> Option<String> {
        let states = self.memory.tables().states(kind, None, usize::MAX);
        states.into_iter().find(|it| &*it.0 == key).map(|it| it.1.json.to_string())
    }

    /// Returns all stored mail of a kind.
    pub(crate) fn mail(&self, kind: &str) -> Vec<Waiting> {
        let all = Listing { kind: kind.into(), only_dead: false, after: None, limit: usize::MAX };
        self.memory.tables().mail(&all)
    }

    async fn pass(&self, applies: impl Fn(&Hold) -> bool) {
        until(move || !self.faults.lock().holds.iter().any(&applies)).await;
    }

    fn call<'a, T: Send + 'a>(
        &'a self,
        call: impl FnOnce() -> Stored<'a, T> + Send + 'a,
    ) -> Stored<'a, T> {
        Box::pin(async move {
            sleep(LATENCY).await;
            if self.faults.lock().is_down {
                return Err(StoreError::Unavailable("it is switched off".into()));
            }
            let result = call().await;
            sleep(LATENCY).await;
            if self.faults.lock().is_malformed {
                return Err(StoreError::Malformed("a row is missing".into()));
            }
            result
        })
    }
}

/// Waits until a condition holds, for at most a day on the paused clock.
pub(crate) async fn until(mut holds: impl FnMut() -> bool) {
    let waiting = async {
        let began = Instant::now();
        while !holds() {
            sleep(LATENCY + began.elapsed() / 100).await;
        }
    };
    timeout(Duration::from_secs(24 * 3600), waiting).await.expect("the condition never holds");
}

impl Clock for Bench {
    fn now(&self) -> Duration {
        START + self.began.elapsed()
    }
}

impl Store for Bench {
    fn overlap(&self) -> Overlap {
        self.overlap
    }

    fn identity(&self) -> i64 {
        self.memory.identity()
    }

    fn claim<'a>(
        &'a self,
        kind: &'a str,
        shards: &'a [u8],
        stamp: i64,
    ) -> Stored<'a, Vec<Claimed>> {
        self.call(move || self.memory.claim(kind, shards, stamp))
    }

    fn read<'a>(&'a self, read: &'a Read) -> Stored<'a, Snapshot> {
        self.call(|| self.memory.read(read))
    }

    fn commit<'a>(&'a self, commit: &'a Commit) -> Stored<'a, Committed> {
        let call = self.call(|| -> BoxFuture<'a, _> {
            let mut faults = self.faults.lock();
            let is_poisoned = |text| commit.states.iter().any(|it| it.1.json.contains(text));
            let mut result = match faults.poison.filter(|text| is_poisoned(*text)) {
                Some(text) => Err(StoreError::Rejected(format!("a state contains {text}"))),
                None => match commit.states.iter().find(|it| Some(&*it.0) == faults.locked) {
                    Some((key, _)) => Err(StoreError::Locked(vec![key.clone()])),
                    None => self.memory.tables().commit(commit),
                },
            };
            faults.commits.extend((result == Ok(Committed::Done)).then_some(commit.turns.len()));
            if faults.lost_answers > 0 {
                faults.lost_answers -= 1;
                result = Err(StoreError::Unknown("the connection broke".into()));
            }
            Box::pin(async { result })
        });
        Box::pin(async move {
            let has = |key: &str| commit.states.iter().any(|it| &*it.0 == key);
            self.pass(|it| matches!(it, Hold::Commit(key) if has(key))).await;
            let result = call.await;
            self.pass(|it| matches!(it, Hold::Answer(key) if has(key))).await;
            result
        })
    }

    fn events<'a>(
        &'a self,
        kind: &'a str,
        after: &'a [u64; SHARDS],
        limit: usize,
    ) -> Stored<'a, EventRows> {
        self.memory.events(kind, after, limit)
    }

    fn sweep<'a>(&'a self, sweep: &'a Sweep) -> Stored<'a, bool> {
        self.memory.sweep(sweep)
    }

    fn states<'a>(
        &'a self,
        kind: &'a str,
        after: Option<&'a str>,
        limit: usize,
    ) -> Stored<'a, Vec<(Arc<str>, State)>> {
        self.memory.states(kind, after, limit)
    }

    fn mail<'a>(&'a self, listing: &'a Listing) -> Stored<'a, Vec<Waiting>> {
        self.faults.lock().listings += 1;
        self.call(|| self.memory.mail(listing))
    }

    fn retry<'a>(&'a self, kind: &'a str, which: Which) -> Stored<'a, u64> {
        self.memory.retry(kind, which)
    }

    fn discard<'a>(&'a self, kind: &'a str, which: Which) -> Stored<'a, u64> {
        self.memory.discard(kind, which)
    }

    fn survey(&self, now: i64) -> Stored<'_, Vec<Backlog>> {
        self.call(move || self.memory.survey(now))
    }

    fn read_queues<'a>(&'a self, read: &'a Read, share: Share) -> Stored<'a, Heads> {
        Box::pin(async move {
            let result = self.call(move || self.memory.read_queues(read, share)).await;
            self.pass(|it| matches!(*it, Hold::Load(key) if read.states.contains(&key.into())))
                .await;
            result
        })
    }

    fn pause<'a>(&'a self, kind: &'a str, key: &'a str) -> Stored<'a, ()> {
        self.call(move || self.memory.pause(kind, key))
    }

    fn resume<'a>(&'a self, kind: &'a str, key: &'a str) -> Stored<'a, ()> {
        self.call(move || self.memory.resume(kind, key))
    }

    fn paused<'a>(
        &'a self,
        kind: &'a str,
        after: Option<&'a str>,
        limit: usize,
    ) -> Stored<'a, Vec<Arc<str>>> {
        self.faults.lock().pause_listings += 1;
        self.call(move || self.memory.paused(kind, after, limit))
    }

    fn with_pauses(&self, mut kinds: Vec<String>) -> Stored<'_, Vec<String>> {
        kinds.retain(|kind| !self.memory.tables().paused(kind, None, 1).is_empty());
        Box::pin(async { Ok(kinds) })
    }

    fn is_paused<'a>(&'a self, kind: &'a str, key: &'a str) -> Stored<'a, bool> {
        self.call(move || self.memory.is_paused(kind, key))
    }

    fn mail_of<'a>(
        &'a self,
        kind: &'a str,
        key: &'a str,
        limit: usize,
    ) -> Stored<'a, Vec<Waiting>> {
        self.call(move || self.memory.mail_of(kind, key, limit))
    }

    fn erase<'a>(&'a self, erase: &'a Erase) -> Stored<'a, Erased> {
        self.call(move || {
            let mut faults = self.faults.lock();
            let mut result = self.memory.tables().erase(erase);
            if faults.lost_answers > 0 {
                faults.lost_answers -= 1;
                result = Err(StoreError::Unknown("the connection broke".into()));
            }
            Box::pin(async { result })
        })
    }

    fn purged<'a>(&'a self, kind: &'a str, ranges: &'a [Numbers]) -> Stored<'a, u64> {
        self.call(move || self.memory.purged(kind, ranges))
    }

    fn reserve<'a>(&'a self, name: &'a str, now: i64, span: i64, wait_max: i64) -> Stored<'a, i64> {
        self.call(move || self.memory.reserve(name, now, span, wait_max))
    }

    fn set_crashes<'a>(&'a self, kind: &'a str, counts: &'a [Crashes]) -> Stored<'a, ()> {
        self.call(move || self.memory.set_crashes(kind, counts))
    }

    fn set_keep_answers<'a>(&'a self, kind: &'a str, ms: i64) -> Stored<'a, ()> {
        self.call(move || self.memory.set_keep_answers(kind, ms))
    }

    fn keep_answers<'a>(&'a self, kind: &'a str) -> Stored<'a, Option<i64>> {
        self.call(move || self.memory.keep_answers(kind))
    }
}
