//! The record of the entities that must run, also on the next holder of their shard.

use std::error::Error;
use std::hash::Hash;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};
use umbel_actors::supervision::__private::contained;

use super::shard::{Map, Seed};

/// Time after which a store that does not answer, or keeps failing, fails its shard.
const STORE_TIMEOUT: Duration = Duration::from_secs(10);

const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// An error of a [`KeyStore`].
pub type KeyStoreError = Box<dyn Error + Send + Sync>;

/// A durable set of keys for each shard that all nodes reach, such as a table of a database.
///
/// Changes are saved in batches, some 100 ms after they happen, so a crash can lose the last ones. A
/// failed call is repeated for 10 s. Then the shard starts anew on another node.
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

/// A [`KeyStore`] of any type, with retries.
pub(super) trait AnyKeyStore<K>: Send + Sync {
    fn load(&self, shard: u16) -> BoxFuture<'_, Result<Vec<K>, String>>;
    fn save<'a>(&'a self, changes: &'a KeyChanges<K>) -> BoxFuture<'a, Result<(), String>>;
}

impl<K: Send + Sync + 'static, S: KeyStore<K>> AnyKeyStore<K> for S {
    fn load(&self, shard: u16) -> BoxFuture<'_, Result<Vec<K>, String>> {
        Box::pin(repeated(move || KeyStore::load(self, shard)))
    }

    fn save<'a>(&'a self, changes: &'a KeyChanges<K>) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(repeated(move || KeyStore::save(self, changes)))
    }
}

async fn repeated<T, F: Future<Output = Result<T, KeyStoreError>>>(
    call: impl Fn() -> F,
) -> Result<T, String> {
    let mut last = "it does not answer".to_owned();
    let attempts = async {
        loop {
            last = match AssertUnwindSafe(async { call().await }).catch_unwind().await {
                Ok(Ok(value)) => return value,
                Ok(Err(why)) => why.to_string(),
                Err(panic) => contained::panic_text(panic),
            };
            sleep(RETRY_INTERVAL).await;
        }
    };
    timeout(STORE_TIMEOUT, attempts).await.map_err(|_| format!("the store of keys failed: {last}"))
}

/// The starts and stops in one shard that are not saved yet.
pub(super) struct Unsaved<K> {
    /// True for a start.
    changes: Mutex<Map<K, bool>>,
    pub(super) changed: Notify,
}

impl<K: Clone + Eq + Hash> Unsaved<K> {
    pub(super) fn new(seed: Seed) -> Arc<Self> {
        Arc::new(Self { changes: Mutex::new(Map::with_hasher(seed)), changed: Notify::new() })
    }

    pub(super) fn record(&self, key: &K, runs: bool) {
        self.changes.lock().insert(key.clone(), runs);
        self.changed.notify_one();
    }

    pub(super) fn contains(&self, key: &K) -> bool {
        self.changes.lock().contains_key(key)
    }

    /// Saves the changes, and returns the stopped keys. If this is cancelled, they stay unsaved.
    pub(super) async fn save(
        &self,
        store: &dyn AnyKeyStore<K>,
        shard: u16,
        epoch: u64,
    ) -> Result<Vec<K>, String> {
        let saved = self.changes.lock().clone();
        let mut changes = KeyChanges { shard, epoch, started: Vec::new(), stopped: Vec::new() };
        for (key, runs) in &saved {
            let list = if *runs { &mut changes.started } else { &mut changes.stopped };
            list.push(key.clone());
        }
        if !saved.is_empty() {
            store.save(&changes).await?;
        }
        self.changes.lock().retain(|key, runs| saved.get(key) != Some(runs));
        Ok(changes.stopped)
    }
}
