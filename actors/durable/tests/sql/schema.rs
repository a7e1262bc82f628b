//! The column `meta`, and the tables of later releases.

use std::sync::Arc;

use serde_json::{Value, json};
use umbel::database::sqlx::{Executor, Row};
use umbel::durable::store::{Committed, Mail, Posted};
use umbel::durable::{Durables, OpenStoreError, SqlStore, Store};
use umbel_actors::{System, TraceContext, Traces};

use crate::account::{Account, Bank, MAIL};
use crate::calls::{KIND, PARENT, all_mail, claim, mail, plain, set, trace};
use crate::queues::{SHARE, near, post, reading, rows};
use crate::site::{Site, database};

const LATER: &str = "ALTER TABLE umbel_mail ADD COLUMN priority INTEGER;
    ALTER TABLE umbel_state ADD COLUMN shape TEXT; CREATE TABLE umbel_later (name TEXT);
    INSERT INTO umbel_migrations (module, version, name, checksum) VALUES ('umbel-durable-later', 1, 'later', '')";

struct Fixed;

impl Traces for Fixed {
    fn current(&self) -> Option<TraceContext> {
        Some(trace())
    }

    fn go_on(&self, _: &tracing::Span, _: &TraceContext) {}
}

fn traced(id: i64) -> Mail {
    let mut mail = plain(id, &near(1)[0], "7");
    mail.meta.trace = Some(Arc::new(trace()));
    mail.meta.is_buffered = true;
    mail
}

fn postponed(id: i64) -> Mail {
    let mut mail = Mail { due: 50, ..plain(id, &near(1)[0], "7") };
    mail.meta.is_postponed = true;
    mail
}

async fn metas(store: &SqlStore) -> Vec<Value> {
    let query = "SELECT coalesce(CAST(meta AS TEXT), 'null') FROM umbel_mail ORDER BY n";
    let rows = store.database().pool().fetch_all(query).await.unwrap();
    rows.iter().map(|row| serde_json::from_str(row.get(0)).unwrap()).collect()
}

async fn set_crashes(store: &SqlStore, id: i64, crashes: u8) {
    let place = mail(store).await.iter().find(|it| it.mail.id == id).unwrap().place();
    store.set_crashes(KIND, &[(place, id, crashes)]).await.unwrap();
}

/// Returns the ids of the mail that may run in strict order.
pub(crate) async fn runnable(store: &SqlStore) -> Vec<i64> {
    let heads = store.read_queues(&reading(), SHARE).await.unwrap();
    rows(&heads).map(|it| it.mail.id).collect()
}

on!(sqlite, postgres, pgbouncer: a_later_compatible_schema_serves_running_and_new_stores);
async fn a_later_compatible_schema_serves_running_and_new_stores(site: &Site) {
    let bank = Bank::start(&site.open().await).await;
    let deposit = async |bank: &Bank| {
        bank.accounts.get("ada").deposit(5).tell().await.unwrap();
        site.until(MAIL, 0).await;
        bank.accounts.get("ada").balance().await.unwrap()
    };
    assert_eq!(deposit(&bank).await, 5);
    for statement in LATER.split(';') {
        site.execute(statement).await;
    }
    assert_eq!(deposit(&bank).await, 10);
    post(&site.open().await, [traced(1)]).await;
}

on!(sqlite, postgres, pgbouncer: a_schema_that_needs_a_later_release_is_refused_with_its_number);
async fn a_schema_that_needs_a_later_release_is_refused_with_its_number(site: &Site) {
    site.open().await;
    let open = async |oldest: &str| {
        site.execute("DROP VIEW umbel_schema").await;
        site.execute(&format!("CREATE VIEW umbel_schema AS SELECT '{oldest}' AS oldest_release"))
            .await;
        SqlStore::new(database(&site.url).await).await
    };
    open(env!("CARGO_PKG_VERSION")).await.unwrap();
    let later =
        concat!(env!("CARGO_PKG_VERSION_MAJOR"), ".", env!("CARGO_PKG_VERSION_MINOR"), ".1000");
    let why = open(later).await.unwrap_err();
    assert!(matches!(&why, OpenStoreError::NeedsRelease(it) if it == later), "{why}");
    assert!(why.to_string().contains(&format!("need Umbel {later} or later")), "{why}");
}

