//! Tests of connections that return to the pool inside a transaction.

use std::time::Duration;

use tokio::task::yield_now;
use tokio::time::timeout;
use umbel_database::sqlx::{Connection, Error, Executor, Row};
use umbel_database::{Database, DatabaseKind, OperationError};
use umbel_testkit::cancel_after;
use umbel_testkit::postgres::Server;

use crate::support::Fixture;
use crate::support::routes::{Routes, open, paid};
use crate::transactions::PAY;

#[tokio::test]
async fn the_pool_lends_no_open_transaction_on_postgres() {
    let Some(mut routes) = Routes::start().await else { return };
    routes.run(a_write_after_a_cancelled_begin_is_committed).await;
    routes.run(the_outcome_after_a_cancelled_savepoint_is_true).await;
    routes.run(a_transaction_that_sql_left_open_is_rolled_back).await;
    routes.run(a_transaction_that_the_driver_still_counts_is_ended).await;
    routes.run(an_unused_pool_holds_no_locks).await;
    routes.end().await;
}

#[tokio::test]
async fn the_pool_lends_no_open_transaction_on_a_sqlite_file() {
    let fixture = Fixture::sqlite();
    a_write_after_a_cancelled_begin_is_committed(fixture.url().await).await;
    the_outcome_after_a_cancelled_savepoint_is_true(fixture.url().await).await;
    a_transaction_that_sql_left_open_is_rolled_back(fixture.url().await).await;
    a_transaction_that_the_driver_still_counts_is_ended(fixture.url().await).await;
    an_unused_pool_holds_no_locks(fixture.url().await).await;
}

#[tokio::test]
async fn the_pool_lends_no_open_transaction_in_memory_and_keeps_the_data() {
    let url = || "sqlite::memory:".to_owned();
    a_write_after_a_cancelled_begin_is_committed(url()).await;
    the_outcome_after_a_cancelled_savepoint_is_true(url()).await;
    a_transaction_that_sql_left_open_is_rolled_back(url()).await;
    a_transaction_that_the_driver_still_counts_is_ended(url()).await;
}

#[tokio::test]
async fn a_connection_without_a_transaction_is_lent_again() {
    let (files, server) = (Fixture::sqlite(), Server::start());
    let postgres = server.as_ref().map(|it| it.url("postgres").to_string());
    for url in postgres.into_iter().chain([files.url().await]) {
        let database = single(&url).await;
        // A temporary table is lost with its connection.
        database.pool().execute("CREATE TEMPORARY TABLE own (id BIGINT)").await.unwrap();
        database.pool().begin().await.unwrap().commit().await.unwrap();
        drop(database.pool().begin().await.unwrap());
        database.pool().execute("SELECT * FROM missing").await.unwrap_err();
        database.pool().execute("SELECT * FROM own").await.unwrap();
        database.close().await.unwrap();
    }
}

/// Opens a database with one connection, and the table `paid`.
async fn single(url: &str) -> Database {
    let database = open(url, |it| it.connections_max = 1).await;
    let create = "CREATE TABLE IF NOT EXISTS paid (id BIGINT PRIMARY KEY)";
    database.pool().execute(create).await.unwrap();
    database
}

/// Waits until the pool has taken its connection back, or has closed it.
async fn returned(database: &Database) {
    let wait = async {
        while database.pool().size() > 0 && database.pool().num_idle() == 0 {
            yield_now().await;
        }
    };
    timeout(Duration::from_secs(60), wait).await.expect("the connection returns to the pool");
}

/// Asserts that the table is empty, and that a rollback cannot undo the next write.
async fn assert_commits(database: &Database) {
    returned(database).await;
    // `try_acquire` skips the check before a loan.
    let mut connection = match database.pool().try_acquire() {
        Some(connection) => connection,
        None => database.acquire().await.unwrap(),
    };
    connection.execute(PAY).await.unwrap();
    let rolled_back = connection.execute("ROLLBACK").await;
    assert_eq!(rolled_back.is_err(), database.kind() == DatabaseKind::Sqlite);
    let count = connection.fetch_one("SELECT COUNT(*) FROM paid").await.unwrap();
    assert_eq!(count.get::<i64, _>(0), 1);
    drop(connection);
    let mut transaction = database.begin().await.unwrap();
    transaction.execute("DELETE FROM paid").await.unwrap();
    transaction.commit().await.unwrap();
}

async fn a_write_after_a_cancelled_begin_is_committed(url: String) {
    let database = single(&url).await;
    for polls in (1..5).cycle().take(20) {
        returned(&database).await;
        cancel_after(polls, database.pool().begin()).await;
        assert_commits(&database).await;
    }
}

/// The driver may roll back the whole transaction for it. Later statements then commit by themselves.
async fn the_outcome_after_a_cancelled_savepoint_is_true(url: String) {
    let database = single(&url).await;
    for (polls, fails) in (1..4).cycle().zip([false, true].repeat(12)) {
        let outcome = database.transact(async |connection| {
            connection.execute(PAY).await?;
            cancel_after(polls, connection.begin()).await;
            connection.execute("INSERT INTO paid VALUES (2)").await?;
            if fails { Err(OperationError::Failed(Error::RowNotFound)) } else { Ok(()) }
        });
        match (outcome.await, paid(&database).await) {
            (Ok(()), 2) | (Err(OperationError::Failed(_)), 0) => {}
            (Err(OperationError::Unknown(why)), 1) if why.to_string().contains("savepoint") => {}
            other => panic!("{other:?}"),
        }
        database.pool().execute("DELETE FROM paid").await.unwrap();

        let mut transaction = database.begin().await.unwrap();
        transaction.execute(PAY).await.unwrap();
        cancel_after(polls, transaction.begin()).await;
        assert_eq!(i64::from(transaction.commit().await.is_ok()), paid(&database).await);
        database.pool().execute("DELETE FROM paid").await.unwrap();
    }
}

async fn a_transaction_that_sql_left_open_is_rolled_back(url: String) {
    let database = single(&url).await;
    for (sql, succeeds) in [
        ("BEGIN", true),
        ("BEGIN; INSERT INTO paid VALUES (2)", true),
        ("BEGIN; INSERT INTO paid VALUES (2); INSERT INTO paid VALUES (2); COMMIT", false),
    ] {
        assert_eq!(database.pool().execute(sql).await.is_ok(), succeeds);
        assert_commits(&database).await;
    }
}

async fn a_transaction_that_the_driver_still_counts_is_ended(url: String) {
    let database = single(&url).await;
    for sql in [PAY, "ROLLBACK"] {
        let mut connection = database.acquire().await.unwrap();
        std::mem::forget(connection.begin().await.unwrap());
        std::mem::forget(connection.begin().await.unwrap());
        connection.execute(sql).await.unwrap();
        drop(connection);
        assert_commits(&database).await;
    }
}

async fn an_unused_pool_holds_no_locks(url: String) {
    let (unused, other) = (single(&url).await, single(&url).await);
    unused.pool().execute("BEGIN; INSERT INTO paid VALUES (1)").await.unwrap();
    returned(&unused).await;
    assert_eq!(unused.pool().size(), 0, "the connection was closed");
    other.pool().execute(PAY).await.unwrap();
    assert_eq!(paid(&other).await, 1);
}
