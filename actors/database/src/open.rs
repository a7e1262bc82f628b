//! Opening a database.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::time::Duration;

use sqlx::any::AnyConnectOptions;
use sqlx::{Any, AnyConnection, ConnectOptions, Connection, Executor, Row};
use thiserror::Error;
use tokio::net::lookup_host;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use umbel_derive::DebugAsDisplay;

use crate::driver_error;
use crate::options::DatabaseOptions;
use crate::pool;
use crate::session::Session;
use crate::url::{Access, DatabaseKind, DatabaseUrl, Hosts, Role, Server, UrlError};

/// Error returned when a database cannot be opened. Its text never contains the password.
#[derive(DebugAsDisplay, Error)]
#[non_exhaustive]
pub enum OpenError {
    /// The text is not a valid database URL.
    #[error(transparent)]
    Url(#[from] UrlError),
    /// SQLite's file, or a directory above it, could not be created.
    #[error("{} could not be created: {why}", path.display())]
    File {
        /// The path that could not be created.
        path: PathBuf,
        /// The reason.
        #[source]
        why: io::Error,
    },
    /// The database could not be reached in time.
    #[error("{url} could not be reached within {within:?}: {}", last_error(why))]
    NoAnswer {
        /// The URL of the database.
        url: DatabaseUrl,
        /// The timeout.
        within: Duration,
        /// The last error, if there was any.
        #[source]
        why: Option<sqlx::Error>,
    },
    /// The server's certificate is not trusted, the server has refused the client's certificate, or
    /// the server does not support TLS.
    #[error("{url} is not trusted: {why}; {}", advice_on_trust(url))]
    Untrusted {
        /// The URL of the database.
        url: DatabaseUrl,
        /// The reason.
        #[source]
        why: sqlx::Error,
    },
    /// The database refused the connection. Examples are a wrong password, an unknown database, a
    /// file that is not a SQLite database, and a pooler that has ignored the URL's `search_path`.
    #[error("{url} could not be opened: {why}{}", advice(why))]
    Refused {
        /// The URL of the database.
        url: DatabaseUrl,
        /// The reason.
        #[source]
        why: sqlx::Error,
    },
}

fn last_error(why: &Option<sqlx::Error>) -> String {
    why.as_ref().map_or_else(|| "it does not respond".into(), ToString::to_string)
}

fn advice_on_trust(url: &DatabaseUrl) -> &'static str {
    if url.servers().iter().any(|it| it.tls.authorities.is_some()) {
        "only the authorities in `sslrootcert` are trusted, and the certificates must have version 3 of \
         X.509; `verify-full` also needs the host name among their alternative names"
    } else {
        "a server's certificate must have version 3 of X.509; a remote server needs one for its host name, \
         from a public authority or from one that `sslrootcert=FILE` names; in a trusted network, use \
         `sslmode=disable`"
    }
}

/// Returns advice if PgBouncer refused the connection: it accepts only a few of the parameters that
/// clients send.
fn advice(why: &sqlx::Error) -> &'static str {
    let why = why.to_string();
    if !why.contains("unsupported startup parameter") {
        ""
    } else if why.contains("extra_float_digits") {
        "; set `ignore_startup_parameters = extra_float_digits` in pgbouncer.ini, and `pool_mode = session` or \
         `max_prepared_statements`"
    } else {
        "; set these settings for a role instead, as in `ALTER ROLE shop SET search_path = shop`, with one \
         role for each schema; then remove `options` and `schema` from the URL, and leave `statement_within` unset"
    }
}

impl OpenError {
    fn refused(url: &DatabaseUrl, why: sqlx::Error) -> Self {
        let url = url.clone();
        match driver_error::of_connection(why) {
            why @ sqlx::Error::Tls(_) => Self::Untrusted { url, why },
            // This error comes from a TLS handshake; the driver reports it as a broken connection.
            sqlx::Error::Io(why) if why.kind() == ErrorKind::InvalidData => {
                Self::Untrusted { url, why: sqlx::Error::Io(why) }
            }
            why => Self::Refused { url, why },
        }
    }
}

/// The first and the longest pause between two attempts to connect. This crate doubles the pause
/// itself, because it may not import `umbel-supervision`, which has the usual `Backoff`.
const RETRY_PAUSES: (Duration, Duration) = (Duration::from_millis(10), Duration::from_millis(500));

