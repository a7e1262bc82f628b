//! URLs of databases.

mod postgres;
mod sqlite;

use std::fmt;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::time::Duration;

use sqlx::any::AnyConnectOptions;
use sqlx::postgres::PgConnectOptions;
use thiserror::Error;
use umbel_derive::DebugAsDisplay;

/// The kind of a database. See [SQL for both](crate#sql-for-both) for the SQL that works on each
/// kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum DatabaseKind {
    /// SQLite, which runs within this process and needs no server.
    Sqlite,
    /// A PostgreSQL server.
    Postgres,
}

impl fmt::Display for DatabaseKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Sqlite => "SQLite",
            Self::Postgres => "PostgreSQL",
        })
    }
}

/// The URL of a database. `Debug`, `Display` and errors never show its password.
///
/// | URL | database |
/// |---|---|
/// | `sqlite:shop.db`, `sqlite:///var/lib/shop/shop.db` | a file, which is created if it is missing |
/// | `sqlite:shop.db?mode=rw` | an existing file; `ro` opens it read-only, `rwc` is the default |
/// | `sqlite::memory:` | a database in memory with a single connection, which is lost when it is closed |
/// | `postgres://user:password@host:5432/database` | a server |
/// | `postgres://user:password@one:5432,two:5432/database` | the primary among [several servers](#several-hosts) |
/// | `postgres:///database?host=/run/postgresql&user=user` | a server on this machine, by the directory of its socket |
///
/// In a password, write characters with a special meaning in URLs (`%`, `?`, `#`, `@`, `/`) as
/// `%25` and so on. After the `?`, a `+` means a space, and `%2B` a plus sign.
///
/// **URLs of SQLAlchemy** differ. Its `sqlite:///shop.db` is `sqlite:shop.db` here, while
/// `sqlite:///shop.db` here is the file `/shop.db`. Omit the name of a Python driver:
/// `postgresql+asyncpg://` becomes `postgresql://`.
///
/// # Options of a server
/// | option | effect |
/// |---|---|
/// | `host`, `port`, `dbname`, `user`, `password` | override the part before the `?` |
/// | `hostaddr` | an IP address instead of `host`. If both are given, the last one is used for the connection and for the certificate; libpq would connect to `hostaddr` and verify `host` |
/// | `sslmode` | `disable`, `prefer` (also `allow`), `require`, `verify-ca`, `verify-full`: see below |
/// | `sslrootcert` | a file with authorities in PEM, or `system` for those of the system, which needs `verify-full` |
/// | `sslcert`, `sslkey` | files with the client's certificate and its key |
/// | `channel_binding` | `require` raises `sslmode` to `verify-full`, which protects against the same attack |
/// | `application_name`, `options` | sent to the server, as in `options=-c search_path=shop` |
/// | `statement-cache-capacity` | how many prepared statements a connection keeps; 100 by default |
/// | `connect_timeout`, `target_session_attrs` | only with several hosts: see below |
/// | `keepalives…`, `tcp_user_timeout` | none. [`DatabaseOptions`](crate::DatabaseOptions) has the time limits. The client sends no keepalive probes |
///
/// Other options are errors.
///
/// # Several hosts
/// As in libpq, commas separate hosts, also in the form `?host=one,two&port=5432,5433`. The database uses
/// the first host that can write. So `target_session_attrs` must be `read-write`, `primary` or absent.
/// Each host has `connect_timeout` seconds to answer, or 2 if that is 0 or absent.
///
/// One further connection checks the host twice a second, until the [`Database`](crate::Database) is closed
/// or its last clone is dropped. If the host fails or becomes read-only, all pools move to the first one
/// that can write. Put all hosts behind PgBouncer, or none.
///
/// # TLS to a server
/// `sslmode` comes from the URL, or from `PGSSLMODE` if the URL has none. The default is
/// **`verify-full`**, and `prefer` for a server on this machine (a socket, `localhost`, or a
/// loopback address).
///
/// Certificates are checked against Mozilla's authorities and those in `sslrootcert`, or in
/// `PGSSLROOTCERT` if the URL has none. As in libpq, `require` checks no certificate unless one of
/// these two is set; then it means `verify-ca`. That mode accepts a certificate for any host name,
/// even one that a public authority issued to an attacker. So prefer `verify-full`.
///
/// If the URL has no password, it is taken from `PGPASSWORD`, then from the file that `PGPASSFILE`
/// names, then from `~/.pgpass`.
///
/// Leave `PGHOSTADDR` unset. Since 0.9.1, sqlx dials the address in that variable instead of the URL's
/// host name, but the name still decides the default `sslmode`. So `localhost` could lead to another
/// machine without verification. Opening a database by a host name logs a warning if the variable
/// holds an IP address. Sockets and IP addresses in the URL are not affected.
///
/// # PgBouncer
/// PgBouncer needs two settings:
///
/// * `ignore_startup_parameters = extra_float_digits`. Without it, PgBouncer refuses connections.
/// * `pool_mode = session`, or `max_prepared_statements` above 0, which exists since version 1.21
///   and is the default since 1.24. **Otherwise a query may fail, or run the statement of another
///   client**, because the driver prepares statements and clients share connections.
///   `statement-cache-capacity=0` does not prevent this. Only Umbel's own statements are safe then, and
///   queries in a [transaction](crate::Database::begin) with `.persistent(false)`.
///
/// Do not let PgBouncer ignore `options`. Set such settings for a role instead: `ALTER ROLE shop SET
/// search_path = shop`. A database does not open if the `search_path` of its URL was ignored.
///
/// Behind PgBouncer, sqlx logs no statements, not even slow ones. Those of durable actors contain
/// their states there.
///
/// The server's keepalive probes end at PgBouncer. Set `tcp_keepidle`, `tcp_keepintvl` and
/// `tcp_keepcnt` there, so that it notices a vanished client. The limits of transactions in
/// [`DatabaseOptions`](crate::DatabaseOptions) pass it.
///
/// ```
/// use umbel::database::{DatabaseKind, DatabaseUrl};
///
/// let url: DatabaseUrl = "postgres://shop:secret@db.example.org/shop".parse()?;
/// assert_eq!(url.kind(), DatabaseKind::Postgres);
/// assert_eq!(url.to_string(), "postgres://shop@db.example.org/shop");
/// # Ok::<(), umbel::database::UrlError>(())
/// ```
#[derive(Clone, PartialEq, Eq)]
pub struct DatabaseUrl {
    location: Location,
    /// The URL without the password, for display.
    shown: String,
}

