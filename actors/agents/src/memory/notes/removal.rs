//! The removal of notes: first from the database, so that no search finds them, and then from the index.

use std::time::Duration;

use umbel_actors::{Clock, WallClock};
use umbel_database::__private::Statements;
use umbel_database::sqlx::Any;
use umbel_database::sqlx::any::AnyArguments;
use umbel_database::sqlx::query::QueryScalar;

use super::indexing::short_digest;
use super::{Memory, PAGE};
use crate::StoreError;
use crate::memory::operation::fetch;
use crate::memory::schema::{Fallible, erase, stored, write};

impl Memory {
    /// Removes the notes that are older than `age`.
    ///
    /// # Errors
    /// Returns [`StoreError::Failed`] if the database or the index has failed, or if SQLite's write-ahead log still has
    /// the notes. Some notes may have been removed before an error.
    pub async fn remove_older(&self, age: Duration) -> Result<(), StoreError> {
        stored(async {
            let (until_ms, mut last) = (WallClock.now().saturating_sub(age).as_millis() as i64, 0);
            loop {
                let page = self.database.query_as(
                    "SELECT COALESCE(MAX(n), 0), COALESCE(MIN(time_ms), 0)
                     FROM (SELECT n, time_ms FROM agent_note WHERE n > $1 ORDER BY n LIMIT $2) page",
                );
                let page = page.bind(last).bind(PAGE);
                let (end, oldest_ms): (i64, i64) =
                    fetch(&self.database, async |it| page.fetch_one(it).await).await?;
                if end == 0 {
                    erase(&self.database).await?;
                    let Some(index) = &self.index else { return Ok(()) };
                    return Ok(index.expire(until_ms).await?);
                }
                if oldest_ms <= until_ms {
                    let delete = self.database.query_scalar(
                        "DELETE FROM agent_note WHERE n > $1 AND n <= $2 AND time_ms <= $3 RETURNING space",
                    );
                    self.remove(delete.bind(last).bind(end).bind(until_ms)).await?;
                }
                last = end;
            }
        })
        .await
    }

    /// Removes the notes of an author. The index is asked even if none is left, because an earlier call may have failed.
    pub(super) async fn remove_by(&self, author: &str) -> Fallible<()> {
        loop {
            let any = self
                .database
                .query("SELECT n FROM agent_note WHERE author = $1 LIMIT 1")
                .bind(author);
            if fetch(&self.database, async |it| any.fetch_optional(it).await).await?.is_none() {
                erase(&self.database).await?;
                let Some(index) = &self.index else { return Ok(()) };
                return Ok(index.forget(&short_digest(author)).await?);
            }
            let delete = self.database.query_scalar(
                "DELETE FROM agent_note WHERE n IN (SELECT n FROM agent_note WHERE author = $1 LIMIT $2)
                 RETURNING space",
            );
            self.remove(delete.bind(author).bind(PAGE)).await?;
        }
    }

    /// Runs a statement that deletes notes and returns the space of each, and updates those spaces.
    async fn remove(&self, delete: QueryScalar<'_, Any, String, AnyArguments>) -> Fallible<()> {
        write(&self.database, async |connection| {
            let mut spaces = delete.fetch_all(&mut *connection).await?;
            spaces.sort();
            let counts: Vec<_> =
                spaces.chunk_by(String::eq).map(|it| (&it[0], it.len() as i64)).collect();
            for (space, notes) in counts {
                if self.count(connection, space, -notes).await? == 0 {
                    let empty = self.database.query("DELETE FROM agent_space WHERE name = $1");
                    empty.bind(space).execute(&mut *connection).await?;
                }
                self.cache.lock().retain(|key, _| key.0 != *space);
            }
            Ok(())
        })
        .await
    }
}
