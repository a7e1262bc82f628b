//! The pools on which a projection can apply its pages.

use futures_util::future::BoxFuture;
use umbel_database::sqlx::{self, AnyConnection, Executor, PgConnection, PgPool};
use umbel_database::{OperationError, PgDatabase};

use crate::Failure;
use crate::sql::statement::Argument;
use crate::sql::store::SqlStore;

/// The number of rows that a statement has changed.
type Changed<'a> = BoxFuture<'a, Result<u64, sqlx::Error>>;

/// A pool with connections of type `C`.
pub(super) trait Target<C> {
    async fn transact<E: From<OperationError>>(
        &self,
        work: impl AsyncFnOnce(&mut C) -> Result<(), E>,
    ) -> Result<(), E>;

    /// Runs a statement on the store's tables.
    fn execute<'a>(
        &'a self,
        on: &'a mut C,
        sql: &'static str,
        arguments: Vec<Argument>,
    ) -> Changed<'a>;

    fn is_closed(&self) -> bool;
}

impl Target<AnyConnection> for SqlStore {
    async fn transact<E: From<OperationError>>(
        &self,
        work: impl AsyncFnOnce(&mut AnyConnection) -> Result<(), E>,
    ) -> Result<(), E> {
        self.database().transact(work).await
    }

    fn execute<'a>(
        &'a self,
        on: &'a mut AnyConnection,
        sql: &'static str,
        arguments: Vec<Argument>,
    ) -> Changed<'a> {
        let done = on.execute(self.route().statement(sql, arguments));
        Box::pin(async { Ok(done.await?.rows_affected()) })
    }

    fn is_closed(&self) -> bool {
        self.database().is_closed()
    }
}

/// A pool of the native driver, which may be the program's own.
pub(super) struct Native {
    store: SqlStore,
    database: PgDatabase,
}

impl Native {
    pub(super) fn new(store: &SqlStore, pool: &PgPool) -> Result<Self, Failure> {
        let database = store.database().postgres()?.with_pool(pool.clone());
        Ok(Self { store: store.clone(), database })
    }
}

impl Target<PgConnection> for Native {
    async fn transact<E: From<OperationError>>(
        &self,
        work: impl AsyncFnOnce(&mut PgConnection) -> Result<(), E>,
    ) -> Result<(), E> {
        self.database.transact(work).await
    }

    fn execute<'a>(
        &'a self,
        on: &'a mut PgConnection,
        sql: &'static str,
        arguments: Vec<Argument>,
    ) -> Changed<'a> {
        Box::pin(self.store.execute_native(on, sql, arguments))
    }

    fn is_closed(&self) -> bool {
        self.store.is_closed() || self.database.pool().is_closed()
    }
}
