//! The handle to an open database.

use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use futures_util::future::BoxFuture;
use sqlx::pool::PoolConnection;
use sqlx::{Any, AnyConnection, AnyPool, Pool};
use thiserror::Error;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout};
use umbel_derive::DebugAsDisplay;

use crate::driver::Driver;
use crate::driver_error;
use crate::failover;
use crate::loan::Loan;
use crate::open::{self, OpenError};
use crate::options::{DatabaseOptions, millis};
use crate::pool::{DONE_WITHIN, Shared};
use crate::pools::{Pools, in_use};
use crate::session::check_pooler;
use crate::timeouts;
use crate::transaction::Transaction;
use crate::url::{Access, DatabaseKind, DatabaseUrl};

/// An open database: a connection pool for SQLite or PostgreSQL. Clones share the same pool.
///
/// Queries are written with sqlx. [`transact`](Database::transact) and [`run`](Database::run) run
/// them with a deadline. Without one, they run on the [`pool`](Database::pool), on a connection of
/// their own ([`acquire`](Database::acquire)), or in a transaction ([`begin`](Database::begin)).
#[derive(Clone)]
pub struct Database {
    options: Arc<DatabaseOptions>,
    pub(crate) pools: Arc<Pools>,
    /// True if a pooler is between the driver and the server.
    pub(crate) is_pooled: bool,
    /// The permit to write, of which there is one: SQLite allows a single writer at a time.
    /// SQLite's own lock is polled in no particular order, and each waiting writer would hold a
    /// connection.
    write_permits: Arc<Semaphore>,
    /// The same for all pools of the file. A writer takes it once it has a connection, so a pool
    /// without a free one does not delay the others.
    file_permits: Arc<Semaphore>,
    /// The result of [`Self::schema`].
    schema: Arc<Mutex<String>>,
    /// Number of operations that have missed their deadline.
    unanswered: Arc<AtomicU64>,
    /// The time of the last answer on the extra connection of [`Self::ping`]. The lock allows one such connection.
    pub(crate) pinged: Arc<tokio::sync::Mutex<Option<Instant>>>,
}

