//! Operations: short work on a database, with a deadline and a truthful outcome.

use std::time::Duration;

use sqlx::{AnyConnection, Connection, Pool};
use thiserror::Error;
use tokio::time::timeout;
use umbel_derive::DebugAsDisplay;

use crate::database::{AcquireError, Database};
use crate::driver::Driver;
use crate::driver_error;
use crate::options::millis;
use crate::server_error::ServerError;
use crate::transaction::{Begun, Transaction};
use crate::url::DatabaseKind;

/// Error returned by [`Database::transact`] and [`Database::run`]. A write can have taken effect
/// only after [`Unknown`](Self::Unknown), or in an earlier statement of the same `run`.
#[derive(DebugAsDisplay, Error)]
#[non_exhaustive]
pub enum OperationError {
    /// No connection was available, or the transaction could not begin.
    #[error("{0}; nothing was written")]
    Acquire(#[from] AcquireError),
    /// The deadline passed before the commit was sent. The transaction is never committed.
    #[error("the database did not respond within {waited:?}; nothing was written")]
    NoAnswer {
        /// The deadline.
        waited: Duration,
    },
    /// A statement or the commit failed, and was rolled back. Earlier statements of a `run` stay committed.
    #[error("{0}; {effect}", effect = effect_of(.0))]
    Failed(#[source] sqlx::Error),
    /// A commit was sent, or a statement outside a transaction, and no valid answer arrived. A write
    /// may have taken effect, or may still do so. Repeat it only if it is idempotent.
    #[error("{0}; a write may have taken effect")]
    Unknown(#[source] sqlx::Error),
}

impl From<sqlx::Error> for OperationError {
    fn from(why: sqlx::Error) -> Self {
        Self::Failed(ServerError::wrap(why))
    }
}

impl OperationError {
    /// Classifies the error of a request that commits by itself.
    #[doc(hidden)]
    pub fn of_commit(why: sqlx::Error) -> Self {
        let why = ServerError::wrap(why);
        if driver_error::is_refusal(&why) { Self::Failed(why) } else { Self::Unknown(why) }
    }

    /// Returns whether the cause is an outage or contention, and not the statement or its data.
    #[doc(hidden)]
    #[must_use]
    pub fn is_of_availability(&self) -> bool {
        match self {
            Self::Acquire(_) | Self::NoAnswer { .. } => true,
            Self::Failed(why) => driver_error::is_unavailable(why),
            Self::Unknown(why) => !driver_error::is_of_program(why),
        }
    }
}

impl Database {
    /// Runs `work` in a short transaction, and commits if it returns `Ok`. Otherwise the transaction
    /// is rolled back. `work` should wait for nothing but its statements.
    ///
    /// On PostgreSQL, this differs from [`begin`](Self::begin) in four ways:
    ///
    /// * It returns within [`operation_within`](crate::DatabaseOptions::operation_within) after it
    ///   has a connection. A connection that stays silent is closed.
    /// * If this machine vanishes, the server frees the locks after a third of that time. A
    ///   statement waits for a lock for at most two thirds.
    /// * The isolation level is `READ COMMITTED`, whatever the server's default.
    /// * The commit waits for the disk, even if the server has `synchronous_commit = off`.
    ///
    /// These settings end with the transaction, so they also work behind PgBouncer. On SQLite there
    /// is no deadline, because a statement cannot be cancelled there.
    ///
    /// ```
    /// # use umbel::database::{Database, OperationError, sqlx};
    /// # use umbel::tokio;
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let database = Database::open("sqlite::memory:").await?;
    /// # sqlx::query("CREATE TABLE paid (id BIGINT PRIMARY KEY)").execute(database.pool()).await?;
    /// let paid = database.transact(async |connection| {
    ///     sqlx::query("INSERT INTO paid VALUES ($1)").bind(17_i64).execute(connection).await?;
    ///     Ok(())
    /// });
    /// match paid.await {
    ///     Ok(()) => println!("stored"),
    ///     Err(OperationError::Unknown(why)) => println!("perhaps stored: {why}"),
    ///     Err(why) => println!("not stored: {why}"),
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// Returns the error of `work`, or an [`OperationError`] that was converted into its type.
    /// [`OperationError::Unknown`] takes the place of both if a savepoint has
    /// [ended the transaction](crate::Transaction::commit).
    pub async fn transact<T, E: From<OperationError>>(
        &self,
        work: impl AsyncFnOnce(&mut AnyConnection) -> Result<T, E>,
    ) -> Result<T, E> {
        self.transact_on(self.pool(), work).await
    }

    pub(crate) async fn transact_on<D: Driver, T, E: From<OperationError>>(
        &self,
        pool: &Pool<D>,
        work: impl AsyncFnOnce(&mut D::Connection) -> Result<T, E>,
    ) -> Result<T, E> {
        let waited = self.options().operation_within;
        let (statement, permit) = match self.kind() {
            DatabaseKind::Postgres => (begin_operation(waited, Some(waited / 3 * 2)), None),
            DatabaseKind::Sqlite => self.beginning().await.map_err(OperationError::Acquire)?,
        };
        let (loan, permits) =
            self.lend_with(pool, permit).await.map_err(OperationError::Acquire)?;
        let mut is_commit_sent = false;
        let mut transaction = None;
        let operation = async {
            let begun = Begun::begin(loan, statement, permits).await;
            let begun =
                begun.map_err(|why| OperationError::Acquire(self.acquire_error(pool, why)))?;
            let transaction = transaction.insert(begun);
            let value = work(&mut transaction.loan).await?;
            transaction.check().await.map_err(OperationError::from)?;
            is_commit_sent = true;
            transaction.commit_checked().await.map_err(OperationError::of_commit)?;
            Ok(value)
        };
        let outcome = self.in_time(waited, operation).await;
        if !is_commit_sent && let Some(transaction) = transaction {
            transaction.check_depth().map_err(OperationError::Unknown)?;
        }
        match outcome {
            Ok(outcome) => outcome,
            Err(why) if is_commit_sent => Err(OperationError::Unknown(why).into()),
            Err(_) => Err(OperationError::NoAnswer { waited }.into()),
        }
    }

    /// Runs a query outside a transaction, with the deadline of [`transact`](Self::transact). It has
    /// the server's settings, and needs fewer round trips. Use it to read, and for a single statement
    /// that can be repeated.
    ///
    /// # Errors
    /// Returns [`OperationError::Failed`] if the database has refused a statement. Earlier
    /// statements of `work` stay committed. Returns [`OperationError::Unknown`] at the deadline, and
    /// for all other errors of `work`.
    pub async fn run<T>(
        &self,
        work: impl AsyncFnOnce(&mut AnyConnection) -> Result<T, sqlx::Error>,
    ) -> Result<T, OperationError> {
        self.run_on(self.pool(), work).await
    }

    pub(crate) async fn run_on<D: Driver, T>(
        &self,
        pool: &Pool<D>,
        work: impl AsyncFnOnce(&mut D::Connection) -> Result<T, sqlx::Error>,
    ) -> Result<T, OperationError> {
        let (mut loan, _) = self.lend_with(pool, None).await?;
        let operation = async {
            let value = work(&mut loan).await?;
            // `fetch_one` returns at the first row, before the server reports the commit.
            loan.flush().await.map(|()| value)
        };
        let outcome = self.in_time(self.options().operation_within, operation).await;
        outcome.flatten().map_err(|why| match OperationError::of_commit(why) {
            OperationError::Failed(why) => OperationError::Failed(ServerError::wrap_of_run(why)),
            why => why,
        })
    }

    /// Waits for `work`, on PostgreSQL for at most `within`. A missed deadline is counted and logged.
    pub(crate) async fn in_time<T>(
        &self,
        within: Duration,
        work: impl Future<Output = T>,
    ) -> Result<T, sqlx::Error> {
        if self.kind() == DatabaseKind::Sqlite {
            return Ok(work.await);
        }
        timeout(within, work).await.map_err(|_| {
            tracing::warn!(url = %self.url(), ?within, "the database did not respond in time");
            self.count_unanswered();
            driver_error::no_answer(within)
        })
    }
}

/// Begins a transaction on PostgreSQL with the settings of [`Database::transact`], for work without a fixed deadline.
/// Only [`lock_within`](crate::DatabaseOptions::lock_within) limits its wait for a lock.
pub async fn begin_long_operation(database: &Database) -> Result<Transaction, AcquireError> {
    let options = database.options();
    database.begin_with(begin_operation(options.operation_within, options.lock_within), None).await
}

/// Describes what a failed operation has left in the database.
fn effect_of(why: &sqlx::Error) -> &'static str {
    if ServerError::is_of_run(why) {
        "earlier statements may have taken effect"
    } else {
        "nothing was written"
    }
}

/// Returns PostgreSQL's statements that begin an operation with this deadline.
///
/// A vanished holder loses a lock before its waiters give up. They give up before their deadline,
/// so that their error names the cause. All levels of `synchronous_commit` but `off` wait for the
/// server's disk, and are kept.
fn begin_operation(within: Duration, lock_within: Option<Duration>) -> String {
    let idle = millis(within / 3);
    let lock = lock_within
        .map(|it| format!("SET LOCAL lock_timeout = {}; ", millis(it)))
        .unwrap_or_default();
    format!(
        "BEGIN ISOLATION LEVEL READ COMMITTED; \
         SET LOCAL idle_in_transaction_session_timeout = {idle}; {lock}\
         SELECT set_config('synchronous_commit', 'on', true) \
         WHERE current_setting('synchronous_commit') = 'off'"
    )
}
