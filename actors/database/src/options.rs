//! Options of a database.

use std::time::Duration;

use sqlx::any::AnyConnectOptions;

use crate::url::{DatabaseKind, DatabaseUrl};

/// Limits and timeouts of a database. A limit of zero counts as one, a duration of zero as one
/// millisecond.
///
/// ```
/// # use umbel::database::{DatabaseOptions, UrlError};
/// # fn main() -> Result<(), UrlError> {
/// let mut options = DatabaseOptions::new("sqlite:shop.db".parse()?);
/// options.connections_max = 4;
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct DatabaseOptions {
    /// The URL of the database.
    pub url: DatabaseUrl,
    /// Maximum number of open connections. Further callers wait. A database in memory always has
    /// one. SQLite allows one writer at a time, whatever this number is. Default: 10, as in sqlx.
    ///
    /// The pool of [`Database::postgres`](crate::Database::postgres) can open as many again.
    /// While the pool is full, [`Database::ping`](crate::Database::ping) briefly opens one more.
    pub connections_max: u32,
    /// Maximum time to wait for a connection, including the time to open a new one. Default: 5 s.
    pub acquire_within: Duration,
    /// Maximum time that [`Database::open`](crate::Database::open) retries while the server may
    /// still be starting: it refuses connections, its name is unknown, or no route leads to it.
    /// This also applies to a locked SQLite file. Default: 10 s.
    pub open_within: Duration,
    /// Maximum time that an unused connection stays open. Default: 10 minutes, as in sqlx.
    pub idle_max: Duration,
    /// Maximum age of a connection. An older one is closed when it is returned to the pool.
    /// Default: 30 minutes, as in sqlx.
    pub age_max: Duration,
    /// Maximum time that a transaction or a statement waits for the write lock; SQLite only.
    /// Default: 5 s, as in sqlx.
    pub busy_within: Duration,
    /// Maximum time that a statement may run before the server cancels it with an error
    /// (`statement_timeout`); PostgreSQL only. Migrations have no such limit. Default: `None`,
    /// which keeps the server's setting.
    ///
    /// Set it if callers abandon slow statements: see [Limits](crate#limits). PgBouncer refuses
    /// this option. There, set the limit for the role instead: `ALTER ROLE shop SET
    /// statement_timeout = '30s'`.
    pub statement_within: Option<Duration>,
    /// Deadline of [`Database::transact`](crate::Database::transact) and
    /// [`Database::run`](crate::Database::run), counted from when they have a connection; PostgreSQL
    /// only. The client enforces it, so it also holds if the server has vanished. Default: 15 s.
    ///
    /// The server's limits for a transaction of `transact` follow from it. The transaction may be
    /// idle for a third of this time, and may wait for a lock for two thirds.
    pub operation_within: Duration,
    /// Maximum time between two statements of a transaction from
    /// [`Database::begin`](crate::Database::begin); PostgreSQL only. The server then rolls it back,
    /// frees its locks and closes the connection (`idle_in_transaction_session_timeout`). Default:
    /// `None`, which keeps the server's setting.
    pub transaction_idle_max: Option<Duration>,
    /// Maximum time that a statement waits for a lock, in a transaction from
    /// [`Database::begin`](crate::Database::begin) (`lock_timeout`); PostgreSQL only. Default:
    /// `None`, which keeps the server's setting.
    pub lock_within: Option<Duration>,
    /// Maximum time that [`Database::migrate`](crate::Database::migrate) waits for another process
    /// that migrates. Default: 60 s.
    pub migrate_within: Duration,
    /// The policy of [`Database::migrate`](crate::Database::migrate) for a module that is older than
    /// the schema. Default: [`Ahead::Accept`].
    pub ahead: Ahead,
    /// Timeout of [`Database::health`](crate::Database::health). Default: 2 s.
    pub health_within: Duration,
    /// Maximum time that [`Database::close`](crate::Database::close) waits for connections in use.
    /// Default: 5 s, as for a shutdown in OTP.
    pub close_within: Duration,
}

impl DatabaseOptions {
    /// Returns the default options for a database.
    pub fn new(url: DatabaseUrl) -> Self {
        Self {
            url,
            connections_max: 10,
            acquire_within: Duration::from_secs(5),
            open_within: Duration::from_secs(10),
            idle_max: Duration::from_secs(600),
            age_max: Duration::from_secs(1800),
            busy_within: Duration::from_secs(5),
            statement_within: None,
            operation_within: Duration::from_secs(15),
            transaction_idle_max: None,
            lock_within: None,
            migrate_within: Duration::from_secs(60),
            ahead: Ahead::Accept,
            health_within: Duration::from_secs(2),
            close_within: Duration::from_secs(5),
        }
    }

    /// Replaces zeros by the smallest valid values.
    pub(crate) fn sane(mut self) -> Self {
        self.connections_max = self.connections_max.max(1);
        if self.url.is_memory() {
            self.connections_max = 1;
        }
        let optional =
            [&mut self.statement_within, &mut self.transaction_idle_max, &mut self.lock_within];
        for span in optional.into_iter().flatten().chain([
            &mut self.operation_within,
            &mut self.acquire_within,
            &mut self.open_within,
            &mut self.idle_max,
            &mut self.age_max,
            &mut self.busy_within,
            &mut self.migrate_within,
            &mut self.health_within,
            &mut self.close_within,
        ]) {
            *span = (*span).max(Duration::from_millis(1));
        }
        self
    }

    /// Returns the driver's options for a connection to one of the hosts.
    pub(crate) fn connect(&self, host: &DatabaseUrl) -> Result<AnyConnectOptions, sqlx::Error> {
        let mut connect = host.connect()?;
        if let (DatabaseKind::Postgres, Some(within)) = (self.url.kind(), self.statement_within) {
            let limit = format!("-c statement_timeout={}", millis(within));
            connect.database_url.query_pairs_mut().append_pair("options", &limit);
        }
        Ok(connect)
    }
}

/// Returns a duration as the value of one of PostgreSQL's timeouts. There, 0 would mean no limit,
/// and larger values are refused.
pub(crate) fn millis(span: Duration) -> u128 {
    span.as_millis().clamp(1, i32::MAX as u128)
}

/// The policy for a database that is ahead of a module: all migrations of the module have run
/// unchanged, followed by others that the module does not have.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Ahead {
    /// Accepts the module, and logs a warning. Rolling upgrades and a return to the previous
    /// version need this. The module's code must work with the newer schema.
    #[default]
    Accept,
    /// Returns [`MigrateError::Unknown`](crate::MigrateError::Unknown).
    Refuse,
}

impl From<DatabaseUrl> for DatabaseOptions {
    fn from(url: DatabaseUrl) -> Self {
        Self::new(url)
    }
}
