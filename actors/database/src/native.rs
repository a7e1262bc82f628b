//! PostgreSQL through sqlx's native driver.

use std::fmt;

use sqlx::{PgConnection, PgPool};

use crate::database::Database;
use crate::operation::OperationError;

/// A PostgreSQL database with sqlx's native driver. Clones share the same pool.
///
/// Its queries can use all types of PostgreSQL, such as arrays, enums, `uuid`, `jsonb` and `timestamptz`.
/// For the types of other crates, add sqlx 0.9 to your manifest with features such as `uuid`, `json` and `time`.
///
/// ```
/// use umbel::database::{Database, sqlx};
///
/// async fn tags(database: &Database, item: &str) -> Result<Vec<String>, sqlx::Error> {
///     let postgres = database.postgres()?;
///     let tags = sqlx::query_scalar("SELECT tags FROM item WHERE name = $1").bind(item);
///     tags.fetch_one(postgres.pool()).await
/// }
/// ```
#[derive(Clone)]
pub struct PgDatabase {
    database: Database,
    pool: PgPool,
}

impl Database {
    /// Returns the same database with sqlx's native driver for PostgreSQL.
    ///
    /// That driver has a second pool, with the same options and guarantees. It opens up to
    /// [`connections_max`](crate::DatabaseOptions::connections_max) further connections when they are needed,
    /// and closes with the database. From this call on, [`health`](Self::health) and [`ping`](Self::ping) check it too.
    ///
    /// # Errors
    /// Returns [`sqlx::Error::Configuration`] on SQLite.
    pub fn postgres(&self) -> Result<PgDatabase, sqlx::Error> {
        let Some(pool) = self.pools.use_native() else {
            let why = format!("{} is no PostgreSQL database; use a postgres:// URL", self.url());
            return Err(sqlx::Error::Configuration(why.into()));
        };
        Ok(PgDatabase { database: self.clone(), pool: pool.clone() })
    }
}

impl PgDatabase {
    /// Returns the pool that sqlx runs queries on. Do not print its `connect_options`: they contain the
    /// password.
    pub fn pool(&self) -> &PgPool {
        &self.pool
    }

    /// Runs `work` in a short transaction, with the deadline and the settings of [`Database::transact`].
    ///
    /// # Errors
    /// Returns the error of `work`, or an [`OperationError`] that was converted into its type.
    pub async fn transact<T, E: From<OperationError>>(
        &self,
        work: impl AsyncFnOnce(&mut PgConnection) -> Result<T, E>,
    ) -> Result<T, E> {
        self.database.transact_on(&self.pool, work).await
    }

    /// Runs a query outside a transaction, with the deadline of [`Database::run`].
    ///
    /// # Errors
    /// Returns the same errors as [`Database::run`].
    pub async fn run<T>(
        &self,
        work: impl AsyncFnOnce(&mut PgConnection) -> Result<T, sqlx::Error>,
    ) -> Result<T, OperationError> {
        self.database.run_on(&self.pool, work).await
    }

    /// Replaces the pool by one of the program's own.
    #[doc(hidden)]
    #[must_use]
    pub fn with_pool(self, pool: PgPool) -> Self {
        Self { pool, ..self }
    }
}

impl fmt::Debug for PgDatabase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("PgDatabase").field(self.database.url()).finish()
    }
}
