//! The meaning of a database's errors for the runtime.

use umbel_database::sqlx::Error;
use umbel_database::sqlx::postgres::{PgDatabaseError, PgSeverity};
use umbel_database::{MigrateError, OpenError, OperationError};
use umbel_derive::DebugAsDisplay;

use crate::StoreError;

/// The reason why a store was not opened. Its text never contains the password.
#[derive(DebugAsDisplay, thiserror::Error)]
#[non_exhaustive]
pub enum OpenStoreError {
    /// The database was not opened.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// A query for the settings of the server or of the store has failed.
    #[error("cannot read the settings of the server and the store: {0}")]
    Settings(#[from] OperationError),
    /// The database has this encoding, in which some keys and values cannot be stored.
    #[error("the database has the encoding {0}; create it with UTF8")]
    Encoding(String),
    /// The tables were not created.
    #[error(transparent)]
    Migrate(#[from] MigrateError),
    /// A later release has changed the tables to this version. Nothing was written.
    #[error(
        "the tables of durable actors have version {0}, which this program does not know; upgrade Umbel"
    )]
    Newer(u32),
    /// The store cannot read the result of a trial query.
    #[error(transparent)]
    Malformed(StoreError),
    /// This release of Umbel is the oldest that may use the tables, and the program has an older one. Nothing was written.
    #[error(
        "the tables of durable actors need Umbel {0} or later, and this program has {own}; upgrade Umbel",
        own = env!("CARGO_PKG_VERSION")
    )]
    NeedsRelease(String),
    /// The tables need the upgrade to 0.2, and a node of an earlier release runs on them. They were not upgraded.
    #[error(
        "a node of Umbel 0.1 runs durable actors on this database, so its tables were not upgraded; back up the \
         database, stop all old nodes, and then start the new ones"
    )]
    OlderNode,
    /// The tables need a migration, and the role does not own them or the database is read-only. The field is the
    /// database's reason.
    #[error(
        "the tables of durable actors need an upgrade, which this connection may not run ({0}); open the store once \
         as the owner of its tables, with write access"
    )]
    Denied(String),
    /// An index of the mail is missing, and was not built. The field has the reason and the remedy.
    #[error("cannot build the indexes of durable actors: {0}")]
    Indexes(String),
}

/// The state with which a commit refuses a former holder. The detail is the shard.
const FENCED: &str = "UM001";

/// The state with which a commit reports locked rows. The detail is the list of their keys.
const LOCKED: &str = "UM002";

/// The state with which migration 3 reports a running process of 0.1.
const OLDER_NODE: &str = "UM003";

/// The state after a wait for a lock has timed out.
const LOCK_TIMEOUT: &str = "55P03";

/// The beginnings of the states that can also follow a commit: a pooler's loss of its server, a shutdown,
/// a failure of the system, an internal error, and `statement_completion_unknown`.
const UNSURE: [&str; 5] = ["08", "57P", "58", "XX", "40003"];

/// The classes of PostgreSQL's states that do not depend on the data. They include read-only servers (25),
/// deadlocks (40), privileges (42), full disks (53) and timeouts (55, 57). A trigger can raise any other class.
const OF_THE_SERVER: [&str; 21] = [
    "03", "0A", "0B", "0L", "0P", "24", "25", "26", "28", "2B", "2D", "34", "3B", "3D", "3F", "40",
    "42", "53", "55", "57", "72",
];

/// The state of a missing right.
const DENIED: &str = "42501";

/// The state of a read-only server, and `SQLITE_READONLY`.
const READ_ONLY: [&str; 2] = ["25006", "8"];

/// Classifies the error of a migration. One about the rights on the history has its own advice.
pub(crate) fn of_migration(why: MigrateError) -> OpenStoreError {
    match why {
        MigrateError::Failed { why, .. } if has_code(&why, &[OLDER_NODE]) => {
            OpenStoreError::OlderNode
        }
        MigrateError::Failed { why, .. } if has_code(&why, &[DENIED]) => {
            OpenStoreError::Denied(why.to_string())
        }
        MigrateError::Failed { why, .. } | MigrateError::Bookkeeping { why, .. }
            if has_code(&why, &READ_ONLY) =>
        {
            OpenStoreError::Denied(why.to_string())
        }
        why => OpenStoreError::Migrate(why),
    }
}

