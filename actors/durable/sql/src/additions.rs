//! The tables, functions and indexes of the queues of single keys.
//!
//! Earlier releases refuse a further migration of the store's module, so these have a history of their own. A store
//! opens and works without them. A task then adds them, or waits until another process has done so.
//!
//! The index of events by their key slows each insert, so only a read of one key's events adds it.

mod indexes;

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::select;
use parking_lot::Mutex;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};
use umbel_actors::Backoff;
use umbel_database::sqlx::{Executor, Row as _};
use umbel_database::{Database, DatabaseKind, Migration, OperationError};
use umbel_durable::StoreError;

use self::indexes::{EVENTS, MAIL};

/// The name of the additions in the table `umbel_migrations`.
const MODULE: &str = "umbel-durable-queues";

const MIGRATIONS: &[Migration] =
    &[Migration::new(1, "queues of keys", include_str!("sqlite/queues-1.sql"))
        .on_postgres(include_str!("postgres/queues-1.sql"))];

/// Returns a row if the last migration has run.
const MIGRATED: &str =
    "SELECT 1 FROM umbel_migrations WHERE module = 'umbel-durable-queues' AND version = 1";

/// Returns the tables and functions that the role cannot use.
const DENIED: &str = "
    SELECT it FROM unnest('{umbel_pause, umbel_rate, umbel_kind, umbel_gap}'::text[]) it WHERE EXISTS (
        SELECT FROM unnest('{SELECT, INSERT, UPDATE, DELETE}'::text[]) used
        WHERE has_table_privilege('umbel_mail', used) AND has_table_privilege(to_regclass(it), used) IS NOT TRUE)
    UNION ALL
    SELECT it FROM unnest('{umbel_hold_1, umbel_search_1, umbel_queues_1, umbel_waiting_1, umbel_lock_1,
        umbel_change_1, umbel_reserve_1, umbel_errors_1, umbel_retry_2}'::text[]) it
    WHERE has_function_privilege(to_regproc(it), 'EXECUTE') IS NOT TRUE";

/// The pause between two checks while something is missing.
const CHECK_EVERY: Duration = Duration::from_secs(2);

/// The pauses after attempts that have failed.
const PAUSES: Backoff = Backoff::exponential(CHECK_EVERY, Duration::from_secs(300));

/// The pause after a failed attempt to index the events.
const INDEX_AGAIN: Duration = Duration::from_secs(60);

/// The state of the additions in a database.
pub(crate) struct Additions {
    database: Database,
    is_complete: Arc<AtomicBool>,
    task: Mutex<Option<JoinHandle<()>>>,
    /// The attempt to index the events, and the pause after it.
    indexing: Mutex<Option<JoinHandle<()>>>,
}

/// The first part that a database lacks.
enum Missing {
    Migration,
    /// The rights on these tables and functions.
    Rights(Vec<String>),
    Indexes,
}

impl Additions {
    /// Adds the parts that take little time, and starts the task if any are left.
    pub(crate) async fn open(database: &Database) -> Result<Self, OperationError> {
        let mut lacks = missing(database).await?;
        // The task repeats a step that fails here, and reports its error.
        if matches!(lacks, Some(Missing::Migration)) {
            drop(database.migrate(MODULE, MIGRATIONS).await);
            lacks = missing(database).await?;
        }
        if matches!(lacks, Some(Missing::Indexes)) {
            drop(indexes::build_at_once(database, MAIL).await);
            lacks = missing(database).await?;
        }
        let is_complete = Arc::new(AtomicBool::new(lacks.is_none()));
        let additions = Self {
            database: database.clone(),
            is_complete,
            task: Mutex::default(),
            indexing: Mutex::default(),
        };
        if lacks.is_some() {
            additions.start();
        }
        Ok(additions)
    }

    pub(crate) fn is_complete(&self) -> bool {
        self.is_complete.load(Ordering::Relaxed)
    }

    /// Checks the database again if an error names one of its objects. A restore can remove them.
    pub(crate) fn check_after(&self, why: &StoreError) {
        if matches!(why, StoreError::Unavailable(why) if why.contains("umbel_")) {
            self.start();
        }
    }

