//! Database transactions.

use std::fmt;
use std::ops::{Deref, DerefMut};

use sqlx::any::AnyTransactionManager;
use sqlx::{Any, AnyConnection, AssertSqlSafe, Connection, SqlSafeStr};
use sqlx_core::transaction::TransactionManager;
use tokio::sync::OwnedSemaphorePermit;

use crate::driver::Driver;
use crate::loan::Loan;
use crate::url::DatabaseKind;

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
pub struct Transaction(Begun<Any>);

impl Transaction {
    pub(crate) async fn begin(
        loan: Loan,
        statement: String,
        permits: Option<[OwnedSemaphorePermit; 2]>,
    ) -> Result<Self, sqlx::Error> {
        Begun::begin(loan, statement, permits).await.map(Self)
    }

    /// Makes the pool close the connection after this transaction.
    pub(crate) fn close_on_drop(&mut self) {
        self.0.loan.close_on_drop();
    }

    /// Commits the transaction. If the connection fails meanwhile, either all changes take effect
    /// or none.
    ///
    /// # Errors
    /// Returns an error if the transaction was rolled back. On PostgreSQL, any failed statement has
    /// that effect, while SQLite usually undoes only the statement. To continue after an error on
    /// both, run the statement in a savepoint: see [`sqlx::Connection::begin`].
    ///
    /// sqlx ends the transaction early if that `begin` fails or is cancelled. Some statements may
    /// then have committed, which the error reports.
    pub async fn commit(mut self) -> Result<(), sqlx::Error> {
        self.0.check().await?;
        self.0.commit_checked().await
    }

    /// Rolls the transaction back, and waits until this is done. Dropping it does the same in the
    /// background.
    pub async fn rollback(mut self) -> Result<(), sqlx::Error> {
        AnyTransactionManager::rollback(&mut self.0.loan).await.map(|()| self.0.is_open = false)
    }
}

impl Deref for Transaction {
    type Target = AnyConnection;

    fn deref(&self) -> &AnyConnection {
        &self.0.loan
    }
}

impl DerefMut for Transaction {
    fn deref_mut(&mut self) -> &mut AnyConnection {
        &mut self.0.loan
    }
}

impl fmt::Debug for Transaction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Transaction").finish_non_exhaustive()
    }
}

/// A transaction of either driver.
pub(crate) struct Begun<D: Driver> {
    pub(crate) loan: Loan<D>,
    is_open: bool,
    /// The permits to write to SQLite. Declared last, so that they are released after the transaction
    /// has ended.
    _write_permits: Option<[OwnedSemaphorePermit; 2]>,
}

impl<D: Driver> Begun<D> {
    pub(crate) async fn begin(
        loan: Loan<D>,
        statement: String,
        permits: Option<[OwnedSemaphorePermit; 2]>,
    ) -> Result<Self, sqlx::Error> {
        let mut it = Self { loan, is_open: true, _write_permits: permits };
        // sqlx 0.9.0 does not roll back a `BEGIN` whose future was dropped. The pool would then close
        // the connection too, but with a warning.
        it.loan.is_reusable = false;
        D::TransactionManager::begin(&mut it.loan, Some(AssertSqlSafe(statement).into_sql_str()))
            .await?;
        it.loan.is_reusable = true;
        Ok(it)
    }

    /// Checks that the transaction can still commit. PostgreSQL answers `COMMIT` without an error
    /// if the transaction has failed or ended, and the driver hides the difference. `SAVEPOINT`
    /// fails in both cases.
    pub(crate) async fn check(&mut self) -> Result<(), sqlx::Error> {
        if self.loan.kind() == DatabaseKind::Postgres {
            self.check_depth()?;
            D::texts(&mut self.loan, "SAVEPOINT umbel_commit").await.map(drop)
        } else {
            // The driver's thread may have a rollback in its queue.
            self.loan.ping().await?;
            self.check_depth()
        }
    }

    /// Checks that the driver has not ended the transaction. Its commit would then succeed without any effect.
    pub(crate) fn check_depth(&self) -> Result<(), sqlx::Error> {
        if !self.loan.is_in_transaction() {
            let why = "the transaction ended early because the `begin` of a savepoint failed or was cancelled, \
                       so some statements may have committed";
            return Err(sqlx::Error::InvalidArgument(why.into()));
        }
        Ok(())
    }

    pub(crate) async fn commit_checked(&mut self) -> Result<(), sqlx::Error> {
        D::TransactionManager::commit(&mut self.loan).await.map(|()| self.is_open = false)
    }
}

impl<D: Driver> Drop for Begun<D> {
    fn drop(&mut self) {
        if self.is_open {
            D::TransactionManager::start_rollback(&mut self.loan);
        }
    }
}

/// Returns whether the cause of an unknown outcome of `transact` is a savepoint that has ended its transaction.
#[must_use]
pub fn has_ended_early(cause: &sqlx::Error) -> bool {
    matches!(cause, sqlx::Error::InvalidArgument(_))
}
