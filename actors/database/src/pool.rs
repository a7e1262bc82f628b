//! Hooks of the connection pool. They set up each new connection, and check each one that is lent or
//! returned. No connection enters the pool inside a transaction: its next user would write into that
//! transaction, which never commits.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use sqlx::any::{AnyPoolOptions, AnyTransactionManager as Manager};
use sqlx::pool::PoolOptions;
use sqlx::{AnyConnection, Connection, Executor, SqlStr};
use sqlx_core::transaction::{TransactionManager, begin_ansi_transaction_sql};
use tokio::time::{Instant, timeout};

use crate::driver::Driver;
use crate::freshness::{self, Freshness};
use crate::options::DatabaseOptions;
use crate::url::DatabaseKind;

/// Maximum time to wait for an abandoned statement, or for any other outstanding response, before
/// the connection is closed.
pub(crate) const DONE_WITHIN: Duration = Duration::from_secs(1);

/// The age from which a connection that cannot write is replaced. After a failover, the server's name may
/// have led to a standby for a moment.
const READ_ONLY_AGE_MAX: Duration = Duration::from_secs(5);

/// Makes PostgreSQL check every second whether the client of a running statement is still
/// connected. Keeps another interval that the administrator or the URL has set. Servers before
/// version 14 do not have this setting.
const WATCH_CLIENT: &str = "SELECT set_config('client_connection_check_interval', '1s', false)
     WHERE current_setting('client_connection_check_interval', true) = '0'";

/// Makes PostgreSQL close the connection of a vanished client after a minute, which frees its
/// locks. Most operating systems would wait for more than two hours. A client that is only idle
/// answers the probes. Keeps the values that the administrator or the URL has set.
const PROBE_CLIENT: &str = "SELECT set_config(name, value, false)
     FROM (VALUES ('tcp_keepalives_idle', '30'), ('tcp_keepalives_interval', '10'),
         ('tcp_keepalives_count', '3')) AS wanted (name, value)
     JOIN pg_catalog.pg_settings USING (name) WHERE source = 'default'";

/// Fails in an open or a failed transaction of PostgreSQL, which the driver does not reveal. The two
/// times are equal only in the first statement of a transaction. Plain SQL cannot raise an error, so
/// the name of an unknown setting brings the reason into the log.
const FAIL_IN_TRANSACTION: &str = "SELECT current_setting(\
     'umbel: a connection returned to the pool inside a transaction, which is rolled back') \
     WHERE transaction_timestamp() <> statement_timestamp()";

/// The state that the hooks of the pools of both drivers share.
#[derive(Default)]
pub(crate) struct Shared {
    /// True if a returned connection may have its foreign keys switched off; SQLite only.
    pub(crate) foreign_keys_off: AtomicBool,
    pub(crate) freshness: Freshness,
}

/// Returns the options of a pool of the driver `Any`.
pub(crate) fn options(options: &DatabaseOptions, shared: Arc<Shared>) -> AnyPoolOptions {
    match options.url.kind() {
        DatabaseKind::Postgres => postgres(options, shared),
        DatabaseKind::Sqlite if options.url.is_memory() => memory(limits(options), shared),
        DatabaseKind::Sqlite => sqlite(limits(options), options.busy_within, shared),
    }
}

fn limits<D: Driver>(options: &DatabaseOptions) -> PoolOptions<D> {
    PoolOptions::new()
        .max_connections(options.connections_max)
        .acquire_timeout(options.acquire_within)
        .idle_timeout(options.idle_max)
        .max_lifetime(options.age_max)
}

pub(crate) fn postgres<D: Driver>(
    options: &DatabaseOptions,
    shared: Arc<Shared>,
) -> PoolOptions<D> {
    // The URL owns its tunnel, which must stay open for as long as any clone of the pool.
    let url = options.url.clone();
    let needs_primary = url.hosts().is_some();
    let pool = limits::<D>(options);
    pool.after_connect(move |connection, _| {
        let needs_primary = url.hosts().is_some();
        Box::pin(async move {
            if needs_primary {
                // The pool tries again after an error, with the host that it has by then.
                check_writable::<D>(connection).await?;
            }
            for setting in [WATCH_CLIENT, PROBE_CLIENT] {
                match D::texts(connection, setting).await {
                    // Some operating systems do not support a setting, and the server then refuses
                    // it.
                    Err(why) if why.as_database_error().is_none() => return Err(why),
                    _ => {}
                }
            }
            Ok(())
        })
    })
    // After a failover, all idle connections can be silent. The driver's own check would use up a
    // caller's whole time for each of them. After this one, the pool opens a new connection.
    .test_before_acquire(false)
    .before_acquire(move |connection, facts| {
        let shared = shared.clone();
        let now = Instant::now();
        Box::pin(async move {
            let freshness = &shared.freshness;
            if freshness.is_stale(facts.age, now) {
                return Ok(false);
            }
            let checked = timeout(DONE_WITHIN, freshness.refresh::<D>(connection)).await;
            let Ok(Ok(can_write)) = checked else { return Ok(false) };
            let may_only_read = !needs_primary && facts.age < READ_ONLY_AGE_MAX;
            Ok((can_write || may_only_read) && !freshness.is_stale(facts.age, now))
        })
    })
    .after_release(|connection, _| {
        Box::pin(async move {
            // If the future of a statement was dropped, the driver would wait for the statement without
            // a limit, and the connection would be missing from the pool. `flush` only waits for
            // outstanding responses, so it costs nothing if there are none.
            let done = timeout(DONE_WITHIN, connection.flush()).await;
            if !matches!(done, Ok(Ok(()))) || connection.is_in_transaction() {
                return Ok(false);
            }
            // The driver pings the connection after this hook, and closes it on an error. The ping also
            // reads the answer to this statement, so both share one round trip.
            send::<D>(connection, FAIL_IN_TRANSACTION).map(|()| true)
        })
    })
}

