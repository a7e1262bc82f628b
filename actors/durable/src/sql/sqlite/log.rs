//! SQLite's write-ahead log, which keeps earlier versions of deleted rows.

use umbel_database::sqlx::{Executor, Row as _};
use umbel_database::{Database, OperationError};

use super::{Target, drive};

/// No other transaction can write while this waits for readers, so the wait is short.
const WAIT_BRIEFLY: &str = "PRAGMA busy_timeout = 500";

/// Returns 1 in its first column if a reader or a writer has blocked it.
const CHECKPOINT: &str = "PRAGMA wal_checkpoint(TRUNCATE)";

/// Empties the log after a deletion. That has taken effect, so a failure is only logged.
pub(crate) async fn empty(database: &Database, target: Target<'_>) {
    // The short wait must not stay on a connection that others use.
    let Some(own) = database.with_own_pool(1) else { return };
    let work = Box::pin(async move {
        let outcome = checkpoint(&own).await;
        let _ = own.close().await;
        outcome
    });
    let why = match drive(target, work).await {
        Ok(Ok(true)) => return,
        Ok(Ok(false)) => "another connection has a long transaction".to_owned(),
        Ok(Err(why)) => why.to_string(),
        Err(why) => why.to_string(),
    };
    tracing::warn!(
        target: "umbel", why,
        "deleted data stays in SQLite's files until the next purge, or until the last connection closes"
    );
}

/// Moves the log into the file. Returns `false` if another connection has prevented that.
async fn checkpoint(database: &Database) -> Result<bool, OperationError> {
    let (mut connection, _permits) = database.with_write_permits(database.acquire()).await?;
    connection.execute(WAIT_BRIEFLY).await?;
    let row = connection.fetch_one(CHECKPOINT).await?;
    Ok(row.try_get::<i64, _>(0)? == 0)
}
