//! Migrations: updating the schema of a module.

mod error;
mod foreign_keys;
mod history;
mod outside;
mod plan;
mod renames;
mod script;
mod statements;

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::BoxFuture;
use sqlx::{AnyConnection, AssertSqlSafe, Executor};
use tokio::time::{Instant, sleep};

pub use self::error::MigrateError;
pub use self::plan::{MIGRATIONS_MAX, NAME_BYTES_MAX, SQL_BYTES_MAX};

use self::foreign_keys::{ForeignKeys, Orphans};
use self::outside::Outside;
use self::plan::{Applied, Next, Plan};
use self::script::Script;
use crate::database::{AcquireError, Database};
use crate::driver_error;
use crate::freshness;
use crate::migration::Migration;
use crate::options::millis;
use crate::transaction::Transaction;
use crate::url::DatabaseKind;

/// The result of [`Database::migrate`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Migrated {
    /// Numbers of the migrations that this call ran, in order.
    pub ran: Vec<u32>,
    /// Number of the last migration that has run, in this or an earlier call.
    pub version: Option<u32>,
    /// Numbers of the migrations that have run but are unknown to this program, in order. A newer
    /// version of the program has run them. Always empty with
    /// [`Ahead::Refuse`](crate::Ahead::Refuse).
    pub ahead: Vec<u32>,
}

/// Key of PostgreSQL's advisory lock for migrations: "umbel-mi" as a number.
const LOCK: i64 = i64::from_be_bytes(*b"umbel-mi");

/// Pause between two attempts to get SQLite's write lock.
const LOCK_RETRY: Duration = Duration::from_millis(20);

impl Database {
    /// Runs the migrations of a module that have not run on this database, in order.
    ///
    /// Each one runs in its own transaction, which also records it in the table `umbel_migrations`,
    /// by module and number. If a migration fails, it is rolled back. The ones before it are kept,
    /// and the next call continues after them. Dropping the future has the same effect.
    /// [`Migration::outside_transaction`] is the exception.
    ///
    /// If several programs migrate at the same time, one of them runs the migrations. The others
    /// wait for at most [`migrate_within`](crate::DatabaseOptions::migrate_within) per migration.
    /// The script of a migration has no deadline.
    ///
    /// # Rules for migrations
    /// A module has at most [`MIGRATIONS_MAX`] migrations, each of at most [`SQL_BYTES_MAX`]. New
    /// migrations get higher numbers. Changing or removing one that has run is an error.
    ///
    /// # Privileges
    /// If there is nothing to run, no write access is needed. A read-only file, a replica, or a
    /// PostgreSQL role without `CREATE` is sufficient. Such a role needs `SELECT` on the table
    /// `umbel_migrations`, unless the module has no migrations.
    ///
    /// # Older versions of a program
    /// A program that is older than the schema is accepted if all its migrations have run
    /// unchanged. This happens during a rolling upgrade, and after a return to the previous
    /// version. It is logged as a warning, and [`Migrated::ahead`] lists the unknown migrations.
    ///
    /// **The code before a migration must therefore work with the schema after it.** Add tables,
    /// and columns that are nullable or have a default. Drop or rename a table or column
    /// only when no program that uses it will run again. If that is impossible,
    /// [`Ahead::Refuse`](crate::Ahead::Refuse) rejects older programs.
    pub async fn migrate(
        &self,
        module: &str,
        migrations: &[Migration],
    ) -> Result<Migrated, MigrateError> {
        self.migrating(module, migrations, None).await
    }

