//! The trial's own view of the nodes' database. It opens no store, so it migrates nothing.

use std::collections::BTreeMap;

use umbel::database::sqlx::{self, AssertSqlSafe, Row};
use umbel::database::{Database, DatabaseKind};

use super::mail::Stored;
use crate::Result;
use crate::post::inbox::Contents;

const VERSION: &str = "SELECT max(version) FROM umbel_migrations WHERE module = 'umbel-durable'";
const STATES: &str = "SELECT key, CAST(state AS TEXT) FROM umbel_state WHERE kind = 'Inbox'";
const WALLETS: &str = "SELECT id, cents, epoch FROM wallet";
const MAIL: &str =
    "SELECT key, id, due, CAST(attempts AS BIGINT), CAST(message AS TEXT), coalesce(error, ''),
    coalesce(CAST(meta AS TEXT), '{}') FROM umbel_mail WHERE kind = 'Inbox' ORDER BY key, n";

/// These return a query for the rows of each table as texts, and one for the definitions.
const DUMPS_OF_POSTGRES: &str = "SELECT format('SELECT %L || it::text FROM %I it', tablename, tablename)
    FROM pg_tables WHERE schemaname = current_schema()
    UNION ALL SELECT 'SELECT (table_name, column_name, data_type, column_default)::text FROM information_schema.columns WHERE table_schema = current_schema()'
    UNION ALL SELECT 'SELECT indexdef FROM pg_indexes WHERE schemaname = current_schema()'
    UNION ALL SELECT 'SELECT pg_get_functiondef(oid) FROM pg_proc WHERE pronamespace = current_schema()::regnamespace'";
const DUMPS_OF_SQLITE: &str = "SELECT printf('SELECT %Q || %s FROM [%s]', t.name, group_concat('quote([' || c.name || '])', ' || '), t.name)
    FROM sqlite_schema t, pragma_table_info(t.name) c WHERE t.type = 'table' GROUP BY t.name
    UNION ALL SELECT 'SELECT sql FROM sqlite_schema WHERE sql IS NOT NULL'";

pub(super) struct Tables(pub(super) Database);

/// The row of an entity.
#[derive(Debug)]
pub(super) struct Wallet {
    pub(super) cents: i64,
    pub(super) epoch: i64,
}

impl Tables {
    /// Returns the last migration of durable actors.
    pub(super) async fn version(&self) -> Result<i64> {
        Ok(sqlx::query_scalar::<_, i64>(VERSION).fetch_one(self.0.pool()).await?)
    }

    /// Returns the waiting mail and the dead letters of all inboxes.
    pub(super) async fn mail(&self) -> Result<Vec<Stored>> {
        let mut mail = Vec::new();
        for row in sqlx::query(MAIL).fetch_all(self.0.pool()).await? {
            mail.push(Stored {
                key: row.try_get(0)?,
                id: row.try_get(1)?,
                due: row.try_get(2)?,
                attempts: row.try_get(3)?,
                message: row.try_get(4)?,
                error: row.try_get(5)?,
                meta: serde_json::from_str(&row.try_get::<String, _>(6)?)?,
            });
        }
        Ok(mail)
    }

    pub(super) async fn inboxes(&self) -> Result<BTreeMap<String, Contents>> {
        let rows = sqlx::query_as::<_, (String, String)>(STATES).fetch_all(self.0.pool()).await?;
        let mut inboxes = BTreeMap::new();
        for (key, state) in rows {
            inboxes.insert(key, serde_json::from_str(&state)?);
        }
        Ok(inboxes)
    }

    pub(super) async fn wallets(&self) -> Result<BTreeMap<String, Wallet>> {
        let rows =
            sqlx::query_as::<_, (String, i64, i64)>(WALLETS).fetch_all(self.0.pool()).await?;
        Ok(rows.into_iter().map(|(key, cents, epoch)| (key, Wallet { cents, epoch })).collect())
    }

    /// Returns all rows of all tables, and the definitions, as sorted texts.
    ///
    /// No migration may run meanwhile, because it takes a reader of `umbel_shard` for an old node.
    pub(super) async fn dump(&self) -> Result<Vec<String>> {
        let is_postgres = self.0.kind() == DatabaseKind::Postgres;
        let queries = if is_postgres { DUMPS_OF_POSTGRES } else { DUMPS_OF_SQLITE };
        let mut dump = Vec::new();
        for query in self.texts(queries.to_owned()).await? {
            dump.extend(self.texts(query).await?);
        }
        dump.sort_unstable();
        Ok(dump)
    }

    pub(super) async fn texts(&self, query: String) -> Result<Vec<String>> {
        Ok(sqlx::query_scalar::<_, String>(AssertSqlSafe(query)).fetch_all(self.0.pool()).await?)
    }
}
