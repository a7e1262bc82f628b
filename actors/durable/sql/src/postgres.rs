//! The calls of PostgreSQL. Each is one statement outside a transaction, and so one round trip.

mod lease;

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, timeout};
use umbel_database::Database;
use umbel_database::sqlx::{self, AssertSqlSafe, Executor, Row as _};
use umbel_durable::StoreError;
use umbel_durable::store::{Commit, Committed, Read};

use self::lease::Leases;
use crate::error::OpenStoreError;
use crate::pools::Pools;
use crate::rows::{self, Lists, Row};
use crate::search::{Found, Search};
use crate::statement::{Argument, Route, Statement};
use crate::{arguments, error};

pub(crate) const SCHEMA: &str = include_str!("postgres/1.sql");

/// Returns the encoding, and the source of a setting that the driver sends when it connects. PgBouncer
/// drops that setting, so the source is `client` only if no pooler shares the connection.
const PROBE: &str = "SELECT current_setting('server_encoding'), source
    FROM pg_catalog.pg_settings WHERE name = 'extra_float_digits'";

const COMMIT: &str = "SELECT umbel_commit_1($1, $2, $3, $4, $5, $6, $7, $8, $9, $10)::text";

const READ: &str = "SELECT * FROM umbel_read_1($1, $2, $3, $4, $5, $6, $7, $8, $9)";

/// Writes the shards, then the existing rows, and then the new ones. Only the second part has a short wait for locks.
const COMMIT_IN_PARTS: &str = "SELECT (CASE
    WHEN umbel_commit_1($1, $2, $3, '[]', '[]', '[]', '[]', '[]', '[]', '[]') THEN true
    WHEN umbel_change_1($1, $4, $5, $6, $7, $11 <> 0) THEN true
    ELSE umbel_commit_1($1, $2, '[]', '[]', '[]', '[]', '[]', $8, $9, $10) END)::text";

/// Writes a receipt again, and so waits until its first commit is on a synchronous standby.
const CONFIRM: &str = "UPDATE umbel_receipt SET digest = digest
    WHERE (key, id, kind || '') = ($2, $3, $1) RETURNING umbel_flush_1()";

/// The mail follows the row about the shards. Both functions read from the statement's snapshot.
const READ_QUEUES: &str = "SELECT * FROM umbel_read_1($1, $2, $3, $4, $5, '[]', $7, 0, $9) UNION ALL
    SELECT * FROM umbel_queues_1($1, $5, $6, $7, greatest($8, 1), $9, $10, $11, $12 <> 0, $13::jsonb, $14)";

/// The time for which the functions wait for the lock of a shard or a table.
const LOCK_WITHIN: Duration = Duration::from_secs(10);

/// The time after a locked row in which the commits of its kind check their rows first. That costs a lookup for each.
const CHECK_FOR: Duration = Duration::from_secs(10);

/// A PostgreSQL database.
pub(crate) struct Postgres {
    pub(crate) route: Route,
    leases: Leases,
    /// The time at which each kind has last met a locked row.
    locked_at: Mutex<BTreeMap<&'static str, Instant>>,
}

impl Postgres {
    pub(crate) async fn new(database: &Database) -> Result<Self, OpenStoreError> {
        let probe = database.run(async |connection| {
            let row = connection.fetch_one(PROBE).await?;
            Ok((row.try_get::<String, _>(0)?, row.try_get::<String, _>(1)?))
        });
        let (encoding, source) = probe.await?;
        // A key that the server cannot convert would fail each read that asks for it.
        if !matches!(&*encoding, "UTF8" | "SQL_ASCII") {
            return Err(OpenStoreError::Encoding(encoding));
        }
        let route = if source == "client" { Route::Direct } else { Route::Pooled };
        Ok(Self::by(route))
    }

    pub(crate) fn by(route: Route) -> Self {
        Self { route, leases: Leases::default(), locked_at: Mutex::default() }
    }

    pub(crate) async fn call(
        &self,
        pools: &Pools,
        sql: &'static str,
        arguments: Vec<Argument>,
    ) -> Result<Vec<Row>, StoreError> {
        self.send(pools, self.route.statement(sql, arguments))
            .await?
            .map_err(|why| error::of_postgres(&why))
    }

