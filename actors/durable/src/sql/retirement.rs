//! The deletion of all rows of a kind, a projection or a subscription that no program runs any more.
//!
//! The database does not know which processes run. So a retirement takes the shards and the cursors away, and waits
//! whether a process takes them back. All releases do that within seconds.

use std::time::Duration;

use tokio::time::{Instant, sleep};
use umbel_database::OperationError;
use umbel_database::sqlx::{AssertSqlSafe, Executor};
use umbel_derive::DebugAsDisplay;

use crate::sql::error;
use crate::sql::statement::{Argument, Sql};
use crate::sql::store::SqlStore;
use crate::store::{SHARDS, shards};
use crate::{Store, StoreError};

/// The time in which a running process shows itself. The longest pause of a projection is half of it.
const WATCH_FOR: Duration = Duration::from_secs(8);
const WATCH_INTERVAL: Duration = Duration::from_millis(200);

/// Maximum number of rows that one step deletes, and the pause in which other processes can write.
const STEP_ROWS: u64 = 2000;
const STEP_PAUSE: Duration = Duration::from_millis(25);

/// The key of the receipts that count the uses of request ids. They stay, so that no later turn repeats an id.
const USES: &str = "";

/// The kind under which an application keeps its catalog.
const CATALOG: &str = "$umbel/catalog/1";

const MAIL: Table = Table { name: "umbel_mail", order: "shard, due", row: "rowid" };
const RECEIPTS: Table = Table { name: "umbel_receipt", order: "until", row: "rowid" };
const EVENTS: Table = Table { name: "umbel_event", order: "shard, number", row: "rowid" };
const GAPS: Table = Table { name: "umbel_gap", order: "shard, number", row: "kind, shard, number" };
const STATES: Table = Table { name: "umbel_state", order: "key", row: "rowid" };
const PAUSES: Table = Table { name: "umbel_pause", order: "key", row: "kind, key" };

/// The shards stay, so that the numbers of events and commits never repeat. No holder gives them the stamp 0.
const UNCLAIMED: &str =
    "SELECT CAST(count(*) AS TEXT) FROM umbel_shard WHERE kind = $1 AND stamp = 0";
const LOCK_SHARDS: &str = "UPDATE umbel_shard SET stamp = 0 WHERE kind = $1 AND stamp = 0";

/// An empty name stands for all cursors of the kind. A follower sets `followed` again before each page.
const UNFOLLOW: &str =
    "UPDATE umbel_cursor SET followed = 0 WHERE kind = $1 AND $2 IN (name, '') RETURNING '1'";
const FOLLOWED: &str =
    "SELECT '1' FROM umbel_cursor WHERE kind = $1 AND $2 IN (name, '') AND followed <> 0";
const DELETE_CURSORS: &str =
    "DELETE FROM umbel_cursor WHERE kind = $1 AND $2 IN (name, '') AND followed = 0 RETURNING '1'";

const DELETE_OPTIONS: &str = "DELETE FROM umbel_kind WHERE kind = $1 RETURNING '1'";
const DELETE_RATES: &str =
    "DELETE FROM umbel_rate WHERE rtrim(name, '0123456789') = $1 || '/' RETURNING '1'";

/// Deletes the entries of all applications. The entries of a kind's projections go with the kind.
const DELETE_ENTRIES: &str = "DELETE FROM umbel_state WHERE kind = $1 AND (
    state->'name'->>'kind' = $2
    OR (state->'name'->'projection'->>'kind' = $3 AND $4 IN (state->'name'->'projection'->>'name', ''))
    OR (state->'name'->'subscription'->>'module' = $5 AND state->'name'->'subscription'->>'topic' = $6))
    RETURNING '1'";

const IS_STORED: &str =
    "SELECT '1' WHERE (SELECT min(shard) FROM umbel_shard WHERE kind = $1) IS NOT NULL
    OR (SELECT min(shard) FROM umbel_mail WHERE kind = $1) IS NOT NULL
    OR EXISTS (SELECT 1 FROM umbel_cursor WHERE kind = $2 AND $3 IN (name, ''))";

