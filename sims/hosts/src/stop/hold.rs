//! An obstacle to the migration. It stops the statement that records it, so all its work is done and none is committed.

use std::fs;
use std::path::{Path, PathBuf};

use umbel::database::Transaction;
use umbel::database::sqlx::{self, AssertSqlSafe, Executor};

use super::tables::Tables;
use crate::Result;

/// Lets the history be read, but not written.
const LOCK: &str = "LOCK TABLE umbel_migrations IN SHARE MODE";

/// Returns a row if a session has locked the mail, as only the migration does, and waits for the history.
const BLOCKED: &str = "SELECT waited.mode FROM pg_locks waited JOIN pg_locks held USING (pid, database)
    WHERE database = (SELECT oid FROM pg_database WHERE datname = current_database())
        AND waited.relation = 'umbel_migrations'::regclass AND NOT waited.granted
        AND held.relation = 'umbel_mail'::regclass AND held.mode = 'AccessExclusiveLock' AND held.granted";

/// A size that exceeds SQLite's cache, and all that the migration itself writes.
const BALLAST_BYTES: u64 = 8 << 20;

pub(super) enum Hold {
    /// A transaction of PostgreSQL with the [`LOCK`].
    Lock(Box<Transaction>),
    /// SQLite has only one lock, with which the migration would not begin. So a trigger never ends instead. Before
    /// that, it writes so much that the write-ahead `log` outgrows `bytes_max`.
    Trigger { log: PathBuf, bytes_max: u64 },
}

impl Hold {
    pub(super) async fn place(tables: &Tables) -> Result<Self> {
        let Some(file) = tables.0.url().path() else {
            let mut transaction = tables.0.begin().await?;
            sqlx::query(LOCK).execute(&mut *transaction).await?;
            return Ok(Self::Lock(Box::new(transaction)));
        };
        let log = PathBuf::from(format!("{}-wal", file.display()));
        let bytes_max = length(&log) + BALLAST_BYTES;
        let trigger = format!(
            "CREATE TABLE ballast (bytes BLOB);
            CREATE TRIGGER hold BEFORE INSERT ON umbel_migrations WHEN NEW.module = 'umbel-durable' BEGIN
                INSERT INTO ballast VALUES (zeroblob({}));
                SELECT count(*) FROM (WITH RECURSIVE endless (n) AS (SELECT 1 UNION ALL SELECT n FROM endless) SELECT n FROM endless);
            END",
            bytes_max + BALLAST_BYTES
        );
        tables.0.pool().execute(AssertSqlSafe(trigger)).await?;
        Ok(Self::Trigger { log, bytes_max })
    }

    /// Returns whether a migration has come to the obstacle.
    pub(super) async fn is_reached(&self, tables: &Tables) -> Result<bool> {
        Ok(match self {
            Self::Lock(_) => !tables.texts(BLOCKED.to_owned()).await?.is_empty(),
            Self::Trigger { log, bytes_max } => length(log) > *bytes_max,
        })
    }

    /// Removes the obstacle. On SQLite, no other process may have the lock.
    pub(super) async fn release(self, tables: &Tables) -> Result<()> {
        match self {
            Self::Lock(transaction) => transaction.rollback().await?,
            Self::Trigger { .. } => {
                tables.0.pool().execute("DROP TRIGGER hold; DROP TABLE ballast").await?;
            }
        }
        Ok(())
    }
}

fn length(file: &Path) -> u64 {
    fs::metadata(file).map_or(0, |it| it.len())
}
