//! The sequence that numbers mail. Logical replication copies the rows without it.

use umbel_database::sqlx::{AssertSqlSafe, Executor};
use umbel_database::{Database, OperationError};

use super::SETTINGS;
use crate::sql::rows::READ_COMMITTED;

/// Selects the sequence `s` and the highest number `top`, if the sequence is behind and the role may read it.
///
/// It reads two rows of each shard from the primary key: the last waiting message, and the last row of any sort.
const BEHIND: &str = "FROM (
        WITH RECURSIVE kinds (found) AS (
            SELECT min(kind) FROM umbel_mail
            UNION ALL
            SELECT (SELECT min(kind) FROM umbel_mail WHERE kind > found) FROM kinds WHERE found IS NOT NULL)
        SELECT pg_get_serial_sequence('umbel_mail', 'n')::regclass AS s, max(greatest(
            (SELECT n FROM umbel_mail WHERE kind = found AND shard = i AND due = 0 ORDER BY n DESC LIMIT 1),
            (SELECT n FROM umbel_mail WHERE kind = found AND shard = i ORDER BY due DESC, n DESC LIMIT 1))) AS top
        FROM kinds, generate_series(0, 63) i) highest
    WHERE CASE WHEN has_sequence_privilege(s, 'SELECT, USAGE') THEN coalesce(pg_sequence_last_value(s), 0) < top END";

/// The margin covers the reminders that were not read, and the numbers that other nodes take meanwhile.
const ADVANCE: &str = "setval(s, top + 1000000000)";

/// Moves the sequence past the stored mail, if it is behind.
pub(crate) async fn mend(database: &Database) {
    // A database that fails here also fails the calls of the store, which report that.
    if !select_if_behind(database, "top").await.unwrap_or(false) {
        return;
    }
    match select_if_behind(database, ADVANCE).await {
        Ok(_) => tracing::warn!(
            target: "umbel",
            "the sequence of `umbel_mail` was behind its rows, and has been advanced; messages that were \
             stored meanwhile can run before older ones"
        ),
        Err(why) => tracing::error!(
            target: "umbel", %why,
            "the sequence of `umbel_mail` is behind its rows, so new messages run before older ones; open \
             the store once as the owner of its tables"
        ),
    }
}

/// Evaluates an expression if the sequence is behind, and returns whether it was.
async fn select_if_behind(database: &Database, value: &str) -> Result<bool, OperationError> {
    let script = format!("{READ_COMMITTED} {SETTINGS} SELECT {value} {BEHIND}");
    let is_behind = database.run(async move |connection| {
        Ok(!connection.fetch_all(AssertSqlSafe(script)).await?.is_empty())
    });
    is_behind.await
}
