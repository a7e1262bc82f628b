//! Tests of migrations outside a transaction, directly and behind PgBouncer.

use std::time::Duration;

use tokio::task::JoinSet;
use umbel_database::sqlx::{Executor, Row};
use umbel_database::{Database, MigrateError, Migration, Transaction};
use umbel_testkit::postgres::Server;

use crate::support::Process;
use crate::support::routes::{Routes, open, paid};
use crate::transactions::PAY;

/// Each run that reaches the end adds a row.
pub(crate) const INDEX: &[Migration] = &script(
    r#"create index concurrently if not exists "By ""id""" on only public . PAID using btree (id);
    INSERT INTO paid SELECT count(*) + 10 FROM paid"#,
);

const VALID: &str =
    "SELECT 1 FROM pg_index WHERE indrelid = 'paid'::regclass AND indisvalid AND NOT indisprimary";
const INVALID: &str = "SELECT 1 FROM pg_index WHERE NOT indisvalid";
const BUILDING: &str = "SELECT 1 FROM pg_stat_progress_create_index WHERE phase LIKE 'waiting%'";

const fn script(sql: &'static str) -> [Migration; 1] {
    [Migration::new(1, "index", sql).outside_transaction()]
}

async fn rows(database: &Database, sql: &'static str) -> usize {
    database.pool().fetch_all(sql).await.unwrap().len()
}

async fn until_rows(database: &Database, sql: &'static str, count: usize) {
    let holds = async || rows(database, sql).await == count;
    umbel_testkit::until(Duration::from_secs(180), sql, holds).await;
}

#[tokio::test]
async fn a_migration_runs_outside_a_transaction() {
    let Some(mut routes) = Routes::start().await else { return };
    routes.run(one_of_several_programs_builds_the_index).await;
    routes.run(a_failed_build_leaves_no_index_and_runs_again).await;
    routes.run(a_script_is_split_only_between_its_statements).await;
    routes.run(a_script_that_cannot_be_repeated_is_refused).await;
    routes.run(a_script_may_take_longer_than_an_operation).await;
    routes.end().await;
}

async fn one_of_several_programs_builds_the_index(url: String) {
    let mut programs = JoinSet::new();
    for _ in 0..4 {
        let database = open(&url, |it| it.connections_max = 1).await;
        programs.spawn(async move { database.migrate("shop", INDEX).await.unwrap().ran });
    }
    assert_eq!(programs.join_all().await.concat(), [1]);
    let database = open(&url, |_| {}).await;
    assert_eq!((rows(&database, VALID).await, paid(&database).await), (1, 1));
}

async fn a_failed_build_leaves_no_index_and_runs_again(url: String) {
    let database = open(&url, |_| {}).await;
    database.pool().execute("INSERT INTO paid VALUES (1), (-1)").await.unwrap();
    let unique = script("CREATE UNIQUE INDEX CONCURRENTLY IF NOT EXISTS Size ON paid(abs(id))");
    let why = database.migrate("shop", &unique).await.unwrap_err();
    assert!(matches!(why, MigrateError::Incomplete { .. }), "{why}");
    assert_eq!(rows(&database, INVALID).await, 0);
    database.pool().execute("DELETE FROM paid WHERE id < 0").await.unwrap();
    assert_eq!(database.migrate("shop", &unique).await.unwrap().ran, [1]);
    assert_eq!(rows(&database, VALID).await, 1);
}

