//! The record of the entities that must run, also on the next holder of their shard.

use std::error::Error;
use std::marker::PhantomData;
use std::mem::replace;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};
use umbel_actors::__private::after;
use umbel_actors::Backoff;
use umbel_actors::supervision::__private::contained;

use super::key::{AnyKey, Key, SharedKey};
use super::map::{Map, Seed};

/// Time after which a call of the store is repeated, although it has not returned.
const STORE_TIMEOUT: Duration = Duration::from_secs(10);

const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// Interval at which a shard logs that its store keeps failing.
const LOG_INTERVAL: Duration = Duration::from_secs(60);

/// The delays of the restarts of an entity that keeps failing.
const RESTARTS: Backoff = Backoff::exponential(Duration::from_millis(500), Duration::from_secs(30));

/// Time without a failure after which these delays begin anew.
const HEALTHY_AFTER: Duration = Duration::from_secs(60);

/// An error of a [`KeyStore`].
pub type KeyStoreError = Box<dyn Error + Send + Sync>;

/// A durable set of keys for each shard that all nodes reach, such as a table of a database.
///
/// Changes are saved in batches, some 100 ms after they happen, so a crash can lose the last ones. A
/// call that fails, or takes 10 s, is repeated until it succeeds. The entities go on meanwhile.
pub trait KeyStore<K>: Send + Sync + 'static {
    /// Returns the keys of a shard.
    fn load(&self, shard: u16) -> impl Future<Output = Result<Vec<K>, KeyStoreError>> + Send;

    /// Adds and removes keys. It should ignore a lower epoch than it has seen for the shard.
    fn save(
        &self,
        changes: &KeyChanges<K>,
    ) -> impl Future<Output = Result<(), KeyStoreError>> + Send;
}

/// The entities of one shard that have started or stopped. No key is in both lists.
#[derive(Debug)]
#[non_exhaustive]
pub struct KeyChanges<K> {
    /// The number of the shard.
    pub shard: u16,
    /// The epoch of its holder.
    pub epoch: u64,
    /// The keys to add. The store may have some of them already.
    pub started: Vec<K>,
    /// The keys to remove.
    pub stopped: Vec<K>,
}

/// A [`KeyStore`] of any type, whose calls are repeated until they succeed.
pub(super) trait AnyKeyStore: Send + Sync {
    fn load(&self, shard: u16) -> BoxFuture<'_, Vec<SharedKey>>;
    fn save(&self, changes: &KeyChanges<SharedKey>) -> BoxFuture<'_, ()>;
}

struct Typed<K, S>(S, PhantomData<K>);

/// Hides the types of a store and of its keys.
pub(super) fn erase<K: Key>(store: impl KeyStore<K>) -> Arc<dyn AnyKeyStore> {
    Arc::new(Typed(store, PhantomData))
}

impl<K: Key, S: KeyStore<K>> AnyKeyStore for Typed<K, S> {
    fn load(&self, shard: u16) -> BoxFuture<'_, Vec<SharedKey>> {
        let shared = |keys: Vec<K>| keys.into_iter().map(|key| Arc::new(key) as _).collect();
        Box::pin(repeated(shard, move || self.0.load(shard)).map(shared))
    }

    fn save(&self, changes: &KeyChanges<SharedKey>) -> BoxFuture<'_, ()> {
        let KeyChanges { shard, epoch, ref started, ref stopped } = *changes;
        let typed = |keys: &[SharedKey]| keys.iter().map(|key| key.typed::<K>().clone()).collect();
        let changes = KeyChanges { shard, epoch, started: typed(started), stopped: typed(stopped) };
        Box::pin(async move { repeated(shard, || self.0.save(&changes)).await })
    }
}