#[derive(Clone, PartialEq, Eq)]
enum Location {
    File {
        path: PathBuf,
        access: Access,
    },
    Memory,
    /// The URL for the driver, including the password.
    Server(Box<::url::Url>),
    Servers(Box<Hosts>),
}

/// The hosts of a URL that names several.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Hosts {
    /// The URL of each single host, in order.
    pub(crate) urls: Vec<DatabaseUrl>,
    /// Maximum time that a host has to answer.
    pub(crate) connect_within: Duration,
}

/// The access mode of a SQLite file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Access {
    Create,
    Write,
    Read,
}

/// Error returned when a text is not a valid database URL. It never repeats the URL, which may
/// contain a password.
#[derive(Clone, DebugAsDisplay, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum UrlError {
    /// The text does not begin with the scheme of a URL.
    #[error("not a database URL: write it as {KNOWN}")]
    NoScheme,
    /// The scheme is not supported.
    #[error("unsupported database {scheme}: use {KNOWN}")]
    Scheme {
        /// The scheme.
        scheme: String,
    },
    /// The URL of a SQLite database is invalid.
    #[error("invalid SQLite URL: {why}")]
    Sqlite {
        /// The reason, with the expected form.
        why: String,
    },
    /// The URL of a PostgreSQL database is invalid.
    #[error("invalid PostgreSQL URL: {why}")]
    Postgres {
        /// The reason, with the expected form.
        why: String,
    },
}

const KNOWN: &str = "sqlite:FILE, sqlite::memory: or postgres://USER:PASSWORD@HOST/DATABASE";

/// Maximum length of a scheme that an error repeats.
const SCHEME_BYTES_MAX: usize = 32;

impl DatabaseUrl {
    /// Returns the kind of database.
    pub fn kind(&self) -> DatabaseKind {
        match self.location {
            Location::File { .. } | Location::Memory => DatabaseKind::Sqlite,
            Location::Server(_) | Location::Servers(_) => DatabaseKind::Postgres,
        }
    }

    /// Returns the URL of a SQLite file, which is created if it is missing.
    pub fn file(path: impl Into<PathBuf>) -> Self {
        sqlite::file(path.into(), Access::Create)
    }

    /// Returns the URL of a SQLite database in memory, `sqlite::memory:`.
    pub fn memory() -> Self {
        Self { location: Location::Memory, shown: "sqlite::memory:".into() }
    }

    /// Returns the path of the SQLite file, or `None` for any other database.
    pub fn path(&self) -> Option<&Path> {
        match &self.location {
            Location::File { path, .. } => Some(path),
            Location::Memory | Location::Server(_) | Location::Servers(_) => None,
        }
    }

