//! Migrations that run outside a transaction, on PostgreSQL.
//!
//! `CREATE INDEX CONCURRENTLY` waits for all older snapshots, and a statement that waits for a lock has one.
//! So such a migration does not hold the lock of the others. It has a lock for its module, which is polled.
//! An idle transaction on a second connection holds it, because a lock of a session does not work behind a pooler.

use std::time::Duration;

use sha2::{Digest, Sha256};
use sqlx::{AnyConnection, AssertSqlSafe, Connection, Executor, Row};
use tokio::time::{Instant, sleep, timeout};

use super::error::MigrateError;
use super::script::{Index, Script, concurrent_index};
use super::{history, inside};
use crate::database::Database;
use crate::driver_error;
use crate::migration::Migration;
use crate::options::millis;
use crate::server_error::ServerError;
use crate::transaction::Transaction;

/// Pause between two attempts to get the lock.
const LOCK_RETRY: Duration = Duration::from_millis(100);

const INVALID_INDEX: &str = "SELECT indexrelid::regclass::text
    FROM pg_catalog.pg_index JOIN pg_catalog.pg_class c ON c.oid = indexrelid
    WHERE NOT indisvalid AND relkind = 'i' AND indrelid = to_regclass($1) AND relname = (parse_ident($2))[1]::name";

/// One attempt to run a migration.
pub(super) struct Outside<'a> {
    pub(super) database: &'a Database,
    pub(super) module: &'a str,
    pub(super) migration: &'a Migration,
    pub(super) script: &'a Script<'a>,
}

