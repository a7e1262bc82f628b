//! Database transactions.

use std::fmt;
use std::ops::{Deref, DerefMut};

use sqlx::{Any, AnyConnection};
use tokio::sync::OwnedSemaphorePermit;

/// A database transaction. Its changes take effect together on [`commit`](Transaction::commit).
/// Dropping it before that rolls it back.
///
/// Queries run on `&mut *transaction`, as with sqlx's own transactions.
///
/// ```
/// # use umbel::database::{Database, sqlx};
/// # use umbel::tokio;
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let database = Database::open("sqlite::memory:").await?;
/// # sqlx::query("CREATE TABLE item (name TEXT, left_over BIGINT)").execute(database.pool()).await?;
/// let mut transaction = database.begin().await?;
/// let take = sqlx::query("UPDATE item SET left_over = left_over - $1 WHERE name = $2");
/// take.bind(2_i64).bind("tea").execute(&mut *transaction).await?;
/// transaction.commit().await?;
/// # Ok(())
/// # }
/// ```
pub struct Transaction {
    inner: sqlx::Transaction<'static, Any>,
    /// The permit to write to SQLite. Declared last, so that it is released after the transaction
    /// has ended.
    _write_permit: Option<OwnedSemaphorePermit>,
}

impl Transaction {
    pub(crate) fn new(
        inner: sqlx::Transaction<'static, Any>,
        permit: Option<OwnedSemaphorePermit>,
    ) -> Self {
        Self { inner, _write_permit: permit }
    }

    /// Commits the transaction. If the connection fails meanwhile, either all changes take effect
    /// or none.
    pub async fn commit(self) -> Result<(), sqlx::Error> {
        self.inner.commit().await
    }

    /// Rolls the transaction back, and waits until this is done. Dropping it does the same in the
    /// background.
    pub async fn rollback(self) -> Result<(), sqlx::Error> {
        self.inner.rollback().await
    }
}

impl Deref for Transaction {
    type Target = AnyConnection;

    fn deref(&self) -> &AnyConnection {
        &self.inner
    }
}

impl DerefMut for Transaction {
    fn deref_mut(&mut self) -> &mut AnyConnection {
        &mut self.inner
    }
}

impl fmt::Debug for Transaction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Transaction").finish_non_exhaustive()
    }
}
