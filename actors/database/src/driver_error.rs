//! Classification of errors that the driver returns.

use std::io::{self, ErrorKind};
use std::time::Duration;

use sqlx::postgres::{PgDatabaseError, PgSeverity};

use crate::server_error::ServerError;
use crate::tunnel::Failure;

/// Returns the error to report for a failed attempt to connect.
pub(crate) fn of_connection(why: sqlx::Error) -> sqlx::Error {
    Failure::restore(&why).unwrap_or_else(|| ServerError::wrap(why))
}

/// Returns the error for a request that got no answer in time.
pub(crate) fn no_answer(within: Duration) -> sqlx::Error {
    let why = format!("the database did not respond within {within:?}");
    sqlx::Error::Io(io::Error::new(ErrorKind::TimedOut, why))
}

/// Returns whether another connection has SQLite's lock: `SQLITE_BUSY` or `SQLITE_LOCKED`, in the
/// lowest byte of the [result code](https://www.sqlite.org/rescode.html).
pub(crate) fn is_locked(why: &sqlx::Error) -> bool {
    let Some(code) = sqlite_code(why) else { return false };
    matches!(code & 0xff, 5 | 6)
}

/// Returns whether PostgreSQL's `lock_timeout` expired: `lock_not_available`, 55P03.
pub(crate) fn is_lock_timeout(why: &sqlx::Error) -> bool {
    state(why).as_deref() == Some("55P03")
}

/// Returns whether the server has no free connection: `too_many_connections`, 53300.
pub(crate) fn is_server_full(why: &sqlx::Error) -> bool {
    state(why).as_deref() == Some("53300")
}

/// Returns whether the server has refused the password: `invalid_password`, 28P01.
pub(crate) fn is_wrong_password(why: &sqlx::Error) -> bool {
    state(why).as_deref() == Some("28P01")
}

/// Returns whether the user lacks a privilege: `insufficient_privilege`, 42501.
pub(crate) fn is_permission_denied(why: &sqlx::Error) -> bool {
    state(why).as_deref() == Some("42501")
}

/// Returns whether the server is a replica, which refuses to begin a transaction that writes:
/// `feature_not_supported`, 0A000.
pub(crate) fn is_replica(why: &sqlx::Error) -> bool {
    state(why).as_deref() == Some("0A000")
}

/// Returns whether a later attempt may succeed. This is the case if:
///
/// * the host has no name, no route or no listener yet;
/// * the server is starting or stopping (`cannot_connect_now`, `admin_shutdown`, `crash_shutdown`),
///   or has no free connection;
/// * another connection has SQLite's lock.
pub(crate) fn is_transient(why: &sqlx::Error) -> bool {
    match why {
        // `InvalidData` comes from a TLS handshake, which would fail again.
        sqlx::Error::Io(why) => why.kind() != ErrorKind::InvalidData,
        why => {
            is_locked(why)
                || matches!(state(why).as_deref(), Some("57P03" | "57P01" | "57P02" | "53300"))
        }
    }
}

/// Returns whether the connection failed. The outcome of the last statement is then unknown.
pub(crate) fn is_broken(why: &sqlx::Error) -> bool {
    let shut_down = matches!(state(why).as_deref(), Some("57P01" | "57P02"));
    shut_down
        || matches!(why, sqlx::Error::Io(_) | sqlx::Error::Tls(_) | sqlx::Error::WorkerCrashed)
}

/// Returns whether a statement has failed because of an outage or of contention.
pub(crate) fn is_unavailable(why: &sqlx::Error) -> bool {
    // A lost connection, a read-only server, an idle or a long transaction, a conflict, a deadlock,
    // a lack of resources, a lock's timeout, and a cancellation or shutdown.
    const STATES: [&str; 9] =
        ["08", "25006", "25P03", "25P04", "40001", "40P01", "53", "55P03", "57"];
    // `SQLITE_INTERRUPT`, which is a cancellation too.
    const INTERRUPTED: u32 = 9;
    is_broken(why)
        || is_locked(why)
        || sqlite_code(why) == Some(INTERRUPTED)
        || state(why).is_some_and(|state| STATES.iter().any(|it| state.starts_with(it)))
}

/// Returns whether a statement's arguments or rows are not those that the program expects.
pub(crate) fn is_of_program(why: &sqlx::Error) -> bool {
    matches!(
        why,
        sqlx::Error::RowNotFound
            | sqlx::Error::TypeNotFound { .. }
            | sqlx::Error::ColumnIndexOutOfBounds { .. }
            | sqlx::Error::ColumnNotFound(_)
            | sqlx::Error::ColumnDecode { .. }
            | sqlx::Error::Encode(_)
            | sqlx::Error::Decode(_)
            | sqlx::Error::AnyDriverError(_)
    )
}

/// Returns whether the database has refused a request, which therefore had no effect. Other errors
/// can also follow a commit.
pub(crate) fn is_refusal(why: &sqlx::Error) -> bool {
    if let Some(code) = sqlite_code(why) {
        // `SQLITE_NOMEM`, `SQLITE_IOERR` and `SQLITE_FULL`.
        return !matches!(code & 0xff, 7 | 10 | 13);
    }
    postgres(why).is_some_and(|it| {
        // PgBouncer reports a lost server in class 08. The others are a shutdown, a failure of the
        // system, an internal error, and `statement_completion_unknown`.
        let is_unsure = ["08", "57P", "58", "XX", "40003"].iter().any(|x| it.code().starts_with(x));
        it.severity() == PgSeverity::Error && !is_unsure
    })
}

fn postgres(why: &sqlx::Error) -> Option<&PgDatabaseError> {
    why.as_database_error()?.try_downcast_ref()
}

fn state(why: &sqlx::Error) -> Option<String> {
    Some(postgres(why)?.code().to_owned())
}

fn sqlite_code(why: &sqlx::Error) -> Option<u32> {
    let database = why.as_database_error()?;
    database.try_downcast_ref::<sqlx::sqlite::SqliteError>()?;
    database.code()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use std::io;

    use super::{ErrorKind, is_transient};

    #[test]
    fn connection_failures_are_transient_except_for_tls_errors() {
        for (kind, transient) in [
            // The driver reports an unknown host name as an error without a kind, which `Other`
            // stands for.
            (ErrorKind::Other, true),
            (ErrorKind::ConnectionRefused, true),
            (ErrorKind::HostUnreachable, true),
            (ErrorKind::NetworkUnreachable, true),
            (ErrorKind::TimedOut, true),
            (ErrorKind::NotFound, true),
            (ErrorKind::InvalidData, false),
        ] {
            assert_eq!(is_transient(&sqlx::Error::Io(io::Error::from(kind))), transient, "{kind}");
        }
    }
}