/// Sends a statement, and leaves its answer to the next request. The connection must have no
/// outstanding responses: only then does the first poll put the statement into the driver's buffer.
fn send<D: Driver>(connection: &mut D::Connection, sql: &'static str) -> Result<(), sqlx::Error> {
    match D::texts(connection, sql).as_mut().poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(answer) => answer.map(drop),
        Poll::Pending => Ok(()),
    }
}

/// Fails unless the connection [can write](freshness::can_write).
pub(crate) async fn check_writable<D: Driver>(
    connection: &mut D::Connection,
) -> Result<(), sqlx::Error> {
    if !freshness::can_write::<D>(connection).await? {
        return Err(io::Error::other("the server is read-only").into());
    }
    Ok(())
}

/// Makes a pool renew the statements of its connections to a SQLite file after a change of the schema.
pub(crate) fn watch_sqlite_schema(pool: AnyPoolOptions) -> AnyPoolOptions {
    pool.before_acquire(|connection, _| {
        Box::pin(async {
            // If the file cannot be read, the caller's statement reports that.
            let has_changed = freshness::has_sqlite_changed(connection).await.unwrap_or(false);
            Ok(!has_changed || freshness::renew_sqlite(connection).await.is_ok())
        })
    })
}

fn sqlite(pool: AnyPoolOptions, busy_within: Duration, shared: Arc<Shared>) -> AnyPoolOptions {
    // On macOS, a plain sync leaves the data in the drive's cache. Other systems ignore `fullfsync`.
    let busy = busy_within.as_millis();
    // Any write can free a page with an earlier version of a row, and `secure_delete = FAST` would keep that page.
    let pragmas =
        format!("PRAGMA busy_timeout = {busy}; PRAGMA fullfsync = ON; PRAGMA secure_delete = ON");
    pool.after_connect(move |connection, _| {
        let pragmas = sqlx::AssertSqlSafe(pragmas.clone());
        Box::pin(async move {
            connection.execute(pragmas).await?;
            // Without the note, the statements are renewed before the second use.
            let _ = freshness::note_sqlite_schema(connection).await;
            Ok(())
        })
    })
    // A file cannot go silent, and each check is a round trip to the driver's thread.
    .test_before_acquire(false)
    // SQLite may end a transaction by itself (a full disk, `ON CONFLICT ROLLBACK`), or a statement
    // may do so. The driver then fails to end the transaction, counts it as open, and cannot begin
    // another one on this connection.
    .after_release(move |connection, _| {
        let shared = shared.clone();
        Box::pin(async move {
            count_transaction(connection).await?;
            restore_foreign_keys(connection, &shared.foreign_keys_off).await?;
            Ok(!connection.is_in_transaction())
        })
    })
}

/// Never closes the connection, because a database in memory is lost with it.
fn memory(pool: AnyPoolOptions, shared: Arc<Shared>) -> AnyPoolOptions {
    // A caller that is cancelled during a check before the loan would drop the connection.
    let pool = pool.test_before_acquire(false).idle_timeout(None).max_lifetime(None);
    pool.after_release(move |connection, _| {
        let shared = shared.clone();
        Box::pin(async move {
            count_transaction(connection).await?;
            for depth in (0..Manager::get_transaction_depth(connection)).rev() {
                // The driver can only end a transaction that exists, and SQLite may have ended this one.
                // Otherwise this statement fails, or adds a savepoint, and neither matters.
                let _ = connection.execute(begin_ansi_transaction_sql(depth)).await;
                Manager::rollback(connection).await?;
            }
            restore_foreign_keys(connection, &shared.foreign_keys_off).await.map(|()| true)
        })
    })
}

/// Waits for a pending rollback, and makes the driver count a transaction that a statement has begun
/// on SQLite. The driver accepts an empty statement as a beginning only if such a transaction is open.
async fn count_transaction(connection: &mut AnyConnection) -> Result<(), sqlx::Error> {
    match Manager::begin(connection, Some(SqlStr::from_static(""))).await {
        Ok(()) => tracing::warn!(
            "a connection returned to the pool inside a transaction, which is rolled back; use `Database::begin`"
        ),
        // There is no transaction, or the driver already counts one.
        Err(sqlx::Error::BeginFailed | sqlx::Error::InvalidSavePointStatement) => {}
        Err(why) => return Err(why),
    }
    Ok(())
}

/// Switches foreign keys on again if a migration may have left them off.
async fn restore_foreign_keys(
    connection: &mut AnyConnection,
    foreign_keys_off: &AtomicBool,
) -> Result<(), sqlx::Error> {
    if foreign_keys_off.load(Ordering::Relaxed) {
        connection.execute("PRAGMA foreign_keys = ON").await?;
    }
    Ok(())
}
