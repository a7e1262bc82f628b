//! Finds the connections that a migration or a failover has made stale.
//!
//! sqlx keeps the columns of each prepared statement. If they change, PostgreSQL refuses the statement, and
//! the thread of a SQLite connection panics. The driver `Any` cannot clear its statements. So the pools replace
//! a connection to PostgreSQL, and displace the statements of one to SQLite.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use sqlx::{AnyConnection, AssertSqlSafe, Executor, Row, SqlSafeStr};
use tokio::time::Instant;

use crate::driver::Driver;
use crate::driver_error;

/// Returns a second row if the migration history exists and may be read.
const FIND_HISTORY: &str = "SHOW transaction_read_only;
    SELECT '' WHERE has_table_privilege(to_regclass('umbel_migrations'), 'SELECT')";

/// Also returns the id of the history, and its number of migrations.
const COUNT_HISTORY: &str = "SHOW transaction_read_only;
    SELECT unnest(ARRAY['umbel_migrations'::regclass::oid::text, count(*)::text]) FROM umbel_migrations";

/// The number of statements that sqlx keeps for a connection to SQLite.
const SQLITE_STATEMENTS: usize = 100;

/// The last change of a PostgreSQL database that one of its connections has seen.
#[derive(Default)]
pub(crate) struct Freshness(Mutex<Seen>);

#[derive(Default)]
struct Seen {
    history: History,
    /// The number of migrations, by the id of their history. A program can change its search path.
    migrations: BTreeMap<String, String>,
    changed: Option<Instant>,
}

/// The access of a pool's connections to the migration history.
#[derive(Clone, Copy, Default, PartialEq)]
enum History {
    /// No connection has found a history that it may read.
    #[default]
    Missing,
    Readable,
    /// A connection could not read it, for example after `SET ROLE`. Each one now looks for it first.
    Unsure,
    /// The pool does not look for migrations.
    Ignored,
}

impl Freshness {
    /// Creates a state in which only [`Self::expire`] makes connections stale.
    pub(crate) fn without_history() -> Self {
        Self(Mutex::new(Seen { history: History::Ignored, ..Seen::default() }))
    }

    /// Looks for migrations of any process, usually in one round trip. Returns whether the connection can write.
    pub(crate) async fn refresh<D: Driver>(
        &self,
        connection: &mut D::Connection,
    ) -> Result<bool, sqlx::Error> {
        let is_off = |texts: &[String]| texts.first().is_some_and(|it| it == "off");
        let history = self.seen().history;
        if history == History::Ignored {
            return can_write::<D>(connection).await;
        }
        if history != History::Readable {
            let texts = D::texts(connection, FIND_HISTORY).await?;
            if texts.len() < 2 {
                return Ok(is_off(&texts));
            }
        }
        let texts = match D::texts(connection, COUNT_HISTORY).await {
            Err(why) if driver_error::is_refusal(&why) => {
                self.seen().history = History::Unsure;
                return can_write::<D>(connection).await;
            }
            texts => texts?,
        };
        let mut seen = self.seen();
        if seen.history == History::Missing {
            seen.history = History::Readable;
        }
        if let [_, id, count] = &texts[..]
            && seen.migrations.get(id) != Some(count)
        {
            seen.migrations.insert(id.clone(), count.clone());
            seen.changed = Some(Instant::now());
        }
        Ok(is_off(&texts))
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

/// Returns `false` on a standby, and on a server whose transactions are read-only by default.
pub(crate) async fn can_write<D: Driver>(
    connection: &mut D::Connection,
) -> Result<bool, sqlx::Error> {
    Ok(D::texts(connection, "SHOW transaction_read_only").await? == ["off"])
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

/// Makes a connection to SQLite prepare all statements again, for the present schema.
pub(crate) async fn renew_sqlite(connection: &mut AnyConnection) -> Result<(), sqlx::Error> {
    // `PRAGMA query_only` refuses the note. The next loan then renews the statements again.
    let _ = note_sqlite_schema(connection).await;
    // SQLite prepares a statement with the schema that it has last read.
    connection.execute("SELECT count(*) FROM sqlite_schema").await?;
    displace_statements(connection).await
}

/// Displaces all prepared statements by others. A new connection would lose the program's pragmas and
/// temporary tables, or a whole database in memory.
pub(crate) async fn displace_statements(connection: &mut AnyConnection) -> Result<(), sqlx::Error> {
    for number in 0..SQLITE_STATEMENTS {
        connection.prepare(AssertSqlSafe(format!("SELECT {number}")).into_sql_str()).await?;
    }
    Ok(())
}