/// Classifies the error of a statement that was sent to PostgreSQL, and that commits by itself.
pub(crate) fn of_postgres(why: &Error) -> StoreError {
    let error = why.as_database_error().and_then(|it| it.try_downcast_ref::<PgDatabaseError>());
    let Some(error) = error else { return StoreError::Unknown(why.to_string()) };
    let is_in = |states: &[&str]| states.iter().any(|it| error.code().starts_with(it));
    let text = error.message().to_owned();
    match error.detail().and_then(|it| it.parse().ok()) {
        _ if error.severity() != PgSeverity::Error || is_in(&UNSURE) => StoreError::Unknown(text),
        Some(shard) if error.code() == FENCED => StoreError::Fenced { shard },
        _ if error.code() == LOCKED => {
            match serde_json::from_str::<Vec<String>>(error.detail().unwrap_or_default()) {
                Ok(keys) => StoreError::Locked(keys.into_iter().map(Into::into).collect()),
                Err(_) => StoreError::Unavailable(text),
            }
        }
        _ if is_in(&OF_THE_SERVER) => StoreError::Unavailable(text),
        _ => StoreError::Rejected(text),
    }
}

/// Does the same for a commit. That replaces the state of an existing key, so only an index of the program can
/// find a duplicate among the states.
pub(crate) fn of_postgres_commit(why: &Error) -> StoreError {
    match why.as_database_error() {
        Some(error) if error.is_unique_violation() && error.table() == Some("umbel_state") => {
            StoreError::NotUnique(error.message().into())
        }
        _ => of_postgres(why),
    }
}

pub(crate) fn is_lock_timeout(why: &Error) -> bool {
    has_code(why, &[LOCK_TIMEOUT])
}

/// Returns whether PostgreSQL has ended a transaction because of a deadlock or of its isolation level.
pub(crate) fn is_conflict(why: &Error) -> bool {
    is_deadlock(why) || has_code(why, &["40001"])
}

pub(crate) fn is_deadlock(why: &Error) -> bool {
    has_code(why, &["40P01"])
}

/// Returns whether SQLite has waited in vain for the lock of its file: `SQLITE_BUSY`.
pub(crate) fn is_busy(why: &Error) -> bool {
    has_code(why, &["5"])
}

fn has_code(why: &Error, codes: &[&str]) -> bool {
    why.as_database_error().and_then(|it| it.code()).is_some_and(|it| codes.contains(&&*it))
}

/// Classifies the error of a transaction on SQLite.
pub(crate) fn of_sqlite(why: OperationError) -> StoreError {
    match why {
        OperationError::Failed(Error::Database(why)) => {
            let code = why.code().and_then(|it| it.parse::<u32>().ok()).map(|it| it & 0xff);
            // SQLite has no codes for the failures of an expression in an index or a trigger.
            let is_of_value =
                ["malformed JSON", "integer overflow"].iter().any(|it| why.message().contains(it));
            // `SQLITE_TOOBIG`, `SQLITE_CONSTRAINT` and `SQLITE_MISMATCH`.
            if matches!(code, Some(18..=20)) || is_of_value {
                StoreError::Rejected(why.message().into())
            } else {
                StoreError::Unavailable(why.message().into())
            }
        }
        why => of_operation(why),
    }
}

/// Does the same for the statement that writes the states. SQLite's errors have no field for the table.
pub(crate) fn of_sqlite_states(why: OperationError) -> StoreError {
    match why {
        OperationError::Failed(Error::Database(why)) if why.is_unique_violation() => {
            StoreError::NotUnique(why.message().into())
        }
        why => of_sqlite(why),
    }
}

/// Classifies an error without regard to its cause.
pub(crate) fn of_operation(why: OperationError) -> StoreError {
    match why {
        OperationError::Acquire(why) => StoreError::Unavailable(why.to_string()),
        OperationError::Failed(why) => StoreError::Unavailable(why.to_string()),
        OperationError::NoAnswer { .. } => StoreError::Unavailable(why.to_string()),
        OperationError::Unknown(why) => StoreError::Unknown(why.to_string()),
        why => StoreError::Unknown(why.to_string()),
    }
}

/// Adapts an error to a call that is no commit, and so has no values that could be rejected.
pub(crate) fn without_values(why: StoreError) -> StoreError {
    match why {
        StoreError::Rejected(why) | StoreError::NotUnique(why) => StoreError::Unavailable(why),
        why => why,
    }
}
