//! Transactions that are one request to SQLite.

use std::future::poll_fn;
use std::task::Poll;

use futures_util::FutureExt;
use tokio::runtime::Builder;
use umbel::durable::store::{Commit, Committed, Fence, Place};
use umbel::durable::{Store, StoreError};
use umbel_testkit::until;

use crate::calls::{KIND, after, claim, get, mail, set};
use crate::site::{LONG, Site};

/// Takes the lock of the file, while no task of the test's runtime can run.
fn lock_from_a_thread(site: &Site) {
    let lock = async {
        let other = crate::site::database(&site.url).await;
        other.begin().await.unwrap().rollback().await.unwrap();
    };
    std::thread::scope(|scope| {
        scope.spawn(|| Builder::new_current_thread().enable_all().build().unwrap().block_on(lock));
    });
}

on!(memory, sqlite: a_commit_that_fails_at_any_statement_writes_nothing_and_frees_the_lock);
async fn a_commit_that_fails_at_any_statement_writes_nothing_and_frees_the_lock(site: &Site) {
    let store = site.attached().await;
    let first = set(claim(&store, "a", 0).await.unwrap(), "a", 1, 1);
    store.commit(&first).await.unwrap();
    let held = after(&first);
    let good = set(held, "a", 2, 2);
    let fenced = set(Fence { stamp: 9, ..held }, "a", 2, 2);
    let missing =
        Commit { taken: vec![(Place { shard: held.shard, due: 0, n: 9 }, 9)], ..good.clone() };
    let rejected = Commit { events: first.events, ..good.clone() };
    for (commit, is_fenced) in [(fenced, true), (missing, true), (rejected, false)] {
        let why = store.commit(&commit).await.unwrap_err();
        assert_eq!(matches!(why, StoreError::Fenced { .. }), is_fenced, "{why}");
        lock_from_a_thread(site);
        assert_eq!((get(&store, "a").await, mail(&store).await.len()), (Ok(1), 1));
    }
    assert_eq!(store.commit(&good).await, Ok(Committed::Done));
}

on!(memory, sqlite: a_cancelled_commit_writes_all_or_nothing_and_frees_the_lock);
async fn a_cancelled_commit_writes_all_or_nothing_and_frees_the_lock(site: &Site) {
    let store = site.attached().await;
    let mut held = claim(&store, "a", 0).await.unwrap();
    for round in 1..=18 {
        let commit = set(held, "a", round, round.cast_signed());
        let mut call = store.commit(&commit);
        let mut polls = 0..round % 6;
        poll_fn(|context| match call.poll_unpin(context) {
            Poll::Pending if polls.next().is_some() => Poll::Pending,
            _ => Poll::Ready(()),
        })
        .await;
        drop(call);
        lock_from_a_thread(site);
        store.commit(&commit).await.unwrap();
        assert_eq!((get(&store, "a").await, mail(&store).await.len() as u64), (Ok(round), round));
        held = after(&commit);
    }
}

on!(sqlite: a_commit_on_a_kept_connection_needs_one_poll);
async fn a_commit_on_a_kept_connection_needs_one_poll(site: &Site) {
    let store = site.attached().await;
    // On a slow machine, the connection may have gone back to its pool.
    let is_written = async || {
        let held = claim(&store, "a", 0).await.unwrap();
        let commit = set(held, "a", 1, 1);
        let mut call = store.commit(&commit);
        drop((&mut call).now_or_never());
        lock_from_a_thread(site);
        site.number("SELECT stamp FROM umbel_shard").await == 1
    };
    until(LONG, "a commit is written", is_written).await;
}

on!(sqlite: a_small_commit_writes_one_page_of_states_and_one_of_shards);
async fn a_small_commit_writes_one_page_of_states_and_one_of_shards(site: &Site) {
    const FRAME_BYTES: u64 = 4096 + 24;
    let store = site.attached().await;
    let first = set(claim(&store, "a", 0).await.unwrap(), "a", 1, 1);
    store.commit(&first).await.unwrap();
    let bytes = || site.file("site.db-wal").unwrap().metadata().unwrap().len();
    let before = bytes();
    let Commit { stamp, shards, states, .. } = set(after(&first), "a", 22, 2);
    store.commit(&Commit { kind: KIND, stamp, shards, states, ..Commit::default() }).await.unwrap();
    assert_eq!(bytes() - before, 2 * FRAME_BYTES);
    assert_eq!(store.database().close().await, Ok(()));
    assert!(matches!(store.commit(&first).await, Err(StoreError::Unavailable(_))));
}