/// A host or a file that has answered.
pub(crate) struct Reached {
    pub(crate) url: DatabaseUrl,
    /// The driver's options for further connections.
    pub(crate) connect: AnyConnectOptions,
    pub(crate) connection: AnyConnection,
    pub(crate) is_pooled: bool,
}

/// Waits until the database answers a query. Retries while the server may still be starting.
pub(crate) async fn reach(options: &DatabaseOptions) -> Result<Reached, OpenError> {
    let url = &options.url;
    if let (Some(path), Some(Access::Create)) = (url.path(), url.access()) {
        create(path)?;
    }
    let within = options.open_within;
    let deadline = Instant::now() + within;
    let (mut pause, longest) = RETRY_PAUSES;
    let mut last = None;
    loop {
        let attempt = async {
            match url.hosts() {
                Some(hosts) => search(options, hosts, None).await,
                None => try_connect(options, url).await,
            }
        };
        match timeout_at(deadline, attempt).await {
            Ok(Ok(reached)) => return Ok(reached),
            Ok(Err(why)) if !driver_error::is_transient(&why) => {
                return Err(OpenError::refused(url, why));
            }
            Ok(Err(why)) => last = Some(why),
            Err(_) => return Err(OpenError::NoAnswer { url: url.clone(), within, why: last }),
        }
        if Instant::now() + pause >= deadline {
            return Err(OpenError::NoAnswer { url: url.clone(), within, why: last });
        }
        sleep(pause).await;
        pause = (pause * 2).min(longest);
    }
}

/// Returns the first host that can write. `last` is the previous primary, which is tried first, and whether
/// it was behind a pooler.
pub(crate) async fn search(
    options: &DatabaseOptions,
    hosts: &Hosts,
    last: Option<(&DatabaseUrl, bool)>,
) -> Result<Reached, sqlx::Error> {
    let within = hosts.connect_within;
    let last_url = last.map(|(url, _)| url);
    let mut names: Vec<_> = hosts.urls.iter().collect();
    names.sort_by_key(|it| last_url.is_none_or(|last| !last.has_host_of(it)));
    let mut reasons = Vec::new();
    let mut refusal = None;
    for name in names {
        let Ok(mut urls) = timeout(within, each_address(name)).await else {
            reasons.push(format!("{name}: its name was not resolved within {within:?}"));
            continue;
        };
        urls.sort_by_key(|it| last_url != Some(it));
        for url in urls {
            let reached = timeout(within, try_connect(options, &url)).await;
            match reached.unwrap_or_else(|_| Err(driver_error::no_answer(within))) {
                // The store of durable actors decides only once whether it prepares statements.
                Ok(reached)
                    if last.is_some_and(|(_, is_pooled)| is_pooled != reached.is_pooled) =>
                {
                    reasons.push(format!("{url}: put all hosts behind a pooler, or none"));
                }
                Ok(reached) => return Ok(reached),
                Err(sqlx::Error::Io(why)) if why.kind() != ErrorKind::InvalidData => {
                    reasons.push(format!("{url}: {why}"));
                }
                // Only `open` gives up, for example at a wrong password.
                Err(why) if last.is_none() && !driver_error::is_transient(&why) => {
                    refusal = Some(why);
                }
                Err(why) => reasons.push(format!("{url}: {why}")),
            }
        }
    }
    let reasons = format!("no host can write: {}", reasons.join("; "));
    Err(refusal.unwrap_or_else(|| io::Error::other(reasons).into()))
}

/// Returns a URL for each address of a host that has several. Otherwise the URL keeps its name, so that
/// each new connection resolves it.
async fn each_address(url: &DatabaseUrl) -> Vec<DatabaseUrl> {
    if let Some(server @ Server { host, .. }) = url.server()
        && host.address.is_none()
        && !host.is_socket()
        && let Ok(addresses) = lookup_host((&*host.name, host.port())).await
    {
        let urls: Vec<_> = addresses.map(|it| server.at(it.ip()).into()).collect();
        if urls.len() > 1 {
            return urls;
        }
    }
    vec![url.clone()]
}

/// Returns a row if PostgreSQL confirms a commit before it is on disk.
const UNSYNCED: &str = "SELECT 1 WHERE current_setting('synchronous_commit') = 'off'";

