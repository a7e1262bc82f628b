//! The indexes of mail and of events by their key. They are in no migration, because a store must open while they are built.

use std::pin::pin;
use std::time::Duration;

use futures_util::future::{Either, select};
use tokio::time::sleep;
use umbel_database::sqlx::{self, AnyConnection, AssertSqlSafe, Executor, Row as _};
use umbel_database::{Database, DatabaseKind, OperationError};

use crate::compat::is_postponed;

/// A table with further indexes.
#[derive(Clone, Copy)]
pub(super) struct Table {
    name: &'static str,
    /// The name of each index, and its definitions for PostgreSQL and for SQLite. Another definition needs another name.
    ///
    /// No statement of `postgres/1.sql` implies one of the conditions, so those keep their plans.
    indexes: &'static [(&'static str, &'static str, &'static str)],
}

pub(super) const EVENTS: Table = Table {
    name: "umbel_event",
    indexes: &[(
        "umbel_event_key",
        "(kind, key, number) WHERE key <> ''",
        "(kind, shard, key, number)",
    )],
};

pub(super) const MAIL: Table = Table { name: "umbel_mail", indexes: &OF_MAIL };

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
        concat!(
            "(kind, (shard * 1), key, due, n) \
             WHERE due > 0 AND due < 9223372036854775807 AND (attempts > 0 OR ",
            is_postponed!(postgres),
            ")"
        ),
        concat!(
            "(kind, shard, key, due) \
             WHERE due > 0 AND due < 9223372036854775807 AND (attempts > 0 OR ",
            is_postponed!(sqlite),
            ")"
        ),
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
const MAY_BEGIN: &str = "SELECT 1 WHERE umbel_reserve_1('$umbel/indexes', 3000000, 0) = 0";

/// Lifts the limits of a session, unless a pooler shares it with other clients.
const UNLIMITED: &str = "SELECT set_config(name, '0', false) FROM pg_catalog.pg_settings
    WHERE name IN ('statement_timeout', 'lock_timeout', 'transaction_timeout')
    AND EXISTS (SELECT FROM pg_catalog.pg_settings WHERE name = 'extra_float_digits' AND source = 'client')";

/// The pause between two checks that the server still runs a build.
const WATCH_EVERY: Duration = Duration::from_secs(30);

impl Table {
    fn named_in(self, query: &str) -> AssertSqlSafe<String> {
        AssertSqlSafe(query.replace("{table}", self.name))
    }
}

/// Returns the statements that give the table all its indexes. `how` is empty, or ` CONCURRENTLY`.
pub(super) async fn statements(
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
pub(super) async fn build_at_once(database: &Database, table: Table) -> Result<(), OperationError> {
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

/// Builds the indexes, on PostgreSQL beside the commits. It does nothing while another process builds one.
pub(super) async fn build(database: &Database, table: Table) -> Result<(), String> {
    if database.kind() != DatabaseKind::Postgres {
        let built = build_at_once(database, table).await;
        return built.map_err(|why| format!("{why}; open the store once with write access"));
    }
    let Err(why) = build_concurrently(database, table).await else { return Ok(()) };
    Err(match concurrent_statements(database, table).await {
        Ok(left) => format!("{why}; as the owner of {}, run: {}", table.name, left.join(" ")),
        Err(_) => why.to_string(),
    })
}

async fn build_concurrently(database: &Database, table: Table) -> Result<(), OperationError> {
    if holds(database, table, IS_BUILDING).await? || !holds(database, table, MAY_BEGIN).await? {
        return Ok(());
    }
    let mut connection = database.acquire().await?.detach();
    let built = async {
        connection.execute(UNLIMITED).await?;
        for statement in concurrent_statements(database, table).await? {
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

async fn concurrent_statements(
    database: &Database,
    table: Table,
) -> Result<Vec<String>, OperationError> {
    database
        .run(async move |it| statements(it, DatabaseKind::Postgres, table, " CONCURRENTLY").await)
        .await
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
