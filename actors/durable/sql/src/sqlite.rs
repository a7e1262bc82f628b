//! The calls of SQLite. The driver runs a request on a thread of its own, so a call makes few requests.

pub(crate) mod erasure;
mod list;
pub(crate) mod queues;
pub(crate) mod statements;

use futures_util::TryStreamExt;
use futures_util::future::{BoxFuture, Either, select};
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use umbel_database::sqlx::{AssertSqlSafe, Executor};
use umbel_database::{Database, OperationError};
use umbel_durable::StoreError;
use umbel_durable::store::{Commit, Committed, Read};

use self::list::{list, lists};
use self::statements as sql;
use crate::rows::{Lists, Row};
use crate::statement::{Argument, Route};
use crate::{arguments, error};

pub(crate) const SCHEMA: &str = include_str!("sqlite/1.sql");

/// The database of a write.
pub(crate) struct Target<'a> {
    pub(crate) database: &'a Database,
    /// True for a file that the nodes of a cluster share.
    pub(crate) is_shared: bool,
}

/// The reason why the transaction of a commit is rolled back.
enum Undone {
    /// A check has found a shard or mail that is not as the commit expects.
    Checked(Row),
    Failed(OperationError),
}

impl From<OperationError> for Undone {
    fn from(why: OperationError) -> Self {
        Self::Failed(why)
    }
}

pub(crate) async fn query(
    database: &Database,
    sql: &'static str,
    arguments: Vec<Argument>,
) -> Result<Vec<Row>, StoreError> {
    let rows = database.run(async |connection| list(connection, sql, arguments).await);
    rows.await.map_err(error::of_sqlite)
}

pub(crate) async fn change(
    target: Target<'_>,
    sql: &'static str,
    arguments: Vec<Argument>,
) -> Result<Vec<Row>, StoreError> {
    let database = target.database.clone();
    let rows = Box::pin(async move {
        database.transact(async |connection| Ok(list(connection, sql, arguments).await?)).await
    });
    drive(target, rows).await?.map_err(error::of_sqlite)
}

pub(crate) async fn commit(target: Target<'_>, commit: &Commit) -> Result<Committed, StoreError> {
    let forgets = |by_name| commit.forgotten.iter().any(|it| it.name.is_some() == by_name);
    let parts = [
        (sql::CHECK_SHARDS, true),
        (sql::TAKE, !commit.taken.is_empty()),
        (sql::STAMP, true),
        (sql::FORGET, forgets(true)),
        (sql::DELETE, forgets(false)),
        (sql::WRITE_STATES, !commit.states.is_empty()),
        (sql::POST, !commit.mail.is_empty()),
        (sql::WRITE_RECEIPTS, !commit.receipts.is_empty()),
        (sql::WRITE_EVENTS, !commit.events.is_empty()),
    ];
    let script: String =
        parts.into_iter().filter_map(|(sql, is_used)| is_used.then_some(sql)).collect();
    let script = Route::Direct.statement(AssertSqlSafe(script), arguments::of_commit(commit));
    let database = target.database.clone();
    let written = Box::pin(async move {
        database
            .transact(async |connection| {
                // Only the checks return rows. The driver may run later statements meanwhile, which are undone.
                let objection =
                    connection.fetch(script).try_next().await.map_err(OperationError::Failed)?;
                objection.map_or(Ok(()), |row| Err(Undone::Checked(Row(row))))
            })
            .await
    });
    match drive(target, written).await? {
        Ok(()) => Ok(Committed::Done),
        // SQLite shows a transaction only after it has synced it, so a repetition need not write.
        Err(Undone::Checked(row)) => match row.head::<(u8, u8)>()? {
            (shard, 0) => Err(StoreError::Fenced { shard }),
            _ => Ok(Committed::Again),
        },
        Err(Undone::Failed(why)) => Err(error::of_sqlite(why)),
    }
}

/// Runs a transaction. In a cluster it gets a thread: a busy runtime would keep the file locked between two
/// statements, and with it the shared log of all nodes.
async fn drive<T: Send + 'static>(
    target: Target<'_>,
    transaction: BoxFuture<'static, T>,
) -> Result<T, StoreError> {
    if !target.is_shared {
        return Ok(transaction.await);
    }
    let (_waiting, cancelled) = oneshot::channel::<()>();
    let outcome = tokio::task::spawn_blocking(|| {
        match Handle::current().block_on(select(cancelled, transaction)) {
            Either::Left(_) => None,
            Either::Right((outcome, _)) => Some(outcome),
        }
    });
    outcome
        .await
        .ok()
        .flatten()
        .ok_or_else(|| StoreError::Unknown("the transaction's thread has ended".into()))
}

pub(crate) async fn read(database: &Database, read: &Read) -> Result<Lists, StoreError> {
    let lists = database.run(async move |connection| lists(connection, read, None).await);
    lists.await.map_err(error::of_sqlite)
}
