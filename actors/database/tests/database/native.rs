//! Tests of sqlx's native driver for PostgreSQL.

use umbel_database::OperationError;
use umbel_database::sqlx::postgres::types::PgInterval;
use umbel_database::sqlx::{self, Executor};

use crate::support::routes::{Routes, open, paid};
use crate::transactions::PAY;

#[tokio::test]
async fn the_native_pool_has_the_types_of_postgres_and_the_guarantees_of_the_other() {
    let Some(mut routes) = Routes::start().await else { return };
    routes.run(native_types_are_bound_and_read).await;
    routes.run(a_transaction_with_an_ignored_error_fails).await;
    routes.run(a_transaction_that_was_left_open_is_rolled_back).await;
    routes.end().await;
}

#[tokio::test]
async fn sqlite_has_no_native_pool() {
    let why = open("sqlite::memory:", |_| {}).await.postgres().unwrap_err();
    assert!(why.to_string().contains("postgres://"), "{why}");
}

async fn native_types_are_bound_and_read(url: String) {
    let database = open(&url, |_| {}).await;
    let postgres = database.postgres().unwrap();
    let term = PgInterval { months: 1, days: 2, microseconds: 3 };
    let query = sqlx::query_as("SELECT $1, $2, 'EUR'::char(3), now(), gen_random_uuid()");
    let query = query.bind([1_i64, 2]).bind(term).persistent(false);
    let row =
        postgres.transact(async |it| query.fetch_one(it).await.map_err(OperationError::Failed));
    let row: (Vec<i64>, PgInterval, String) = row.await.unwrap();
    assert_eq!(row, (vec![1, 2], term, "EUR".into()));
    database.close().await.unwrap();
    assert!(postgres.pool().is_closed());
}

async fn a_transaction_with_an_ignored_error_fails(url: String) {
    let database = open(&url, |_| {}).await;
    let postgres = database.postgres().unwrap();
    let outcome = postgres.transact(async |connection| {
        connection.execute(PAY).await?;
        connection.execute(PAY).await.unwrap_err();
        Ok(())
    });
    assert!(matches!(outcome.await, Err(OperationError::Failed(_))));
    assert_eq!(paid(&database).await, 0);
}

async fn a_transaction_that_was_left_open_is_rolled_back(url: String) {
    let database = open(&url, |it| it.connections_max = 1).await;
    let postgres = database.postgres().unwrap();
    postgres.pool().execute("BEGIN; INSERT INTO paid VALUES (2)").await.unwrap();
    postgres.run(async |it| it.execute(PAY).await).await.unwrap();
    assert_eq!(paid(&database).await, 1);
}
