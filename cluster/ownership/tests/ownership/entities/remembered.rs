//! Entities that a store of keys keeps running.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use parking_lot::Mutex;
use tokio::time::{Instant, sleep};
use umbel_actors::AskError;
use umbel_ownership::{EntityOptions, KeyChanges, KeyStore, KeyStoreError};

use super::wallet::{Bank, Order, alone, held_by};
use crate::actors::{List, Note, add};
use crate::cluster::{Cluster, SECOND, until};

/// The keys with their shards, and whether the store is down.
#[derive(Clone, Default)]
struct Keys(Arc<Mutex<BTreeSet<(u16, u64)>>>, Arc<AtomicBool>);

impl Keys {
    fn check(&self) -> Result<(), KeyStoreError> {
        if self.1.load(Ordering::Relaxed) { Err("the store is down".into()) } else { Ok(()) }
    }
}

impl KeyStore<u64> for Keys {
    async fn load(&self, shard: u16) -> Result<Vec<u64>, KeyStoreError> {
        self.check()?;
        Ok(self.0.lock().range((shard, 0)..(shard + 1, 0)).map(|(_, key)| *key).collect())
    }

    async fn save(&self, changes: &KeyChanges<u64>) -> Result<(), KeyStoreError> {
        self.check()?;
        let mut keys = self.0.lock();
        keys.extend(changes.started.iter().map(|key| (changes.shard, *key)));
        keys.retain(|(_, key)| !changes.stopped.contains(key));
        Ok(())
    }
}

#[tokio::test(start_paused = true)]
async fn a_remembered_entity_restarts_after_failures_with_a_growing_delay() {
    let bank = Bank::default();
    let (_a, wallets) = alone(bank.options().remember(Keys::default())).await;
    wallets.ask(1, Order::Read).await.unwrap();
    bank.set_down(true);
    wallets.tell(1, Order::Fail).await.unwrap();
    sleep(60 * SECOND).await;
    let starts = bank.events(1).len();
    assert!((5..10).contains(&starts), "{starts}");
    bank.set_down(false);
    sleep(100 * SECOND).await;
    assert_eq!(bank.events(1).len(), starts + 1);
}

#[tokio::test(start_paused = true)]
async fn a_key_is_remembered_only_after_a_start_has_succeeded() {
    let (bank, keys) = (Bank::default(), Keys::default());
    keys.0.lock().insert((0, 1));
    bank.set_down(true);
    let (_a, wallets) = alone(bank.options().remember(keys.clone())).await;
    assert!(wallets.ask(3, Order::Read).await.unwrap_err().was_not_handled());
    sleep(10 * SECOND).await;
    assert_eq!(*keys.0.lock(), [(0, 1)].into());
    assert!(bank.events(1).len() > 1 && bank.events(3).len() == 1);
    bank.set_down(false);
    wallets.ask(3, Order::Read).await.unwrap();
    until(async || keys.0.lock().contains(&(0, 3))).await;
}

#[tokio::test(start_paused = true)]
async fn while_the_store_is_down_entities_go_on_and_their_unsaved_keys_move_along() {
    let (_cluster, [a, b, _c]) = Cluster::of_three().await;
    let (bank, keys) = (Bank::default(), Keys::default());
    let wallets = held_by(&b, &a, || bank.options().remember(keys.clone())).await;
    wallets.tell(1, Order::Add(1, 0)).await.unwrap();
    wallets.tell(3, Order::Add(3, 0)).await.unwrap();
    until(async || keys.0.lock().len() == 2).await;
    keys.1.store(true, Ordering::Relaxed);
    wallets.tell(3, Order::Stop).await.unwrap();
    wallets.tell(5, Order::Add(5, 0)).await.unwrap();
    sleep(30 * SECOND).await;
    assert_eq!(wallets.ask(1, Order::Read).await, Ok(vec![1]));
    assert!(b.node.leave(30 * SECOND).await.is_clean());
    keys.1.store(false, Ordering::Relaxed);
    until(async || *keys.0.lock() == [(0, 1), (0, 5)].into()).await;
    let last = |key| bank.events(key).pop().unwrap();
    assert_eq!([1, 3, 5].map(last), ["start on a", "Stopped on b", "start on a"]);
}

#[tokio::test(start_paused = true)]
async fn a_key_that_the_store_lists_under_another_shard_does_not_start_there() {
    let (bank, keys) = (Bank::default(), Keys::default());
    keys.0.lock().extend((0..4).map(|shard| (shard, 1)));
    let _wallets = alone(bank.options().shards(4).remember(keys)).await;
    sleep(10 * SECOND).await;
    assert_eq!(bank.events(1), ["start on a"]);
}

#[tokio::test(start_paused = true)]
async fn at_the_maximum_a_new_key_is_refused_and_no_remembered_entity_is_evicted() {
    let options = Bank::default().options().entities_max(1).remember(Keys::default());
    let (_a, wallets) = alone(options).await;
    wallets.ask(1, |reply| Order::Write(1, reply)).await.unwrap();
    sleep(SECOND).await;
    assert_eq!(wallets.ask(3, Order::Read).await, Err(AskError::NoSuchActor));
    assert_eq!(wallets.ask(1, Order::Read).await, Ok(vec![1]));
}

#[tokio::test(start_paused = true)]
async fn remembered_entities_start_on_the_next_holder_at_a_bounded_rate() {
    let (_cluster, [a, b, _c]) = Cluster::of_three().await;
    let (keys, starts) = (Keys::default(), Arc::new(AtomicUsize::new(0)));
    let options = || EntityOptions::<List>::new().shards(4).remember(keys.clone());
    let lists = b.owned.entities_with("lists", options()).await.unwrap();
    for key in 0..=5000 {
        lists.tell(key, add(1)).await.unwrap();
    }
    until(async || keys.0.lock().len() == 5001).await;
    lists.tell(0, Note::Stop).await.unwrap();
    until(async || keys.0.lock().len() == 5000).await;
    let counted = starts.clone();
    let options = options().prepare(move |_| {
        counted.fetch_add(1, Ordering::Relaxed);
    });
    a.owned.entities_with("lists", options).await.unwrap();
    b.crash().await;
    until(async || starts.load(Ordering::Relaxed) > 0).await;
    let since = Instant::now();
    until(async || starts.load(Ordering::Relaxed) == 5000).await;
    assert!((450..700).contains(&since.elapsed().as_millis()), "{:?}", since.elapsed());
}
