//! Tests of transactions on PostgreSQL, directly and behind PgBouncer.

use std::future::poll_fn;
use std::task::Poll;
use std::time::Duration;

use umbel_database::OperationError;
use umbel_database::sqlx::{self, Connection, Executor, Row};

use crate::support::routes::{Routes, open, paid};

pub(crate) const PAY: &str = "INSERT INTO paid VALUES (1)";

pub(crate) const SETTINGS: &str = "SELECT concat_ws(', ', current_setting('transaction_isolation'),
    current_setting('synchronous_commit'), current_setting('idle_in_transaction_session_timeout'),
    current_setting('lock_timeout'))";

#[tokio::test]
async fn transactions_are_truthful_and_keep_their_limits() {
    let Some(mut routes) = Routes::start().await else { return };
    routes.run(a_commit_after_a_failed_statement_is_an_error).await;
    routes.run(a_commit_after_a_rollback_by_sql_is_an_error).await;
    routes.run(a_failure_within_a_savepoint_leaves_the_transaction_intact).await;
    routes.run(a_cancelled_begin_leaves_no_transaction_in_the_pool).await;
    routes.run(by_default_a_transaction_has_the_settings_of_the_server).await;
    routes.run(an_idle_transaction_loses_its_locks_at_its_limit).await;
    routes.run(a_statement_waits_for_a_lock_only_until_its_limit).await;
    routes.run(an_operation_has_its_own_settings_and_leaves_none_behind).await;
    routes.run(an_operation_that_ignores_a_failed_statement_fails).await;
    routes.run(a_refused_commit_is_a_failure_with_a_known_outcome).await;
    routes.end().await;
}

pub(crate) fn code(why: &sqlx::Error) -> String {
    why.as_database_error().and_then(|it| it.code()).unwrap_or_default().into_owned()
}

async fn a_commit_after_a_failed_statement_is_an_error(url: String) {
    let database = open(&url, |it| it.connections_max = 1).await;
    let mut transaction = database.begin().await.unwrap();
    transaction.execute(PAY).await.unwrap();
    transaction.execute(PAY).await.unwrap_err();
    assert_eq!(code(&transaction.commit().await.unwrap_err()), "25P02");
    assert_eq!(paid(&database).await, 0);
}

async fn a_commit_after_a_rollback_by_sql_is_an_error(url: String) {
    let database = open(&url, |_| {}).await;
    let mut transaction = database.begin().await.unwrap();
    transaction.execute(PAY).await.unwrap();
    transaction.execute("ROLLBACK").await.unwrap();
    assert_eq!(code(&transaction.commit().await.unwrap_err()), "25P01");
}

async fn a_failure_within_a_savepoint_leaves_the_transaction_intact(url: String) {
    let database = open(&url, |_| {}).await;
    let mut transaction = database.begin().await.unwrap();
    transaction.execute(PAY).await.unwrap();
    let mut savepoint = transaction.begin().await.unwrap();
    savepoint.execute(PAY).await.unwrap_err();
    drop(savepoint);
    transaction.commit().await.unwrap();
    assert_eq!(paid(&database).await, 1);
}

/// The next user of such a connection would write into a transaction that never commits.
async fn a_cancelled_begin_leaves_no_transaction_in_the_pool(url: String) {
    let database = open(&url, |it| it.connections_max = 1).await;
    for polls in 1..8 {
        let (mut begin, mut left) = (Box::pin(database.begin()), polls);
        poll_fn(|context| {
            left -= 1;
            let is_done = begin.as_mut().poll(context).is_ready() || left == 0;
            if is_done { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
        drop(begin);
        let outside = database.pool().execute("SAVEPOINT inside").await;
        assert_eq!(code(&outside.expect_err("no transaction is open")), "25P01");
    }
}

async fn by_default_a_transaction_has_the_settings_of_the_server(url: String) {
    let mut transaction = open(&url, |_| {}).await.begin().await.unwrap();
    let settings: String = transaction.fetch_one(SETTINGS).await.unwrap().get(0);
    assert_eq!(settings, "repeatable read, off, 0, 0");
}

async fn an_idle_transaction_loses_its_locks_at_its_limit(url: String) {
    let idle = open(&url, |it| it.transaction_idle_max = Some(Duration::from_millis(100))).await;
    let transaction = loop {
        // A slow machine can reach the limit before the statement.
        let mut transaction = idle.begin().await.unwrap();
        if transaction.execute(PAY).await.is_ok() {
            break transaction;
        }
    };
    open(&url, |_| {}).await.pool().execute(PAY).await.unwrap();
    transaction.commit().await.expect_err("the server has rolled it back");
}

async fn a_statement_waits_for_a_lock_only_until_its_limit(url: String) {
    let mut holder = open(&url, |_| {}).await.begin().await.unwrap();
    holder.execute(PAY).await.unwrap();
    let database = open(&url, |it| it.lock_within = Some(Duration::from_millis(20))).await;
    let why = database.begin().await.unwrap().execute(PAY).await.unwrap_err();
    assert_eq!(code(&why), "55P03");
}

async fn an_operation_has_its_own_settings_and_leaves_none_behind(url: String) {
    let database = open(&url, |it| it.connections_max = 1).await;
    let inside = database
        .transact(async |it| Ok::<String, OperationError>(it.fetch_one(SETTINGS).await?.get(0)));
    assert_eq!(inside.await.unwrap(), "read committed, on, 1min, 2min");
    let after = database.run(async |it| it.fetch_one(SETTINGS).await).await.unwrap();
    assert_eq!(after.get::<String, _>(0), "repeatable read, off, 0, 0");
}

async fn an_operation_that_ignores_a_failed_statement_fails(url: String) {
    let database = open(&url, |_| {}).await;
    let twice = database.transact(async |it| {
        it.execute(PAY).await?;
        Ok(it.execute(PAY).await.is_err())
    });
    let why = twice.await.unwrap_err();
    assert!(matches!(&why, OperationError::Failed(why) if code(why) == "25P02"), "{why:?}");
}

async fn a_refused_commit_is_a_failure_with_a_known_outcome(url: String) {
    let database = open(&url, |it| it.connections_max = 1).await;
    let late = "CREATE TABLE refund (id BIGINT REFERENCES paid INITIALLY DEFERRED)";
    database.pool().execute(late).await.unwrap();
    // A prepared statement returns its row before its commit fails. Without a name, it passes
    // PgBouncer, because this client is the only one.
    let refund = || sqlx::query("INSERT INTO refund VALUES (7) RETURNING id").persistent(false);
    let inside = database.transact(async |it| Ok(refund().fetch_one(it).await.map(drop)?)).await;
    let outside = database.run(async |it| refund().fetch_one(it).await.map(drop)).await;
    for why in [inside.unwrap_err(), outside.unwrap_err()] {
        assert!(matches!(&why, OperationError::Failed(why) if code(why) == "23503"), "{why:?}");
    }
}
