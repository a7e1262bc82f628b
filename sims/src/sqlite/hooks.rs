//! Passes the statements and the commits of a simulated process to its kernel.

use std::ffi::{CStr, c_char, c_int, c_uint, c_void};
use std::ptr::{null, null_mut};

use libsqlite3_sys as ffi;

use crate::kernel::{Caller, Statement};
use crate::store::Access;

/// The length of the write-ahead log at which SQLite's own hook copies it to the database.
const CHECKPOINT_PAGES: c_int = 1_000;

/// Gives hooks to each connection that a simulated process opens from now on. A repetition has no effect.
pub(crate) fn add_hooks() {
    // SAFETY: the function has the type of an extension.
    unsafe { ffi::sqlite3_auto_extension(Some(opens)) };
}

unsafe extern "C" fn opens(
    connection: *mut ffi::sqlite3,
    _: *mut *mut c_char,
    _: *const ffi::sqlite3_api_routines,
) -> c_int {
    // SAFETY: the connection is open. The name of its file is null or a C string, which is empty in memory.
    unsafe {
        let file = ffi::sqlite3_db_filename(connection, c"main".as_ptr());
        if Caller::with(|_| Some(())).is_some() && !file.is_null() && *file != 0 {
            ffi::sqlite3_trace_v2(
                connection,
                ffi::SQLITE_TRACE_STMT as c_uint,
                Some(begins),
                null_mut(),
            );
        }
    }
    ffi::SQLITE_OK
}

/// SQLite calls this function before the first instruction of a statement, and of each trigger.
unsafe extern "C" fn begins(
    _: c_uint,
    _: *mut c_void,
    statement: *mut c_void,
    text: *mut c_void,
) -> c_int {
    // SAFETY: for this event, the arguments are a running statement and a C string. This thread has the connection.
    unsafe {
        let statement = statement.cast();
        // A trigger and a nested statement come with another text.
        if ffi::sqlite3_sql(statement) != text.cast() {
            return 0;
        }
        let connection = ffi::sqlite3_db_handle(statement);
        let writes = ffi::sqlite3_txn_state(connection, null()) == ffi::SQLITE_TXN_WRITE;
        let statement = Statement {
            sql: &CStr::from_ptr(text.cast()).to_string_lossy(),
            is_read_only: ffi::sqlite3_stmt_readonly(statement) != 0,
            transaction: (ffi::sqlite3_get_autocommit(connection) == 0).then_some(if writes {
                Access::Write
            } else {
                Access::Read
            }),
        };
        // SQLite sets its own hook after `opens`. The argument of this one is not null during a write.
        let mark = if statement.access() == Access::Write { connection.cast() } else { null_mut() };
        ffi::sqlite3_wal_hook(connection, Some(has_committed), mark);
        if Caller::with(|it| Some(it.runs(&statement))) == Some(false) {
            ffi::sqlite3_interrupt(connection);
        }
    }
    0
}

/// SQLite calls this function after a commit to a write-ahead log. Its error does not undo the commit.
///
/// If a program drops a statement after a row of `RETURNING`, the call comes only with its next statement.
unsafe extern "C" fn has_committed(
    mark: *mut c_void,
    connection: *mut ffi::sqlite3,
    database: *const c_char,
    pages: c_int,
) -> c_int {
    let is_answered = Caller::with(|it| Some(it.has_committed(!mark.is_null()))) != Some(false);
    if pages >= CHECKPOINT_PAGES {
        // SAFETY: the arguments are those of the hook, with which SQLite's own makes the same call.
        unsafe { ffi::sqlite3_wal_checkpoint(connection, database) };
    }
    // A single statement would report any other code as `SQLITE_ERROR`, which means that it had no effect.
    if is_answered { ffi::SQLITE_OK } else { ffi::SQLITE_IOERR_NOMEM }
}
