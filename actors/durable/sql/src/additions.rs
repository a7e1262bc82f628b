//! The upgrade of a database: the queues of single keys with their indexes, and the later steps of the schema.
//!
//! A store opens and works without these. A task then adds them, or waits until another process has done so.
//!
//! The index of events by their key slows each insert, so only a read of one key's events adds it.

mod indexes;

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;

use futures_util::future::select;
use parking_lot::Mutex;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};
use umbel_actors::__private::task;
use umbel_actors::Backoff;
use umbel_database::{Database, DatabaseKind, OperationError};
use umbel_durable::StoreError;

use self::indexes::{EVENTS, MAIL};
use crate::schema::{Missing, QUEUES, STEPS};

/// The pause between two checks while something is missing.
const CHECK_EVERY: Duration = Duration::from_secs(2);

/// The pauses after attempts that have failed.
const PAUSES: Backoff = Backoff::exponential(CHECK_EVERY, Duration::from_secs(300));

/// The pause after a failed attempt to index the events.
const INDEX_AGAIN: Duration = Duration::from_secs(60);

/// The state of the additions in a database.
pub(crate) struct Additions {
    database: Database,
    usable: Arc<Usable>,
    task: Mutex<Option<JoinHandle<()>>>,
    /// The attempt to index the events, and the pause after it.
    indexing: Mutex<Option<JoinHandle<()>>>,
}

/// The additions that the last check has found.
#[derive(Default)]
struct Usable {
    has_queues: AtomicBool,
    version: AtomicU32,
}

impl Additions {
    /// Adds the parts that take little time, and starts the task if any are left.
    pub(crate) async fn open(database: &Database) -> Result<Self, OperationError> {
        // The task repeats a step that fails here, and reports its error.
        for history in [QUEUES, STEPS] {
            if let (_, Some(Missing::Migration(_))) = history.usable(database).await? {
                drop(history.migrate(database).await);
            }
        }
        let usable = Arc::new(Usable::default());
        let mut lacks = usable.refresh(database).await?;
        if matches!(lacks, Some(Missing::Indexes)) {
            drop(indexes::build_at_once(database, MAIL).await);
            lacks = usable.refresh(database).await?;
        }
        let additions = Self {
            database: database.clone(),
            usable,
            task: Mutex::default(),
            indexing: Mutex::default(),
        };
        if lacks.is_some() {
            additions.start();
        }
        Ok(additions)
    }

    pub(crate) fn has_queues(&self) -> bool {
        self.usable.has_queues.load(Ordering::Relaxed)
    }

    pub(crate) fn version(&self) -> u32 {
        self.usable.version.load(Ordering::Relaxed)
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
        if self.has_queues() && task.as_ref().is_none_or(JoinHandle::is_finished) {
            let database = self.database.clone();
            *task = Some(task::spawn(Box::pin(async move {
                select(pin!(database.pool().close_event()), pin!(index_events(&database))).await;
            })));
        }
    }

    /// Checks the database again, and adds the missing parts in the background.
    pub(crate) fn start(&self) {
        let mut task = self.task.lock();
        if task.as_ref().is_none_or(JoinHandle::is_finished) {
            let (database, usable) = (self.database.clone(), self.usable.clone());
            *task = Some(task::spawn(Box::pin(async move {
                select(pin!(database.pool().close_event()), pin!(complete(&database, &usable)))
                    .await;
            })));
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

impl Usable {
    /// Checks the database, and returns the first part that it lacks.
    async fn refresh(&self, database: &Database) -> Result<Option<Missing>, OperationError> {
        let (version, of_steps) = STEPS.usable(database).await?;
        let (_, mut of_queues) = QUEUES.usable(database).await?;
        if of_queues.is_none() {
            let kind = database.kind();
            let left = database.run(async move |it| indexes::statements(it, kind, MAIL, "").await);
            of_queues = (!left.await?.is_empty()).then_some(Missing::Indexes);
        }
        self.version.store(version, Ordering::Relaxed);
        self.has_queues.store(of_queues.is_none(), Ordering::Relaxed);
        Ok(of_queues.or(of_steps))
    }
}

/// Returns when the database has all additions.
async fn complete(database: &Database, usable: &Usable) {
    let mut failures = 0;
    let mut next_attempt = Instant::now();
    let mut has_warned = false;
    let mut has_lacked = false;
    while let Some(checked) = usable.refresh(database).await.transpose() {
        // The calls of the store report an outage.
        if let Ok(lacks) = checked {
            has_lacked = true;
            if !usable.has_queues.load(Ordering::Relaxed)
                && !std::mem::replace(&mut has_warned, true)
            {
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
    if has_lacked {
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
        Missing::Migration(history) => history.migrate(database).await.map_err(|why| {
            format!("{why}; if this lasts, open the store once as the owner of its tables, with write access")
        }),
        Missing::Rights(names) => Err(format!("grant this role the use of {}", names.join(", "))),
        Missing::Indexes => indexes::build(database, MAIL).await,
    }
}
