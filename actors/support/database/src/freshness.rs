//! Finds the connections that a migration or a failover has made stale.
//!
//! sqlx keeps the columns of each prepared statement. If they change, PostgreSQL refuses the statement, and
//! the thread of a SQLite connection panics. The driver `Any` cannot clear its statements, so the pools
//! replace such connections.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use sqlx::{AnyConnection, AssertSqlSafe, Executor, Row, SqlSafeStr};
use tokio::time::Instant;

use crate::driver::Driver;
use crate::driver_error;

/// Returns a second row if the migration history exists and may be read.
const FIND_HISTORY: &str = "SHOW transaction_read_only;
    SELECT '' WHERE has_table_privilege(to_regclass('umbel_migrations'), 'SELECT')";

const COUNT_HISTORY: &str =
    "SHOW transaction_read_only; SELECT count(*)::text FROM umbel_migrations";

/// The number of statements that sqlx keeps for a connection to SQLite.
const SQLITE_STATEMENTS: usize = 100;

/// The last change of a PostgreSQL database that one of its connections has seen.
#[derive(Default)]
pub(crate) struct Freshness(Mutex<Seen>);

#[derive(Default)]
struct Seen {
    /// The number of migrations, or `None` if their history cannot be read.
    migrations: Option<String>,
    changed: Option<Instant>,
}

impl Freshness {
    /// Looks for migrations of any process, usually in one round trip. Returns whether the connection can write.
    pub(crate) async fn refresh<D: Driver>(
        &self,
        connection: &mut D::Connection,
    ) -> Result<bool, sqlx::Error> {
        let can_write = |texts: &[String]| texts.first().is_some_and(|it| it == "off");
        if self.seen().migrations.is_none() {
            let texts = D::texts(connection, FIND_HISTORY).await?;
            if texts.len() < 2 {
                return Ok(can_write(&texts));
            }
        }
        let texts = D::texts(connection, COUNT_HISTORY).await;
        let migrations = match &texts {
            Ok(texts) => texts.get(1).cloned(),
            Err(why) if driver_error::is_refusal(why) => None,
            Err(_) => return texts.map(|_| false),
        };
        let mut seen = self.seen();
        if seen.migrations != migrations {
            *seen = Seen { migrations, changed: Some(Instant::now()) };
        }
        Ok(can_write(&texts?))
    }

    /// Makes all open connections stale.
    pub(crate) fn expire(&self) {
        self.seen().changed = Some(Instant::now());
    }

    /// Returns whether a connection that had this age `at` a time was opened before the last change.
    pub(crate) fn is_stale(&self, age: Duration, at: Instant) -> bool {
        self.seen().changed.is_some_and(|changed| age > at.saturating_duration_since(changed))
    }

    fn seen(&self) -> MutexGuard<'_, Seen> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Notes the version of SQLite's schema in the database `temp`, of which each connection has its own.
pub(crate) async fn note_sqlite_schema(connection: &mut AnyConnection) -> Result<(), sqlx::Error> {
    let version: i64 = connection.fetch_one("PRAGMA schema_version").await?.try_get(0)?;
    let note = format!("PRAGMA temp.user_version = {version}");
    connection.execute(AssertSqlSafe(note)).await.map(drop)
}

/// Returns whether SQLite's schema has changed since [`note_sqlite_schema`].
pub(crate) async fn has_sqlite_changed(
    connection: &mut AnyConnection,
) -> Result<bool, sqlx::Error> {
    let versions = sqlx::query_scalar("PRAGMA schema_version; PRAGMA temp.user_version");
    let versions: Vec<i64> = versions.fetch_all(connection).await?;
    Ok(versions.first() != versions.last())
}

/// Displaces all prepared statements by others. A database in memory would be lost with its connection.
pub(crate) async fn displace_statements(connection: &mut AnyConnection) -> Result<(), sqlx::Error> {
    for number in 0..SQLITE_STATEMENTS {
        connection.prepare(AssertSqlSafe(format!("SELECT {number}")).into_sql_str()).await?;
    }
    Ok(())
}
