//! The calls of PostgreSQL. Each is one statement outside a transaction, and so one round trip.

mod connections;
mod polls;
pub(crate) mod sequence;

use std::collections::BTreeMap;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;
use umbel_database::Database;
use umbel_database::sqlx::{AssertSqlSafe, Executor, Row as _};

pub(crate) use self::connections::Access;
use self::connections::Connections;
pub(crate) use self::polls::POLL;
use self::polls::Polls;
use crate::StoreError;
use crate::sql::arguments::Values;
use crate::sql::error::OpenStoreError;
use crate::sql::pools::Pools;
use crate::sql::rows::{self, Lists, Row};
use crate::sql::search::{Found, Search};
use crate::sql::statement::{Argument, Route, Statement};
use crate::sql::{arguments, error};
use crate::store::{Commit, Committed, Read, Snapshot};

/// Returns the encoding, and the source of a setting that the driver sends when it connects. PgBouncer
/// drops that setting, so the source is `client` only if no pooler shares the connection.
///
/// The third column is true if commits of different rows can refuse each other. The fourth is true if commits
/// do not wait for the synchronous standby that the server names.
const PROBE: &str = "SELECT current_setting('server_encoding'), source,
        current_setting('default_transaction_isolation') = 'serializable',
        current_setting('synchronous_commit') = 'local' AND current_setting('synchronous_standby_names') <> ''
    FROM pg_catalog.pg_settings WHERE name = 'extra_float_digits'";

/// The settings of the functions in `postgres/functions-3.sql`. They end with the request, also behind a pooler.
pub(crate) const SETTINGS: &str =
    "SET LOCAL enable_seqscan = off; SET LOCAL enable_bitmapscan = off;
    SET LOCAL enable_sort = off; SET LOCAL jit = off; SET LOCAL lock_timeout = 10000;";

const COMMIT: &str =
    "SELECT umbel_commit_4($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11, $12 <> 0)::text";

const READ: &str = "SELECT * FROM umbel_read_2($1, $2, $3, $4, $5, $7, $9)";

/// Confirms the read of a single caller, for a fraction of the work of a function. The range makes the planner choose
/// the index also for a small table. Only `operation_within` ends its wait for a lock of the whole table.
const STAMP: &str = "SELECT CASE WHEN shard = $2 THEN stamp::text ELSE 'null' END
    FROM umbel_shard WHERE kind = $1 AND shard >= $2 ORDER BY shard LIMIT 1";

/// Writes a receipt again, and so waits until its first commit is on a synchronous standby.
const CONFIRM: &str = "UPDATE umbel_receipt SET digest = digest
    WHERE (key, id, kind || '') = ($2, $3, $1) RETURNING umbel_flush_1()";

/// The mail follows the row about the shards. Both functions read from the statement's snapshot.
const READ_QUEUES: &str = "SELECT * FROM umbel_read_2($1, $2, $3, $4, $5, $7, $9) UNION ALL
    SELECT * FROM umbel_queues_2($1, $5, $6, $7, greatest($8, 1), $9, $10, $11, $12 <> 0, $13::jsonb, $14)";

const WRITABLE: &str = include_str!("postgres/writable.sql");

/// The time for which the functions wait for the lock of a shard or a table.
const LOCK_WITHIN: Duration = Duration::from_secs(10);

/// The time after a locked row in which the commits of its kind check their rows first. That costs a lookup for each.
const CHECK_FOR: Duration = Duration::from_secs(10);

/// The number of commits after a wait for a lock in which each kind makes one at a time. A program's trigger or unique
/// index can make commits wait for each other.
const SERIAL_COMMITS: u64 = 10_000;

/// A PostgreSQL database.
pub(crate) struct Postgres {
    pub(crate) route: Route,
    pub(crate) polls: Polls,
    connections: Connections,
    /// The number of commits until kinds may again make several at a time.
    serial_commits: AtomicU64,
    /// The time at which each kind has last met a locked row.
    locked_at: Mutex<BTreeMap<&'static str, Instant>>,
}

impl Postgres {
    pub(crate) async fn new(database: &Database) -> Result<Self, OpenStoreError> {
        let probe = database.run(async |connection| {
            let row = connection.fetch_one(PROBE).await?;
            Ok((
                row.try_get::<String, _>(0)?,
                row.try_get::<String, _>(1)?,
                row.try_get::<bool, _>(2)?,
                row.try_get::<bool, _>(3)?,
            ))
        });
        let (encoding, source, is_serializable, skips_standby) = probe.await?;
        if skips_standby {
            tracing::warn!(
                target: "umbel",
                "`synchronous_commit` is `local`, so commits do not wait for the synchronous standby, and a \
                 failover can lose answered calls; set it to `on`"
            );
        }
        // A key that the server cannot convert would fail each read that asks for it.
        if !matches!(&*encoding, "UTF8" | "SQL_ASCII") {
            return Err(OpenStoreError::Encoding(encoding));
        }
        let route = if source == "client" { Route::Direct } else { Route::Pooled };
        Ok(Self {
            serial_commits: AtomicU64::new(if is_serializable { u64::MAX } else { 0 }),
            ..Self::by(route, database)
        })
    }

    pub(crate) fn by(route: Route, database: &Database) -> Self {
        Self {
            route,
            polls: Polls::new(),
            connections: Connections::new(database),
            serial_commits: 0.into(),
            locked_at: Mutex::default(),
        }
    }

    /// Returns whether a kind should start a commit beside another one.
    pub(crate) fn overlaps_commits(&self) -> bool {
        self.serial_commits.load(Relaxed) == 0 && self.connections.has_room()
    }

