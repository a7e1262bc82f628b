//! URLs of databases.

mod postgres;
mod sqlite;

use std::fmt;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::time::Duration;

use sqlx::any::AnyConnectOptions;
use thiserror::Error;
use umbel_derive::DebugAsDisplay;

pub(crate) use self::postgres::{Host, Mode, Role, Server, Tls};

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
/// | `postgres://user@/database?host=/run/postgresql` | a server on this machine, by the directory of its socket |
/// | `host=one user=user password='a b' dbname=database` | a server, in libpq's form with keywords |
///
/// In a password, write `%`, `/` and `?` as `%25`, `%2F` and `%3F`. After the `?`, a `+` means a
/// space, except in `password`.
///
/// **URLs of SQLAlchemy** differ. Its `sqlite:///shop.db` is `sqlite:shop.db` here, while
/// `sqlite:///shop.db` here is the file `/shop.db`. Omit the name of a Python driver:
/// `postgresql+asyncpg://` becomes `postgresql://`.
///
/// # Options of a server
/// The options mean [what they mean in libpq](https://www.postgresql.org/docs/current/libpq-connect.html).
/// Its variables, such as `PGHOST` and `PGSSLMODE`, give those that the URL lacks.
///
/// | option | effect |
/// |---|---|
/// | `host`, `port`, `dbname`, `user`, `password` | override the part before the `?` |
/// | `hostaddr` | the IP address to dial; the certificate must still have the name in `host` |
/// | `passfile` | the file with the password, if none is given; `~/.pgpass` by default. The pools notice a change within a second |
/// | `sslmode`, `sslrootcert`, `sslcrl` | see [TLS](#tls-to-a-server) |
/// | `sslcert`, `sslkey` | files with the client's certificate and its unencrypted key |
/// | `sslcertmode` | `disable` sends no certificate |
/// | `sslsni`, `ssl_min_protocol_version`, `ssl_max_protocol_version` | limit the handshake, which has TLS 1.2 or 1.3 |
/// | `sslnegotiation` | `direct` raises `sslmode` to `require`; the handshake is the usual one |
/// | `channel_binding` | `require` raises `sslmode` to `verify-full`, which protects against the same attack |
/// | `application_name`, `fallback_application_name`, `options` | sent to the server, as in `options=-c search_path=shop` |
/// | `target_session_attrs`, `connect_timeout` | see [Several hosts](#several-hosts) |
/// | `keepalives…`, `tcp_user_timeout` | none. [`DatabaseOptions`](crate::DatabaseOptions) has the time limits. The client sends no keepalive probes |
/// | `load_balance_hosts` | none, because only one host can write |
/// | `client_encoding` | none, because all text is UTF-8 |
///
/// These options of other clients are accepted too:
///
/// | option | effect |
/// |---|---|
/// | `schema` | the search path |
/// | `ssl` | `true` raises `sslmode` to `require`, and `false` means `disable` |
/// | `sslmode=no-verify` | encrypts, and checks no certificate |
/// | `statement-cache-capacity` | how many prepared statements a connection keeps; 100 by default |
/// | `pgbouncer`, `supa` | none, because Umbel detects a pooler itself |
///
/// An option that cannot be honoured is refused with the cause. Examples are `require_auth`,
/// `requirepeer`, `service` and `gssencmode=require`.
///
/// # Several hosts
/// As in libpq, commas separate hosts, also in the form `?host=one,two&port=5432,5433`. The database uses
/// the first address of these hosts that can write. With `target_session_attrs=read-write` or `primary`,
/// it searches the addresses of a single host in the same way. Each address has `connect_timeout` seconds
/// to answer. The default is 2, or 5 for a single host.
///
/// One further connection checks the host twice a second, until the [`Database`](crate::Database) is closed
/// or its last clone is dropped. If the host fails or becomes read-only, all pools move to the first one
/// that can write. Put all hosts behind PgBouncer, or none.
///
/// `target_session_attrs=read-only` and `standby` need a single host. They are checked when the
/// database opens.
///
/// # TLS to a server
/// | `sslmode` | the server must have |
/// |---|---|
/// | `verify-full`, the default | a certificate for its host name, from a trusted authority |
/// | `verify-ca` | any certificate from an authority in `sslrootcert` |
/// | `require` | TLS; with `sslrootcert`, it means `verify-ca` |
/// | `prefer` or `allow`, the default for this machine | nothing; TLS is used if it is offered |
/// | `disable`, and each mode on a socket | nothing |
///
/// The trusted authorities are only those in the file `sslrootcert`, or those of the system for
/// `sslrootcert=system`. Without that option they are Mozilla's. `sslcrl` is a file of revoked
/// certificates. As in libpq, the files in `~/.postgresql` are the defaults, but its `root.crt` counts
/// only if `sslmode` is set.
///
/// Each new connection reads the files, so they can be renewed while the program runs. The host name
/// must be among the certificate's alternative names: its common name does not count. Certificates of
/// version 1 are refused in each mode.
///
/// sqlx cannot limit its trust to a file. With any of these files, its connections therefore pass
/// through a thread of Umbel, by a loopback port that admits only this process. A pool's
/// `connect_options` name that port, and are valid for as long as the pool.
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
    File { path: PathBuf, access: Access },
    Memory,
    Server(Box<Server>),
    Servers(Box<Hosts>),
}