    /// Returns the hosts, if there are several.
    pub(crate) fn hosts(&self) -> Option<&Hosts> {
        let Location::Servers(hosts) = &self.location else { return None };
        Some(hosts)
    }

    pub(crate) fn is_memory(&self) -> bool {
        self.location == Location::Memory
    }

    /// Returns how the SQLite file is opened, or `None` for any other database.
    pub(crate) fn access(&self) -> Option<Access> {
        match self.location {
            Location::File { access, .. } => Some(access),
            Location::Memory | Location::Server(_) | Location::Servers(_) => None,
        }
    }

    /// Returns the option and the path of each file that a verified connection to a server needs.
    pub(crate) fn tls_files(&self) -> Vec<(String, String)> {
        if let Some(hosts) = self.hosts() {
            return hosts.urls.iter().flat_map(Self::tls_files).collect();
        }
        let Location::Server(url) = &self.location else { return Vec::new() };
        let pairs = || url.query_pairs().map(|(key, value)| (key.into_owned(), value.into_owned()));
        if !pairs().any(|(key, value)| key == "sslmode" && value.starts_with("verify")) {
            return Vec::new();
        }
        // The driver also accepts the certificate itself instead of a path.
        let named = |(key, value): &(String, String)| {
            matches!(&**key, "sslrootcert" | "sslcert" | "sslkey") && !value.contains("-----BEGIN")
        };
        pairs().filter(named).collect()
    }

    /// Returns the driver's options for a connection.
    pub(crate) fn connect(&self) -> Result<AnyConnectOptions, sqlx::Error> {
        match &self.location {
            Location::File { path, access } => sqlite::connect(path, *access),
            Location::Memory => "sqlite::memory:".parse(),
            Location::Servers(_) => unreachable!("a connection is made to one host of a list"),
            Location::Server(url) => {
                // In this mode sqlx asks for the default provider, and rustls panics if it has two to choose from.
                if url.query_pairs().any(|(key, value)| key == "sslmode" && value == "verify-ca") {
                    let _ = rustls::crypto::aws_lc_rs::default_provider().install_default();
                }
                sqlx::ConnectOptions::from_url(url)
            }
        }
    }
}

/// Returns the names or addresses of the URL's servers, except those behind a Unix socket.
pub fn network_hosts(url: &DatabaseUrl) -> Vec<String> {
    match &url.location {
        Location::File { .. } | Location::Memory => Vec::new(),
        Location::Servers(hosts) => hosts.urls.iter().flat_map(network_hosts).collect(),
        Location::Server(url) => {
            let options = <PgConnectOptions as sqlx::ConnectOptions>::from_url(url).ok();
            let options = options.filter(|it| it.get_socket().is_none());
            Vec::from_iter(options.map(|it| it.get_host().to_owned()))
        }
    }
}

impl FromStr for DatabaseUrl {
    type Err = UrlError;

    fn from_str(text: &str) -> Result<Self, UrlError> {
        let text = text.trim();
        let (scheme, rest) = text.split_once(':').ok_or(UrlError::NoScheme)?;
        match scheme.to_ascii_lowercase().as_str() {
            "sqlite" => sqlite::parse(rest).map_err(|why| UrlError::Sqlite { why }),
            "postgres" | "postgresql" => {
                let variable = |name: &str| std::env::var(name).ok();
                postgres::parse(text, variable).map_err(|why| UrlError::Postgres { why })
            }
            // Without slashes after it, the "scheme" may be a user name, followed by a password.
            _ if !rest.starts_with("//") || scheme.len() > SCHEME_BYTES_MAX => {
                Err(UrlError::NoScheme)
            }
            _ => Err(UrlError::Scheme { scheme: scheme.escape_debug().to_string() }),
        }
    }
}

impl TryFrom<String> for DatabaseUrl {
    type Error = UrlError;

    fn try_from(text: String) -> Result<Self, UrlError> {
        text.parse()
    }
}

impl fmt::Display for DatabaseUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.shown)
    }
}

impl fmt::Debug for DatabaseUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("DatabaseUrl").field(&self.shown).finish()
    }
}

impl<'de> serde::Deserialize<'de> for DatabaseUrl {
    fn deserialize<D: serde::Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        // Read it as a secret, so that no error repeats the value, whatever it is.
        let text = umbel_secret::Secret::deserialize(from)?;
        text.expose().parse().map_err(serde::de::Error::custom)
    }
}

#[cfg(test)]
mod tests;
