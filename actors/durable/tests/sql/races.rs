//! Calls that run at the same time.

use std::cell::Cell;
use std::collections::BTreeMap;

use futures_util::future::join_all;
use tokio::join;
use tokio::task::yield_now;
use umbel::database::sqlx::{AssertSqlSafe, Executor};
use umbel::durable::store::{Committed, shard_of};
use umbel::durable::{Cursor, StoreError};

use crate::calls::{KIND, after, claim, get, mail, set};
use crate::site::Site;

on!(model, sqlite, postgres, pgbouncer: a_commit_after_the_claim_of_another_holder_writes_nothing);
async fn a_commit_after_the_claim_of_another_holder_writes_nothing(site: &Site) {
    let (old, new) = (&*site.store().await, &*site.store().await);
    let held = claim(old, "a", 1).await.unwrap();
    claim(new, "a", 2).await.unwrap();
    assert_eq!(
        old.commit(&set(held, "a", 5, 3)).await,
        Err(StoreError::Fenced { shard: held.shard })
    );
    assert_eq!((get(new, "a").await, mail(new).await), (Ok(0), Vec::new()));
}

on!(postgres, pgbouncer: a_commit_during_a_claim_waits_and_is_refused);
async fn a_commit_during_a_claim_waits_and_is_refused(site: &Site) {
    let store = &*site.store().await;
    let commit = set(claim(store, "a", 1).await.unwrap(), "a", 5, 3);
    let (mut claiming, shard) = (site.admin.begin().await.unwrap(), shard_of("a"));
    let sql = format!("SELECT umbel_claim_2('{KIND}', '[{shard}]', 2)");
    claiming.execute(AssertSqlSafe(sql)).await.unwrap();
    let (committed, ()) = join!(store.commit(&commit), async {
        site.until_blocked(1).await;
        claiming.commit().await.unwrap();
    });
    assert_eq!((committed, get(store, "a").await), (Err(StoreError::Fenced { shard }), Ok(0)));
}

on!(postgres, pgbouncer: a_claim_during_a_commit_waits_and_its_first_read_sees_that_commit);
async fn a_claim_during_a_commit_waits_and_its_first_read_sees_that_commit(site: &Site) {
    let (old, new) = (&*site.store().await, &*site.store().await);
    let commit = set(claim(old, "a", 1).await.unwrap(), "a", 5, 2);
    let block = site.block_states().await;
    let takeover = async {
        site.until_blocked(1).await;
        let held = claim(new, "a", 3).await.unwrap();
        (held.version, held.events, get(new, "a").await)
    };
    let (committed, seen, ()) = join!(old.commit(&commit), takeover, async {
        site.until_blocked(2).await;
        block.rollback().await.unwrap();
    });
    assert_eq!((committed, seen), (Ok(Committed::Done), (3, 1, Ok(5))));
}

on!(postgres, pgbouncer: a_commit_that_is_repeated_during_the_first_waits_and_is_recognized);
async fn a_commit_that_is_repeated_during_the_first_waits_and_is_recognized(site: &Site) {
    let store = &*site.store().await;
    let commit = set(claim(store, "a", 1).await.unwrap(), "a", 5, 2);
    let block = site.block_states().await;
    let repeated = async {
        site.until_blocked(1).await;
        store.commit(&commit).await
    };
    let (first, second, ()) = join!(store.commit(&commit), repeated, async {
        site.until_blocked(2).await;
        block.rollback().await.unwrap();
    });
    assert_eq!((first, second), (Ok(Committed::Done), Ok(Committed::Again)));
    assert_eq!(mail(store).await.len(), 1);
}

on!(model, sqlite, postgres, pgbouncer: of_three_copies_of_a_commit_one_is_written);
async fn of_three_copies_of_a_commit_one_is_written(site: &Site) {
    let stores = [site.store().await, site.store().await, site.store().await];
    let mut held = claim(&*stores[0], "a", 0).await.unwrap();
    for round in 1..=20 {
        let commit = set(held, "a", round, round.cast_signed());
        let mut results = join_all(stores.iter().map(|it| it.commit(&commit))).await;
        results.retain(|it| *it != Ok(Committed::Again));
        assert_eq!(results, [Ok(Committed::Done)]);
        held = after(&commit);
    }
    assert_eq!(mail(&*stores[0]).await.len(), 20);
}

on!(model, sqlite, postgres, pgbouncer, unfit_postgres: holders_that_fight_for_a_shard_store_all_that_they_acknowledge);
async fn holders_that_fight_for_a_shard_store_all_that_they_acknowledge(site: &Site) {
    let stores = [site.store().await, site.store().await, site.store().await];
    let (acknowledged, fenced, stamps) = (Cell::new(0), Cell::new(0), Cell::new(0));
    let stamp = || stamps.replace(stamps.get() + 1);
    let fight = async |holder: usize| {
        let store = &*stores[holder];
        while acknowledged.get() < 60 || fenced.get() < 20 {
            let tenure = async {
                let mut held = claim(store, "a", stamp()).await?;
                let first = get(store, "a").await? + 1;
                for value in first..first + 3 {
                    let commit = set(held, "a", value, stamp());
                    store.commit(&commit).await?;
                    acknowledged.set(acknowledged.get() + 1);
                    held = after(&commit);
                    yield_now().await;
                }
                Ok(())
            };
            match tenure.await {
                Err(StoreError::Fenced { .. }) => fenced.set(fenced.get() + 1),
                // A stricter isolation level refuses a call that has waited for another one.
                Ok(()) | Err(StoreError::Unavailable(_)) => {}
                Err(why) => panic!("{why}"),
            }
            // Holders that claim in step would refuse each other for ever.
            for _ in 0..stamp() % 7 {
                drop(get(store, "a").await);
            }
        }
    };
    join_all((0..stores.len()).map(fight)).await;
    assert_eq!(get(&*stores[0], "a").await, Ok(acknowledged.get()));
    assert_eq!(mail(&*stores[0]).await.len() as u64, acknowledged.get());
}

on!(model, sqlite, postgres, pgbouncer: a_cursor_beside_four_writers_gives_each_event_once_and_in_order);
async fn a_cursor_beside_four_writers_gives_each_event_once_and_in_order(site: &Site) {
    const EVENTS: u64 = 50;
    let keys = BTreeMap::from_iter((0..100).map(|it| it.to_string()).map(|it| (shard_of(&it), it)));
    let writers = keys.values().take(4).map(async |key| {
        let store = &*site.store().await;
        let mut held = claim(store, key, 0).await.unwrap();
        for value in 1..=EVENTS {
            let commit = set(held, key, value, value.cast_signed());
            assert_eq!(store.commit(&commit).await, Ok(Committed::Done));
            held = after(&commit);
            yield_now().await;
        }
    });
    let reader = async {
        let (store, mut cursor, mut last) =
            (site.store().await, Cursor::default(), BTreeMap::new());
        while last.values().sum::<u64>() < 4 * EVENTS {
            let page = cursor.read(&*store, KIND).await.unwrap();
            assert_eq!(page.missed, 0);
            for event in page.events {
                let value: u64 = event.decode().unwrap();
                assert_eq!(last.insert(event.key, value).unwrap_or(0), value - 1);
            }
            cursor = page.next;
            yield_now().await;
        }
    };
    join!(join_all(writers), reader);
}
