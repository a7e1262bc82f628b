use std::time::Duration;

use thiserror::Error;
use umbel_derive::DebugAsDisplay;

use crate::database::AcquireError;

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
    /// The migration failed, and was rolled back.
    #[error("migration {version} ({name}) of module '{module}' failed and was rolled back: {why}")]
    Failed {
        /// The name of the module.
        module: String,
        /// The number of the migration.
        version: u32,
        /// Its name.
        name: &'static str,
        /// The reason that the database gave.
        #[source]
        why: sqlx::Error,
    },
    /// The migration sets another journal mode of SQLite, which has no effect within a transaction.
    /// It was not run.
    #[error(
        "migration {version} ({name}) of module '{module}' was not run: PRAGMA journal_mode has no \
         effect within its transaction; remove it, because the file is kept in WAL mode"
    )]
    JournalMode {
        /// The name of the module.
        module: String,
        /// The number of the migration.
        version: u32,
        /// Its name.
        name: &'static str,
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
    /// The migration ended its own transaction. Its changes up to that point are committed, but it
    /// is not in the migration history.
    #[error(
        "migration {version} ({name}) of module '{module}' ended the transaction that it runs in, so \
         a part of it was committed: remove COMMIT and ROLLBACK from it, and repair the database"
    )]
    Ends {
        /// The name of the module.
        module: String,
        /// The number of the migration.
        version: u32,
        /// Its name.
        name: &'static str,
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
        "module '{module}' was not migrated: its migration history could not be read or written: {why}"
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
        "migration {version} ({name}) of module '{module}' failed outside a transaction, so its earlier \
         statements are kept: {why}; remove the cause, and migrate again"
    )]
    #[non_exhaustive]
    Incomplete {
        /// The name of the module.
        module: String,
        /// The number of the migration.
        version: u32,
        /// Its name.
        name: &'static str,
        /// The reason.
        #[source]
        why: sqlx::Error,
    },
}
