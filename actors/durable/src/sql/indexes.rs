//! The indexes of mail and of events by their key. They are in no migration, because PostgreSQL builds them concurrently.
//!
//! A store opens only when the mail has its indexes. That of the events slows each insert, so only a read of one key's
//! events adds it.

use std::pin::pin;
use std::time::Duration;

use futures_util::future::{Either, select};
use parking_lot::Mutex;
use tokio::task::JoinHandle;
use tokio::time::sleep;
use umbel_actors::__private::task;
use umbel_database::sqlx::{self, AnyConnection, AssertSqlSafe, Executor, Row as _};
use umbel_database::{AcquireError, Database, DatabaseKind, OperationError};

use crate::sql::error::OpenStoreError;
use crate::sql::rows::texts;

/// The attempt to index the events, and the pause after it.
#[derive(Default)]
pub(crate) struct EventIndexing(Mutex<Option<JoinHandle<()>>>);

/// A table with further indexes.
#[derive(Clone, Copy)]
struct Table {
    name: &'static str,
    /// The name of each index, and its definitions for PostgreSQL and for SQLite. Another definition needs another name.
    ///
    /// On PostgreSQL, only the statements that need an index imply its condition, so the others keep their plans.
    indexes: &'static [(&'static str, &'static str, &'static str)],
}

const EVENTS: Table = Table {
    name: "umbel_event",
    indexes: &[(
        "umbel_event_key",
        "(kind, key, number) WHERE key <> ''",
        "(kind, shard, key, number)",
    )],
};

const MAIL: Table = Table { name: "umbel_mail", indexes: &OF_MAIL };

const OF_MAIL: [(&str, &str, &str); 3] = [
    (
        "umbel_mail_plain",
        "(kind, (shard + 0), key, n) WHERE due = 0 AND key <> ''",
        "(kind, shard, key) WHERE due = 0",
    ),
    (
        "umbel_mail_timed",
        "(kind, (shard + 0), key, due, n) INCLUDE (shard) WHERE due > 0 AND key <> ''",
        "(kind, shard, key, due) WHERE due > 0",
    ),
    (
        "umbel_mail_retry",
        "(kind, (shard * 1), key, due, n) \
         WHERE due > 0 AND due < 9223372036854775807 AND (attempts > 0 OR meta->>'postponed' IS NOT NULL)",
        "(kind, shard, key, due) \
         WHERE due > 0 AND due < 9223372036854775807 AND (attempts > 0 OR meta->>'postponed' IS NOT NULL)",
    ),
];

/// These return the name of each index, and 1 if it is valid.
const PRESENT_ON_SQLITE: &str = "SELECT name, 1 FROM sqlite_schema WHERE type = 'index'";
const PRESENT_ON_POSTGRES: &str = "SELECT c.relname::text, i.indisvalid::int::bigint
    FROM pg_catalog.pg_index i JOIN pg_catalog.pg_class c ON c.oid = i.indexrelid
    WHERE i.indrelid = '{table}'::regclass";

/// Returns a row if the table has less than 4 MiB. Processes that start together pass one at a time. Commits wait
/// behind a request for the table's lock, so that request ends soon.
const BEGIN_IF_SMALL: &str = "
    SELECT pg_advisory_xact_lock(hashtext('{table}'), '{table}'::regclass::oid::int)::text
    WHERE pg_relation_size('{table}') < 4 << 20;
    SET LOCAL lock_timeout = 250";

/// Returns a row if any session builds or drops an index of the table concurrently, or waits to do so.
const IS_BUILDING: &str = "SELECT 1 FROM pg_catalog.pg_locks
    WHERE mode = 'ShareUpdateExclusiveLock'
    AND database = (SELECT oid FROM pg_catalog.pg_database WHERE datname = current_database())
    AND (relation IN (SELECT indexrelid FROM pg_catalog.pg_index WHERE indrelid = '{table}'::regclass)
        OR relation = '{table}'::regclass
        AND (NOT granted OR pid IN (SELECT pid FROM pg_catalog.pg_stat_progress_create_index)))";

/// Returns a row to one process in three seconds. Two builds that begin together would deadlock, and a pooler
/// has no session that could hold a lock.
const MAY_BEGIN: &str = "SELECT '' WHERE umbel_reserve_1('$umbel/indexes', 3000000, 0) = 0";

/// Lifts the limits of a session, unless a pooler shares it with other clients.
const UNLIMITED: &str = "SELECT set_config(name, '0', false) FROM pg_catalog.pg_settings
    WHERE name IN ('statement_timeout', 'lock_timeout', 'transaction_timeout')
    AND EXISTS (SELECT FROM pg_catalog.pg_settings WHERE name = 'extra_float_digits' AND source = 'client')";

/// The pause between two checks that the server still runs a build.
const WATCH_EVERY: Duration = Duration::from_secs(30);

/// The pause between two checks while another process builds an index.
const CHECK_EVERY: Duration = Duration::from_secs(2);

/// The pause after a failed attempt to index the events.
const INDEX_AGAIN: Duration = Duration::from_secs(60);

impl EventIndexing {
    /// Starts one attempt to index the events by their key, in the background.
    pub(crate) fn start(&self, database: &Database) {
        let mut task = self.0.lock();
        if task.as_ref().is_none_or(JoinHandle::is_finished) {
            let database = database.clone();
            *task = Some(task::spawn(Box::pin(async move {
                select(pin!(database.pool().close_event()), pin!(index_events(&database))).await;
            })));
        }
    }
}