on!(sqlite, postgres, pgbouncer: a_commit_writes_each_fact_with_its_name);
async fn a_commit_writes_each_fact_with_its_name(site: &Site) {
    let store = site.open().await;
    let key = &near(1)[0];
    let mut commit = set(claim(&store, key, 0).await.unwrap(), key, 1, 1);
    commit.mail.extend([traced(2), postponed(3)].map(|mail| Posted { kind: KIND, mail }));
    assert_eq!(store.commit(&commit).await, Ok(Committed::Done));
    assert_eq!(store.commit(&commit).await, Ok(Committed::Again));
    assert!(mail(&store).await.iter().map(|it| &it.mail).eq(commit.mail.iter().map(|it| &it.mail)));
    let traced = json!({"traceparent": PARENT, "tracestate": "a=1", "buffered": true});
    let expected = [Value::Null, traced, json!({"postponed": true})];
    assert_eq!(metas(&store).await, expected);

    for id in [1, 3] {
        set_crashes(&store, id, 2).await;
    }
    assert_eq!(metas(&store).await[2], json!({"postponed": true, "crashes": 2}));
    for id in [1, 3] {
        set_crashes(&store, id, 0).await;
    }
    assert_eq!(metas(&store).await, expected);
}

on!(sqlite, postgres, pgbouncer: a_tell_in_a_transaction_has_its_trace_beside_its_message);
async fn a_tell_in_a_transaction_has_its_trace_beside_its_message(site: &Site) {
    let store = site.open().await;
    store.set_traces(&(Arc::new(Fixed) as _));
    let durables = Durables::start(&System::new("bank"), store.clone()).await.unwrap();
    let accounts = durables.actors::<Account>();
    let mut transaction = store.database().begin().await.unwrap();
    store.tell_in(&mut transaction, accounts.get("ada").deposit(5)).await.unwrap();
    transaction.commit().await.unwrap();
    let stored = store.mail(&all_mail("Account")).await.unwrap().remove(0).mail;
    assert_eq!(&*stored.message, r#"{"deposit":{"cents":5}}"#);
    assert_eq!(stored.meta.trace, Some(Arc::new(trace())));
}

on!(sqlite, postgres: an_inspection_shows_the_crashes_of_a_message);
async fn an_inspection_shows_the_crashes_of_a_message(site: &Site) {
    let bank = Bank::start(&site.open().await).await;
    bank.accounts.get("ada").subscribe().await.unwrap();
    site.execute(r#"UPDATE umbel_mail SET meta = '{"crashes":2}' WHERE name = 'gift'"#).await;
    let mail = bank.accounts.inspect("ada").await.unwrap().mail;
    let mut crashes = Vec::from_iter(mail.iter().map(|it| (it.name.as_deref(), it.crashes)));
    crashes.sort_unstable();
    assert_eq!(crashes, [(Some("gift"), 2), (Some("interest"), 0)]);
}

on!(sqlite, postgres: only_meta_postpones_mail_and_a_wrong_one_stops_no_read);
async fn only_meta_postpones_mail_and_a_wrong_one_stops_no_read(site: &Site) {
    let store = site.open().await;
    post(&store, [traced(1), postponed(2)]).await;
    assert_eq!(runnable(&store).await, [2]);
    site.execute(
        r#"UPDATE umbel_mail SET error = 'postponed for 1s', meta = '{"crashes": "many"}'"#,
    )
    .await;
    assert_eq!(runnable(&store).await, [1, 2]);
}