    /// Runs several statements as one transaction, in one round trip.
    pub(crate) async fn script(
        &self,
        pools: &Pools,
        sql: String,
        arguments: Vec<Argument>,
    ) -> Result<Vec<Row>, StoreError> {
        let script = Route::Pooled.statement(AssertSqlSafe(sql), arguments);
        self.send(pools, script).await?.map_err(|why| error::of_postgres(&why))
    }

    /// Returns the driver's result of a statement.
    async fn send(
        &self,
        pools: &Pools,
        statement: Statement,
    ) -> Result<Result<Vec<Row>, sqlx::Error>, StoreError> {
        let lease = self.leases.take(pools).await;
        let mut lease = lease.map_err(|why| StoreError::Unavailable(why.to_string()))?;
        let within = pools.shared.options().operation_within;
        // The server reports the commit after the rows, and `fetch_all` waits for that.
        let rows = lease.connection().fetch_all(statement);
        match timeout(within, rows).await {
            Ok(Ok(rows)) => {
                self.leases.keep(lease);
                Ok(Ok(rows.into_iter().map(Row).collect()))
            }
            Ok(Err(why)) => Ok(Err(why)),
            Err(_) => Err(StoreError::Unknown(format!("no answer within {within:?}"))),
        }
    }

    pub(crate) async fn commit(
        &self,
        pools: &Pools,
        commit: &Commit,
        has_additions: bool,
    ) -> Result<Committed, StoreError> {
        let changed = commit.taken.len() + commit.forgotten.len() + commit.states.len();
        let rows = if has_additions && changed > 0 {
            self.commit_in_parts(pools, commit).await
        } else {
            self.call(pools, COMMIT, arguments::of_commit(commit)).await
        };
        // Without shards, a rejected receipt is the only sign of a repetition.
        if let (Err(StoreError::Rejected(_)), [], [it]) =
            (&rows, &*commit.shards, &*commit.receipts)
        {
            self.call(pools, CONFIRM, vec![commit.kind.into(), (*it.key).into(), (*it.id).into()])
                .await?;
        }
        Ok(if rows::first(&rows?)? { Committed::Again } else { Committed::Done })
    }

    /// Commits with a short wait for rows. If that times out, a second try names the locked keys. It waits as long as
    /// ever for any other lock, such as one that a trigger takes.
    async fn commit_in_parts(
        &self,
        pools: &Pools,
        commit: &Commit,
    ) -> Result<Vec<Row>, StoreError> {
        let begun = Instant::now();
        let mut checks =
            self.locked_at.lock().get(commit.kind).is_some_and(|it| begun < *it + CHECK_FOR);
        let why = loop {
            let mut arguments = arguments::of_commit(commit);
            arguments.push(i64::from(checks).into());
            match self.send(pools, self.route.statement(COMMIT_IN_PARTS, arguments)).await? {
                Ok(rows) => return Ok(rows),
                Err(why)
                    if !checks && error::is_lock_timeout(&why) && begun.elapsed() < LOCK_WITHIN =>
                {
                    checks = true;
                }
                Err(why) => break error::of_postgres(&why),
            }
        };
        if matches!(why, StoreError::Locked(_)) {
            self.locked_at.lock().insert(commit.kind, Instant::now());
        }
        Err(why)
    }

    pub(crate) async fn read(&self, pools: &Pools, read: &Read) -> Result<Lists, StoreError> {
        self.call(pools, READ, arguments::of_read(read)).await.map(lists)
    }

    pub(crate) async fn read_queues(
        &self,
        pools: &Pools,
        search: &Search<'_>,
    ) -> Result<Found, StoreError> {
        let mut rows = self.call(pools, READ_QUEUES, arguments::of_search(search)).await?;
        let (paused, stops) = rows::first(rows.pop().as_slice())?;
        let [states, receipts, _, mut shards] = lists(rows);
        let mail = shards.split_off(shards.len().min(1));
        Ok(Found { lists: [states, receipts, mail, shards], paused, stops })
    }
}

fn lists(rows: Vec<Row>) -> Lists {
    let mut rows = rows.into_iter();
    std::array::from_fn(|_| rows.by_ref().take_while(|it| !it.is_separator()).collect())
}