async fn try_connect(options: &DatabaseOptions, url: &DatabaseUrl) -> Result<Reached, sqlx::Error> {
    let mut connect = options.connect(url)?;
    let connected = AnyConnection::connect_with(&connect).await;
    let mut connection = connected.map_err(|why| explain(url, why))?;
    let mut is_pooled = false;
    if let Some(role) = url.server().and_then(|it| it.role) {
        check_role(role, &mut connection).await?;
    }
    if options.url.hosts().is_some() {
        pool::check_writable::<Any>(&mut connection).await?;
    }
    if url.access().is_some_and(|access| access != Access::Read) {
        // The mode is stored in the file. Changing it does not wait for a lock, so the caller
        // retries.
        let row = connection.fetch_one("PRAGMA journal_mode = WAL").await?;
        let mode: String = row.try_get(0)?;
        if !mode.eq_ignore_ascii_case("wal") {
            tracing::warn!(%url, mode, "the file is not in WAL mode: readers wait for writers");
        }
    }
    connection.fetch_one(probe_query(url.kind())).await?;
    if url.kind() == DatabaseKind::Postgres
        && connection.fetch_optional(UNSYNCED).await.is_ok_and(|row| row.is_some())
    {
        tracing::warn!(
            %url,
            "`synchronous_commit` is off, so a crash of the server can lose commits; switch it on, or \
             write with `Database::transact`"
        );
    }
    if url.kind() == DatabaseKind::Postgres {
        let session = Session::read(&mut connection).await?;
        session.check(url, &connect)?;
        is_pooled = session.is_pooled;
        if is_pooled {
            // Behind a pooler, the store of durable actors writes its values into the statements.
            connect = connect.disable_statement_logging();
        }
    }
    Ok(Reached { url: url.clone(), connect, connection, is_pooled })
}

/// Returns the error of a failed attempt to connect. If a password was missing, it gives the reason.
fn explain(url: &DatabaseUrl, why: sqlx::Error) -> sqlx::Error {
    if driver_error::is_wrong_password(&why)
        && let Some(Err(reason)) = url.server().map(Server::password)
    {
        let why = format!("the server asks for a password, but the URL has none, and {reason}");
        return sqlx::Error::Configuration(why.into());
    }
    driver_error::of_connection(why)
}

async fn check_role(role: Role, connection: &mut AnyConnection) -> Result<(), sqlx::Error> {
    let (query, wanted) = match role {
        Role::ReadOnly => {
            ("SELECT 1 WHERE current_setting('transaction_read_only') = 'on'", "read-only")
        }
        Role::Standby => ("SELECT 1 WHERE pg_is_in_recovery()", "a standby"),
    };
    if connection.fetch_optional(query).await?.is_none() {
        let why = format!("the server is not {wanted}, which target_session_attrs demands");
        return Err(sqlx::Error::Configuration(why.into()));
    }
    Ok(())
}

/// Returns a small query that checks whether the database responds. On SQLite it reads the file.
pub(crate) fn probe_query(kind: DatabaseKind) -> &'static str {
    match kind {
        DatabaseKind::Sqlite => "SELECT CAST(COUNT(*) AS TEXT) FROM sqlite_schema",
        DatabaseKind::Postgres => "SELECT '1'",
    }
}

/// Creates the file and its parent directories, accessible only by their owner. SQLite itself would
/// apply the umask. It gives its additional files the same permissions as this one.
fn create(path: &Path) -> Result<(), OpenError> {
    let failed = |path: &Path| {
        let path = path.to_owned();
        move |why| OpenError::File { path, why }
    };
    if let Some(directory) = path.parent().filter(|it| !it.as_os_str().is_empty()) {
        let mut builder = fs::DirBuilder::new();
        builder.recursive(true);
        #[cfg(unix)]
        std::os::unix::fs::DirBuilderExt::mode(&mut builder, 0o700);
        builder.create(directory).map_err(failed(directory))?;
    }
    let mut file = fs::OpenOptions::new();
    file.write(true).create_new(true);
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut file, 0o600);
    match file.open(path) {
        Err(why) if why.kind() != ErrorKind::AlreadyExists => Err(failed(path)(why)),
        _ => Ok(()),
    }
}