/// A name that an operator retires.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum Retirement<'a> {
    /// A kind, with its projections.
    Kind(&'a str),
    /// A projection.
    Projection {
        /// The kind that has its events.
        kind: &'a str,
        /// Its name.
        name: &'a str,
    },
    /// A subscription to stored module events.
    Subscription {
        /// The subscribing module.
        module: &'a str,
        /// The topic.
        topic: &'a str,
    },
}

/// The reason why a name was not retired.
#[derive(DebugAsDisplay, thiserror::Error)]
#[non_exhaustive]
pub enum RetireError {
    /// A process runs the name, or follows a projection of it. No row was deleted.
    #[error("nothing was deleted, because a process still runs {0}")]
    Runs(&'static str),
    /// A process has begun to run the name. Some rows may be deleted.
    #[error("a part may be deleted, but then a process has begun to run it")]
    Started,
    /// The database has failed. Some rows may be deleted.
    #[error("a part may be deleted, but then {0}")]
    Store(#[from] StoreError),
}

/// A table with the column `kind`.
struct Table {
    name: &'static str,
    /// The columns that follow `kind` in an index.
    order: &'static str,
    /// The columns that identify a row on SQLite.
    row: &'static str,
}

/// The stored names of a retirement.
struct Names {
    /// The kind whose rows are deleted. It is empty for a projection.
    kind: String,
    /// The kind and the name of the cursors.
    source: String,
    cursor: String,
}

impl Retirement<'_> {
    /// Returns whether the database knows the name. It knows none that is empty or reserved.
    ///
    /// # Errors
    /// Returns the error of the store.
    pub async fn is_stored(self, store: &SqlStore) -> Result<bool, StoreError> {
        let Names { kind, source, cursor } = self.names();
        let lacks_name = matches!(self, Self::Projection { name: "", .. });
        if lacks_name || source.is_empty() || source.starts_with("$umbel/") {
            return Ok(false);
        }
        let arguments = texts(&[&kind, &source, &cursor]);
        Ok(store.count(Sql::Query(IS_STORED, IS_STORED), arguments).await? > 0)
    }

    /// Deletes the rows of a name that [is stored](Self::is_stored), and returns their number. A repetition deletes the rest.
    ///
    /// # Errors
    /// Returns a [`RetireError`].
    pub async fn run(self, store: &SqlStore) -> Result<u64, RetireError> {
        let Names { kind, source, cursor } = self.names();
        let change = |sql, names: &[&str]| store.count(Sql::Change(sql, sql), texts(names));
        let followers = || store.count(Sql::Query(FOLLOWED, FOLLOWED), texts(&[&source, &cursor]));
        if !kind.is_empty() {
            store.claim(&kind, &Vec::from_iter(shards()), 0).await?;
            let unclaimed = || store.count(Sql::Query(UNCLAIMED, UNCLAIMED), texts(&[&kind]));
            watch("it", unclaimed, SHARDS as u64).await?;
        }
        if change(UNFOLLOW, &[&source, &cursor]).await? > 0 {
            watch(if cursor.is_empty() { "a projection of it" } else { "it" }, followers, 0)
                .await?;
        }

        let mut rows = 0;
        if !kind.is_empty() {
            for table in [MAIL, RECEIPTS, EVENTS, GAPS, STATES, PAUSES] {
                rows += table.clear(store, &kind, &kind).await?;
            }
            rows += match self {
                Self::Kind(_) => {
                    STATES.clear(store, &kind, &format!("$umbel/skipped/{kind}")).await?
                }
                _ => RECEIPTS.clear(store, &kind, &format!("$umbel/{kind}")).await?,
            };
            rows += change(DELETE_OPTIONS, &[&kind]).await?;
            rows += change(DELETE_RATES, &[&kind]).await?;
        }
        // The cursor outlasts the entry, so that a repetition still finds a projection.
        rows += change(DELETE_ENTRIES, &self.entries()).await?;
        // Without its cursor, a subscription that returns would handle the events of the last hour again.
        if !matches!(self, Self::Subscription { .. }) {
            rows += change(DELETE_CURSORS, &[&source, &cursor]).await?;
        }
        store.empty_log().await;
        if followers().await? > 0 { Err(RetireError::Started) } else { Ok(rows) }
    }

    fn names(self) -> Names {
        match self {
            Self::Kind(kind) => {
                Names { kind: kind.into(), source: kind.into(), cursor: String::new() }
            }
            Self::Projection { kind, name } => {
                Names { kind: String::new(), source: kind.into(), cursor: name.into() }
            }
            Self::Subscription { module, topic } => {
                let inbox = format!("events/{module}/{topic}");
                Names { kind: inbox.clone(), source: format!("topic/{topic}"), cursor: inbox }
            }
        }
    }

    /// Returns the arguments of [`DELETE_ENTRIES`].
    fn entries(&self) -> [&str; 6] {
        match *self {
            Self::Kind(kind) => [CATALOG, kind, kind, "", "", ""],
            Self::Projection { kind, name } => [CATALOG, "", kind, name, "", ""],
            Self::Subscription { module, topic } => [CATALOG, "", "", "", module, topic],
        }
    }
}

impl Table {
    /// Deletes the rows that have `kind`, as long as no process claims a shard of `owner`. Returns their number.
    async fn clear(&self, store: &SqlStore, owner: &str, kind: &str) -> Result<u64, RetireError> {
        let Self { name, order, row } = self;
        let (filter, arguments) = match *name == RECEIPTS.name {
            true => ("kind = $1 AND key <> $2", texts(&[kind, USES])),
            false => ("kind = $1", texts(&[kind])),
        };
        let first = format!("FROM {name} WHERE {filter} ORDER BY {order} LIMIT {STEP_ROWS}");
        let delete = match store.postgres() {
            Some(_) => format!("DELETE FROM {name} WHERE ctid = ANY (ARRAY(SELECT ctid {first}))"),
            None => format!("DELETE FROM {name} WHERE ({row}) IN (SELECT {row} {first})"),
        };
        let mut rows = 0;
        loop {
            let outcome = step(store, owner, delete.clone(), arguments.clone()).await;
            let deleted = outcome.map_err(error::of_operation)?.ok_or(RetireError::Started)?;
            rows += deleted;
            if deleted < STEP_ROWS {
                return Ok(rows);
            }
            sleep(STEP_PAUSE).await;
        }
    }
}

/// Runs a deletion, and returns the number of its rows. Returns `None` if a shard of `owner` has a holder.
async fn step(
    store: &SqlStore,
    owner: &str,
    delete: String,
    arguments: Vec<Argument>,
) -> Result<Option<u64>, OperationError> {
    let lock = store.route().statement(LOCK_SHARDS, texts(&[owner]));
    let delete = store.route().statement(AssertSqlSafe(delete), arguments);
    let deleted = store.database().transact(async move |connection| {
        if connection.execute(lock).await?.rows_affected() < SHARDS as u64 {
            return Ok(None);
        }
        Ok(Some(connection.execute(delete).await?.rows_affected()))
    });
    deleted.await
}

/// Waits for a process of `subject` to change a count, and fails if one does.
async fn watch<F: Future<Output = Result<u64, StoreError>>>(
    subject: &'static str,
    count: impl Fn() -> F,
    expected: u64,
) -> Result<(), RetireError> {
    let until = Instant::now() + WATCH_FOR;
    while Instant::now() < until {
        sleep(WATCH_INTERVAL).await;
        if count().await? != expected {
            return Err(RetireError::Runs(subject));
        }
    }
    Ok(())
}

fn texts(texts: &[&str]) -> Vec<Argument> {
    texts.iter().copied().map(Argument::from).collect()
}
