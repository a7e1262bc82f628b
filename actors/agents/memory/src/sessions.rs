//! Sessions in a database.

use umbel_agents::__private::digest;
use umbel_agents::{BoxFuture, OpenSession, SessionLog, SessionStore, StoreError};
use umbel_database::sqlx::{query, query_as, query_scalar};
use umbel_database::{Database, Transaction};

use crate::schema::{Fallible, SESSIONS, begin, erase, stored};

/// A [`SessionStore`] that nodes can share. Only the last one that opened a session can write it.
#[derive(Clone, Debug)]
pub struct DatabaseSessions(Database);

struct Log {
    database: Database,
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
        stored(async { Ok(database.migrate("agent_sessions", SESSIONS).await?) }).await?;
        Ok(Self(database.clone()))
    }
}

impl SessionStore for DatabaseSessions {
    fn open<'a>(&'a self, agent: &'a str) -> BoxFuture<'a, Result<OpenSession, StoreError>> {
        stored(async move {
            let (mut transaction, holder) = (begin(&self.0).await?, digest::random::<16>());
            query("UPDATE agent_session SET holder = $2 WHERE agent = $1")
                .bind(agent)
                .bind(&holder)
                .execute(&mut *transaction)
                .await?;
            let read = query_scalar("SELECT record FROM agent_record WHERE agent = $1 ORDER BY n");
            let records: Vec<String> = read.bind(agent).fetch_all(&mut *transaction).await?;
            transaction.commit().await?;
            let log = Log {
                database: self.0.clone(),
                agent: agent.into(),
                holder,
                records: records.len() as i64,
            };
            Ok((Box::new(log) as _, records))
        })
    }

    fn busy(&self) -> BoxFuture<'_, Result<Vec<String>, StoreError>> {
        let busy = query_scalar("SELECT agent FROM agent_session WHERE busy = 1 ORDER BY agent");
        stored(async { Ok(busy.fetch_all(self.0.pool()).await?) })
    }

    fn dated(&self, until_ms: u64) -> BoxFuture<'_, Result<Vec<(String, u64)>, StoreError>> {
        stored(async move {
            let old = query_as(
                "SELECT agent, dated_ms FROM agent_session WHERE dated_ms BETWEEN 1 AND $1",
            );
            let old: Vec<(String, i64)> =
                old.bind(until_ms as i64).fetch_all(self.0.pool()).await?;
            Ok(old.into_iter().map(|(agent, ms)| (agent, ms as u64)).collect())
        })
    }

    fn remove<'a>(&'a self, agent: &'a str) -> BoxFuture<'a, Result<(), StoreError>> {
        stored(async move {
            let mut transaction = begin(&self.0).await?;
            query("DELETE FROM agent_session WHERE agent = $1")
                .bind(agent)
                .execute(&mut *transaction)
                .await?;
            erase(&self.0, transaction).await
        })
    }
}

impl Log {
    /// Begins a transaction that holds the session's row, if this log still owns it.
    async fn claim(&self) -> Fallible<Transaction> {
        let claim = query(match self.records {
            0 => "INSERT INTO agent_session VALUES ($1, $2, 1, 0) ON CONFLICT DO NOTHING",
            _ => "UPDATE agent_session SET busy = 1 WHERE agent = $1 AND holder = $2",
        });
        let mut transaction = begin(&self.database).await?;
        let claimed = claim.bind(&self.agent).bind(&self.holder).execute(&mut *transaction).await?;
        if claimed.rows_affected() == 1 { Ok(transaction) } else { Err(StoreError::Fenced.into()) }
    }

    async fn insert(&mut self, mut transaction: Transaction, records: Vec<String>) -> Fallible<()> {
        for record in records {
            query("INSERT INTO agent_record VALUES ($1, $2, $3)")
                .bind(&self.agent)
                .bind(self.records)
                .bind(record)
                .execute(&mut *transaction)
                .await?;
            self.records += 1;
        }
        Ok(transaction.commit().await?)
    }
}

impl SessionLog for Log {
    fn append(&mut self, records: Vec<String>) -> BoxFuture<'_, Result<(), StoreError>> {
        stored(async move {
            let transaction = self.claim().await?;
            self.insert(transaction, records).await
        })
    }

    fn replace(&mut self, record: String) -> BoxFuture<'_, Result<(), StoreError>> {
        stored(async move {
            let mut transaction = self.claim().await?;
            query("DELETE FROM agent_record WHERE agent = $1")
                .bind(&self.agent)
                .execute(&mut *transaction)
                .await?;
            self.records = 0;
            self.insert(transaction, vec![record]).await
        })
    }

    fn rest(&mut self, dated_ms: Option<u64>) -> BoxFuture<'_, Result<(), StoreError>> {
        stored(async move {
            let mut transaction = begin(&self.database).await?;
            let rest = query(
                "UPDATE agent_session SET busy = 0, dated_ms = $3 WHERE agent = $1 AND holder = $2",
            );
            rest.bind(&self.agent)
                .bind(&self.holder)
                .bind(dated_ms.unwrap_or(0) as i64)
                .execute(&mut *transaction)
                .await?;
            Ok(transaction.commit().await?)
        })
    }
}
