//! Health checks of a database.

use std::pin::pin;
use std::time::Duration;

use sqlx::{Any, AnyConnection, Connection, Executor};
use thiserror::Error;
use tokio::time::{Instant, timeout, timeout_at};
use umbel_derive::DebugAsDisplay;

use crate::database::{AcquireError, Database};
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
    /// Number of open connections.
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
    /// Checks the health of the database with a small query. Returns within
    /// [`health_within`](crate::DatabaseOptions::health_within).
    ///
    /// The query only reads. On SQLite it therefore succeeds while another connection writes, and
    /// fails if the file cannot be read.
    ///
    /// The check also fails if the pool stays full. For readiness, use [`ping`](Self::ping).
    pub async fn health(&self) -> Result<Health, HealthError> {
        let began = Instant::now();
        let waited = self.options().health_within;
        let deadline = began + waited;
        let mut connection = match timeout_at(deadline, self.lend()).await {
            Ok(connection) => connection.map_err(HealthError::Acquire)?,
            Err(_) => return Err(HealthError::Acquire(AcquireError::timeout(self.pool(), waited))),
        };
        match timeout_at(deadline, connection.fetch_one(probe_query(self.kind()))).await {
            Ok(Ok(_)) => {}
            Ok(Err(why)) => return Err(HealthError::Unwell(why)),
            Err(_) => return Err(HealthError::NoAnswer { waited }),
        }
        drop(connection);
        Ok(Health {
            took: began.elapsed(),
            connections: self.pool().size(),
            idle: u32::try_from(self.pool().num_idle()).unwrap_or(u32::MAX),
            unanswered: self.unanswered(),
        })
    }

    /// Checks whether the database responds, within [`health_within`](crate::DatabaseOptions::health_within).
    ///
    /// Unlike [`health`](Self::health), it accepts a full pool. It then asks PostgreSQL on one extra
    /// connection, and closes it again. SQLite with a full pool passes without a query.
    pub async fn ping(&self) -> Result<(), HealthError> {
        let waited = self.options().health_within;
        let began = Instant::now();
        if let Some(health) = self.health_unless_full().await {
            return health.map(drop);
        }
        if self.kind() == DatabaseKind::Sqlite {
            return Ok(());
        }
        let answer = timeout_at(began + waited, self.ping_outside_pool(began)).await;
        answer.map_err(|_| HealthError::NoAnswer { waited })?.map_err(HealthError::Unwell)
    }

    /// Returns `None` soon after the pool is full, which leaves time for another check.
    async fn health_unless_full(&self) -> Option<Result<Health, HealthError>> {
        let mut health = pin!(self.health());
        loop {
            match timeout(self.options().health_within / 20, &mut health).await {
                Ok(Err(HealthError::Acquire(AcquireError::Exhausted { .. }))) => return None,
                Ok(health) => return Some(health),
                Err(_) if in_use(self.pool()) >= self.options().connections_max => return None,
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
