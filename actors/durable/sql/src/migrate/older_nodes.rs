//! The search for a running node of a release 0.1.
//!
//! Each look holds the lock for migrations, and happens only while migration 3 is pending. No store of 0.2 is open then,
//! so each sign comes from an older one. All signs end with their process, also after a kill.
//!
//! * On SQLite, a process that runs actors or a shared log locks the file `DATABASE-lock`, also while it is paused.
//! * On PostgreSQL, the leader of a shared log writes at least twice a second. A holder of shards may only read. But
//!   it notices within a second that it has lost them, and then claims them again.

use std::path::Path;
use std::time::Duration;

use tokio::time::sleep;
use umbel_database::__private::before_migration;
use umbel_database::sqlx::{Executor, Row as _};
use umbel_database::{Database, DatabaseKind, MigrateError};

use super::{MODULE, ONE_SCHEMA};
use crate::lock::Lock;

const LOOK_EVERY: Duration = Duration::from_millis(250);

/// The number of looks after the first one. An idle holder needs up to six of them for its claim.
const LOOKS: u32 = 20;

/// The look before which the holders lose their shards. A busy one has shown itself by then, and is not disturbed.
const UNCLAIM_AT: u32 = 4;

/// Returns a number that each claim, commit and write of a shared log changes, or no row if there is no shard.
/// [`UNCLAIM`] does not change it, so new nodes do not take each other for old ones.
const ACTIVITY: &str =
    "SELECT sum(version::numeric + CASE WHEN kind = '$umbel/ownership' THEN stamp ELSE 0 END)::text
    FROM umbel_shard HAVING count(*) > 0";

/// Takes the shards of all actors from their holders. It skips the rows that a commit has locked, so it cannot deadlock.
const UNCLAIM: &str = "UPDATE umbel_shard SET stamp = 0 WHERE (kind, shard) IN (
    SELECT kind, shard FROM umbel_shard WHERE kind NOT LIKE '$umbel/%' AND stamp <> 0 FOR NO KEY UPDATE SKIP LOCKED)";

/// Returns whether an older node shows that it runs on the database.
pub(super) async fn any_runs(database: &Database) -> Result<bool, MigrateError> {
    if database.kind() == DatabaseKind::Postgres {
        return watch(database).await;
    }
    let file = database.url().path().map(Path::to_owned);
    let is_locked = before_migration(database, MODULE, ONE_SCHEMA, async move |_| {
        Ok(file.is_some_and(|it| Lock::is_taken(&it)))
    });
    Ok(is_locked.await? == Some(true))
}

async fn watch(database: &Database) -> Result<bool, MigrateError> {
    let Some(first) = look(database, false).await? else { return Ok(false) };
    tracing::info!(
        "the tables of durable actors need an upgrade; checking that no older node runs"
    );
    for number in 0..LOOKS {
        sleep(LOOK_EVERY).await;
        let Some(activity) = look(database, number == UNCLAIM_AT).await? else { return Ok(false) };
        if activity != first {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns the [`ACTIVITY`], unless there is no shard, or another process has migrated the tables.
async fn look(database: &Database, unclaims: bool) -> Result<Option<String>, MigrateError> {
    let activity = before_migration(database, MODULE, ONE_SCHEMA, async move |connection| {
        if unclaims {
            connection.execute(UNCLAIM).await?;
        }
        let rows = connection.fetch_all(ACTIVITY).await?;
        rows.first().map(|row| row.try_get::<String, _>(0)).transpose()
    });
    Ok(activity.await?.flatten())
}