    /// Starts one attempt to index the events by their key. The other additions go first.
    pub(crate) fn index_events(&self) {
        let mut task = self.indexing.lock();
        if self.is_complete() && task.as_ref().is_none_or(JoinHandle::is_finished) {
            let database = self.database.clone();
            *task = Some(tokio::spawn(async move {
                select(pin!(database.pool().close_event()), pin!(index_events(&database))).await;
            }));
        }
    }

    fn start(&self) {
        let mut task = self.task.lock();
        if task.as_ref().is_none_or(JoinHandle::is_finished) {
            let (database, is_complete) = (self.database.clone(), self.is_complete.clone());
            *task = Some(tokio::spawn(async move {
                select(
                    pin!(database.pool().close_event()),
                    pin!(complete(&database, &is_complete)),
                )
                .await;
            }));
        }
    }
}

impl Drop for Additions {
    fn drop(&mut self) {
        for task in [self.task.get_mut(), self.indexing.get_mut()].into_iter().flatten() {
            task.abort();
        }
    }
}

/// Returns when the database has all additions.
async fn complete(database: &Database, is_complete: &AtomicBool) {
    let mut failures = 0;
    let mut next_attempt = Instant::now();
    let mut has_warned = false;
    while let Some(checked) = missing(database).await.transpose() {
        // The calls of the store report an outage.
        if let Ok(lacks) = checked {
            is_complete.store(false, Ordering::Relaxed);
            if !std::mem::replace(&mut has_warned, true) {
                tracing::warn!(
                    "the tables of durable actors need an upgrade, so pauses, rates and strict order do not work \
                     yet; keep this process running, and end old transactions if the upgrade takes long"
                );
            }
            if Instant::now() >= next_attempt
                && let Err(why) = add(database, lacks).await
            {
                tracing::warn!("cannot upgrade the tables of durable actors: {why}");
                failures += 1;
                next_attempt = Instant::now() + PAUSES.ceiling(failures);
            }
        }
        sleep(CHECK_EVERY).await;
    }
    if !is_complete.swap(true, Ordering::Relaxed) {
        tracing::info!("the tables of durable actors are upgraded");
    }
}

async fn index_events(database: &Database) {
    if database.kind() == DatabaseKind::Postgres {
        // The concurrent build follows if the table is large or in use.
        drop(indexes::build_at_once(database, EVENTS).await);
    }
    match indexes::build(database, EVENTS).await {
        Ok(()) => sleep(CHECK_EVERY).await,
        Err(why) => {
            tracing::warn!(
                "cannot index the events by their key, so feeds read their history slowly: {why}"
            );
            sleep(INDEX_AGAIN).await;
        }
    }
}

/// Tries to add a part. An error says what the operator can do.
async fn add(database: &Database, lacks: Missing) -> Result<(), String> {
    match lacks {
        Missing::Migration => database.migrate(MODULE, MIGRATIONS).await.map(drop).map_err(|why| {
            format!("{why}; open the store once as the owner of its tables, with write access")
        }),
        Missing::Rights(names) => Err(format!("grant this role the use of {}", names.join(", "))),
        Missing::Indexes => indexes::build(database, MAIL).await,
    }
}

async fn missing(database: &Database) -> Result<Option<Missing>, OperationError> {
    let kind = database.kind();
    let lacks = database.run(async move |connection| {
        if connection.fetch_all(MIGRATED).await?.is_empty() {
            return Ok(Some(Missing::Migration));
        }
        if kind == DatabaseKind::Postgres {
            let rows = connection.fetch_all(DENIED).await?;
            if !rows.is_empty() {
                let names = rows.iter().map(|row| row.try_get(0)).collect::<Result<_, _>>()?;
                return Ok(Some(Missing::Rights(names)));
            }
        }
        Ok((!indexes::statements(connection, kind, MAIL, "").await?.is_empty())
            .then_some(Missing::Indexes))
    });
    lacks.await
}
