//! The connections of the calls to SQLite, and a transaction in one request.

use std::sync::Arc;

use futures_util::{FutureExt, TryStreamExt};
use tokio::sync::Semaphore;
use tokio::time::timeout;
use umbel_database::sqlx::{self, AnyConnection, AssertSqlSafe, Either, Executor};
use umbel_database::{AcquireError, Database, OperationError};

use crate::sql::error;
use crate::sql::lease::{Lease, Leases};
use crate::sql::rows::Row;
use crate::sql::statement::{Argument, Route};

/// The head of the row before a script's `COMMIT`. All other heads are JSON or empty.
///
/// The end of the results proves no commit, because they also end if the driver's thread panics.
const MARKER: &str = "commit";

/// A pool of SQLite. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Pool {
    database: Database,
    /// `None` if others use the pool too, so that each call returns its connection.
    kept: Option<Arc<Kept>>,
}

struct Kept {
    leases: Leases,
    /// One permit for each connection. A read waits here, because the pool does not see a kept connection.
    reads: Semaphore,
}

/// A transaction that has failed, with the rows that it has returned before.
pub(super) struct Failure {
    pub(super) rows: Vec<Row>,
    /// The number of the caller's statements that have succeeded.
    pub(super) succeeded: usize,
    pub(super) why: OperationError,
}

/// A connection that runs a script. The driver stops that at an error and when its stream is dropped, and leaves the
/// transaction open. So the drop rolls back.
struct Running<'a> {
    connection: &'a mut AnyConnection,
    has_committed: bool,
}

/// The part of a script that is running.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Begin,
    Statements,
    Marker,
    Commit,
}

impl Pool {
    /// Creates a pool that takes a connection for each call.
    pub(crate) fn lending(database: Database) -> Self {
        Self { database, kept: None }
    }

    /// Creates a pool that keeps its connections between calls. It must serve only reads, or only transactions.
    pub(crate) fn keeping(database: Database) -> Self {
        let reads = Semaphore::new(database.options().connections_max as usize);
        Self { database, kept: Some(Arc::new(Kept { leases: Leases::default(), reads })) }
    }

    /// Runs queries outside a transaction.
    pub(crate) async fn run<T>(
        &self,
        work: impl AsyncFnOnce(&mut AnyConnection) -> Result<T, sqlx::Error>,
    ) -> Result<T, OperationError> {
        let options = self.database.options();
        let (connections, waited) = (options.connections_max, options.acquire_within);
        let _permit = match &self.kept {
            Some(kept) => {
                let permit = timeout(waited, kept.reads.acquire()).await;
                Some(permit.map_err(|_| AcquireError::Exhausted { connections, waited })?)
            }
            None => None,
        };
        let mut lease = self.lease().await?;
        let value = work(lease.connection()).await.map_err(OperationError::of_commit)?;
        self.keep(lease);
        Ok(value)
    }

    /// Runs statements as one transaction, and returns their rows.
    pub(super) async fn transact(
        &self,
        sql: &str,
        arguments: Vec<Argument>,
    ) -> Result<Vec<Row>, Failure> {
        let script = ["BEGIN IMMEDIATE;", sql, "\n;SELECT '", MARKER, "';COMMIT"].concat();
        let script = Route::Direct.statement(AssertSqlSafe(script), arguments);
        let mut rows = Vec::new();
        let (mut lease, _permits) = match self.database.with_write_permits(self.lease()).await {
            Ok(it) => it,
            Err(why) => return Err(Failure { rows, succeeded: 0, why: why.into() }),
        };
        let mut running = Running { connection: lease.connection(), has_committed: false };
        let mut results = running.connection.fetch_many(script);
        let mut stage = Stage::Begin;
        let mut succeeded = 0;
        loop {
            match results.try_next().await.and_then(|it| it.ok_or(sqlx::Error::WorkerCrashed)) {
                Ok(Either::Left(_)) => match stage {
                    Stage::Begin => stage = Stage::Statements,
                    Stage::Statements => succeeded += 1,
                    Stage::Marker => stage = Stage::Commit,
                    Stage::Commit => break,
                },
                Ok(Either::Right(row)) => match Row(row) {
                    row if row.text(0) == MARKER => stage = Stage::Marker,
                    row => rows.push(row),
                },
                Err(why) => {
                    let why = match why {
                        why if error::is_busy(&why) => AcquireError::Locked.into(),
                        sqlx::Error::Database(_) if stage != Stage::Commit => {
                            OperationError::Failed(why)
                        }
                        why => OperationError::of_commit(why),
                    };
                    return Err(Failure { rows, succeeded, why });
                }
            }
        }
        drop(results);
        running.has_committed = true;
        drop(running);
        self.keep(lease);
        Ok(rows)
    }

    async fn lease(&self) -> Result<Lease, AcquireError> {
        let new = || Box::pin(Lease::of(self.database.clone()));
        let Some(kept) = &self.kept else { return new().await };
        match kept.leases.take() {
            Some(lease) => Ok(lease),
            None => Ok(kept.leases.register(new().await?)),
        }
    }

    fn keep(&self, lease: Lease) {
        if let Some(kept) = &self.kept {
            kept.leases.keep(lease);
        }
    }
}

impl Drop for Running<'_> {
    fn drop(&mut self) {
        if !self.has_committed {
            // The first poll queues the request, so the lock is freed without a task. The connection then goes back
            // to its pool, which checks it for a transaction.
            drop(self.connection.execute("ROLLBACK").now_or_never());
        }
    }
}