async fn a_script_is_split_only_between_its_statements(url: String) {
    let database = open(&url, |_| {}).await;
    // `VACUUM` fails if it shares a request with another statement.
    let migrations = script(
        r#"-- it's; a comment
        CREATE TABLE "a;ü" AS SELECT ';''\' || E'\';' || $x$;$$;$x$ || $$;$$ AS a$b$, 1 AS case; VACUUM paid;;
        /* a; /* b'; */ c; */ VACUUM FULL umbel_migrations;
        CREATE FUNCTION f(int) RETURNS int BEGIN ATOMIC SELECT CASE WHEN true THEN 1 END; SELECT $1; END;
        CREATE RULE r AS ON DELETE TO paid DO (NOTIFY a; NOTIFY b); VACUUM paid -- the end"#,
    );
    database.migrate("shop", &migrations).await.unwrap();
    let row = database.pool().fetch_one(r#"SELECT * FROM "a;ü""#).await.unwrap();
    assert_eq!(row.get::<String, _>(0), r";'\';;$$;;");
}

async fn a_script_that_cannot_be_repeated_is_refused(url: String) {
    let database = open(&url, |_| {}).await;
    for sql in
        ["CREATE INDEX CONCURRENTLY ON paid (id)", "SELECT 1; begin", "SELECT 'a", "/*/", "$a$"]
    {
        let why = database.migrate("shop", &script(sql)).await.unwrap_err();
        assert!(matches!(why, MigrateError::Script { .. }), "{why}");
    }
}

async fn a_script_may_take_longer_than_an_operation(url: String) {
    let database = open(&url, |it| it.operation_within = Duration::from_secs(1)).await;
    // A slow machine can reach the short limit in another step.
    while database.migrate("shop", &script("SELECT pg_sleep(1.5)")).await.is_err() {}
}

/// Starts a process, and keeps it within its build until the transaction is dropped.
async fn building(database: &Database, url: &str) -> (Process, Transaction) {
    database.pool().execute("CREATE TABLE paid (id BIGINT PRIMARY KEY)").await.unwrap();
    let mut writer = database.begin().await.unwrap();
    writer.execute(PAY).await.unwrap();
    let process = Process::start("index", url);
    until_rows(database, BUILDING, 1).await;
    (process, writer)
}

#[tokio::test]
async fn a_build_blocks_no_writer_and_is_repeated_once_after_a_kill() {
    let Some(server) = Server::start() else { return };
    let url = server.url("postgres").to_string();
    let database = open(&url, |_| {}).await;
    let (mut process, writer) = building(&database, &url).await;
    database.pool().execute("INSERT INTO paid VALUES (2)").await.unwrap();
    database.migrate("shop", &[]).await.expect("the previous version of the program starts");
    process.kill();
    until_rows(&database, BUILDING, 0).await;
    writer.rollback().await.unwrap();
    assert_eq!(rows(&database, INVALID).await, 1);

    let mut processes = [(); 3].map(|()| Process::start("index", &url));
    assert!(processes.iter_mut().all(Process::wait));
    assert_eq!((rows(&database, VALID).await, paid(&database).await), (1, 2));
}

#[tokio::test]
async fn a_build_that_outlives_its_process_is_awaited() {
    let Some(server) = Server::start() else { return };
    let url = server.url("postgres").to_string();
    let database = open(&url, |it| it.migrate_within = Duration::from_millis(200)).await;
    let unwatched = format!("{url}&options=-cclient_connection_check_interval%3D1h");
    let (mut process, writer) = building(&database, &unwatched).await;
    process.kill();
    until_rows(&database, "SELECT 1 FROM pg_locks WHERE locktype = 'advisory'", 0).await;
    let why = database.migrate("shop", INDEX).await.unwrap_err();
    assert!(matches!(why, MigrateError::Locked { .. }), "{why}");
    writer.rollback().await.unwrap();
    assert_eq!(open(&url, |_| {}).await.migrate("shop", INDEX).await.unwrap().ran, [1]);
    assert_eq!(rows(&database, VALID).await, 1);
}

#[tokio::test]
async fn sqlite_runs_such_a_migration_in_a_transaction() {
    let database = open("sqlite::memory:", |_| {}).await;
    database.migrate("shop", &script("CREATE TABLE a (b); SELECT c")).await.unwrap_err();
    database.migrate("shop", &script("CREATE TABLE a (b)")).await.unwrap();
}
