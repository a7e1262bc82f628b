//! A schema that grows: tables of later releases, and the column `meta` beside nodes of release 0.1.1.

use std::sync::Arc;

use serde_json::{Value, json};
use umbel::database::sqlx::{Executor, Row};
use umbel::durable::store::{Commit, Committed, Mail, Posted};
use umbel::durable::{Durables, OpenStoreError, SqlStore, Store};
use umbel_actors::{System, TraceContext, Traces};
use umbel_durable::__private::Meta;
use umbel_testkit::postgres::Server;
use umbel_testkit::until;

use crate::account::{Account, Bank, MAIL};
use crate::calls::{KIND, claim, mail, plain, set};
use crate::locks::hold;
use crate::queues::{SHARE, near, post, reading, rows};
use crate::site::{LONG, Site, database};

const TRACED: &str = include_str!("../../../tests/durable/traced-1.json");
const PARENT: &str = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
const POSTPONED: &str = "postponed for 1s";
const CRASHED: &str = "postponed for 1s\nturns that have begun and not ended: 2";

/// Leaves the tables of 0.1.1, as the restore of its backup does.
const REMOVE: &str = "DELETE FROM umbel_migrations WHERE module = 'umbel-durable-schema';
    DROP VIEW umbel_schema; ALTER TABLE umbel_mail DROP COLUMN meta";

const LATER: &str = "ALTER TABLE umbel_mail ADD COLUMN priority INTEGER;
    ALTER TABLE umbel_state ADD COLUMN shape TEXT; CREATE TABLE umbel_later (name TEXT);
    INSERT INTO umbel_migrations (module, version, name, checksum) VALUES ('umbel-durable-schema', 999, 'later', '')";

struct Fixed;

impl Traces for Fixed {
    fn current(&self) -> Option<TraceContext> {
        PARENT.parse().ok()
    }

    fn go_on(&self, _: &tracing::Span, _: &TraceContext) {}
}

fn traced(id: i64) -> Mail {
    plain(id, &near(1)[0], &serde_json::from_str::<String>(TRACED).unwrap())
}

fn postponed(id: i64) -> Mail {
    Mail { due: 50, error: Some(POSTPONED.into()), ..plain(id, &near(1)[0], "7") }
}

async fn metas(store: &SqlStore) -> Vec<Value> {
    let query = "SELECT coalesce(CAST(meta AS TEXT), 'null') FROM umbel_mail ORDER BY n";
    let rows = store.database().pool().fetch_all(query).await.unwrap();
    rows.iter().map(|row| serde_json::from_str(row.get(0)).unwrap()).collect()
}

async fn set_error(store: &SqlStore, id: i64, error: &str) {
    let place = mail(store).await.iter().find(|it| it.mail.id == id).unwrap().place();
    store.queues().unwrap().set_errors(KIND, &[(place, id, Some(error.into()))]).await.unwrap();
}

/// Returns the mail that may run in strict order.
async fn runnable(store: &SqlStore) -> Vec<Mail> {
    let heads = store.queues().unwrap().read_queues(&reading(), SHARE).await.unwrap();
    rows(&heads).map(|it| it.mail.clone()).collect()
}

