//! The reading of rows.

use futures_util::TryStreamExt;
use umbel_database::sqlx::{self, AnyConnection, AssertSqlSafe, Either, Executor, SqlSafeStr};

use super::statements as sql;
use crate::sql::arguments;
use crate::sql::rows::{Lists, Row};
use crate::sql::statement::{Argument, Route};
use crate::store::{LIST_BYTES, Read};

/// Reads the lists beside the mail that the caller has read. The stamps come last, so they are not older than any row.
pub(super) async fn lists(
    connection: &mut AnyConnection,
    read: &Read,
    mail: Vec<Row>,
) -> Result<Lists, sqlx::Error> {
    let shards = if read.mail.is_empty() { sql::READ_STAMPS } else { sql::READ_SHARDS };
    let parts = [
        (!read.states.is_empty()).then_some((0, sql::READ_STATES)),
        (!read.receipts.is_empty()).then_some((1, sql::READ_RECEIPTS)),
    ];
    let mut parts = Vec::from_iter(parts.into_iter().flatten()).into_iter();
    let mut lists = [Vec::new(), Vec::new(), mail, Vec::new()];
    // One request reads all lists. Only its end can cut a list short, and the rest then needs another one.
    'request: while !parts.as_slice().is_empty() {
        let script: String =
            parts.clone().flat_map(|(_, sql)| [sql, ";"]).chain([shards]).collect();
        let script = Route::Direct.statement(AssertSqlSafe(script), arguments::of_read(read));
        let mut results = connection.fetch_many(script);
        for (at, _) in parts.by_ref() {
            let mut bytes = 0;
            while let Some(Either::Right(row)) = results.try_next().await? {
                let row = Row(row);
                bytes += row.value().len();
                lists[at].push(row);
                if bytes >= LIST_BYTES {
                    continue 'request;
                }
            }
        }
        lists[3].extend(results.try_next().await?.and_then(Either::right).map(Row));
        return Ok(lists);
    }
    let arguments =
        if read.mail.is_empty() { arguments::of_stamps(read) } else { arguments::of_read(read) };
    let shards = Route::Direct.statement(shards, arguments);
    lists[3].extend(connection.fetch_optional(shards).await?.map(Row));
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
