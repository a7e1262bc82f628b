//! The mark on an error of [`Database::run`](crate::Database::run).

use std::borrow::Cow;
use std::error::Error;
use std::fmt;

use sqlx::error::{DatabaseError, ErrorKind};

/// The refusal of a statement outside a transaction, after which earlier statements stay committed.
///
/// `OperationError::Failed` has no field for this fact. The wrapper behaves as the driver's error, also in downcasts.
pub(crate) struct RunRefusal(pub(crate) Box<dyn DatabaseError>);

impl RunRefusal {
    /// Returns whether an error has this wrapper.
    pub(crate) fn is_in(why: &sqlx::Error) -> bool {
        let sqlx::Error::Database(why) = why else { return false };
        let why: &(dyn Error + 'static) = &**why;
        why.is::<Self>()
    }
}

impl fmt::Debug for RunRefusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.0, f)
    }
}

impl fmt::Display for RunRefusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, f)
    }
}

impl Error for RunRefusal {}

impl DatabaseError for RunRefusal {
    fn message(&self) -> &str {
        self.0.message()
    }

    fn code(&self) -> Option<Cow<'_, str>> {
        self.0.code()
    }

    fn as_error(&self) -> &(dyn Error + Send + Sync + 'static) {
        self.0.as_error()
    }

    fn as_error_mut(&mut self) -> &mut (dyn Error + Send + Sync + 'static) {
        self.0.as_error_mut()
    }

    fn into_error(self: Box<Self>) -> Box<dyn Error + Send + Sync + 'static> {
        self.0.into_error()
    }

    fn constraint(&self) -> Option<&str> {
        self.0.constraint()
    }

    fn table(&self) -> Option<&str> {
        self.0.table()
    }

    fn kind(&self) -> ErrorKind {
        self.0.kind()
    }
}
