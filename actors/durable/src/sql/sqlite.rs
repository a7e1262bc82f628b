//! The calls of SQLite. The driver runs a request on a thread of its own, so a call makes few requests.

pub(crate) mod erasure;
mod list;
pub(crate) mod log;
mod pool;
pub(crate) mod queues;
pub(crate) mod statements;

use futures_util::future::{BoxFuture, Either, select};
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use umbel_database::sqlx::{Executor, Row as _};
use umbel_database::{Database, OperationError};

use self::list::{list, lists};
use self::pool::Failure;
pub(crate) use self::pool::Pool;
use self::statements as sql;
use crate::StoreError;
use crate::sql::arguments::Values;
use crate::sql::rows::{Lists, Row};
use crate::sql::statement::Argument;
use crate::sql::{arguments, error};
use crate::store::{Commit, Committed, Read};

/// The database of a write.
pub(crate) struct Target<'a> {
    pub(crate) pool: &'a Pool,
    pub(crate) values: Values,
    /// True for a file that the nodes of a cluster share.
    pub(crate) is_shared: bool,
}

/// Returns the way to send values. SQLite takes bytes for text in the encoding of its file, which can be UTF-16.
pub(crate) async fn values(database: &Database) -> Result<Values, OperationError> {
    let encoding = database.run(async |connection| {
        connection.fetch_one("PRAGMA encoding").await?.try_get::<String, _>(0)
    });
    Ok(if encoding.await? == "UTF-8" { Values::Packed } else { Values::Escaped })
}

pub(crate) async fn query(
    pool: &Pool,
    sql: &'static str,
    arguments: Vec<Argument>,
) -> Result<Vec<Row>, StoreError> {
    let rows = pool.run(async |connection| list(connection, sql, arguments).await);
    rows.await.map_err(error::of_sqlite)
}

pub(crate) async fn change(
    target: Target<'_>,
    sql: &'static str,
    arguments: Vec<Argument>,
) -> Result<Vec<Row>, StoreError> {
    let pool = target.pool.clone();
    let rows = Box::pin(async move { pool.transact(sql, arguments).await });
    drive(target, rows).await?.map_err(|it| error::of_sqlite(it.why))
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
    let arguments = arguments::of_commit(commit, target.values);
    let pool = target.pool.clone();
    let written = Box::pin(async move { pool.transact(&script, arguments).await });
    let Err(Failure { rows, succeeded, why }) = drive(target, written).await? else {
        return Ok(Committed::Done);
    };
    // Only a check that fails returns a row.
    match rows.first().map(Row::head::<(u8, u8)>).transpose()? {
        Some((shard, 0)) => Err(StoreError::Fenced { shard }),
        // SQLite shows a transaction only after it has synced it, so a repetition need not write.
        Some(_) => Ok(Committed::Again),
        None if statement(&parts, succeeded) == Some(sql::WRITE_STATES) => {
            Err(error::of_sqlite_states(why))
        }
        None => Err(error::of_sqlite(why)),
    }
}

/// Returns a statement of the used parts by its index. Each has one semicolon, at its end.
fn statement(parts: &[(&'static str, bool)], index: usize) -> Option<&'static str> {
    let used = parts.iter().filter_map(|&(sql, is_used)| is_used.then_some(sql));
    used.flat_map(|sql| sql.split_inclusive(';')).nth(index)
}

/// Runs a transaction. In a cluster it gets a thread: a busy runtime would keep the permit to write, or the lock
/// after an error, and so delay the shared log.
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

pub(crate) async fn read(pool: &Pool, read: &Read) -> Result<Lists, StoreError> {
    let lists = pool.run(async move |connection| lists(connection, read, Vec::new()).await);
    lists.await.map_err(error::of_sqlite)
}
