//! The migration history: a table in the database with the migrations that have run.
//!
//! All statements here are unnamed (`persistent(false)`). Behind PgBouncer, another client may
//! already use a statement's name on the same connection.

use sqlx::{AnyConnection, Executor, Row};

use super::plan::{Applied, MIGRATIONS_MAX};
use super::renames::Histories;
use crate::migration::Migration;
use crate::privileges;
use crate::transaction::Transaction;
use crate::url::DatabaseKind;

/// Creates the table of the migration history. Its timestamps come from the database, and are for
/// people to read.
const TABLE: &str = "CREATE TABLE IF NOT EXISTS umbel_migrations (
    module TEXT NOT NULL,
    version BIGINT NOT NULL,
    name TEXT NOT NULL,
    checksum TEXT NOT NULL,
    ran_at TEXT NOT NULL DEFAULT (CAST(CURRENT_TIMESTAMP AS TEXT)),
    PRIMARY KEY (module, version)
)";

/// Returns whether the table exists. On PostgreSQL, only the schema in which the table would be
/// created is searched: another program may have its own table in a later schema of the search
/// path.
async fn table_exists(
    connection: &mut AnyConnection,
    kind: DatabaseKind,
) -> Result<bool, sqlx::Error> {
    let query = match kind {
        DatabaseKind::Sqlite => {
            "SELECT COUNT(*) FROM sqlite_schema WHERE type = 'table' AND name = 'umbel_migrations'"
        }
        DatabaseKind::Postgres => {
            "SELECT COUNT(*) FROM pg_catalog.pg_tables
             WHERE schemaname = current_schema() AND tablename = 'umbel_migrations'"
        }
    };
    Ok(connection.fetch_one(query).await?.try_get::<i64, _>(0)? > 0)
}

/// Creates the table if it does not exist. PostgreSQL would otherwise require the right to create
/// tables even if it exists.
pub(super) async fn prepare(
    connection: &mut AnyConnection,
    kind: DatabaseKind,
) -> Result<(), sqlx::Error> {
    if !table_exists(connection, kind).await? {
        connection.execute(TABLE).await?;
        if kind == DatabaseKind::Postgres {
            privileges::protect_new_objects(connection).await?;
        }
    }
    Ok(())
}

/// Returns the migrations of a module that have run, in order.
pub(super) async fn read(
    connection: &mut AnyConnection,
    module: &str,
    kind: DatabaseKind,
) -> Result<Vec<Applied>, sqlx::Error> {
    if !table_exists(connection, kind).await? {
        return Ok(Vec::new());
    }
    // One more than the limit is enough to detect that there are too many.
    let rows = sqlx::query_as::<_, (i64, String, String)>(
        "SELECT version, name, checksum FROM umbel_migrations WHERE module = $1
         ORDER BY version LIMIT $2",
    );
    let rows = rows.bind(module.to_owned()).bind(MIGRATIONS_MAX as i64 + 1).persistent(false);
    let rows = rows.fetch_all(&mut *connection).await?;
    rows.into_iter().map(|(version, name, checksum)| applied(version, name, checksum)).collect()
}

/// Returns the histories of all modules but one.
pub(super) async fn others(
    connection: &mut AnyConnection,
    module: &str,
    kind: DatabaseKind,
) -> Result<Histories, sqlx::Error> {
    let mut histories = Histories::new();
    if !table_exists(connection, kind).await? {
        return Ok(histories);
    }
    let rows = sqlx::query_as::<_, (String, i64, String, String)>(
        "SELECT module, version, name, checksum FROM umbel_migrations WHERE module <> $1 ORDER BY version",
    );
    let rows = rows.bind(module.to_owned()).persistent(false).fetch_all(connection).await?;
    for (module, version, name, checksum) in rows {
        histories.entry(module).or_default().push(applied(version, name, checksum)?);
    }
    Ok(histories)
}

fn applied(version: i64, name: String, checksum: String) -> Result<Applied, sqlx::Error> {
    let version = u32::try_from(version).map_err(|why| sqlx::Error::Decode(Box::new(why)))?;
    Ok(Applied::new(version, name, checksum))
}

/// Records that migrations have run, and commits.
pub(super) async fn add_all(
    mut transaction: Transaction,
    module: &str,
    migrations: &[Migration],
    kind: DatabaseKind,
) -> Result<(), sqlx::Error> {
    for migration in migrations {
        add(&mut transaction, module, migration, kind).await?;
    }
    transaction.commit().await
}

/// Records that a migration has run.
pub(super) async fn add(
    connection: &mut AnyConnection,
    module: &str,
    migration: &Migration,
    kind: DatabaseKind,
) -> Result<(), sqlx::Error> {
    let insert = "INSERT INTO umbel_migrations (module, version, name, checksum)
                VALUES ($1, $2, $3, $4)";
    let insert = sqlx::query(insert)
        .bind(module.to_owned())
        .bind(i64::from(migration.version()))
        .bind(migration.name())
        .bind(migration.checksum(kind))
        .persistent(false);
    insert.execute(connection).await.map(drop)
}