    pub(crate) async fn call(
        &self,
        pools: &Pools,
        access: Access,
        sql: &'static str,
        arguments: Vec<Argument>,
    ) -> Result<Vec<Row>, StoreError> {
        self.send(pools, access, self.route.statement(sql, arguments)).await
    }

    /// Runs several queries as one transaction, in one round trip.
    pub(crate) async fn script(
        &self,
        pools: &Pools,
        sql: String,
        arguments: Vec<Argument>,
    ) -> Result<Vec<Row>, StoreError> {
        let script = Route::Pooled.statement(AssertSqlSafe(sql), arguments);
        self.send(pools, Access::Read, script).await
    }

    async fn send(
        &self,
        pools: &Pools,
        access: Access,
        statement: Statement,
    ) -> Result<Vec<Row>, StoreError> {
        self.connections
            .send(pools, access, statement)
            .await?
            .map_err(|why| error::of_postgres(&why))
    }

    pub(crate) async fn commit(
        &self,
        pools: &Pools,
        commit: &Commit,
    ) -> Result<Committed, StoreError> {
        let rows = self.try_commit(pools, commit).await;
        // Without shards, a rejected receipt is the only sign of a repetition. The first one has the answer.
        if let (Err(StoreError::Rejected(_) | StoreError::NotUnique(_)), [], [it, ..]) =
            (&rows, &*commit.shards, &*commit.receipts)
        {
            self.call(
                pools,
                Access::Write,
                CONFIRM,
                vec![commit.kind.into(), (*it.key).into(), (*it.id).into()],
            )
            .await?;
        }
        Ok(if rows::first(&rows?)? { Committed::Again } else { Committed::Done })
    }

    /// Commits with a short wait for rows. If that times out, a second try names the locked keys. It waits as long as
    /// ever for any other lock, such as one that a trigger takes.
    async fn try_commit(&self, pools: &Pools, commit: &Commit) -> Result<Vec<Row>, StoreError> {
        let begun = Instant::now();
        let mut checks =
            self.locked_at.lock().get(commit.kind).is_some_and(|it| begun < *it + CHECK_FOR);
        let _ = self.serial_commits.try_update(Relaxed, Relaxed, |it| it.checked_sub(1));
        let mut has_waited = false;
        let mut has_conflicted = false;
        let why = loop {
            let mut arguments = arguments::of_commit(commit, Values::Packed);
            arguments.push(i64::from(checks).into());
            let statement = self.route.statement(COMMIT, arguments);
            match self.connections.send(pools, Access::of(commit), statement).await? {
                Ok(rows) => {
                    if has_waited {
                        self.serial_commits.fetch_max(SERIAL_COMMITS, Relaxed);
                    }
                    return Ok(rows);
                }
                Err(why)
                    if !checks && error::is_lock_timeout(&why) && begun.elapsed() < LOCK_WITHIN =>
                {
                    has_waited = true;
                    checks = true;
                }
                // The other transaction may be a commit of this store, and then this is no outage.
                Err(why) if !has_conflicted && error::is_conflict(&why) => {
                    if error::is_deadlock(&why) {
                        tracing::warn!(
                            "a commit of durable actors has met a deadlock, so each kind now makes one at a time"
                        );
                        self.serial_commits.store(u64::MAX, Relaxed);
                    }
                    has_waited = true;
                    has_conflicted = true;
                }
                Err(why) => break error::of_postgres_commit(&why),
            }
        };
        if matches!(why, StoreError::Locked(_)) {
            self.locked_at.lock().insert(commit.kind, Instant::now());
        }
        Err(why)
    }

    /// Asks as a read does, so that commits which wait for locks cannot delay the answer.
    pub(crate) async fn check_writable(&self, pools: &Pools) -> Result<(), StoreError> {
        let reasons = self.call(pools, Access::Read, WRITABLE, Vec::new()).await?;
        reasons.first().map_or(Ok(()), |it| Err(StoreError::Unavailable(it.text(0).into())))
    }

    pub(crate) async fn read(&self, pools: &Pools, read: &Read) -> Result<Lists, StoreError> {
        self.call(pools, Access::Read, READ, arguments::of_read(read)).await.map(lists)
    }

    pub(crate) async fn read_stamp(
        &self,
        pools: &Pools,
        kind: &str,
        shard: u8,
    ) -> Result<Snapshot, StoreError> {
        let arguments = vec![kind.into(), i64::from(shard).into()];
        let rows = self.call(pools, Access::Read, STAMP, arguments).await?;
        let stamp = rows.first().map_or(Ok(None), Row::head)?;
        Ok(Snapshot { stamps: vec![stamp], ..Snapshot::default() })
    }

    pub(crate) async fn read_queues(
        &self,
        pools: &Pools,
        search: &Search<'_>,
    ) -> Result<Found, StoreError> {
        let mut rows =
            self.call(pools, Access::Read, READ_QUEUES, arguments::of_search(search)).await?;
        let (paused, stops) = rows::first(rows.pop().as_slice())?;
        Ok(Found { lists: lists(rows), paused, stops })
    }
}

/// Divides the rows of a read. Its mail follows the row about the shards.
fn lists(rows: Vec<Row>) -> Lists {
    let mut rows = rows.into_iter();
    let [states, receipts, mut shards]: [Vec<Row>; 3] =
        std::array::from_fn(|_| rows.by_ref().take_while(|it| !it.is_separator()).collect());
    let mail = shards.split_off(shards.len().min(1));
    [states, receipts, mail, shards]
}
