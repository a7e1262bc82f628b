//! Tests of prepared statements whose columns a migration changes.

use umbel_database::sqlx::{self, Executor, Row};
use umbel_database::{Database, Migration};
use umbel_testkit::postgres::Server;

use crate::support::Fixture;
use crate::support::routes::{open, paid};

const ITEM: &[Migration] = &[
    Migration::new(1, "items", "CREATE TABLE item (a BIGINT); INSERT INTO item VALUES (1)"),
    Migration::new(2, "b", "ALTER TABLE item ADD COLUMN b BIGINT"),
    Migration::new(3, "c", "ALTER TABLE item ADD COLUMN c TEXT"),
];

const ALL: &str = "SELECT * FROM item";

/// Runs the statement on each connection of both pools, after each migration.
async fn assert_survives(reader: &Database, migrator: &Database) {
    for columns in 1..=ITEM.len() {
        migrator.migrate("catalog", &ITEM[..columns]).await.unwrap();
        let mut held = (Vec::new(), Vec::new());
        for _ in 0..reader.options().connections_max {
            let mut connection = reader.acquire().await.unwrap();
            assert_eq!(connection.fetch_one(sqlx::query(ALL)).await.unwrap().len(), columns);
            held.0.push(connection);
            if let Ok(postgres) = reader.postgres() {
                let mut connection = postgres.pool().acquire().await.unwrap();
                assert_eq!(connection.fetch_one(sqlx::query(ALL)).await.unwrap().len(), columns);
                held.1.push(connection);
            }
        }
    }
}

#[tokio::test]
async fn a_statement_survives_the_migration_of_another_program_on_postgres() {
    let Some(server) = Server::start() else { return };
    let url = server.url("postgres").to_string();
    let reader = open(&url, |it| it.connections_max = 3).await;
    assert_survives(&reader, &open(&url, |_| {}).await).await;
    assert_keeps_its_connection(&url).await;
    reader.pool().execute("CREATE ROLE clerk LOGIN").await.unwrap();
    assert_keeps_its_connection(&format!("{url}&user=clerk")).await;
}

#[tokio::test]
async fn a_statement_survives_the_migration_of_another_program_on_a_sqlite_file() {
    let fixture = Fixture::sqlite();
    let url = fixture.url().await;
    let reader = open(&url, |it| it.connections_max = 3).await;
    assert_survives(&reader, &open(&url, |_| {}).await).await;
    assert_keeps_its_connection(&url).await;
    assert_keeps_its_connection(&format!("{url}?mode=ro")).await;
}

#[tokio::test]
async fn a_statement_survives_a_migration_in_memory() {
    let database = open("sqlite::memory:", |_| {}).await;
    assert_survives(&database, &database).await;
}

#[tokio::test]
async fn a_sqlite_connection_keeps_its_settings_when_the_schema_changes() {
    let fixture = Fixture::sqlite();
    let database = open(&fixture.url().await, |it| it.connections_max = 1).await;
    for sql in [
        "CREATE TABLE item (id BIGINT PRIMARY KEY); INSERT INTO item VALUES (1)",
        "CREATE TABLE paid (id BIGINT REFERENCES item ON DELETE CASCADE); INSERT INTO paid VALUES (1)",
        "PRAGMA foreign_keys = OFF",
        "CREATE TABLE rebuilt AS SELECT * FROM item",
        "DROP TABLE item",
    ] {
        database.pool().execute(sql).await.unwrap();
    }
    assert_eq!(paid(&database).await, 1);
}

async fn backend(database: &Database) -> i32 {
    database.pool().fetch_one("SELECT pg_backend_pid()").await.unwrap().get(0)
}

#[tokio::test]
async fn another_role_or_search_path_replaces_no_connection() {
    let Some(server) = Server::start() else { return };
    let database = open(server.url("postgres").as_str(), |it| it.connections_max = 1).await;
    database.migrate("catalog", ITEM).await.unwrap();
    let tenant = "CREATE ROLE clerk; CREATE SCHEMA acme; CREATE TABLE acme.umbel_migrations ();
        SET search_path = acme";
    database.pool().execute(tenant).await.unwrap();
    let first = backend(&database).await;
    for sql in [
        "SET ROLE clerk",
        "RESET ROLE",
        "SET search_path = empty",
        "SET search_path = acme",
        "RESET search_path",
    ] {
        database.pool().execute(sql).await.unwrap();
        assert_eq!(backend(&database).await, first, "{sql}");
    }
}

#[tokio::test]
async fn a_pool_for_umbels_own_statements_does_not_depend_on_the_history() {
    let Some(server) = Server::start() else { return };
    let database = open(server.url("postgres").as_str(), |_| {}).await;
    let own = database.with_own_pool(1).unwrap();
    let first = backend(&own).await;
    database.migrate("catalog", ITEM).await.unwrap();
    let mut holder = database.begin().await.unwrap();
    holder.execute("LOCK umbel_migrations").await.unwrap();
    assert_eq!(backend(&own).await, first);
}

async fn assert_keeps_its_connection(url: &str) {
    let database = open(url, |it| it.connections_max = 1).await;
    database.pool().execute("CREATE TEMPORARY TABLE own (id BIGINT)").await.unwrap();
    database.pool().execute("SELECT * FROM own").await.unwrap();
}
