//! Work on a database that may be slow, but fails on a silent connection.
//!
//! The time of a search or a batch grows with the data, so the fixed deadline of `Database::transact` does not fit.
//! A slow statement and a silent connection look alike to their client, so a second connection asks the server.

use std::error::Error;
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout, timeout_at};
use umbel_database::__private::begin_long_operation;
use umbel_database::sqlx::{self, AnyConnection, AssertSqlSafe, Connection, Executor, Row};
use umbel_database::{Database, DatabaseKind, OperationError, Transaction};

pub(crate) type Fallible<T> = Result<T, Box<dyn Error + Send + Sync>>;

/// The longest limit that PostgreSQL accepts. An `Instant` can hold it, too.
const LIMIT_MAX: Duration = Duration::from_millis(i32::MAX as u64);

/// Runs `work` in a transaction, and commits if it returns `Ok`.
pub(crate) async fn transact<T>(
    database: &Database,
    work: impl AsyncFnOnce(&mut AnyConnection) -> Fallible<T>,
) -> Fallible<T> {
    if database.kind() == DatabaseKind::Sqlite {
        return database.transact(work).await;
    }
    let (mut transaction, backend) = begin(database).await?;
    let value =
        backend.watch(work(&mut transaction)).await.ok_or_else(|| no_answer(database))??;
    match backend.watch(transaction.commit()).await {
        Some(committed) => committed.map_err(OperationError::Unknown)?,
        None => return Err(format!("{}; a write may have taken effect", silence(database)).into()),
    }
    Ok(value)
}

/// Runs `work`, which must only read.
pub(crate) async fn fetch<T>(
    database: &Database,
    work: impl AsyncFnOnce(&mut AnyConnection) -> Result<T, sqlx::Error>,
) -> Fallible<T> {
    if database.kind() == DatabaseKind::Sqlite {
        return Ok(database.run(work).await?);
    }
    // Behind PgBouncer, only a transaction stays on one backend.
    let (mut transaction, backend) = begin(database).await?;
    Ok(backend.watch(work(&mut transaction)).await.ok_or_else(|| no_answer(database))??)
}

/// Begins a transaction, and finds the process that runs it.
async fn begin(database: &Database) -> Fallible<(Transaction, Backend<'_>)> {
    let within = database.options().operation_within;
    let begun =
        timeout(within.max(database.options().acquire_within), begin_long_operation(database))
            .await;
    let mut transaction =
        begun.map_err(|_| no_answer(database))?.map_err(OperationError::Acquire)?;
    let backend = "SELECT pg_backend_pid(), (extract(epoch FROM now()) * 1e6)::bigint";
    let rows = timeout(within, transaction.fetch_all(backend)).await;
    let rows = rows.map_err(|_| no_answer(database))?.map_err(OperationError::Failed)?;
    let row = rows.first().ok_or(OperationError::Failed(sqlx::Error::RowNotFound))?;
    Ok((transaction, Backend { database, pid: row.try_get(0)?, began_micros: row.try_get(1)? }))
}

/// The process of the server that runs a transaction.
struct Backend<'a> {
    database: &'a Database,
    pid: i32,
    /// The start of the transaction. The id alone may be that of another process after a failover.
    began_micros: i64,
}

impl Backend<'_> {
    /// Waits for `work`. Returns `None` once the server has not worked on it for `operation_within`.
    async fn watch<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            value = work => Some(value),
            () = self.fall_silent() => None,
        }
    }

    async fn fall_silent(&self) {
        let within = self.database.options().operation_within.min(LIMIT_MAX);
        let began = Instant::now();
        let mut deadline = began + within;
        let mut is_reported = false;
        while Instant::now() < deadline {
            let probe = async {
                sleep(within / 3).await;
                // Few operations get here, and the future of a new connection is large.
                Box::pin(self.idle_time()).await
            };
            if let Ok(Ok(idle)) = timeout_at(deadline, probe).await {
                deadline = deadline.max(Instant::now() + within.saturating_sub(idle));
                if idle.is_zero() && began.elapsed() > within && !is_reported {
                    is_reported = true;
                    tracing::warn!(
                        target: "umbel::memory",
                        pid = self.pid,
                        "an operation is slow or waits for a lock; look for its pid in pg_stat_activity"
                    );
                }
            }
        }
    }

    /// Returns the time for which the process has waited for its client, or an error if the transaction has ended.
    async fn idle_time(&self) -> Result<Duration, sqlx::Error> {
        let Self { database, pid, began_micros } = self;
        let idle = format!(
            "SELECT CASE WHEN state = 'active' AND wait_event_type IS DISTINCT FROM 'Client' THEN 0
                 ELSE (extract(epoch FROM clock_timestamp() - state_change) * 1e3)::bigint END
             FROM pg_stat_activity
             WHERE pid = {pid} AND (extract(epoch FROM xact_start) * 1e6)::bigint = {began_micros}"
        );
        // Slow operations may hold all connections of the pool.
        let mut connection =
            AnyConnection::connect_with(&database.pool().connect_options()).await?;
        let row = connection.fetch_one(AssertSqlSafe(idle)).await;
        let _ = connection.close().await;
        Ok(Duration::from_millis(row?.try_get::<i64, _>(0)?.unsigned_abs()))
    }
}

fn no_answer(database: &Database) -> String {
    format!("{}; nothing was written", silence(database))
}

/// Counts and logs a silent connection, and returns the beginning of its error.
fn silence(database: &Database) -> String {
    database.count_unanswered();
    let why =
        format!("the database did not respond within {:?}", database.options().operation_within);
    tracing::warn!(target: "umbel::memory", url = %database.url(), "{why}");
    why
}