/// The hosts among which the primary is searched.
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

    /// Returns the hosts, if the primary is searched among them.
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

    /// Returns the server, if the URL has a single one and no search for the primary.
    pub(crate) fn server(&self) -> Option<&Server> {
        let Location::Server(server) = &self.location else { return None };
        Some(server)
    }

    pub(crate) fn servers(&self) -> Vec<&Server> {
        let urls = self.hosts().map_or(std::slice::from_ref(self), |it| &it.urls);
        urls.iter().filter_map(Self::server).collect()
    }

    /// Returns whether two URLs of single servers have the same host name and port.
    pub(crate) fn has_host_of(&self, other: &Self) -> bool {
        let both = self.server().zip(other.server());
        both.is_some_and(|(a, b)| a.host.name == b.host.name && a.host.port() == b.host.port())
    }

    /// Returns the driver's options for a connection.
    pub(crate) fn connect(&self) -> Result<AnyConnectOptions, sqlx::Error> {
        let mut connect = match &self.location {
            Location::File { path, access } => sqlite::connect(path, *access),
            Location::Memory => "sqlite::memory:".parse(),
            Location::Servers(_) => unreachable!("a connection is made to one host of a list"),
            Location::Server(server) => server.connect(),
        }?;
        // The driver would warn of a slow statement with its text, and a migration's can have a password.
        connect.log_settings.slow_statements_level = connect.log_settings.statements_level;
        Ok(connect)
    }
}

/// Returns the names or addresses of the URL's servers, except those behind a Unix socket.
pub fn network_hosts(url: &DatabaseUrl) -> Vec<String> {
    let hosts = url.servers().into_iter().map(|it| &it.host);
    hosts.filter(|it| !it.is_socket()).map(Host::dialled).collect()
}

impl FromStr for DatabaseUrl {
    type Err = UrlError;

    fn from_str(text: &str) -> Result<Self, UrlError> {
        let text = text.trim();
        let of_postgres = || {
            let variable = |name: &str| std::env::var(name).ok();
            postgres::parse(text, variable).map_err(|why| UrlError::Postgres { why })
        };
        if postgres::has_keywords(text) {
            return of_postgres();
        }
        let (scheme, rest) = text.split_once(':').ok_or(UrlError::NoScheme)?;
        let is_scheme = scheme.len() <= SCHEME_BYTES_MAX
            && scheme.bytes().all(|it| it.is_ascii_alphanumeric() || b"+-.".contains(&it));
        match scheme.to_ascii_lowercase().as_str() {
            "sqlite" => sqlite::parse(rest).map_err(|why| UrlError::Sqlite { why }),
            "postgres" | "postgresql" => of_postgres(),
            // Without slashes after it, the "scheme" may be a user name, followed by a password.
            _ if !rest.starts_with("//") || !is_scheme => Err(UrlError::NoScheme),
            _ => Err(UrlError::Scheme { scheme: scheme.to_owned() }),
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
        let text = umbel_config::secret::Secret::deserialize(from)?;
        text.expose().parse().map_err(serde::de::Error::custom)
    }
}

#[cfg(test)]
mod tests;
