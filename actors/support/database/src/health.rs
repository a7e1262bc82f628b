//! Health checks of a database.

use std::time::Duration;

use sqlx::Executor;
use thiserror::Error;
use tokio::time::{Instant, timeout_at};
use umbel_derive::DebugAsDisplay;

use crate::database::{AcquireError, Database};
use crate::open::probe_query;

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
}
