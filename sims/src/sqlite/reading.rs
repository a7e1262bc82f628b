//! Reads a file between two steps of its world.

use std::ffi::{CStr, CString, c_int};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::ptr::{null, null_mut};

use libsqlite3_sys as ffi;

/// A connection and its statement. Either may be null.
///
/// It lives for one query. Its locks belong to the real process, and end when any simulated one closes the file.
struct Reader {
    connection: *mut ffi::sqlite3,
    statement: *mut ffi::sqlite3_stmt,
}

/// Runs a query of a table, with one argument and one column of text. A missing table has no rows.
///
/// Returns `None` if a process has locked the file. That process does not run meanwhile, so waiting would not help.
pub(crate) fn query(
    file: &Path,
    table: &CStr,
    sql: &str,
    argument: &str,
) -> Result<Option<Vec<String>>, String> {
    let text = |bytes: &[u8]| CString::new(bytes).map_err(|why| why.to_string());
    let (file, sql) = (text(file.as_os_str().as_bytes())?, text(sql.as_bytes())?);
    let mut reader = Reader { connection: null_mut(), statement: null_mut() };
    let rows = reader.open(&file).and_then(|()| {
        let tables =
            reader.rows(c"SELECT name FROM sqlite_schema WHERE name = ?1", table.to_bytes())?;
        if tables.is_empty() { Ok(tables) } else { reader.rows(&sql, argument.as_bytes()) }
    });
    match rows {
        Ok(rows) => Ok(Some(rows)),
        Err(code) if matches!(code & 0xff, ffi::SQLITE_BUSY | ffi::SQLITE_PROTOCOL) => Ok(None),
        Err(code) => Err(ffi::Error::new(code).to_string()),
    }
}

impl Reader {
    fn open(&mut self, file: &CStr) -> Result<(), c_int> {
        let flags = ffi::SQLITE_OPEN_READONLY;
        // SAFETY: the name is a C string, and the connection is closed with this reader.
        checked(unsafe {
            ffi::sqlite3_open_v2(file.as_ptr(), &raw mut self.connection, flags, null())
        })
    }

    fn rows(&mut self, sql: &CStr, argument: &[u8]) -> Result<Vec<String>, c_int> {
        let mut rows = Vec::new();
        // SAFETY: the connection is open. SQLite copies the argument, and each text is copied before the next step.
        unsafe {
            ffi::sqlite3_finalize(std::mem::replace(&mut self.statement, null_mut()));
            let statement = &raw mut self.statement;
            checked(ffi::sqlite3_prepare_v2(
                self.connection,
                sql.as_ptr(),
                -1,
                statement,
                null_mut(),
            ))?;
            let (bytes, length) = (argument.as_ptr().cast(), argument.len() as c_int);
            checked(ffi::sqlite3_bind_text(
                self.statement,
                1,
                bytes,
                length,
                ffi::SQLITE_TRANSIENT(),
            ))?;
            loop {
                match ffi::sqlite3_step(self.statement) {
                    ffi::SQLITE_ROW => {}
                    ffi::SQLITE_DONE => return Ok(rows),
                    code => return Err(code),
                }
                let text = ffi::sqlite3_column_text(self.statement, 0);
                if text.is_null() {
                    return Err(ffi::SQLITE_NOMEM);
                }
                rows.push(CStr::from_ptr(text.cast()).to_string_lossy().into_owned());
            }
        }
    }
}

impl Drop for Reader {
    fn drop(&mut self) {
        // SAFETY: both functions accept null, and neither pointer is used again.
        unsafe {
            ffi::sqlite3_finalize(self.statement);
            ffi::sqlite3_close(self.connection);
        }
    }
}

fn checked(code: c_int) -> Result<(), c_int> {
    if code == ffi::SQLITE_OK { Ok(()) } else { Err(code) }
}
