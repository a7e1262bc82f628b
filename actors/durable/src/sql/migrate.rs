//! The migrations of the store. Only this module knows the tables and rows of earlier releases.
//!
//! Migration 3 is one transaction, so a kill undoes it, and the lock for migrations lets one process run it. It needs
//! all nodes of 0.1 to have stopped, and it fences those that it has missed. On PostgreSQL, its script looks for them.
//!
//! Each release refuses a migration here that it does not know. So an addition beside which earlier nodes of 0.2 can
//! run belongs into a history of its own, whose name begins with [`MODULE`].

use std::path::Path;

use umbel_database::__private::{before_migration, migrate_own, migrate_own_until};
use umbel_database::sqlx::{self, AnyConnection, Executor};
use umbel_database::{Database, DatabaseKind, MigrateError, Migration};

use crate::sql::error::{self, OpenStoreError};
use crate::sql::lock::Lock;
use crate::sql::rows::texts;

/// The name of the store in the table `umbel_migrations`.
const MODULE: &str = "umbel-durable";

/// The migration that ends the use of the tables by releases 0.1.
const ONE_SCHEMA: u32 = 3;

const MIGRATIONS: &[Migration] = &[
    Migration::new(1, "durable actors", include_str!("migrate/sqlite/1.sql"))
        .on_postgres(include_str!("migrate/postgres/1.sql")),
    Migration::new(
        2,
        "followed projections",
        "ALTER TABLE umbel_cursor ADD COLUMN followed INTEGER NOT NULL DEFAULT 0;
ALTER TABLE umbel_cursor ADD COLUMN error TEXT;",
    ),
    Migration::new(ONE_SCHEMA, "one schema", include_str!("migrate/sqlite/3.sql")).on_postgres(
        concat!(include_str!("migrate/postgres/3.sql"), include_str!("postgres/functions-3.sql")),
    ),
];

/// Returns the migrations of a SQLite file that this release does not know. Migration 3 has replaced the other histories.
pub(crate) const UNKNOWN_MIGRATIONS: &str = "SELECT version || ' of ' || module FROM umbel_migrations
    WHERE module GLOB 'umbel-durable*' AND version > CASE module
        WHEN 'umbel-durable' THEN 3 WHEN 'umbel-durable-queues' THEN 1 WHEN 'umbel-durable-schema' THEN 2 ELSE 0 END";

const LAST_MIGRATION: &str =
    "SELECT coalesce(max(version), 0) FROM umbel_migrations WHERE module = 'umbel-durable'";

const HAS_META: &str = "SELECT name FROM pragma_table_info('umbel_mail') WHERE name = 'meta'";

/// Runs the pending migrations, and checks that this release may use the result.
///
/// Migration 3 takes longer with each marked message, so the wait for another process has no limit while it is pending.
pub(crate) async fn run(database: &Database) -> Result<(), OpenStoreError> {
    loop {
        let outcome = attempt(database).await;
        let is_locked =
            matches!(outcome, Err(OpenStoreError::Migrate(MigrateError::Locked { .. })));
        if !is_locked || !needs_upgrade(database).await {
            return outcome;
        }
        tracing::warn!(
            "the tables of durable actors need an upgrade; waiting for another process that migrates"
        );
    }
}

/// Returns whether the tables are those of a release 0.1. A new database has no history to read.
async fn needs_upgrade(database: &Database) -> bool {
    let query = format!("SELECT '' WHERE ({LAST_MIGRATION}) BETWEEN 1 AND {ONE_SCHEMA} - 1");
    texts(database, query).await.is_ok_and(|it| !it.is_empty())
}

async fn attempt(database: &Database) -> Result<(), OpenStoreError> {
    if database.kind() == DatabaseKind::Sqlite {
        prepare_file(database).await?;
    }
    let migrated = migrate_own(database, MODULE, MIGRATIONS).await.map_err(error::of_migration)?;
    check_release(database).await?;
    match migrated.ahead.last() {
        Some(&version) => Err(OpenStoreError::Newer(version)),
        None => Ok(()),
    }
}

/// Does the steps before migration 3 that a script for SQLite cannot do.
async fn prepare_file(database: &Database) -> Result<(), OpenStoreError> {
    let earlier = migrate_own_until(database, MODULE, MIGRATIONS, ONE_SCHEMA - 1).await;
    if earlier.map_err(error::of_migration)?.version >= Some(ONE_SCHEMA) {
        return Ok(());
    }
    // A process that runs actors or a shared log has this lock, also while it is paused. No store of 0.2 is open yet.
    let file = database.url().path().map(Path::to_owned);
    let is_locked = before_migration(database, MODULE, ONE_SCHEMA, async move |_| {
        Ok(file.is_some_and(|it| Lock::is_taken(&it)))
    });
    if is_locked.await.map_err(error::of_migration)? == Some(true) {
        return Err(OpenStoreError::OlderNode);
    }
    let added = before_migration(database, MODULE, ONE_SCHEMA, add_meta).await;
    added.map(drop).map_err(error::of_migration)
}

/// Runs the pending migrations in an open transaction of SQLite, and records nothing. The caller rolls them back.
pub(crate) async fn run_unrecorded(connection: &mut AnyConnection) -> Result<(), sqlx::Error> {
    let last: i64 = sqlx::query_scalar(LAST_MIGRATION).fetch_one(&mut *connection).await?;
    for migration in MIGRATIONS {
        if i64::from(migration.version()) <= last {
            continue;
        }
        if migration.version() == ONE_SCHEMA {
            add_meta(connection).await?;
        }
        connection.execute(migration.sql(DatabaseKind::Sqlite)).await?;
    }
    Ok(())
}

/// Adds the column of 0.1.2 to a SQLite file that lacks it.
async fn add_meta(connection: &mut AnyConnection) -> Result<(), sqlx::Error> {
    if connection.fetch_all(HAS_META).await?.is_empty() {
        connection.execute("ALTER TABLE umbel_mail ADD COLUMN meta TEXT").await?;
    }
    Ok(())
}

/// Checks that this release is not older than the one that the tables name.
async fn check_release(database: &Database) -> Result<(), OpenStoreError> {
    match texts(database, "SELECT oldest_release FROM umbel_schema".into()).await?.pop() {
        Some(oldest) if numbers(&oldest).gt(numbers(env!("CARGO_PKG_VERSION"))) => {
            Err(OpenStoreError::NeedsRelease(oldest))
        }
        _ => Ok(()),
    }
}

/// Returns the three numbers of a release. An unreadable one is later than all others.
fn numbers(release: &str) -> impl Iterator<Item = u64> {
    release.split(['.', '-', '+']).take(3).map(|it| it.parse().unwrap_or(u64::MAX))
}
