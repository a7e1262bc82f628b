//! Migrations: updating the schema of a module.

mod copy;
mod error;
mod foreign_keys;
mod history;
mod inside;
mod markers;
mod outside;
mod plan;
mod renames;
mod script;
mod settings;
mod statements;
mod tables;
mod tokens;

use std::time::Duration;

use futures_util::future::BoxFuture;
use sqlx::{AnyConnection, AssertSqlSafe, Executor};
use tokio::time::{Instant, sleep};

pub use self::error::MigrateError;
pub use self::plan::{MIGRATIONS_MAX, NAME_BYTES_MAX, SQL_BYTES_MAX};
pub use self::renames::Program;

use self::foreign_keys::ForeignKeys;
use self::inside::Inside;
use self::outside::Outside;
use self::plan::{Applied, Next, Plan};
use self::renames::Histories;
use self::script::{Mode, Script};
use self::statements::Refusal;
use self::tables::Tables;
use crate::database::{AcquireError, Database};
use crate::driver_error;
use crate::migration::Migration;
use crate::options::millis;
use crate::server_error::ServerError;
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

/// The origin of a list of migrations.
#[derive(Clone, Copy)]
enum Author<'a> {
    /// A caller of [`Database::migrate`].
    Caller,
    /// A module of this program.
    Module(&'a Program),
    /// One of Umbel's own crates.
    Umbel,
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
    /// migrations get higher numbers. Changing or removing one that has run is an error. So is one whose
    /// SQL and name [have run in another module](MigrateError::Moved).
    ///
    /// # Privileges
    /// If there is nothing to run, no write access is needed. A read-only file, a replica, or a
    /// PostgreSQL role without `CREATE` is sufficient. Such a role needs `SELECT` on the table
    /// `umbel_migrations`, unless the module has no migrations. Default privileges do not apply to that table.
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
        self.migrating(module, migrations, Author::Caller, u32::MAX).await
    }

    /// Runs the pending migrations up to the number `last`.
    fn migrating<'a>(
        &'a self,
        module: &'a str,
        migrations: &'a [Migration],
        author: Author<'a>,
        last: u32,
    ) -> BoxFuture<'a, Result<Migrated, MigrateError>> {
        Box::pin(async move {
            let plan = Plan::new(module, migrations, self.kind())?;
            let kind = self.kind();
            let mut migrated = Migrated::default();
            let mut keys = ForeignKeys::On;
            // Umbel's own scripts never move, so a first start spares the round trips of that check.
            let mut is_checked = matches!(author, Author::Umbel);
            let bookkeeping = |why| MigrateError::Bookkeeping {
                module: module.into(),
                why: ServerError::wrap(why),
            };
            let step_within = self.options().operation_within;
            let begin_within = self.begin_migrating_within();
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
                migrated.version = applied.last().map(Applied::version);
                let Next { migration, ahead } = plan.next(&applied, self.options().ahead)?;
                let Some(migration) = migration.filter(|it| it.version() <= last) else {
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
                if !is_checked {
                    let others =
                        self.in_time(step_within, history::others(&mut transaction, module, kind));
                    let others = others.await.flatten().map_err(bookkeeping)?;
                    if applied.is_empty()
                        && let Author::Module(program) = author
                        && let Some((former, count)) = renames::former_name(&plan, &others, program)
                    {
                        let copy =
                            history::add_all(transaction, module, &migrations[..count], kind);
                        self.in_time(step_within, copy).await.flatten().map_err(bookkeeping)?;
                        tracing::warn!(
                            module,
                            former,
                            "the module's first migrations have run under another name, so they do not run again; \
                             if you have dropped their tables, delete the rows of its present and former names in `umbel_migrations`"
                        );
                        continue;
                    }
                    self.check_pending(&plan, migration.version(), &others, author)?;
                    is_checked = true;
                }
                let script = &self.script(module, migration)?;
                if kind == DatabaseKind::Sqlite {
                    let required =
                        foreign_keys::required(&mut transaction, &Tables::of(script)).await;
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
                    if !Box::pin(Outside { database: self, module, migration, script }.run())
                        .await?
                    {
                        continue;
                    }
                } else {
                    Inside { database: self, module, migration, script, author, keys }
                        .run(transaction)
                        .await?;
                }
                tracing::info!(module, %migration, "migrated the database");
                migrated.ran.push(migration.version());
                keys = ForeignKeys::On;
            }
        })
    }

    /// Checks the migrations from the number `first` on, so that a refusal of any of them has changed nothing.
    fn check_pending(
        &self,
        plan: &Plan<'_>,
        first: u32,
        others: &Histories,
        author: Author<'_>,
    ) -> Result<(), MigrateError> {
        for migration in plan.migrations.iter().filter(|it| it.version() >= first) {
            if !self.script(plan.module, migration)?.is_harmless_to_repeat() {
                renames::check_not_moved(plan, migration, others, author)?;
            }
        }
        Ok(())
    }

    fn script(&self, module: &str, migration: &Migration) -> Result<Script<'static>, MigrateError> {
        let kind = self.kind();
        let mode = match (migration.is_outside_transaction(kind), self.is_pooled) {
            (false, _) => Mode::Transaction,
            (true, false) => Mode::Outside,
            (true, true) => Mode::OutsideBehindPooler,
        };
        let (version, name) = (migration.version(), migration.name());
        Script::read(migration.sql(kind), kind, mode).map_err(|Refusal { line, why }| {
            MigrateError::Script { module: module.into(), version, name, line, why }
        })
    }

    /// Returns the deadline of [`Self::begin_migrating`].
    fn begin_migrating_within(&self) -> Duration {
        let options = self.options();
        let waits = options.acquire_within.saturating_add(options.migrate_within);
        waits.saturating_add(options.operation_within)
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
}