impl Outside<'_> {
    /// Runs and records the migration. Returns `false` if another process has done so meanwhile.
    pub(super) async fn run(self) -> Result<bool, MigrateError> {
        let Self { database, module, migration, .. } = self;
        // The connection leaves the pool, which may have only one. Its settings end with it.
        let worker = database.acquire().await;
        let mut worker =
            worker.map_err(|why| MigrateError::Acquire { module: module.into(), why })?.detach();
        let key = self.step(self.key(&mut worker)).await.map_err(|why| self.bookkeeping(why))?;
        let mut holder = self.lock(key).await?;
        if self.step(self.has_run(&mut holder)).await.map_err(|why| self.bookkeeping(why))? {
            return Ok(false);
        }
        tracing::info!(module, %migration, "migrating the database outside a transaction");
        let mut line = None;
        let ran = async {
            let mut script = Box::pin(self.run_script(worker, key, &mut line));
            // The server ends the holder's transaction if this process falls silent.
            let pause = database.options().operation_within / 3;
            loop {
                match timeout(pause, &mut script).await {
                    Ok(outcome) => break outcome?,
                    Err(_) => self.step(holder.execute("SELECT 1")).await?,
                };
            }
            self.step(history::add(&mut holder, module, migration, database.kind())).await?;
            self.step(holder.commit()).await
        };
        let ran = ran.await;
        ran.map(|()| true).map_err(|why| MigrateError::Incomplete {
            module: module.into(),
            version: migration.version(),
            name: migration.name(),
            line,
            why: ServerError::wrap(why),
        })
    }

    /// Returns the key of the module's lock. All releases must compute the same one.
    async fn key(&self, connection: &mut AnyConnection) -> Result<i64, sqlx::Error> {
        let schema: String =
            connection.fetch_one("SELECT current_schema()::text").await?.try_get(0)?;
        let hash = Sha256::digest(format!("{schema}\0{}", self.module));
        Ok(i64::from_be_bytes(std::array::from_fn(|at| hash[at])))
    }

    /// Waits for the lock, and for a statement that the server still runs for a killed holder.
    async fn lock(&self, key: i64) -> Result<Transaction, MigrateError> {
        let options = self.database.options();
        let begin = format!(
            "BEGIN ISOLATION LEVEL READ COMMITTED READ WRITE; SET LOCAL idle_in_transaction_session_timeout = {}",
            millis(options.operation_within)
        );
        let take = format!(
            "SELECT 1 WHERE NOT pg_try_advisory_xact_lock({key});
             SELECT 1 FROM pg_catalog.pg_stat_activity
             WHERE datname = current_database() AND state = 'active' AND query LIKE '{}%'",
            label(key)
        );
        let within = options.migrate_within;
        let began = Instant::now();
        loop {
            let loan = self.database.lend().await;
            let loan =
                loan.map_err(|why| MigrateError::Acquire { module: self.module.into(), why })?;
            let attempt = self.step(async {
                let mut holder = Transaction::begin(loan, begin.clone(), None).await?;
                let obstacles = holder.fetch_all(AssertSqlSafe(take.clone())).await?;
                Ok(obstacles.is_empty().then_some(holder))
            });
            match attempt.await.map_err(|why| self.bookkeeping(why))? {
                Some(holder) => return Ok(holder),
                None if began.elapsed() < within => sleep(LOCK_RETRY).await,
                None => return Err(MigrateError::Locked { module: self.module.into(), within }),
            }
        }
    }

    async fn has_run(&self, holder: &mut AnyConnection) -> Result<bool, sqlx::Error> {
        // The rollback frees the lock on the history, for which `VACUUM FULL` or `REINDEX` would wait for ever.
        let mut savepoint = holder.begin().await?;
        let applied = history::read(&mut savepoint, self.module, self.database.kind()).await?;
        savepoint.rollback().await?;
        Ok(applied.iter().any(|it| it.version() >= self.migration.version()))
    }

    /// Runs the statements, and keeps the line of the running one in `line`.
    async fn run_script(
        &self,
        mut worker: AnyConnection,
        key: i64,
        line: &mut Option<usize>,
    ) -> Result<(), sqlx::Error> {
        if self.database.options().statement_within.is_some() {
            // Behind a pooler the source is another one, and the setting would stay for other clients.
            let unlimited = "SELECT set_config(name, '0', false) FROM pg_catalog.pg_settings
                WHERE name = 'statement_timeout' AND source = 'client'";
            worker.execute(unlimited).await?;
        }
        for statement in &self.script.statements {
            *line = Some(statement.line);
            let index = concurrent_index(statement);
            drop_if_invalid(&mut worker, key, index.as_ref()).await?;
            if let Err((_, why)) =
                inside::execute(&mut worker, &(label(key) + &statement.sql)).await
            {
                if driver_error::is_refusal(&why) {
                    // An invalid index slows writes, and can refuse them. The next attempt also drops it.
                    let _ = drop_if_invalid(&mut worker, key, index.as_ref()).await;
                }
                return Err(why);
            }
        }
        *line = None;
        worker.close().await
    }

    /// Waits for short work, with the deadline of an operation.
    async fn step<T>(
        &self,
        work: impl Future<Output = Result<T, sqlx::Error>>,
    ) -> Result<T, sqlx::Error> {
        self.database.in_time(self.database.options().operation_within, work).await.flatten()
    }

    fn bookkeeping(&self, why: sqlx::Error) -> MigrateError {
        MigrateError::Bookkeeping { module: self.module.into(), why: ServerError::wrap(why) }
    }
}

/// Returns the comment by which other processes recognize a statement of the migration.
fn label(key: i64) -> String {
    format!("/* umbel migration {key} */ ")
}

/// Drops an index whose build was interrupted. `IF NOT EXISTS` would take it for complete.
async fn drop_if_invalid(
    worker: &mut AnyConnection,
    key: i64,
    index: Option<&Index<'_>>,
) -> Result<(), sqlx::Error> {
    let Some(Index { name, table }) = index else { return Ok(()) };
    // Behind a pooler, a statement with parameters needs a transaction.
    let mut transaction = worker.begin().await?;
    let invalid = sqlx::query_scalar(INVALID_INDEX).bind(table).bind(*name).persistent(false);
    let invalid: Option<String> = invalid.fetch_optional(&mut *transaction).await?;
    transaction.rollback().await?;
    if let Some(index) = invalid {
        tracing::warn!(index, "dropping an index whose build was not finished");
        let sql = format!("{}DROP INDEX CONCURRENTLY IF EXISTS {index}", label(key));
        worker.execute(AssertSqlSafe(sql)).await?;
    }
    Ok(())
}
