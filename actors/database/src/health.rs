//! Health checks of a database.

use std::pin::pin;
use std::time::Duration;

use futures_util::future::try_join;
use sqlx::{Any, AnyConnection, Connection, Executor, Pool};
use thiserror::Error;
use tokio::time::{Instant, timeout, timeout_at};
use umbel_derive::DebugAsDisplay;

use crate::database::{AcquireError, Database};
use crate::driver::Driver;
use crate::driver_error;
use crate::open::probe_query;
use crate::pool::check_writable;
use crate::pools::in_use;
use crate::url::DatabaseKind;

/// The result of a successful health check.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Health {
    /// Duration of the check, including the wait for a connection.
    pub took: Duration,
    /// Number of open connections, with those of the [native pool](Database::postgres).
    pub connections: u32,
    /// Number of open connections that are not in use.
    pub idle: u32,
    /// Number of operations that got no answer [in time](crate::DatabaseOptions::operation_within),
    /// since the database was opened. They do not fail the check, because new connections may work.
    pub unanswered: u64,
}

/// Error returned when a health check fails.
#[derive(DebugAsDisplay, Error)]
#[non_exhaustive]
pub enum HealthError {
    /// No connection was available for the check.
    #[error(transparent)]
    Acquire(AcquireError),
    /// The database did not respond in time.
    #[error("the database did not respond within {waited:?}")]
    NoAnswer {
        /// The timeout of the check.
        waited: Duration,
    },
    /// The database responded with an error.
    #[error("database health check failed: {0}")]
    Unwell(#[source] sqlx::Error),
}

impl Database {
    /// Checks the health of the database with a small query on each pool that the program uses. Returns within
    /// [`health_within`](crate::DatabaseOptions::health_within).
    ///
    /// The query only reads, so a read-only replica is healthy. On SQLite it succeeds while another
    /// connection writes, and fails if the file cannot be read.
    ///
    /// The check also fails if a pool stays full. For readiness, use [`ping`](Self::ping).
    pub async fn health(&self) -> Result<Health, HealthError> {
        let began = Instant::now();
        let native = self.pools.native();
        let of_native = async {
            let Some(pool) = native else { return Ok(()) };
            self.check(pool).await
        };
        try_join(self.check(self.pool()), of_native).await?;
        let idle = self.pool().num_idle() + native.map_or(0, Pool::num_idle);
        Ok(Health {
            took: began.elapsed(),
            connections: self.pool().size() + native.map_or(0, Pool::size),
            idle: u32::try_from(idle).unwrap_or(u32::MAX),
            unanswered: self.unanswered(),
        })
    }

    /// Checks whether the database responds to each pool that the program uses, within
    /// [`health_within`](crate::DatabaseOptions::health_within).
    ///
    /// Unlike [`health`](Self::health), it accepts a full pool. It then asks PostgreSQL on one extra
    /// connection, and closes it again. SQLite with a full pool passes without a query.
    pub async fn ping(&self) -> Result<(), HealthError> {
        let of_native = async {
            let Some(pool) = self.pools.native() else { return Ok(()) };
            self.ping_pool(pool).await
        };
        try_join(self.ping_pool(self.pool()), of_native).await.map(drop)
    }

    /// Runs the query on a connection of one pool.
    async fn check<D: Driver>(&self, pool: &Pool<D>) -> Result<(), HealthError> {
        let waited = self.options().health_within;
        let deadline = Instant::now() + waited;
        let (mut connection, _) = match timeout_at(deadline, self.lend_with(pool, None)).await {
            Ok(lent) => lent.map_err(HealthError::Acquire)?,
            Err(_) => return Err(HealthError::Acquire(self.timeout_error(pool, waited))),
        };
        let answer =
            timeout_at(deadline, D::texts(&mut connection, probe_query(self.kind()))).await;
        answer.map_err(|_| HealthError::NoAnswer { waited })?.map(drop).map_err(HealthError::Unwell)
    }

    async fn ping_pool(&self, pool: &Pool<impl Driver>) -> Result<(), HealthError> {
        let waited = self.options().health_within;
        let began = Instant::now();
        if let Some(checked) = self.check_unless_full(pool).await {
            return checked;
        }
        if self.kind() == DatabaseKind::Sqlite {
            return Ok(());
        }
        let answer = timeout_at(began + waited, self.ping_outside_pool(began)).await;
        answer.map_err(|_| HealthError::NoAnswer { waited })?.map_err(HealthError::Unwell)
    }

    /// Returns `None` soon after the pool is full, which leaves time for another check.
    async fn check_unless_full(&self, pool: &Pool<impl Driver>) -> Option<Result<(), HealthError>> {
        let mut check = pin!(self.check(pool));
        loop {
            match timeout(self.options().health_within / 20, &mut check).await {
                Ok(Err(HealthError::Acquire(AcquireError::Exhausted { .. }))) => return None,
                Ok(checked) => return Some(checked),
                Err(_) if in_use(pool) >= self.options().connections_max => return None,
                Err(_) => {}
            }
        }
    }

    /// Asks the server on a new connection, unless another caller has got an answer since `began`.
    async fn ping_outside_pool(&self, began: Instant) -> Result<(), sqlx::Error> {
        let mut pinged = self.pinged.lock().await;
        if pinged.is_some_and(|at| at > began) {
            return Ok(());
        }
        let connect = self.pool().connect_options();
        match AnyConnection::connect_with(&connect).await {
            Ok(mut connection) => {
                if self.url().hosts().is_some() {
                    check_writable::<Any>(&mut connection).await?;
                }
                connection.fetch_one(probe_query(self.kind())).await?;
                let _ = connection.close().await;
            }
            // This refusal is an answer. The server may have room for exactly the pool.
            Err(why) if driver_error::is_server_full(&why) => {}
            Err(why) => return Err(why),
        }
        *pinged = Some(Instant::now());
        Ok(())
    }
}
