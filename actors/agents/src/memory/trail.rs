//! The audit trail of a cluster in its database.

use std::sync::Arc;

use umbel_database::__private::{Statements, migrate_own};
use umbel_database::sqlx::{self, AnyConnection};
use umbel_database::{Database, OperationError};

use crate::BoxFuture;
use crate::memory::schema::TRAIL;
use crate::trail::SharedSegments;
use crate::trail::TrailError;

/// Selects the next segments, until they have 4 MiB.
const PAGE: &str = "
    SELECT start, segment FROM agent_trail WHERE trail = $1 AND start IN (
        SELECT start FROM (
            SELECT start, sum(bytes) OVER (ORDER BY start) - bytes AS earlier FROM (
                SELECT start, bytes FROM agent_trail WHERE trail = $1 AND start >= $2 ORDER BY start LIMIT 1000
            ) AS next
        ) AS summed WHERE earlier < 4194304
    ) ORDER BY start";

const AT: &str = "SELECT start, segment FROM agent_trail WHERE trail = $1 AND start <= $2 ORDER BY start DESC LIMIT 1";

const SET_KEY: &str =
    "INSERT INTO agent_trail_key VALUES ($1, $2) ON CONFLICT (trail) DO UPDATE SET sealed = $2";

struct DatabaseSegments {
    database: Database,
    trail: String,
}

/// Creates the tables of trails, unless they exist.
///
/// # Errors
/// Returns [`TrailError::Unavailable`] if the database is unreachable, or the migration has failed.
pub async fn migrate_trails(database: &Database) -> Result<(), TrailError> {
    migrate_own(database, "agent_trails", TRAIL).await.map(drop).map_err(unavailable)
}

/// Returns the segments of the trail with a name.
///
/// # Errors
/// Returns the errors of [`migrate_trails`].
pub async fn trail_segments(
    database: &Database,
    trail: &str,
) -> Result<Arc<dyn SharedSegments>, TrailError> {
    migrate_trails(database).await?;
    Ok(Arc::new(DatabaseSegments { database: database.clone(), trail: trail.into() }))
}

impl DatabaseSegments {
    async fn transact<T>(
        &self,
        work: impl AsyncFnOnce(&mut AnyConnection) -> Result<T, sqlx::Error>,
    ) -> Result<T, TrailError> {
        let done = self.database.transact(async |it| Ok::<_, OperationError>(work(it).await?));
        done.await.map_err(unavailable)
    }

    async fn segments(
        &self,
        sql: &'static str,
        count: u64,
    ) -> Result<Vec<(u64, String)>, TrailError> {
        let read = self.database.query_as(sql).bind(&self.trail).bind(signed(count));
        let rows: Vec<(i64, String)> =
            self.database.run(async |it| read.fetch_all(it).await).await.map_err(unavailable)?;
        Ok(rows.into_iter().map(|(start, text)| (start.cast_unsigned(), text)).collect())
    }
}

impl SharedSegments for DatabaseSegments {
    fn insert(&self, count: u64, text: String) -> BoxFuture<'_, Result<bool, TrailError>> {
        let insert = self
            .database
            .query("INSERT INTO agent_trail VALUES ($1, $2, $3, $4) ON CONFLICT DO NOTHING");
        let insert =
            insert.bind(&self.trail).bind(signed(count)).bind(text.len() as i64).bind(text);
        Box::pin(self.transact(async |it| Ok(insert.execute(it).await?.rows_affected() == 1)))
    }

    fn page(&self, from: u64) -> BoxFuture<'_, Result<Vec<(u64, String)>, TrailError>> {
        Box::pin(self.segments(PAGE, from))
    }

    fn at(&self, count: u64) -> BoxFuture<'_, Result<Option<(u64, String)>, TrailError>> {
        Box::pin(async move { Ok(self.segments(AT, count).await?.pop()) })
    }

    fn remove_before(&self, count: u64) -> BoxFuture<'_, Result<(), TrailError>> {
        let remove = self.database.query("DELETE FROM agent_trail WHERE trail = $1 AND start < $2");
        let remove = remove.bind(&self.trail).bind(signed(count));
        Box::pin(self.transact(async |it| remove.execute(it).await.map(drop)))
    }

    fn key(&self) -> BoxFuture<'_, Result<Option<String>, TrailError>> {
        let read =
            self.database.query_scalar("SELECT sealed FROM agent_trail_key WHERE trail = $1");
        let read = read.bind(&self.trail);
        Box::pin(self.transact(async |it| Ok(read.fetch_all(it).await?.pop())))
    }

    fn set_key(&self, sealed: String) -> BoxFuture<'_, Result<(), TrailError>> {
        let write = self.database.query(SET_KEY).bind(&self.trail).bind(sealed);
        Box::pin(self.transact(async |it| write.execute(it).await.map(drop)))
    }
}

fn signed(count: u64) -> i64 {
    count.try_into().unwrap_or(i64::MAX)
}

fn unavailable(why: impl ToString) -> TrailError {
    TrailError::Unavailable(why.to_string())
}
