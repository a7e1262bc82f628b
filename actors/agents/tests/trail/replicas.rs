//! The writers of a shared trail, whose store loses records. The clock is paused.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use tokio::time::sleep;
use umbel::System;
use umbel::agents::BoxFuture;
use umbel_agents::trail::__private::{SharedSegments, SharedTrail, open_shared};
use umbel_agents::trail::{Entry, Trail, TrailError, TrailOptions};
use umbel_testkit::agents::has;
use umbel_testkit::log::Warnings;

/// Time in which each writer compares its checkpoint with the store.
const A_ROUND: Duration = Duration::from_secs(32);

type Stored<'a, T> = BoxFuture<'a, Result<T, TrailError>>;

#[derive(Default)]
struct Store {
    segments: Mutex<BTreeMap<u64, String>>,
    key: Mutex<Option<String>>,
    requests: AtomicUsize,
}

impl Store {
    fn segments(&self) -> MutexGuard<'_, BTreeMap<u64, String>> {
        self.segments.lock().unwrap()
    }

    fn cut(&self, from: u64) {
        self.segments().retain(|start, _| *start < from);
        self.key.lock().unwrap().take_if(|_| from == 0);
    }

    fn answer<T: Send + 'static>(&self, answer: T) -> Stored<'_, T> {
        self.requests.fetch_add(1, Ordering::SeqCst);
        Box::pin(async { Ok(answer) })
    }
}

impl SharedSegments for Store {
    fn insert(&self, count: u64, text: String) -> Stored<'_, bool> {
        let mut segments = self.segments();
        let is_free = !segments.contains_key(&count);
        segments.entry(count).or_insert(text);
        self.answer(is_free)
    }

    fn page(&self, from: u64) -> Stored<'_, Vec<(u64, String)>> {
        self.answer(self.segments().range(from..).map(|it| (*it.0, it.1.clone())).collect())
    }

    fn at(&self, count: u64) -> Stored<'_, Option<(u64, String)>> {
        self.answer(self.segments().range(..=count).next_back().map(|it| (*it.0, it.1.clone())))
    }

    fn remove_before(&self, count: u64) -> Stored<'_, ()> {
        self.segments().retain(|start, _| *start >= count);
        self.answer(())
    }

    fn key(&self) -> Stored<'_, Option<String>> {
        self.answer(self.key.lock().unwrap().clone())
    }

    fn set_key(&self, sealed: String) -> Stored<'_, ()> {
        *self.key.lock().unwrap() = Some(sealed);
        self.answer(())
    }
}

async fn open_with(store: &Arc<Store>, secret: &str) -> Result<Trail, TrailError> {
    let shared =
        SharedTrail { name: "shop".into(), segments: store.clone(), secrets: vec![secret.into()] };
    open_shared(&System::new("shop"), shared, TrailOptions::default()).await
}

async fn open(store: &Arc<Store>) -> Trail {
    open_with(store, "secret").await.unwrap()
}

async fn write(trail: &Trail, resource: &str, batches: usize) {
    for _ in 0..batches {
        trail.append(Entry::new("note", resource, "done")).unwrap();
        trail.sync().await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn idle_writers_report_a_cut_once_and_no_later_one_verifies_the_trail() {
    // A new writer may write over the cut first: not at all, up to its former end, or beyond.
    for (from, written_over) in [(3, 0), (3, 1), (3, 3), (3, 9), (0, 0), (0, 1), (0, 9)] {
        let (store, log) = (Arc::default(), Warnings::record());
        let writers = [open(&store).await, open(&store).await];
        write(&writers[0], "removed", 5).await;
        sleep(A_ROUND).await;
        store.cut(from);
        if written_over > 0 {
            let other = open(&store).await;
            write(&other, "other", written_over).await;
            other.close().await;
        }
        sleep(3 * A_ROUND).await;
        for writer in &writers {
            assert!(writer.status().anchor_error.is_some(), "{from}, {written_over}");
            writer.close().await;
        }
        assert_eq!(log.text().matches("has lost records").count(), 2, "{}", log.text());
        let losses = store.segments().values().filter(|it| it.contains("\"loss\"")).count();
        assert!((1..=2).contains(&losses), "{from}, {written_over}: {losses}");
        open(&store).await.verify().await.unwrap_err();
    }
}

#[tokio::test(start_paused = true)]
async fn a_write_after_a_cut_succeeds_and_reports_it() {
    let store = Arc::default();
    let trail = open(&store).await;
    write(&trail, "removed", 5).await;
    store.cut(3);
    write(&trail, "later", 1).await;
    let missing = TrailError::Missing { from: 4, to: 6 };
    assert_eq!(trail.status().anchor_error, Some(missing.clone()));
    assert_eq!(trail.anchor().await, Err(missing.clone()));
    assert_eq!(open(&store).await.verify().await, Err(missing));
}

#[tokio::test(start_paused = true)]
async fn a_removed_trail_that_a_writer_with_another_key_has_replaced_does_not_open() {
    let store = Arc::default();
    let trail = open(&store).await;
    write(&trail, "removed", 5).await;
    store.cut(0);
    open_with(&store, "other").await.unwrap().close().await;
    trail.anchor().await.unwrap_err();
    has(open_with(&store, "other").await.err().unwrap(), "does not match the key");
}

#[tokio::test(start_paused = true)]
async fn an_idle_writer_asks_little_and_takes_pruning_for_no_loss() {
    let store = Arc::<Store>::default();
    let (idle, busy) = (open(&store).await, open(&store).await);
    for keeps_writing in [false, true] {
        write(&busy, "old", 3).await;
        busy.prune(Duration::ZERO).await.unwrap();
        write(&idle, "new", keeps_writing.into()).await;
        sleep(2 * A_ROUND).await;
        for trail in [&idle, &busy] {
            assert_eq!(trail.status().anchor_error, None);
            assert!(trail.verify().await.unwrap().pruned > 0);
        }
    }
    busy.close().await;
    store.requests.store(0, Ordering::SeqCst);
    sleep(Duration::from_secs(600)).await;
    assert!(store.requests.load(Ordering::SeqCst) <= 20);
}