async fn until_it_writes_meta(store: &SqlStore) {
    let mail = vec![Posted { kind: KIND, mail: postponed(9) }];
    let commit = Commit { kind: KIND, mail, ..Commit::default() };
    let query = "SELECT 1 FROM umbel_mail WHERE id = 9 AND meta IS NOT NULL";
    let writes = async || {
        store.commit(&commit).await.is_ok()
            && store.database().pool().fetch_all(query).await.is_ok_and(|it| !it.is_empty())
    };
    until(LONG, "the store writes `meta`", writes).await;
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
    until_it_writes_meta(&site.open().await).await;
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

on!(sqlite, postgres, pgbouncer: a_commit_writes_each_fact_with_its_name_and_as_its_mark);
async fn a_commit_writes_each_fact_with_its_name_and_as_its_mark(site: &Site) {
    let store = site.open().await;
    let key = &near(1)[0];
    let mut commit = set(claim(&store, key, 0).await.unwrap(), key, 1, 1);
    commit.mail.extend([traced(2), postponed(3)].map(|mail| Posted { kind: KIND, mail }));
    assert_eq!(store.commit(&commit).await, Ok(Committed::Done));
    assert_eq!(store.commit(&commit).await, Ok(Committed::Again));
    assert!(mail(&store).await.iter().map(|it| &it.mail).eq(commit.mail.iter().map(|it| &it.mail)));
    let trace = json!({"traceparent": PARENT, "tracestate": "a=1", "buffered": true});
    let expected = [Value::Null, trace, json!({"postponed": true})];
    assert_eq!(metas(&store).await, expected);

    set_error(&store, 3, CRASHED).await;
    assert_eq!(metas(&store).await[2], json!({"postponed": true, "crashes": 2}));
    set_error(&store, 3, POSTPONED).await;
    set_error(&store, 1, "another").await;
    assert_eq!(metas(&store).await, expected);
}

on!(sqlite, postgres, pgbouncer: the_first_tell_in_a_transaction_after_a_restore_is_stored_with_its_trace);
async fn the_first_tell_in_a_transaction_after_a_restore_is_stored_with_its_trace(site: &Site) {
    let store = site.open().await;
    store.set_traces(&(Arc::new(Fixed) as _));
    let durables = Durables::start(&System::new("bank"), store.clone()).await.unwrap();
    site.execute(REMOVE).await;
    let accounts = durables.actors::<Account>();
    let mut transaction = store.database().begin().await.unwrap();
    store.tell_in(&mut transaction, accounts.get("ada").deposit(5)).await.unwrap();
    transaction.commit().await.unwrap();
    let query = "SELECT CAST(message AS TEXT) FROM umbel_mail";
    let rows = store.database().pool().fetch_all(query).await.unwrap();
    assert_eq!(Meta::of(rows[0].get(0), None).trace, Fixed.current());
}

on!(sqlite, postgres: the_marks_win_after_an_older_node_has_written_a_row);
async fn the_marks_win_after_an_older_node_has_written_a_row(site: &Site) {
    let store = site.open().await;
    post(&store, [traced(1), postponed(2)]).await;
    site.execute(&format!("UPDATE umbel_mail SET error = '{CRASHED}' WHERE id = 2")).await;
    assert_eq!(runnable(&store).await, [Mail { error: Some(CRASHED.into()), ..postponed(2) }]);
    site.execute(
        "UPDATE umbel_mail SET error = NULL; UPDATE umbel_mail SET meta = NULL WHERE id = 1",
    )
    .await;
    assert_eq!(runnable(&store).await, [traced(1), Mail { error: None, ..postponed(2) }]);
}

on!(sqlite, postgres: a_running_store_adds_the_column_again_after_a_restore);
async fn a_running_store_adds_the_column_again_after_a_restore(site: &Site) {
    let store = site.open().await;
    post(&store, [traced(1)]).await;
    site.execute(REMOVE).await;
    until_it_writes_meta(&store).await;
}

on!(postgres: a_long_reader_delays_only_the_column_and_no_row_is_rewritten);
async fn a_long_reader_delays_only_the_column_and_no_row_is_rewritten(site: &Site) {
    site.open().await;
    site.execute(REMOVE).await;
    let file = "SELECT pg_relation_filenode('umbel_mail')::bigint";
    let before = site.number(file).await;
    let reader = hold(site, MAIL).await;
    let store = site.open().await;
    post(&store, [traced(1), postponed(2)]).await;
    assert_eq!(runnable(&store).await, [postponed(2)]);
    reader.rollback().await.unwrap();
    until_it_writes_meta(&store).await;
    assert_eq!(site.number(file).await, before);
}

/// A role that may not call the new functions sends the statements of 0.1.1, and so stands for such a node.
#[tokio::test]
async fn a_limited_role_shares_its_mail_before_and_after_the_owner_has_added_the_column() {
    let Some(server) = Server::start() else { return };
    let url = server.url("postgres").to_string();
    let limited = format!("{url}&user=app");
    let open = async |url: &str| SqlStore::new(database(url).await).await.unwrap();
    let owner = open(&url).await.database().clone();
    let role = "CREATE ROLE app LOGIN; REVOKE CREATE ON SCHEMA public FROM PUBLIC;
        GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA public TO app;
        REVOKE EXECUTE ON FUNCTION umbel_commit_3, umbel_errors_2 FROM PUBLIC";
    owner.pool().execute(REMOVE).await.unwrap();
    owner.pool().execute(role).await.unwrap();
    let old = open(&limited).await;
    post(&old, [traced(1), postponed(2)]).await;
    assert_eq!(runnable(&old).await, [postponed(2)]);

    let new = open(&url).await;
    post(&new, [traced(3), postponed(4)]).await;
    set_error(&new, 2, CRASHED).await;
    set_error(&old, 2, POSTPONED).await;
    for store in [&old, &new, &open(&limited).await] {
        assert_eq!(runnable(store).await, [postponed(2), postponed(4)]);
        let all: Vec<_> = mail(store).await.into_iter().map(|it| it.mail).collect();
        assert_eq!(all, [traced(1), traced(3), postponed(2), postponed(4)]);
    }

    owner.pool().execute("GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA public TO app").await.unwrap();
    until_it_writes_meta(&old).await;
    old.database().pool().execute("SELECT * FROM umbel_schema").await.unwrap();
}
