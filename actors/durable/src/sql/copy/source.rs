//! The SQLite file that a copy reads.

use std::fmt::Write;
use std::path::Path;

use umbel_database::sqlx::{self, AnyConnection, Connection, Executor};

use super::error::CopyError;
use super::table::{Table, texts};
use crate::sql::lock::Lock;
use crate::sql::migrate;
use crate::sql::store::SqlStore;
use crate::store::Deployment;

/// Fails if another connection has the file open, and keeps later ones out. A process that only calls
/// `tell_in` or runs a projection does not hold the store's [`Lock`].
const EXCLUDE: &str =
    "PRAGMA busy_timeout = 1000; PRAGMA locking_mode = EXCLUSIVE; BEGIN EXCLUSIVE";

const SQLITE_BUSY: &str = "5";

const TABLES: &str = "SELECT name FROM sqlite_schema
    WHERE type = 'table' AND name NOT GLOB 'sqlite_*' AND name <> 'umbel_migrations' ORDER BY name";

/// Returns all tables and views, and the indexes and triggers of the store's tables. A store adds `umbel_event_key`
/// when it needs it.
const OBJECTS: &str = "SELECT type || ' ' || name FROM sqlite_schema
    WHERE name NOT GLOB 'sqlite_*' AND name <> 'umbel_event_key'
    AND (name = tbl_name OR tbl_name LIKE 'umbel_%') ORDER BY 1";

const HAS_STATES: &str =
    "SELECT name FROM sqlite_schema WHERE type = 'table' AND name = 'umbel_state'";

/// A file that no other connection can use.
pub(super) struct Source {
    /// A `Database` would change the file's journal mode, and a store would upgrade its tables for good.
    pub(super) connection: AnyConnection,
    _lock: Lock,
}

impl Source {
    pub(super) async fn open(path: &Path) -> Result<Self, CopyError> {
        let shown = path.display();
        let path =
            path.canonicalize().map_err(|why| CopyError::Source(format!("{shown}: {why}")))?;
        let lock = Lock::take(&path, Deployment::Alone).map_err(CopyError::Source)?;
        let mut url = "sqlite:".to_owned();
        for byte in path.as_os_str().as_encoded_bytes() {
            let _ = write!(url, "%{byte:02X}");
        }
        let failed = |why: sqlx::Error| {
            CopyError::Source(match why.as_database_error().and_then(|it| it.code()).as_deref() {
                Some(SQLITE_BUSY) => format!("another process or store has {shown} open; stop it"),
                _ => format!("{shown}: {why}"),
            })
        };
        sqlx::any::install_default_drivers();
        let mut connection = AnyConnection::connect(&url).await.map_err(failed)?;
        connection.execute(EXCLUDE).await.map_err(failed)?;
        Ok(Self { connection, _lock: lock })
    }

    /// Gives the store's tables the schema of this release, in the transaction that never commits.
    pub(super) async fn upgrade(&mut self) -> Result<(), CopyError> {
        let connection = &mut self.connection;
        if texts(connection, HAS_STATES).await.map_err(CopyError::unreadable)?.is_empty() {
            return Err(CopyError::unreadable("the file has no durable actors; check its path"));
        }
        let unknown = texts(connection, migrate::UNKNOWN_MIGRATIONS).await;
        if let Some(newer) = unknown.map_err(CopyError::unreadable)?.first() {
            let why = format!("this program does not know its migration {newer}; upgrade Umbel");
            return Err(CopyError::Source(why));
        }
        migrate::run_unrecorded(connection).await.map_err(CopyError::unreadable)
    }

    /// Returns the store's tables, and the names of all other objects.
    ///
    /// A new store in memory shows which objects are the store's. So a migration needs no change here.
    pub(super) async fn contents(&mut self) -> Result<(Vec<Table>, Vec<String>), CopyError> {
        let store = SqlStore::open("sqlite::memory:").await?;
        let mut model = store.database().acquire().await.map_err(CopyError::unreadable)?;
        let (_, mut others) = self.partition(&mut model, OBJECTS).await?;
        let mut tables = Vec::new();
        for name in texts(&mut model, TABLES).await.map_err(CopyError::unreadable)? {
            let query = format!("SELECT name FROM pragma_table_xinfo('{name}')");
            let (columns, added) = self.partition(&mut model, &query).await?;
            others.extend(added.iter().map(|it| format!("column {name}.{it}")));
            tables.push(Table { name, columns, omitted_kind: None });
        }
        Ok((tables, others))
    }

    /// Returns the results of a query that the model has too, and those that it lacks.
    async fn partition(
        &mut self,
        model: &mut AnyConnection,
        query: &str,
    ) -> Result<(Vec<String>, Vec<String>), CopyError> {
        let known = texts(model, query).await.map_err(CopyError::unreadable)?;
        let found = texts(&mut self.connection, query).await.map_err(CopyError::unreadable)?;
        Ok(found.into_iter().partition(|it| known.contains(it)))
    }

    pub(super) async fn has_shared_log(&mut self) -> Result<bool, CopyError> {
        Ok(self.number("SELECT count(*) FROM umbel_state WHERE kind = '$umbel/ownership'").await?
            > 0)
    }

    /// Returns the greatest number that `AUTOINCREMENT` has given to a row of a table, or 0.
    pub(super) async fn last_number(&mut self, table: &str) -> Result<i64, CopyError> {
        sqlx::query_scalar("SELECT coalesce(max(seq), 0) FROM sqlite_sequence WHERE name = $1")
            .bind(table.to_owned())
            .fetch_one(&mut self.connection)
            .await
            .map_err(CopyError::unreadable)
    }

    async fn number(&mut self, query: &'static str) -> Result<i64, CopyError> {
        sqlx::query_scalar(query)
            .fetch_one(&mut self.connection)
            .await
            .map_err(CopyError::unreadable)
    }

    /// Waits until the file is free again.
    pub(super) async fn close(self) {
        drop(self.connection.close().await);
    }
}
