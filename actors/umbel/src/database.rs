//! Your own tables in SQLite or PostgreSQL, with the same code for both.
//!
//! Pass each [`Migration`] to [`AppBuilder::migrations`](crate::app::AppBuilder::migrations). [`App::database`](crate::App::database)
//! returns the [`Database`], whose method [`run`](Database::run) gives a connection to a query of [`sqlx`].
//!
//! The guide is `docs/guides/http-and-databases.md` in the repository.

pub use umbel_database::{
    AcquireError, Ahead, CloseError, Database, DatabaseKind, DatabaseOptions, DatabaseUrl, Health,
    HealthError, MIGRATIONS_MAX, MigrateError, Migrated, Migration, OpenError, OperationError,
    PgDatabase, SQL_BYTES_MAX, Transaction, UrlError, sqlx,
};