    /// Runs migrations. With the names of the `program`, it also recognizes a renamed module.
    fn migrating<'a>(
        &'a self,
        module: &'a str,
        migrations: &'a [Migration],
        program: Option<&'a BTreeSet<String>>,
    ) -> BoxFuture<'a, Result<Migrated, MigrateError>> {
        Box::pin(async move {
            let plan = Plan::new(module, migrations, self.kind())?;
            let kind = self.kind();
            let mut migrated = Migrated::default();
            let mut keys = ForeignKeys::On;
            let bookkeeping = |why| MigrateError::Bookkeeping { module: module.into(), why };
            let step_within = self.options().operation_within;
            let waits = self.options().acquire_within.saturating_add(self.options().migrate_within);
            let begin_within = waits.saturating_add(step_within);
            loop {
                // Read the history again under the lock: another program may have run migrations
                // meanwhile.
                let begun = self.in_time(begin_within, self.begin_migrating(module, keys)).await;
                let mut transaction = begun.map_err(bookkeeping)??;
                let read = self.in_time(step_within, history::read(&mut transaction, module, kind));
                let applied = match read.await.flatten() {
                    // A module without migrations does not need access to the history.
                    Err(why)
                        if migrations.is_empty() && driver_error::is_permission_denied(&why) =>
                    {
                        return Ok(migrated);
                    }
                    applied => applied.map_err(bookkeeping)?,
                };
                if applied.is_empty()
                    && let Some(program) = program
                {
                    let copy = renames::copy_history(&mut transaction, &plan, program);
                    let former = self.in_time(step_within, copy).await;
                    if let Some(former) = former.flatten().map_err(bookkeeping)? {
                        let committed = self.in_time(step_within, transaction.commit()).await;
                        committed.flatten().map_err(bookkeeping)?;
                        tracing::warn!(
                            module,
                            former,
                            "the module's first migrations have run under another name, so they do not run again; \
                             if you have dropped their tables, delete the rows of its present and former names in `umbel_migrations`"
                        );
                        continue;
                    }
                }
                migrated.version = applied.last().map(Applied::version);
                let Next { migration, ahead } = plan.next(&applied, self.options().ahead)?;
                let Some(migration) = migration else {
                    migrated.ahead = ahead.iter().map(Applied::version).collect();
                    if !ahead.is_empty() {
                        let ahead = &migrated.ahead;
                        tracing::warn!(module, ?ahead, "the database is ahead of the module");
                    }
                    let noted = self.in_time(step_within, self.note_schema(&mut transaction)).await;
                    noted.flatten().map_err(bookkeeping)?;
                    let committed = self.in_time(step_within, transaction.commit()).await;
                    committed.flatten().map_err(bookkeeping)?;
                    return Ok(migrated);
                };
                if kind == DatabaseKind::Sqlite {
                    let script = Script::read(migration.sql(kind));
                    if script.leaves_wal() {
                        let (version, name) = (migration.version(), migration.name());
                        return Err(MigrateError::JournalMode {
                            module: module.into(),
                            version,
                            name,
                        });
                    }
                    let required = foreign_keys::required(&mut transaction, &script).await;
                    let required = required.map_err(bookkeeping)?;
                    if required != std::mem::replace(&mut keys, required) {
                        // Foreign keys cannot be switched within a transaction.
                        transaction.rollback().await.map_err(bookkeeping)?;
                        continue;
                    }
                }
                history::prepare(&mut transaction, kind).await.map_err(bookkeeping)?;
                if migration.is_outside_transaction(kind) {
                    let committed = self.in_time(step_within, transaction.commit()).await;
                    committed.flatten().map_err(bookkeeping)?;
                    if !Box::pin(Outside { database: self, module, migration }.run()).await? {
                        continue;
                    }
                } else {
                    self.run_migration(module, migration, transaction, keys).await?;
                }
                tracing::info!(module, %migration, "migrated the database");
                migrated.ran.push(migration.version());
                keys = ForeignKeys::On;
            }
        })
    }

    /// Begins a transaction that holds the lock for migrations.
    async fn begin_migrating(
        &self,
        module: &str,
        keys: ForeignKeys,
    ) -> Result<Transaction, MigrateError> {
        let within = self.options().migrate_within;
        let locked = || MigrateError::Locked { module: module.into(), within };
        let failed = |why| MigrateError::Acquire { module: module.into(), why };
        if self.kind() == DatabaseKind::Sqlite {
            let deadline = Instant::now() + within;
            loop {
                let begun = match keys {
                    ForeignKeys::On => self.begin().await,
                    ForeignKeys::Off => self.begin_without_foreign_keys().await,
                };
                match begun {
                    Err(AcquireError::Locked) if Instant::now() + LOCK_RETRY < deadline => {
                        sleep(LOCK_RETRY).await;
                    }
                    Err(AcquireError::Locked) => return Err(locked()),
                    begun => return begun.map_err(failed),
                }
            }
        }
        // Do not rely on the server's default isolation level: after waiting for the lock, the
        // transaction must see what its last holder has committed.
        let idle = millis(self.options().operation_within);
        let begin = |access: &str| {
            let statement = format!(
                "BEGIN ISOLATION LEVEL READ COMMITTED {access}; \
                 SET LOCAL idle_in_transaction_session_timeout = {idle}"
            );
            self.begin_with(statement, None)
        };
        let begun = match begin("READ WRITE").await {
            // A replica may already have all migrations of the module.
            Err(AcquireError::Refused(why)) if driver_error::is_replica(&why) => begin("").await,
            begun => begun,
        };
        let mut transaction = begun.map_err(failed)?;
        if self.options().statement_within.is_some() {
            let unlimited = transaction.execute("SET LOCAL statement_timeout = 0").await;
            unlimited.map_err(|why| MigrateError::Bookkeeping { module: module.into(), why })?;
        }
        match lock(&mut transaction, within).await {
            Ok(()) => Ok(transaction),
            Err(why) if driver_error::is_lock_timeout(&why) => Err(locked()),
            Err(why) => Err(MigrateError::Bookkeeping { module: module.into(), why }),
        }
    }

    async fn run_migration(
        &self,
        module: &str,
        migration: &Migration,
        mut transaction: Transaction,
        keys: ForeignKeys,
    ) -> Result<(), MigrateError> {
        let (version, name) = (migration.version(), migration.name());
        let failed = |why| MigrateError::Failed { module: module.into(), version, name, why };
        let before = match keys {
            ForeignKeys::On => None,
            // The check fails if the schema is inconsistent, which the migration may be about to
            // repair.
            ForeignKeys::Off => Some(Orphans::count(&mut transaction).await.unwrap_or_default()),
        };
        // If the migration ends the transaction, the savepoint no longer exists afterwards.
        transaction.execute("SAVEPOINT umbel_migration").await.map_err(failed)?;
        let sql = sqlx::raw_sql(migration.sql(self.kind()));
        transaction.execute(sql).await.map_err(failed)?;
        if transaction.execute("RELEASE SAVEPOINT umbel_migration").await.is_err() {
            return Err(MigrateError::Ends { module: module.into(), version, name });
        }
        if let Some(before) = before {
            let orphans = Orphans::count(&mut transaction).await.map_err(failed)?;
            if let Some((table, parent, rows)) = orphans.more_than(&before) {
                let module = module.into();
                return Err(MigrateError::Orphans { module, version, name, table, parent, rows });
            }
        }
        if self.url().is_memory() && may_change_columns(migration.sql(self.kind())) {
            freshness::displace_statements(&mut transaction).await.map_err(failed)?;
        }
        let recorded = history::add(&mut transaction, module, migration, self.kind()).await;
        recorded.map_err(failed)?;
        match transaction.commit().await {
            Err(why) if driver_error::is_broken(&why) => {
                Err(MigrateError::Unsure { module: module.into(), version, name, why })
            }
            committed => committed.map_err(failed),
        }
    }
}

/// Does the same as [`Database::migrate`], and continues the history of a renamed module. `program` has the names of
/// the modules that have migrations.
///
/// # Errors
/// Returns the errors of [`Database::migrate`].
pub async fn migrate_module(
    database: &Database,
    module: &str,
    migrations: &[Migration],
    program: &BTreeSet<String>,
) -> Result<Migrated, MigrateError> {
    database.migrating(module, migrations, Some(program)).await
}

fn may_change_columns(sql: &str) -> bool {
    let sql = sql.to_ascii_uppercase();
    sql.contains("ALTER") || sql.contains("DROP")
}

async fn lock(connection: &mut AnyConnection, within: Duration) -> Result<(), sqlx::Error> {
    let millis = millis(within);
    connection.execute(AssertSqlSafe(format!("SET LOCAL lock_timeout = {millis}"))).await?;
    sqlx::query("SELECT pg_advisory_xact_lock($1)")
        .bind(LOCK)
        .persistent(false)
        .execute(&mut *connection)
        .await?;
    connection.execute("SET LOCAL lock_timeout TO DEFAULT").await?;
    Ok(())
}
