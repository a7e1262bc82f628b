//! Sessions in a database.

use std::sync::Arc;

use umbel_database::__private::{Statements, migrate_own};
use umbel_database::Database;
use umbel_database::sqlx::AnyConnection;

use crate::memory::operation::fetch;
use crate::memory::queue::Queue;
use crate::memory::schema::{Fallible, SESSIONS, erase, stored};
use crate::trail::digest;
use crate::{BoxFuture, Grant, OpenSession, SessionLog, SessionStore, StoreError};

/// The beginning of the column `holder`, before an epoch and a random text. Without an epoch, that text is alone.
const HOLDER_FORMAT: &str = "umbel-holder 1 ";

/// A [`SessionStore`] that nodes can share. Only the last one that opened a session can write it.
///
/// In a cluster, a former holder of the agent can neither open nor remove a session that a later one has opened.
///
/// On PostgreSQL, a call fails if its connection is silent for the database's `operation_within`. A slow call continues.
/// In a burst, a write waits for a connection for as long as other writes succeed.
#[derive(Clone, Debug)]
pub struct DatabaseSessions(Arc<Queue>);

struct Log {
    queue: Arc<Queue>,
    agent: String,
    holder: String,
    records: i64,
}

impl DatabaseSessions {
    /// Creates the tables, unless they exist.
    ///
    /// # Errors
    /// Returns [`StoreError::Failed`] if the database is unreachable, or a migration has failed.
    pub async fn open(database: &Database) -> Result<Self, StoreError> {
        stored(async { Ok(migrate_own(database, "agent_sessions", SESSIONS).await?) }).await?;
        Ok(Self(Arc::new(Queue::new(database))))
    }

    /// Takes or removes a session, unless the holder of a later grant has opened it.
    async fn change(&self, agent: &str, grant: Option<&Grant>, change: Change) -> Fallible<Taken> {
        let mut overruled = None;
        loop {
            let attempt = self.0.write(async |connection| {
                let lock = self.0.database.query_scalar(
                    "UPDATE agent_session SET busy = busy WHERE agent = $1 RETURNING holder",
                );
                let former: Option<String> =
                    lock.bind(agent).fetch_all(&mut *connection).await?.pop();
                let (stored, own) = (former.as_deref().and_then(epoch_of), grant.map(Grant::epoch));
                if own.is_some() && stored > own && former != overruled {
                    return Ok(Err(former));
                }
                let holder = match (own.or(stored), digest::random::<16>()) {
                    (Some(epoch), random) => format!("{HOLDER_FORMAT}{epoch} {random}"),
                    (None, random) => random,
                };
                // A row that appears now is not locked, and may be that of a later holder.
                let records = match former {
                    Some(_) => change.apply(&self.0.database, connection, agent, &holder).await?,
                    None => Vec::new(),
                };
                Ok(Ok(Taken { holder, records }))
            });
            let former = match attempt.await? {
                Ok(taken) => return Ok(taken),
                Err(former) => former,
            };
            // If the grant is the latest after that holder was read, the higher epoch is from before the epochs
            // began anew. This holds only for that very holder.
            match grant {
                Some(grant) if overruled.is_none() && grant.is_current().await? => {
                    overruled = former
                }
                _ => return Err(StoreError::Fenced.into()),
            }
        }
    }

    async fn take(&self, agent: &str, grant: Option<&Grant>) -> Fallible<OpenSession> {
        let Taken { holder, records } = self.change(agent, grant, Change::Take).await?;
        let (queue, agent) = (self.0.clone(), agent.into());
        Ok((Box::new(Log { queue, agent, holder, records: records.len() as i64 }), records))
    }

    async fn delete(&self, agent: &str, grant: Option<&Grant>) -> Fallible<()> {
        self.change(agent, grant, Change::Delete).await?;
        erase(&self.0.database).await
    }
}

/// A change of a session's row that a later holder forbids.
#[derive(Clone, Copy)]
enum Change {
    Take,
    Delete,
}

/// The new holder of a session, and the records that it has after a [`Change`].
struct Taken {
    holder: String,
    records: Vec<String>,
}

impl Change {
    /// Changes a locked row, and returns the records that remain.
    async fn apply(
        self,
        database: &Database,
        connection: &mut AnyConnection,
        agent: &str,
        holder: &str,
    ) -> Fallible<Vec<String>> {
        if let Self::Delete = self {
            let delete = database.query("DELETE FROM agent_session WHERE agent = $1");
            delete.bind(agent).execute(connection).await?;
            return Ok(Vec::new());
        }
        let take = database.query("UPDATE agent_session SET holder = $2 WHERE agent = $1");
        take.bind(agent).bind(holder).execute(&mut *connection).await?;
        let read =
            database.query_scalar("SELECT record FROM agent_record WHERE agent = $1 ORDER BY n");
        Ok(read.bind(agent).fetch_all(connection).await?)
    }
}

