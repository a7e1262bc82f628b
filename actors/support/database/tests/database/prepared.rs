//! Tests of prepared statements whose columns a migration changes.

use umbel_database::sqlx::{self, Executor, Row};
use umbel_database::{Database, Migration};
use umbel_testkit::postgres::Server;

use crate::support::Fixture;
use crate::support::routes::open;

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

async fn assert_keeps_its_connection(url: &str) {
    let database = open(url, |it| it.connections_max = 1).await;
    database.pool().execute("CREATE TEMPORARY TABLE own (id BIGINT)").await.unwrap();
    database.pool().execute("SELECT * FROM own").await.unwrap();
}
