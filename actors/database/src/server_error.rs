//! The wrapper around an error that a database has sent.

use std::borrow::Cow;
use std::error::Error;
use std::fmt;

use sqlx::error::{DatabaseError, ErrorKind};
use sqlx::postgres::PgDatabaseError;

/// An error of the database. It behaves as the driver's error, also in downcasts.
///
/// Its text lacks the driver's `at line 1188`, which is a line in the source of PostgreSQL.
pub(crate) struct ServerError {
    inner: Box<dyn DatabaseError>,
    /// True if a statement outside a transaction was refused, after which earlier statements stay
    /// committed. `OperationError::Failed` has no field for this fact.
    is_of_run: bool,
}

impl ServerError {
    /// Wraps an error of the database, and returns any other one unchanged.
    pub(crate) fn wrap(why: sqlx::Error) -> sqlx::Error {
        let is_of_run = Self::is_of_run(&why);
        Self::wrap_as(why, is_of_run)
    }

    /// Wraps an error of [`Database::run`](crate::Database::run).
    pub(crate) fn wrap_of_run(why: sqlx::Error) -> sqlx::Error {
        Self::wrap_as(why, true)
    }

    fn wrap_as(why: sqlx::Error, is_of_run: bool) -> sqlx::Error {
        let sqlx::Error::Database(inner) = why else { return why };
        sqlx::Error::Database(Box::new(Self { inner, is_of_run }))
    }

    /// Returns whether an error comes from [`Self::wrap_of_run`].
    pub(crate) fn is_of_run(why: &sqlx::Error) -> bool {
        let sqlx::Error::Database(why) = why else { return false };
        let why: &(dyn Error + 'static) = &**why;
        why.downcast_ref::<Self>().is_some_and(|it| it.is_of_run)
    }
}

impl fmt::Debug for ServerError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.inner, f)
    }
}

impl fmt::Display for ServerError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.inner.try_downcast_ref::<PgDatabaseError>() {
            Some(why) => f.write_str(why.message()),
            None => fmt::Display::fmt(&self.inner, f),
        }
    }
}

impl Error for ServerError {}

impl DatabaseError for ServerError {
    fn message(&self) -> &str {
        self.inner.message()
    }

    fn code(&self) -> Option<Cow<'_, str>> {
        self.inner.code()
    }

    fn as_error(&self) -> &(dyn Error + Send + Sync + 'static) {
        self.inner.as_error()
    }

    fn as_error_mut(&mut self) -> &mut (dyn Error + Send + Sync + 'static) {
        self.inner.as_error_mut()
    }

    fn into_error(self: Box<Self>) -> Box<dyn Error + Send + Sync + 'static> {
        self.inner.into_error()
    }

    fn constraint(&self) -> Option<&str> {
        self.inner.constraint()
    }

    fn table(&self) -> Option<&str> {
        self.inner.table()
    }

    fn kind(&self) -> ErrorKind {
        self.inner.kind()
    }
}