fn epoch_of(holder: &str) -> Option<u64> {
    holder.strip_prefix(HOLDER_FORMAT)?.split_once(' ')?.0.parse().ok()
}

impl SessionStore for DatabaseSessions {
    fn open<'a>(&'a self, agent: &'a str) -> BoxFuture<'a, Result<OpenSession, StoreError>> {
        stored(self.take(agent, None))
    }

    fn open_under<'a>(
        &'a self,
        agent: &'a str,
        grant: &'a Grant,
    ) -> BoxFuture<'a, Result<OpenSession, StoreError>> {
        stored(self.take(agent, Some(grant)))
    }

    fn busy(&self) -> BoxFuture<'_, Result<Vec<String>, StoreError>> {
        let busy = self
            .0
            .database
            .query_scalar("SELECT agent FROM agent_session WHERE busy = 1 ORDER BY agent");
        stored(fetch(&self.0.database, async |it| busy.fetch_all(it).await))
    }

    fn dated(&self, until_ms: u64) -> BoxFuture<'_, Result<Vec<(String, u64)>, StoreError>> {
        stored(async move {
            let old = self.0.database.query_as(
                "SELECT agent, dated_ms FROM agent_session WHERE dated_ms BETWEEN 1 AND $1",
            );
            let old: Vec<(String, i64)> =
                fetch(&self.0.database, async |it| old.bind(until_ms as i64).fetch_all(it).await)
                    .await?;
            Ok(old.into_iter().map(|(agent, ms)| (agent, ms as u64)).collect())
        })
    }

    fn remove<'a>(&'a self, agent: &'a str) -> BoxFuture<'a, Result<(), StoreError>> {
        stored(self.delete(agent, None))
    }

    fn remove_under<'a>(
        &'a self,
        agent: &'a str,
        grant: &'a Grant,
    ) -> BoxFuture<'a, Result<(), StoreError>> {
        stored(self.delete(agent, Some(grant)))
    }
}

impl Log {
    /// Locks the session's row, if this log still owns it.
    async fn claim(&self, connection: &mut AnyConnection) -> Fallible<()> {
        let claim = self.queue.database.query(match self.records {
            0 => "INSERT INTO agent_session VALUES ($1, $2, 1, 0) ON CONFLICT DO NOTHING",
            _ => "UPDATE agent_session SET busy = 1 WHERE agent = $1 AND holder = $2",
        });
        let claimed = claim.bind(&self.agent).bind(&self.holder).execute(connection).await?;
        if claimed.rows_affected() == 1 { Ok(()) } else { Err(StoreError::Fenced.into()) }
    }

    /// Keeps the first `kept` records, and writes `records` after them.
    async fn store(&mut self, kept: i64, records: Vec<String>) -> Fallible<()> {
        let total = kept + records.len() as i64;
        self.queue
            .write(async |connection| {
                self.claim(connection).await?;
                if kept < self.records {
                    let cut = self
                        .queue
                        .database
                        .query("DELETE FROM agent_record WHERE agent = $1 AND n >= $2");
                    cut.bind(&self.agent).bind(kept).execute(&mut *connection).await?;
                }
                for (number, record) in (kept..).zip(records) {
                    let insert =
                        self.queue.database.query("INSERT INTO agent_record VALUES ($1, $2, $3)");
                    insert
                        .bind(&self.agent)
                        .bind(number)
                        .bind(record)
                        .execute(&mut *connection)
                        .await?;
                }
                Ok(())
            })
            .await?;
        self.records = total;
        Ok(())
    }
}

impl SessionLog for Log {
    fn append(&mut self, records: Vec<String>) -> BoxFuture<'_, Result<(), StoreError>> {
        stored(self.store(self.records, records))
    }

    fn replace(&mut self, record: String) -> BoxFuture<'_, Result<(), StoreError>> {
        stored(self.store(0, vec![record]))
    }

    fn rest(&mut self, dated_ms: Option<u64>) -> BoxFuture<'_, Result<(), StoreError>> {
        stored(async move {
            let rest = self.queue.database.query(
                "UPDATE agent_session SET busy = 0, dated_ms = $3 WHERE agent = $1 AND holder = $2",
            );
            let rest = rest.bind(&self.agent).bind(&self.holder).bind(dated_ms.unwrap_or(0) as i64);
            self.queue.write(async |it| Ok(rest.execute(it).await.map(drop)?)).await
        })
    }
}
