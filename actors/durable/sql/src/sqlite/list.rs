//! The reading of rows.

use futures_util::TryStreamExt;
use umbel_database::sqlx::{self, AnyConnection, Executor, SqlSafeStr};
use umbel_durable::store::{LIST_BYTES, Read};

use super::statements as sql;
use crate::arguments;
use crate::rows::{Lists, Row};
use crate::statement::{Argument, Route};

/// Reads each list on its own, but for mail that the caller has read. The stamps come last, so they are not older
/// than any row.
pub(super) async fn lists(
    connection: &mut AnyConnection,
    read: &Read,
    mail: Option<Vec<Row>>,
) -> Result<Lists, sqlx::Error> {
    let parts = [
        (sql::READ_STATES, !read.states.is_empty()),
        (sql::READ_RECEIPTS, !read.receipts.is_empty()),
        (sql::READ_MAIL, !read.mail.is_empty() && mail.is_none()),
        (sql::READ_SHARDS, true),
    ];
    let arguments = arguments::of_read(read);
    let mut lists = [Vec::new(), Vec::new(), mail.unwrap_or_default(), Vec::new()];
    for (at, (sql, is_wanted)) in parts.into_iter().enumerate() {
        if is_wanted {
            lists[at] = list(connection, sql, arguments.clone()).await?;
        }
    }
    Ok(lists)
}

/// Returns the rows up to the one with which their values reach [`LIST_BYTES`].
pub(super) async fn list(
    connection: &mut AnyConnection,
    sql: impl SqlSafeStr,
    arguments: Vec<Argument>,
) -> Result<Vec<Row>, sqlx::Error> {
    let mut stream = connection.fetch(Route::Direct.statement(sql, arguments));
    let (mut rows, mut bytes) = (Vec::new(), 0);
    while bytes < LIST_BYTES
        && let Some(row) = stream.try_next().await?.map(Row)
    {
        bytes += row.value().len();
        rows.push(row);
    }
    Ok(rows)
}
