//! The reads that have statements of their own: the polls of idle kinds, and the check of one stamp.

use futures_util::FutureExt;
use futures_util::future::join_all;
use umbel::durable::Store;
use umbel::durable::store::{ALL_KEYS, Commit, Heads, Mail, NEVER, Posted, Read};

use crate::calls::{KIND, plain};
use crate::queues::{SHARE, near, reading};
use crate::site::Site;

/// Gives each of some kinds another sort of mail. Returns their polls, and the results of ordinary reads.
async fn kinds(store: &dyn Store) -> (Vec<Read>, Vec<Heads>) {
    store.pause("paused", ALL_KEYS).await.unwrap();
    let (mut reads, mut expected) = (Vec::new(), Vec::new());
    for (kind, due) in [
        ("first", 0),
        ("paused", 200),
        ("plain", 0),
        ("due", 100),
        ("it's $1", 101),
        ("dead", NEVER),
    ] {
        store.join_polls();
        store.claim(kind, &[0, 5], due).await.unwrap();
        let mail = vec![Posted { kind, mail: Mail { due, ..plain(0, &near(1)[0], "0") } }];
        store.commit(&Commit { kind, mail, ..Commit::default() }).await.unwrap();
        let read = Read { kind, stamps: vec![0, 1, 5], mail: vec![5, 0], ..reading() };
        expected.push(store.read_queues(&read, SHARE).await.unwrap());
        reads.push(read);
    }
    (reads, expected)
}

async fn poll_all(store: &dyn Store, reads: &[Read]) -> Vec<Heads> {
    let results = join_all(reads.iter().map(|it| store.poll(it, SHARE))).await;
    results.into_iter().map(Result::unwrap).collect()
}

on!(model, sqlite, postgres, pgbouncer: simultaneous_polls_equal_reads_also_beside_a_stalled_poll);
async fn simultaneous_polls_equal_reads_also_beside_a_stalled_poll(site: &Site) {
    let store = &*site.store().await;
    let (reads, expected) = kinds(store).await;
    assert_eq!(poll_all(store, &reads).await, expected);
    let mut stalled = store.poll(&reads[0], SHARE);
    drop((&mut stalled).now_or_never());
    assert_eq!(poll_all(store, &reads).await, expected);
    drop(stalled);
    assert_eq!(poll_all(store, &reads).await, expected);
}

on!(postgres: idle_kinds_that_poll_together_make_no_reads_of_their_own);
async fn idle_kinds_that_poll_together_make_no_reads_of_their_own(site: &Site) {
    let store = site.open().await;
    assert_eq!(store.join_polls().unwrap(), store.join_polls().unwrap());
    site.execute("DROP FUNCTION umbel_read_2").await;
    let reads = ["a", "b", "c"].map(|kind| Read { kind, ..reading() });
    // On a slow machine, a poll may give up its wait and read by itself.
    loop {
        let results = join_all(reads.iter().map(|it| store.poll(it, SHARE))).await;
        results[0].as_ref().expect("the first poll waits for no other");
        if results[2].is_ok() {
            break;
        }
    }
}

on!(model, sqlite, postgres, pgbouncer: a_read_of_one_stamp_shows_the_last_claim_of_its_shard);
async fn a_read_of_one_stamp_shows_the_last_claim_of_its_shard(site: &Site) {
    let store = site.store().await;
    store.claim("other", &[5], 1).await.unwrap();
    store.claim(KIND, &[4], 2).await.unwrap();
    let read = Read { kind: KIND, stamps: vec![5], ..Read::default() };
    for stamp in [None, Some(i64::MIN), Some(3)] {
        if let Some(stamp) = stamp {
            store.claim(KIND, &[5], stamp).await.unwrap();
        }
        let heads = store.read_queues(&read, SHARE).await.unwrap();
        assert_eq!(heads.snapshot.stamps, [stamp]);
    }
}