/// Error returned when no connection is available. Nothing was done.
#[derive(DebugAsDisplay, Error)]
#[non_exhaustive]
pub enum AcquireError {
    /// [`Database::close`] was called.
    #[error("the database was closed")]
    Closed,
    /// The maximum number of connections is in use.
    #[error(
        "no connection within {waited:?}: all {connections} are in use or being opened; do not hold one while \
         waiting for something else, or raise `connections_max`"
    )]
    Exhausted {
        /// The maximum number of connections.
        connections: u32,
        /// The time that the caller waited.
        waited: Duration,
    },
    /// The limit is not reached, but no further connection could be opened in time.
    #[error("no connection within {waited:?}: the database does not respond")]
    NoAnswer {
        /// The time that the caller waited.
        waited: Duration,
    },
    /// Another connection held the write lock for too long; SQLite only.
    #[error("another connection held the write lock for too long: keep transactions short")]
    Locked,
    /// The connection to the database failed.
    #[error("the connection to the database failed: {0}")]
    Unreachable(#[source] sqlx::Error),
    /// The database refused the connection or the transaction.
    #[error("the database refused the request: {0}")]
    Refused(#[source] sqlx::Error),
}

/// Error returned when connections are still in use after the timeout of [`Database::close`]. The
/// database accepts no new work, and each connection is closed when it is returned.
#[derive(Clone, DebugAsDisplay, PartialEq, Eq, Error)]
#[error("{in_use} connections are still in use after {waited:?}")]
pub struct CloseError {
    /// The number of connections in use.
    pub in_use: u32,
    /// The timeout.
    pub waited: Duration,
}

impl Database {
    /// Opens the database at a [URL](DatabaseUrl), with the [default options](DatabaseOptions).
    /// Returns once the database has answered a query.
    ///
    /// For SQLite, missing files and directories are created, accessible only by their owner. The
    /// file is kept in WAL mode, so that reads continue during a write. SQLite overwrites the rows
    /// that it deletes.
    pub async fn open(url: &str) -> Result<Self, OpenError> {
        Self::open_with(DatabaseOptions::new(url.parse()?)).await
    }

    /// Opens a database with other options.
    ///
    /// # Panics
    /// Panics if the program has already called `sqlx::any::install_drivers` with its own drivers.
    pub async fn open_with(options: impl Into<DatabaseOptions>) -> Result<Self, OpenError> {
        Self::opening(options.into()).await
    }

    fn opening(options: DatabaseOptions) -> BoxFuture<'static, Result<Self, OpenError>> {
        Box::pin(async move {
            let options = Arc::new(options.sane());
            sqlx::any::install_default_drivers();
            let mut reached = open::reach(&options).await?;
            let url = &options.url;
            let refused = |why| OpenError::Refused { url: url.clone(), why };
            let shared = Arc::<Shared>::default();
            if url.kind() == DatabaseKind::Postgres {
                // After a failure, the pool only replaces its first connections once.
                let _ =
                    timeout(DONE_WITHIN, shared.freshness.refresh::<Any>(&mut reached.connection))
                        .await;
            }
            if reached.is_pooled {
                let _ = timeout(DONE_WITHIN, check_pooler(url, &mut reached.connection)).await;
                let _ = timeout(
                    DONE_WITHIN,
                    sqlx::raw_sql("ROLLBACK").execute(&mut reached.connection),
                )
                .await;
            }
            let pools = Pools::new(&options, reached.connect.clone(), shared).map_err(refused)?;
            let is_pooled = reached.is_pooled;
            if url.kind() == DatabaseKind::Postgres {
                timeouts::explain(options.clone(), &pools);
            }
            failover::start(options.clone(), &pools, reached).await;
            tracing::debug!(url = %url, connections = options.connections_max, "opened a database");
            let (write_permits, unanswered) = (Arc::new(Semaphore::new(1)), Arc::default());
            Ok(Self {
                options,
                pools,
                is_pooled,
                write_permits,
                file_permits: Arc::new(Semaphore::new(1)),
                schema: Arc::default(),
                unanswered,
                pinged: Arc::default(),
            })
        })
    }

    /// Returns the same database with another pool, whose connections belong to the runtime that first uses them.
    /// Returns `None` if the database is closed or in memory.
    #[doc(hidden)]
    pub fn with_own_pool(&self, connections_max: u32) -> Option<Self> {
        if self.is_closed() || self.url().is_memory() {
            return None;
        }
        let options = DatabaseOptions { connections_max, ..self.options().clone() };
        Some(Self {
            pools: self.pools.add(&options),
            options: Arc::new(options),
            write_permits: Arc::new(Semaphore::new(1)),
            ..self.clone()
        })
    }

    /// Returns the kind of database, for SQL that only one of them supports.
    pub fn kind(&self) -> DatabaseKind {
        self.options.url.kind()
    }

    /// Returns the URL of the database.
    pub fn url(&self) -> &DatabaseUrl {
        &self.options.url
    }

    /// Returns the options of the database.
    pub fn options(&self) -> &DatabaseOptions {
        &self.options
    }

    /// Returns the pool that sqlx runs queries on: `query(..).execute(database.pool())`. Do not
    /// print its `connect_options`: they contain the password.
    pub fn pool(&self) -> &AnyPool {
        &self.pools.any
    }

    /// Returns `DATABASE.SCHEMA` for the schema of PostgreSQL that [`Self::migrate`] has last used.
    #[doc(hidden)]
    pub fn schema(&self) -> String {
        self.schema.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Reads the result of [`Self::schema`] in advance, because its caller may hold the last free connection.
    pub(crate) async fn note_schema(
        &self,
        connection: &mut AnyConnection,
    ) -> Result<(), sqlx::Error> {
        if self.kind() == DatabaseKind::Postgres {
            let names = "SELECT format('%I.%s', current_database(), quote_ident(current_schema()))";
            let names = Any::texts(connection, names).await?;
            *self.schema.lock().unwrap_or_else(PoisonError::into_inner) = names.concat();
        }
        Ok(())
    }

    /// Returns a connection from the pool. Dropping it returns it to the pool.
    pub async fn acquire(&self) -> Result<PoolConnection<Any>, AcquireError> {
        self.acquiring().await
    }

    fn acquiring(&self) -> BoxFuture<'_, Result<PoolConnection<Any>, AcquireError>> {
        Box::pin(async move {
            self.pool().acquire().await.map_err(|why| self.acquire_error(self.pool(), why))
        })
    }

    /// Begins a transaction. Dropping it before the commit rolls it back.
    ///
    /// On SQLite, it takes the write lock at once (`BEGIN IMMEDIATE`). Otherwise its first write
    /// would fail if another connection had written since its first read. Callers get the lock in
    /// order, and hold no connection while they wait, for at most
    /// [`busy_within`](DatabaseOptions::busy_within).
    ///
    /// On PostgreSQL, it has the server's settings, such as the isolation level. It can take any
    /// time, unless you set [`transaction_idle_max`](DatabaseOptions::transaction_idle_max) and
    /// [`lock_within`](DatabaseOptions::lock_within). Prefer [`transact`](Self::transact) for short
    /// transactions.
    pub async fn begin(&self) -> Result<Transaction, AcquireError> {
        let (statement, permit) = self.beginning().await?;
        self.begin_with(statement, permit).await
    }

    /// Returns the statements of [`begin`](Self::begin), and the permit that they need.
    pub(crate) async fn beginning(
        &self,
    ) -> Result<(String, Option<OwnedSemaphorePermit>), AcquireError> {
        let mut statement = "BEGIN".to_owned();
        if self.kind() == DatabaseKind::Postgres {
            for (setting, limit) in [
                ("idle_in_transaction_session_timeout", self.options.transaction_idle_max),
                ("lock_timeout", self.options.lock_within),
            ] {
                statement.extend(limit.map(|it| format!("; SET LOCAL {setting} = {}", millis(it))));
            }
        } else if self.options.url.access() != Some(Access::Read) {
            return Ok(("BEGIN IMMEDIATE".into(), Some(self.permit(&self.write_permits).await?)));
        }
        Ok((statement, None))
    }

    /// Begins a transaction that writes to SQLite without foreign keys. The pool switches them on
    /// again when the connection is returned, whatever the outcome of the transaction.
    pub(crate) async fn begin_without_foreign_keys(&self) -> Result<Transaction, AcquireError> {
        let permit = self.permit(&self.write_permits).await?;
        self.pools.shared.foreign_keys_off.store(true, Ordering::Relaxed);
        self.begin_with("PRAGMA foreign_keys = OFF; BEGIN IMMEDIATE".into(), Some(permit)).await
    }

    pub(crate) fn begin_with(
        &self,
        statement: String,
        permit: Option<OwnedSemaphorePermit>,
    ) -> BoxFuture<'_, Result<Transaction, AcquireError>> {
        Box::pin(async move {
            let (loan, permits) = self.lend_with(self.pool(), permit).await?;
            let begun = Transaction::begin(loan, statement, permits).await;
            begun.map_err(|why| self.acquire_error(self.pool(), why))
        })
    }

    /// Returns a connection. A writer gets the permit of the file in addition to that of its pool.
    pub(crate) async fn lend_with<D: Driver>(
        &self,
        pool: &Pool<D>,
        permit: Option<OwnedSemaphorePermit>,
    ) -> Result<(Loan<D>, Option<[OwnedSemaphorePermit; 2]>), AcquireError> {
        let connection = pool.acquire().await.map_err(|why| self.acquire_error(pool, why))?;
        let loan = Loan::new(connection, self.kind());
        let Some(permit) = permit else { return Ok((loan, None)) };
        Ok((loan, Some([self.permit(&self.file_permits).await?, permit])))
    }

    /// Waits for a connection and for the permits to write to SQLite, in the order of [`begin`](Self::begin).
    #[doc(hidden)]
    pub async fn with_write_permits<C>(
        &self,
        connection: impl Future<Output = Result<C, AcquireError>>,
    ) -> Result<(C, [OwnedSemaphorePermit; 2]), AcquireError> {
        let permit = self.permit(&self.write_permits).await?;
        Ok((connection.await?, [self.permit(&self.file_permits).await?, permit]))
    }

    pub(crate) async fn lend(&self) -> Result<Loan, AcquireError> {
        Ok(Loan::new(self.acquire().await?, self.kind()))
    }

    async fn permit(&self, permits: &Arc<Semaphore>) -> Result<OwnedSemaphorePermit, AcquireError> {
        if self.is_closed() {
            return Err(AcquireError::Closed);
        }
        let permit = timeout(self.options.busy_within, permits.clone().acquire_owned()).await;
        Ok(permit.map_err(|_| AcquireError::Locked)?.expect("the semaphore is never closed"))
    }

    /// Returns whether [`close`](Database::close) was called.
    pub fn is_closed(&self) -> bool {
        self.pool().is_closed()
    }

    /// Stops accepting new work, and waits until all connections are closed, for at most
    /// [`close_within`](DatabaseOptions::close_within).
    pub async fn close(&self) -> Result<(), CloseError> {
        let waited = self.options.close_within;
        timeout(waited, self.pools.close()).await.map_err(|_| {
            let in_use = in_use(self.pool()) + self.pools.native().map_or(0, in_use);
            CloseError { in_use, waited }
        })
    }

    /// Counts an operation for [`Health::unanswered`](crate::Health::unanswered).
    #[doc(hidden)]
    pub fn count_unanswered(&self) {
        self.unanswered.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn unanswered(&self) -> u64 {
        self.unanswered.load(Ordering::Relaxed)
    }

    /// Returns the error for a caller that waited for `waited` and got no connection.
    pub(crate) fn timeout_error(&self, pool: &Pool<impl Driver>, waited: Duration) -> AcquireError {
        self.pools.timed_out.notify_one();
        let connections = pool.options().get_max_connections();
        if in_use(pool) >= connections {
            AcquireError::Exhausted { connections, waited }
        } else {
            AcquireError::NoAnswer { waited }
        }
    }

    pub(crate) fn acquire_error(&self, pool: &Pool<impl Driver>, why: sqlx::Error) -> AcquireError {
        match driver_error::of_connection(why) {
            sqlx::Error::PoolClosed => AcquireError::Closed,
            sqlx::Error::PoolTimedOut => {
                self.timeout_error(pool, pool.options().get_acquire_timeout())
            }
            why if driver_error::is_locked(&why) => AcquireError::Locked,
            why if driver_error::is_broken(&why) => AcquireError::Unreachable(why),
            why => AcquireError::Refused(why),
        }
    }
}

impl fmt::Debug for Database {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Database")
            .field("url", &self.options.url)
            .field("connections", &self.pool().size())
            .field("closed", &self.is_closed())
            .finish_non_exhaustive()
    }
}
