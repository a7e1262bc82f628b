//! Migrations that run in the transaction that records them.

use futures_util::StreamExt;
use sqlx::postgres::{PgDatabaseError, PgErrorPosition};
use sqlx::{AnyConnection, AssertSqlSafe, Either, Executor};

use super::error::MigrateError;
use super::foreign_keys::{ForeignKeys, Orphans};
use super::script::Script;
use super::settings::{self, Settings};
use super::{Author, history};
use crate::database::Database;
use crate::migration::Migration;
use crate::server_error::ServerError;
use crate::transaction::Transaction;
use crate::url::DatabaseKind;
use crate::{driver_error, freshness, privileges};

/// One attempt to run a migration.
pub(super) struct Inside<'a> {
    pub(super) database: &'a Database,
    pub(super) module: &'a str,
    pub(super) migration: &'a Migration,
    pub(super) script: &'a Script<'a>,
    pub(super) author: Author<'a>,
    pub(super) keys: ForeignKeys,
}

impl Inside<'_> {
    /// Runs and records the migration.
    pub(super) async fn run(self, mut transaction: Transaction) -> Result<(), MigrateError> {
        let Self { database, migration, script, .. } = self;
        let (module, version, name) = (self.module.into(), migration.version(), migration.name());
        let failed = |why| self.failed(None, why);
        let kind = database.kind();
        let before = match self.keys {
            ForeignKeys::On => None,
            // The check fails if the schema is inconsistent, which the migration may be about to
            // repair.
            ForeignKeys::Off => Some(Orphans::count(&mut transaction).await.unwrap_or_default()),
        };
        if database.url().path().is_some() && settings::pragmas(script).next().is_some() {
            // No rollback undoes a pragma, and the caller may drop this future before the settings are restored.
            transaction.close_on_drop();
        }
        self.run_script(&mut transaction).await?;
        if let Some(before) = before {
            let orphans = Orphans::count(&mut transaction).await.map_err(failed)?;
            if let Some((table, parent, rows)) = orphans.more_than(&before) {
                return Err(MigrateError::Orphans { module, version, name, table, parent, rows });
            }
        }
        if database.url().is_memory()
            && script.statements.iter().any(|it| it.begins(&["ALTER", "DROP"]))
        {
            freshness::displace_statements(&mut transaction).await.map_err(failed)?;
        }
        if matches!(self.author, Author::Umbel) && kind == DatabaseKind::Postgres {
            privileges::protect_new_objects(&mut transaction).await.map_err(failed)?;
        }
        history::add(&mut transaction, self.module, migration, kind).await.map_err(failed)?;
        match transaction.commit().await {
            Err(why) if driver_error::is_broken(&why) => {
                Err(MigrateError::Unsure { module, version, name, why })
            }
            committed => committed.map_err(failed),
        }
    }

    /// Runs the script, and leaves the connection with the settings that it had.
    async fn run_script(&self, connection: &mut AnyConnection) -> Result<(), MigrateError> {
        let Self { database, migration, script, .. } = *self;
        let failed = |why| self.failed(None, why);
        // Umbel's own scripts leave no setting behind.
        let settings = match self.author {
            Author::Umbel => None,
            _ => Some(Settings::read(connection, database, script).await.map_err(failed)?),
        };
        let request = script.request();
        if let Err((done, why)) = execute(connection, &request).await {
            // PostgreSQL restores its settings by the rollback.
            if let (Some(settings), DatabaseKind::Sqlite) = (&settings, database.kind()) {
                let _ = settings.restore(connection).await;
            }
            let line = line_in(&request, &why).or(script.statements.get(done).map(|it| it.line));
            return Err(self.failed(line, why));
        }
        let Some(settings) = settings else { return Ok(()) };
        match settings.restore(connection).await.map_err(failed)? {
            None => Ok(()),
            Some(schema) => Err(MigrateError::SearchPath {
                module: self.module.into(),
                version: migration.version(),
                name: migration.name(),
                schema,
            }),
        }
    }

    fn failed(&self, line: Option<usize>, why: sqlx::Error) -> MigrateError {
        let (version, name) = (self.migration.version(), self.migration.name());
        let why = ServerError::wrap(why);
        MigrateError::Failed { module: self.module.into(), version, name, line, why }
    }
}

/// Runs a request, and ignores its rows. An error comes with the number of statements that have finished.
pub(super) async fn execute(
    connection: &mut AnyConnection,
    request: &str,
) -> Result<(), (usize, sqlx::Error)> {
    let mut answers = connection.fetch_many(AssertSqlSafe(request));
    let mut done = 0;
    while let Some(answer) = answers.next().await {
        match answer {
            Ok(Either::Left(_)) => done += 1,
            // The driver `Any` has no type for many columns, such as timestamps.
            Ok(Either::Right(_)) | Err(sqlx::Error::ColumnDecode { .. }) => {}
            Err(why) => return Err((done, why)),
        }
    }
    Ok(())
}

/// Returns the line that PostgreSQL points to. It parses the whole request before it runs the first statement.
fn line_in(request: &str, why: &sqlx::Error) -> Option<usize> {
    let why: &PgDatabaseError = why.as_database_error()?.try_downcast_ref()?;
    let PgErrorPosition::Original(position) = why.position()? else { return None };
    Some(1 + request.chars().take(position.saturating_sub(1)).filter(|it| *it == '\n').count())
}
