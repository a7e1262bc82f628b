use std::time::Duration;

use thiserror::Error;
use umbel_derive::DebugAsDisplay;

use crate::database::AcquireError;
use crate::driver_error;

/// Error returned when a module's schema is not up to date. The migrations before the named one
/// have run, and are kept.
#[derive(DebugAsDisplay, Error)]
#[non_exhaustive]
pub enum MigrateError {
    /// The list of migrations is invalid. Nothing was done.
    #[error("invalid migrations of module '{module}': {why}")]
    List {
        /// The name of the module.
        module: String,
        /// The reason.
        why: String,
    },
    /// A migration was changed after it had run. It has not run again.
    #[error(
        "migration {version} ({name}) of module '{module}' was changed after it had run on this \
         database: restore it, and put the change into a new migration"
    )]
    Changed {
        /// The name of the module.
        module: String,
        /// The number of the migration.
        version: u32,
        /// Its name in this program.
        name: &'static str,
    },
    /// A migration has run that this program does not have. It has a lower number than the
    /// program's last one, or newer migrations are [refused](crate::DatabaseOptions::ahead).
    /// Nothing was done.
    #[error(
        "migration {version} ({name}) of module '{module}' has run on this database, but this program \
         does not have it: another version of the program ran it; use that version"
    )]
    Unknown {
        /// The name of the module.
        module: String,
        /// The number of the migration.
        version: u32,
        /// Its name in the migration history.
        name: String,
    },
    /// A migration has not run, but one with a higher number has. It was not run.
    #[error(
        "migration {version} ({name}) of module '{module}' has not run, but {last} has: give it a \
         higher number"
    )]
    Late {
        /// The name of the module.
        module: String,
        /// The number of the migration.
        version: u32,
        /// Its name.
        name: &'static str,
        /// The number of the last migration that has run.
        last: u32,
    },
    /// Another program held the lock for too long: it migrates, or it writes to the SQLite file.
    /// Nothing was done.
    #[error(
        "module '{module}' was not migrated: another program still holds the lock after {within:?}"
    )]
    Locked {
        /// The name of the module.
        module: String,
        /// The timeout.
        within: Duration,
    },
    /// A script cannot run as it is written. None of the module's pending migrations has run.
    #[error("migration {version} ({name}) of module '{module}' was not run: line {line}: {why}")]
    #[non_exhaustive]
    Script {
        /// The name of the module.
        module: String,
        /// The number of the migration.
        version: u32,
        /// Its name.
        name: &'static str,
        /// The line of the script.
        line: usize,
        /// The cause, and the change that the script needs.
        why: &'static str,
    },
    /// The SQL of a migration has run in another module, from which it seems to have moved. None of
    /// the module's pending migrations has run.
    #[error(
        "migration {version} ({name}) of module '{module}' was not run, because it has run as migration \
         {former_version} of module '{former_module}': if you have moved it, move it back, or run `UPDATE \
         umbel_migrations SET module = '{}', version = {version} WHERE module = '{}' AND version = \
         {former_version}`; to run it once more, add a comment to its SQL",
        module.replace('\'', "''"),
        former_module.replace('\'', "''")
    )]
    #[non_exhaustive]
    Moved {
        /// The name of the module.
        module: String,
        /// The number of the migration.
        version: u32,
        /// Its name.
        name: &'static str,
        /// The module in which it has run.
        former_module: String,
        /// Its number in that module.
        former_version: u32,
    },
    /// The migration failed, and was rolled back.
    #[error(
        "migration {version} ({name}) of module '{module}' failed{} and was rolled back: {why}{}",
        at(*line),
        advice_on_script(why)
    )]
    #[non_exhaustive]
    Failed {
        /// The name of the module.
        module: String,
        /// The number of the migration.
        version: u32,
        /// Its name.
        name: &'static str,
        /// The line of the script, if one of its statements has failed.
        line: Option<usize>,
        /// The reason that the database gave.
        #[source]
        why: sqlx::Error,
    },
    /// The migration changed the first schema of the search path, and was rolled back; PostgreSQL only.
    #[error(
        "migration {version} ({name}) of module '{module}' was rolled back: it makes '{schema}' the first schema of \
         the search path, where the next start would find no history and no data; create that schema and set \
         the path before the first start, or pin the present path by `ALTER ROLE`"
    )]
    #[non_exhaustive]
    SearchPath {
        /// The name of the module.
        module: String,
        /// The number of the migration.
        version: u32,
        /// Its name.
        name: &'static str,
        /// The schema that would come first.
        schema: String,
    },
    /// The migration left rows whose foreign key refers to a missing row, and was rolled back;
    /// SQLite only.
    #[error(
        "migration {version} ({name}) of module '{module}' was rolled back: it left {rows} rows of \
         '{table}' that refer to missing rows of '{parent}'; keep those, or delete or change \
         the rows that refer to them"
    )]
    Orphans {
        /// The name of the module.
        module: String,
        /// The number of the migration.
        version: u32,
        /// Its name.
        name: &'static str,
        /// The table that contains these rows, in lower case.
        table: String,
        /// The table that they refer to, in lower case.
        parent: String,
        /// The number of such rows that the migration has added.
        rows: i64,
    },
    /// The connection failed during the commit. The migration has run completely or not at all; the
    /// next call finds out which.
    #[error(
        "migration {version} ({name}) of module '{module}' may or may not have run, because the connection failed: \
         {why}; migrate again"
    )]
    Unsure {
        /// The name of the module.
        module: String,
        /// The number of the migration.
        version: u32,
        /// Its name.
        name: &'static str,
        /// The error of the connection.
        #[source]
        why: sqlx::Error,
    },
    /// No connection was available. Nothing was done.
    #[error("module '{module}' was not migrated: {why}")]
    Acquire {
        /// The name of the module.
        module: String,
        /// The reason.
        #[source]
        why: AcquireError,
    },
    /// The migration history could not be read or written. Nothing was done.
    #[error(
        "module '{module}' was not migrated: its migration history could not be read or written: {why}{}",
        advice_on_history(why)
    )]
    Bookkeeping {
        /// The name of the module.
        module: String,
        /// The reason that the database gave.
        #[source]
        why: sqlx::Error,
    },
    /// A migration [outside a transaction](crate::Migration::outside_transaction) failed. The statements
    /// before the failure have taken effect, and the next call repeats them.
    #[error(
        "migration {version} ({name}) of module '{module}' failed{} outside a transaction, so its earlier \
         statements are kept: {why}; remove the cause, and migrate again",
        at(*line)
    )]
    #[non_exhaustive]
    Incomplete {
        /// The name of the module.
        module: String,
        /// The number of the migration.
        version: u32,
        /// Its name.
        name: &'static str,
        /// The line of the script, if one of its statements has failed.
        line: Option<usize>,
        /// The reason.
        #[source]
        why: sqlx::Error,
    },
}

fn at(line: Option<usize>) -> String {
    line.map(|line| format!(" at line {line}")).unwrap_or_default()
}

fn advice_on_script(why: &sqlx::Error) -> &'static str {
    // `active_sql_transaction`, `object_in_use` and `unsafe_new_enum_value_usage`.
    match why.as_database_error().and_then(|it| it.code()).as_deref() {
        Some("25001") => "; give this statement a migration of its own, with `outside_transaction`",
        Some("55006") => {
            "; a migration is one transaction, so move this statement into the next migration"
        }
        Some("55P04") => {
            "; a migration is one transaction, so use the new value in the next migration"
        }
        _ => "",
    }
}

fn advice_on_history(why: &sqlx::Error) -> &'static str {
    if !driver_error::is_permission_denied(why) {
        return "";
    }
    "; Umbel's tables get no default privileges, so if another role owns them, migrate as that role, and let it run \
     `GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA NAME TO ROLE; GRANT EXECUTE ON ALL FUNCTIONS IN \
     SCHEMA NAME TO ROLE`"
}