impl Drop for EventIndexing {
    fn drop(&mut self) {
        if let Some(task) = self.0.get_mut() {
            task.abort();
        }
    }
}

impl Table {
    fn named_in(self, query: &str) -> AssertSqlSafe<String> {
        AssertSqlSafe(query.replace("{table}", self.name))
    }
}

/// Returns when the mail has its indexes. It builds the missing ones, or waits for the process that does.
pub(crate) async fn index_mail(database: &Database) -> Result<(), OpenStoreError> {
    let mut has_waited = false;
    while !missing(database, MAIL).await?.is_empty() {
        build(database, MAIL).await.map_err(OpenStoreError::Indexes)?;
        if missing(database, MAIL).await?.is_empty() {
            break;
        }
        if !has_waited {
            tracing::info!("waiting for another process to build the indexes of durable actors");
            has_waited = true;
        }
        sleep(CHECK_EVERY).await;
    }
    Ok(())
}

async fn index_events(database: &Database) {
    match build(database, EVENTS).await {
        Ok(()) => sleep(CHECK_EVERY).await,
        Err(why) => {
            tracing::warn!(
                "cannot index the events by their key, so feeds read their history slowly: {why}"
            );
            sleep(INDEX_AGAIN).await;
        }
    }
}

/// Returns the statements that give the table all its indexes. `how` is empty, or ` CONCURRENTLY`.
async fn statements(
    connection: &mut AnyConnection,
    kind: DatabaseKind,
    table: Table,
    how: &str,
) -> Result<Vec<String>, sqlx::Error> {
    let is_postgres = kind == DatabaseKind::Postgres;
    let query = if is_postgres { PRESENT_ON_POSTGRES } else { PRESENT_ON_SQLITE };
    let mut present = Vec::<(String, i64)>::new();
    for row in connection.fetch_all(table.named_in(query)).await? {
        present.push((row.try_get(0)?, row.try_get(1)?));
    }
    let mut statements = Vec::new();
    for &(name, on_postgres, on_sqlite) in table.indexes {
        match present.iter().find(|(it, _)| it == name) {
            Some((_, 1)) => continue,
            Some(_) => statements.push(format!("DROP INDEX{how} {name};")),
            None => {}
        }
        let definition = if is_postgres { on_postgres } else { on_sqlite };
        statements.push(format!("CREATE INDEX{how} {name} ON {} {definition};", table.name));
    }
    Ok(statements)
}

/// Builds the indexes in a transaction, which waits for no old snapshot. It leaves a large table of PostgreSQL alone.
async fn build_at_once(database: &Database, table: Table) -> Result<(), OperationError> {
    let kind = database.kind();
    let built = database.transact(async move |connection| {
        if kind != DatabaseKind::Postgres
            || !connection.fetch_all(table.named_in(BEGIN_IF_SMALL)).await?.is_empty()
        {
            let script = statements(connection, kind, table, "").await?.concat();
            connection.execute(AssertSqlSafe(script)).await?;
        }
        Ok(())
    });
    built.await
}

/// Builds the indexes, on PostgreSQL beside the commits. It does nothing while another process builds one, or has the
/// lock of a SQLite file. An error says what the operator can do.
async fn build(database: &Database, table: Table) -> Result<(), String> {
    let at_once = build_at_once(database, table).await;
    if database.kind() != DatabaseKind::Postgres {
        return match at_once {
            Ok(()) | Err(OperationError::Acquire(AcquireError::Locked)) => Ok(()),
            Err(why) => Err(format!("{why}; open the store once with write access")),
        };
    }
    // The concurrent build follows if the table is large or in use.
    let Err(why) = build_concurrently(database, table).await else { return Ok(()) };
    let Ok(left) = missing(database, table).await else { return Err(why.to_string()) };
    // Another process can begin between two statements of a build, and then one of them fails.
    if left.is_empty() || holds(database, table, IS_BUILDING).await.unwrap_or(false) {
        return Ok(());
    }
    Err(format!("{why}; as the owner of {}, run: {}", table.name, left.join(" ")))
}

async fn build_concurrently(database: &Database, table: Table) -> Result<(), OperationError> {
    if missing(database, table).await?.is_empty()
        || holds(database, table, IS_BUILDING).await?
        || texts(database, MAY_BEGIN.into()).await?.is_empty()
    {
        return Ok(());
    }
    tracing::info!(table = table.name, "building indexes, which waits for older transactions");
    let mut connection = database.acquire().await?.detach();
    let built = async {
        connection.execute(UNLIMITED).await?;
        for statement in missing(database, table).await? {
            connection.execute(AssertSqlSafe(statement)).await?;
        }
        Ok(())
    };
    // A build has no deadline, and its connection can go silent in a failover.
    let lost = async {
        sleep(WATCH_EVERY).await;
        while holds(database, table, IS_BUILDING).await.unwrap_or(true) {
            sleep(WATCH_EVERY).await;
        }
    };
    match select(pin!(built), pin!(lost)).await {
        Either::Left((built, _)) => built,
        Either::Right(_) => Ok(()),
    }
}

/// Returns the statements that build the missing indexes concurrently.
async fn missing(database: &Database, table: Table) -> Result<Vec<String>, OperationError> {
    let kind = database.kind();
    database.run(async move |it| statements(it, kind, table, " CONCURRENTLY").await).await
}

async fn holds(
    database: &Database,
    table: Table,
    query: &'static str,
) -> Result<bool, OperationError> {
    database
        .run(async move |connection| {
            Ok(!connection.fetch_all(table.named_in(query)).await?.is_empty())
        })
        .await
}
