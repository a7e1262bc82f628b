//! Connections: their limit, timeouts, and closing the pool.

use std::time::Duration;

use umbel_database::sqlx::Executor;
use umbel_database::{AcquireError, CloseError, Database, DatabaseKind, HealthError};

use crate::support::Fixture;

pub(crate) async fn all(fixture: &Fixture) {
    a_healthy_database_reports_its_connections(fixture).await;
    acquiring_times_out_when_all_connections_are_in_use(fixture).await;
    a_cancelled_transaction_is_rolled_back(fixture).await;
    a_transaction_that_ended_itself_does_not_affect_the_next_one(fixture).await;
    a_closed_database_refuses_new_work(fixture).await;
    closing_reports_the_connections_still_in_use(fixture).await;
    debug_output_omits_the_options_of_the_url(fixture).await;
}

async fn few(fixture: &Fixture) -> Database {
    let mut options = fixture.options().await;
    options.connections_max = 2;
    Database::open_with(options).await.unwrap()
}

async fn a_healthy_database_reports_its_connections(fixture: &Fixture) {
    let database = fixture.open().await;
    let health = database.health().await.unwrap();
    assert!(!health.took.is_zero());
    assert_eq!(health.connections, 1);
    let mut transaction = database.begin().await.unwrap();
    transaction.execute("CREATE TABLE a (b BIGINT)").await.unwrap();
    let health = database.health().await.expect("reading is possible during a write");
    // A connection is returned in the background, so the first one may not be available yet.
    assert!((2..=3).contains(&health.connections), "{health:?}");
    transaction.rollback().await.unwrap();
    database.close().await.unwrap();
}

async fn acquiring_times_out_when_all_connections_are_in_use(fixture: &Fixture) {
    let mut options = fixture.options().await;
    options.connections_max = 2;
    options.acquire_within = Duration::from_millis(200);
    let database = Database::open_with(options).await.unwrap();
    // On a busy machine, a free connection can miss this deadline too.
    let acquire = async || {
        for _ in 0..300 {
            if let Ok(connection) = database.acquire().await {
                return connection;
            }
        }
        panic!("no connection is free");
    };
    let (one, two) = (acquire().await, acquire().await);
    let refused = database.acquire().await.unwrap_err();
    let waited = Duration::from_millis(200);
    let exact =
        matches!(refused, AcquireError::Exhausted { connections: 2, waited: it } if it == waited);
    assert!(exact, "{refused:?}");
    let text = refused.to_string();
    assert!(
        text.contains("200ms") && text.contains("all 2") && text.contains("connections_max"),
        "{text}"
    );
    let begun = database.begin().await.map(drop);
    assert!(matches!(begun, Err(AcquireError::Exhausted { .. })), "{begun:?}");
    let health = database.health().await;
    let exhausted = matches!(health, Err(HealthError::Acquire(AcquireError::Exhausted { .. })));
    assert!(exhausted, "{health:?}");
    let responds = async || database.ping().await.is_ok();
    umbel_testkit::until(Duration::from_secs(60), "the database responds", responds).await;
    drop(one);
    drop(acquire().await);
    drop(two);
    database.close().await.unwrap();
}

async fn a_cancelled_transaction_is_rolled_back(fixture: &Fixture) {
    let database = few(fixture).await;
    database.pool().execute("CREATE TABLE a (b BIGINT)").await.unwrap();
    for _ in 0..20 {
        let mut transaction = database.begin().await.unwrap();
        transaction.execute("INSERT INTO a VALUES (1)").await.unwrap();
        let waiting = async {
            let mut other = database.begin().await.unwrap();
            other.execute("DELETE FROM a").await.unwrap();
            other.execute("UPDATE a SET b = 2").await.unwrap();
            std::future::pending::<()>().await;
        };
        // On SQLite it is cancelled while it waits for the write lock, on PostgreSQL within its
        // transaction.
        let given_up = tokio::time::timeout(Duration::from_millis(5), waiting).await;
        assert!(given_up.is_err());
        transaction.commit().await.unwrap();
    }
    let count = database.pool().fetch_one("SELECT COUNT(*) FROM a").await.unwrap();
    let count: i64 = umbel_database::sqlx::Row::get(&count, 0);
    assert_eq!(count, 20);
    database.close().await.unwrap();
}

async fn a_transaction_that_ended_itself_does_not_affect_the_next_one(fixture: &Fixture) {
    let mut options = fixture.options().await;
    options.connections_max = 1;
    let database = Database::open_with(options).await.unwrap();
    for committed in [false, true] {
        let mut transaction = database.begin().await.unwrap();
        transaction.execute("ROLLBACK").await.unwrap();
        if committed {
            // PostgreSQL warns, and SQLite returns an error. Neither has committed anything.
            let _ = transaction.commit().await;
        } else {
            drop(transaction);
        }
        let mut transaction = database.begin().await.expect("the next transaction is not affected");
        transaction.execute("CREATE TABLE a (b BIGINT)").await.unwrap();
        transaction.rollback().await.unwrap();
    }
    assert!(database.pool().execute("SELECT * FROM a").await.is_err());
    database.close().await.unwrap();
}

async fn a_closed_database_refuses_new_work(fixture: &Fixture) {
    let database = few(fixture).await;
    let same = database.clone();
    assert!(!same.is_closed());
    database.close().await.unwrap();
    assert!(same.is_closed());
    assert!(matches!(same.acquire().await, Err(AcquireError::Closed)));
    assert!(matches!(same.begin().await, Err(AcquireError::Closed)));
    let health = same.health().await;
    assert!(matches!(health, Err(HealthError::Acquire(AcquireError::Closed))), "{health:?}");
    assert_eq!(health.unwrap_err().to_string(), "the database was closed");
    same.close().await.expect("closing again has no effect");
}

async fn closing_reports_the_connections_still_in_use(fixture: &Fixture) {
    let waited = Duration::from_secs(2);
    let mut options = fixture.options().await;
    options.close_within = waited;
    let database = Database::open_with(options).await.unwrap();
    let mut held = database.acquire().await.unwrap();
    assert_eq!(database.close().await, Err(CloseError { in_use: 1, waited }));
    held.execute("SELECT 1").await.expect("a connection in use keeps working");
    assert!(matches!(database.acquire().await, Err(AcquireError::Closed)));
    drop(held);
    database.close().await.unwrap();
}

async fn debug_output_omits_the_options_of_the_url(fixture: &Fixture) {
    let database = fixture.open().await;
    let shown = format!("{database:?} {:?} {}", database.options(), database.url());
    let scheme = match database.kind() {
        DatabaseKind::Sqlite => "sqlite:",
        _ => "postgres://",
    };
    assert!(shown.contains(scheme) && !shown.contains("sslmode"), "{shown}");
    database.close().await.unwrap();
}