/// Does the same as [`Database::migrate`], and continues the history of a renamed module.
///
/// # Errors
/// Returns the errors of [`Database::migrate`].
pub async fn migrate_module(
    database: &Database,
    module: &str,
    migrations: &[Migration],
    program: &Program,
) -> Result<Migrated, MigrateError> {
    database.migrating(module, migrations, Author::Module(program), u32::MAX).await
}

/// Does the same as [`Database::migrate`] for Umbel's own tables, which it [protects](crate::__private::protect_new_objects).
///
/// # Errors
/// Returns the errors of [`Database::migrate`].
pub async fn migrate_own(
    database: &Database,
    module: &str,
    migrations: &[Migration],
) -> Result<Migrated, MigrateError> {
    migrate_own_until(database, module, migrations, u32::MAX).await
}

/// Does the same as [`migrate_own`], but runs no migration whose number is above `last`.
///
/// # Errors
/// Returns the errors of [`Database::migrate`].
pub async fn migrate_own_until(
    database: &Database,
    module: &str,
    migrations: &[Migration],
    last: u32,
) -> Result<Migrated, MigrateError> {
    database.migrating(module, migrations, Author::Umbel, last).await
}

/// Runs short `work` in a transaction that holds the lock for migrations. Returns `None` instead if the migration
/// with the number `version` has run.
///
/// # Errors
/// Returns the errors of [`Database::migrate`]. That of `work` is [`MigrateError::Bookkeeping`].
pub async fn before_migration<T>(
    database: &Database,
    module: &str,
    version: u32,
    work: impl AsyncFnOnce(&mut AnyConnection) -> Result<T, sqlx::Error>,
) -> Result<Option<T>, MigrateError> {
    let bookkeeping =
        |why| MigrateError::Bookkeeping { module: module.into(), why: ServerError::wrap(why) };
    let beginning = database.begin_migrating(module, ForeignKeys::On);
    let begun = database.in_time(database.begin_migrating_within(), beginning).await;
    let mut transaction = begun.map_err(bookkeeping)??;
    let step = async move {
        let applied = history::read(&mut transaction, module, database.kind()).await?;
        let has_run = applied.iter().any(|it| it.version() == version);
        let value = if has_run { None } else { Some(work(&mut transaction).await?) };
        transaction.commit().await.map(|()| value)
    };
    let outcome = database.in_time(database.options().operation_within, step).await;
    outcome.flatten().map_err(bookkeeping)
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