async fn repeated<T, F>(shard: u16, call: impl Fn() -> F) -> T
where
    F: Future<Output = Result<T, KeyStoreError>>,
{
    let mut next_log = Instant::now();
    loop {
        let attempt = AssertUnwindSafe(async { call().await }).catch_unwind();
        let why = match timeout(STORE_TIMEOUT, attempt).await {
            Ok(Ok(Ok(value))) => return value,
            Ok(Ok(Err(why))) => why.to_string(),
            Ok(Err(panic)) => contained::panic_text(panic),
            Err(_) => "it does not answer".to_owned(),
        };
        if Instant::now() >= next_log {
            next_log = after(LOG_INTERVAL);
            tracing::warn!(target: "umbel", shard, why, "the store of keys has failed: the entities go on, and the call is repeated");
        }
        sleep(RETRY_INTERVAL).await;
    }
}

/// A worker's record of the entities of one shard that must run.
pub(super) struct Remembered {
    unsaved: Arc<Unsaved>,
    failures: Map<SharedKey, Failures>,
}

/// The recent failures of an entity.
struct Failures {
    count: u32,
    restart_at: Instant,
    has_restarted: bool,
}

impl Remembered {
    pub(super) fn new(unsaved: Arc<Unsaved>, seed: Seed) -> Self {
        Self { unsaved, failures: Map::with_hasher(seed) }
    }

    /// Records that an entity starts or stops.
    pub(super) fn record(&mut self, key: &dyn AnyKey, runs: bool) {
        self.unsaved.changes.lock().insert(key.to_shared(), runs);
        self.unsaved.changed.notify_one();
        if !runs {
            self.failures.remove(key);
        }
    }

    /// Returns whether an entity has stopped, although the store may still have its key.
    pub(super) fn has_stopped(&self, key: &dyn AnyKey) -> bool {
        self.unsaved.changes.lock().get(key) == Some(&false)
    }

    /// Returns whether an entity has failed lately.
    pub(super) fn has_failed(&self, key: &dyn AnyKey) -> bool {
        self.failures.contains_key(key)
    }

    /// Plans the restart of an entity.
    pub(super) fn fails(&mut self, key: &dyn AnyKey) {
        let count = self.failures.get(key).map_or(1, |it| it.count.saturating_add(1));
        let restart_at = after(RESTARTS.ceiling(count));
        self.failures.insert(key.to_shared(), Failures { count, restart_at, has_restarted: false });
    }

    /// Returns the entities that must restart now.
    pub(super) fn due(&mut self, now: Instant) -> Vec<SharedKey> {
        self.failures.retain(|_, it| !it.has_restarted || now < it.restart_at + HEALTHY_AFTER);
        let due = self.failures.iter_mut().filter(|(_, it)| it.restart_at <= now);
        due.filter_map(|(key, it)| (!replace(&mut it.has_restarted, true)).then(|| key.clone()))
            .collect()
    }
}

/// The starts and stops in one shard that are not saved yet.
pub(super) struct Unsaved {
    /// True for a start.
    changes: Mutex<Map<SharedKey, bool>>,
    pub(super) changed: Notify,
}

impl Unsaved {
    pub(super) fn new(seed: Seed) -> Arc<Self> {
        Arc::new(Self { changes: Mutex::new(Map::with_hasher(seed)), changed: Notify::new() })
    }

    pub(super) fn all(&self) -> Vec<(SharedKey, bool)> {
        self.changes.lock().iter().map(|(key, runs)| (key.clone(), *runs)).collect()
    }

    /// Saves the changes, and returns the stopped keys. If this is cancelled, they stay unsaved.
    pub(super) async fn save(
        &self,
        store: &dyn AnyKeyStore,
        shard: u16,
        epoch: u64,
    ) -> Vec<SharedKey> {
        let saved = self.changes.lock().clone();
        let mut changes = KeyChanges { shard, epoch, started: Vec::new(), stopped: Vec::new() };
        for (key, runs) in &saved {
            let list = if *runs { &mut changes.started } else { &mut changes.stopped };
            list.push(key.clone());
        }
        if !saved.is_empty() {
            store.save(&changes).await;
        }
        self.changes.lock().retain(|key, runs| saved.get(key) != Some(runs));
        changes.stopped
    }
}
