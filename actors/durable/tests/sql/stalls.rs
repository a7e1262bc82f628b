//! Projections that fail on one event, and the skip of that event.

use std::sync::Arc;

use futures_util::future::{BoxFuture, join_all};
use serde_json::Value;
use umbel::database::sqlx::{AnyConnection, AssertSqlSafe, Executor};
use umbel::durable::store::{Sweep, shard_of};
use umbel::durable::{Failure, Page, SqlStore, Store};
use umbel_durable::__private::{Apply, Follower, Skip};

use crate::account::{Account, Bank};
use crate::site::Site;

const TOTALS: &str = "CREATE TABLE total (cents BIGINT NOT NULL); INSERT INTO total VALUES (0)";
const TOTAL: &str = "SELECT cents FROM total";

/// Adds the deposits to the total, and fails on a negative one or on missed events.
async fn add(connection: &mut AnyConnection, page: &Page) -> Result<(), Failure> {
    if page.missed > 0 {
        return Err("events are missing".into());
    }
    for event in &page.events {
        let cents = event.decode::<u64>()?;
        let add = AssertSqlSafe(format!("UPDATE total SET cents = cents + {cents}"));
        connection.execute(add).await?;
    }
    Ok(())
}

struct Add;

impl Apply for Add {
    fn apply<'a>(
        &'a self,
        connection: &'a mut AnyConnection,
        page: &'a Page,
    ) -> BoxFuture<'a, Result<(), Failure>> {
        Box::pin(add(connection, page))
    }
}

/// Runs the projection as an application does, and returns its stored error when it is stalled.
async fn stall(store: &SqlStore) -> String {
    let mut follower = Follower::new(store.clone(), "Account", "total", Arc::new(Add)).unwrap();
    for _ in 0..100 {
        follower.step().await.unwrap();
        if let Some(why) = store.followed(1).await.unwrap().remove(0).error {
            return why;
        }
    }
    panic!("the projection is not stalled");
}

async fn prepare(store: &SqlStore, key: &str, number: u64) -> Option<Skip> {
    let event = format!("{}:{number}", shard_of(key)).parse().unwrap();
    Skip::prepare(store, "Account", "total", event).await.unwrap()
}

on!(sqlite, postgres, pgbouncer: a_failing_page_is_narrowed_to_one_event_and_the_older_ones_are_applied);
async fn a_failing_page_is_narrowed_to_one_event_and_the_older_ones_are_applied(site: &Site) {
    site.execute(TOTALS).await;
    let store = site.open().await;
    let bank = Bank::start(&store).await;
    join_all((0..100).map(async |it| bank.accounts.get(it.to_string()).deposit(1).await)).await;
    // Events of the same millisecond have no order.
    site.execute("UPDATE umbel_event SET at = at - 1000").await;
    for cents in [-1, 1000] {
        bank.accounts.get("culprit").deposit(cents).await.unwrap();
    }
    let number = site.number("SELECT min(number) FROM umbel_event WHERE key = 'culprit'").await;
    let why = stall(&store).await;
    let named = format!("the event {}:{number} of the actor \"culprit\"", shard_of("culprit"));
    assert!(why.contains(&named), "{why}");
    assert_eq!(site.number(TOTAL).await, 100);
}

on!(sqlite, postgres, pgbouncer: only_the_failing_event_is_skipped_once_and_a_record_stays);
async fn only_the_failing_event_is_skipped_once_and_a_record_stays(site: &Site) {
    site.execute(TOTALS).await;
    let store = site.open().await;
    let bank = Bank::start(&store).await;
    store.project::<Account>("total", add).await.unwrap();
    for cents in [1, -1, 10] {
        bank.accounts.get("ada").deposit(cents).await.unwrap();
    }
    assert!(prepare(&store, "ada", 1).await.is_none(), "the projection has not failed");
    stall(&store).await;
    for number in [1, 3] {
        assert!(prepare(&store, "ada", number).await.is_none(), "{number}");
    }
    let first = prepare(&store, "ada", 2).await.unwrap();
    let second = prepare(&store, "ada", 2).await.unwrap();
    assert_eq!(first.key, "ada");
    assert_eq!(first.commit().await, Ok(true));
    assert_eq!(second.commit().await, Ok(false));
    assert_eq!(store.project::<Account>("total", add).await.unwrap().events, 1);
    assert_eq!(site.number(TOTAL).await, 11);

    let records = store.states("$umbel/skipped/Account", None, 10).await.unwrap();
    let [(key, record)] = &records[..] else { panic!("{records:?}") };
    let shard = shard_of("ada").to_string();
    assert_eq!((key.to_string(), record.format), (format!("{shard}:2 total"), 1));
    let mut record: Value = serde_json::from_str(&record.json).unwrap();
    assert!(record["at"].as_i64().unwrap() > 1_700_000_000_000, "{record}");
    record["at"] = Value::from(0);
    let fixture = include_str!("formats/skipped-1.json").replace("SHARD", &shard);
    assert_eq!(record, serde_json::from_str::<Value>(&fixture).unwrap());
}

on!(sqlite: a_follower_that_refuses_missed_events_blames_no_event);
async fn a_follower_that_refuses_missed_events_blames_no_event(site: &Site) {
    site.execute(TOTALS).await;
    let store = site.open().await;
    let bank = Bank::start(&store).await;
    bank.accounts.get("ada").deposit(1).await.unwrap();
    store.sweep(&Sweep { kind: "Account", now: 0, events_before: Some(i64::MAX) }).await.unwrap();
    bank.accounts.get("ada").deposit(10).await.unwrap();
    assert_eq!(stall(&store).await, "a page of events was not applied: events are missing");
    assert!(prepare(&store, "ada", 2).await.is_none());
}
