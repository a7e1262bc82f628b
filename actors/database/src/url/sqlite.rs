//! URLs of SQLite databases.

use std::path::{Path, PathBuf};

use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use sqlx::any::AnyConnectOptions;

use super::{Access, DatabaseUrl, Location};

/// SQLite before 3.51.3 can corrupt a file that several connections write in WAL mode. The manifest
/// demands a later one, but a feature for SQLCipher replaces it.
const VERSION_MIN: i32 = 3_051_003;

pub(super) fn parse(rest: &str) -> Result<DatabaseUrl, String> {
    let rest = rest.strip_prefix("//").unwrap_or(rest);
    if rest.contains("://") {
        return Err("it contains a second URL; remove one of the two".into());
    }
    let (path, query) = rest.split_once('?').unwrap_or((rest, ""));
    if path == ":memory:" && query.is_empty() {
        return Ok(DatabaseUrl::memory());
    }
    let access = access(query)?;
    let path = percent_decode_str(path).decode_utf8();
    let path = path.map_err(|_| "the file name must be UTF-8".to_owned())?;
    if path.is_empty() || path.contains('\0') {
        return Err("name a file, as in sqlite:shop.db, or use sqlite::memory:".into());
    }
    if path == ":memory:" {
        return Err("sqlite::memory: takes no options".into());
    }
    Ok(file(PathBuf::from(&*path), access))
}

fn access(query: &str) -> Result<Access, String> {
    let mut access = Access::Create;
    for (key, value) in ::url::form_urlencoded::parse(query.as_bytes()) {
        access = match (&*key, &*value) {
            ("mode", "rwc") => Access::Create,
            ("mode", "rw") => Access::Write,
            ("mode", "ro") => Access::Read,
            ("mode", _) => return Err("mode must be ro, rw or rwc".into()),
            _ => return Err("the only option is mode".into()),
        };
    }
    Ok(access)
}

pub(super) fn file(path: PathBuf, access: Access) -> DatabaseUrl {
    let shown = format!("sqlite:{}", path.display());
    DatabaseUrl { location: Location::File { path, access }, shown }
}

pub(super) fn connect(path: &Path, access: Access) -> Result<AnyConnectOptions, sqlx::Error> {
    if libsqlite3_sys::SQLITE_VERSION_NUMBER < VERSION_MIN {
        let why = "this program has a SQLite before 3.51.3, which can corrupt the file; update it";
        return Err(sqlx::Error::Configuration(why.into()));
    }
    let Some(path) = path.to_str() else {
        return Err(sqlx::Error::Configuration("the path is not UTF-8".into()));
    };
    // SQLite would interpret these as its own URI, or as a database in memory.
    let here = if path.starts_with("file:") || path.starts_with(':') { "./" } else { "" };
    // Escape the slashes too, so that only the operating system resolves `..`: it knows symbolic
    // links.
    let path = format!("{here}{path}");
    let path = utf8_percent_encode(&path, NON_ALPHANUMERIC);
    let mode = match access {
        Access::Create => "rwc",
        Access::Write => "rw",
        Access::Read => "ro",
    };
    format!("sqlite:{path}?mode={mode}").parse()
}
