//! The reads of all feeds of a node, of which only a few run at a time.

use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::{BoxStream, pending};
use tokio::runtime::Handle;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};
use tokio::time::{sleep, timeout};
use umbel_actors::__private::feeds::stopped;
use umbel_actors::__private::task;
use umbel_actors::live::FeedError;
use umbel_actors::{Backoff, System};

use super::mark::{Absence, Entry, Mark, NUMBER_MAX};
use crate::feeds::hints::{HintTopics, Received};
use crate::store::probe::Safeguard;
use crate::store::{KeyEvents, KeyRead, Store, StoreError, shard_of};

/// The bounds of a page and of a ring. A page can always have two events, and a ring one.
pub(super) const EVENTS_MAX: usize = 128;
pub(super) const BYTES_MAX: usize = 64 << 10;

/// The number of reads at a time, beside one for which a call or a new event waits.
const READS_MAX: usize = 2;

const READ_TIMEOUT: Duration = Duration::from_secs(30);

const PAUSES: Backoff = Backoff::exponential(Duration::from_millis(100), Duration::from_secs(1));

/// The store and the hints of a node.
pub(crate) struct Source {
    pub(super) system: System,
    pub(super) store: Arc<dyn Store>,
    pub(super) topics: Option<Arc<dyn HintTopics>>,
    pub(super) runtime: Handle,
    usual: Arc<Semaphore>,
    urgent: Arc<Semaphore>,
}

/// A choice among the events of an actor.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Query {
    /// The oldest ones after a mark.
    Next(Mark),
    /// The newest ones after a mark. If more are left, the mark is not checked.
    Newest(Mark),
    /// The newest ones up to a number.
    Back { last: u64, limit: usize },
}

/// The result of a query.
#[derive(Debug)]
pub(super) struct Page {
    pub(super) entries: Vec<Entry>,
    pub(super) has_more: bool,
    /// The mark of the query, after its check.
    pub(super) mark: Mark,
    /// The number of the shard's last event, and the number up to which it has none left.
    pub(super) head: u64,
    pub(super) floor: u64,
}

/// The parts of one try of a query.
pub(super) struct Attempt {
    pub(super) kind: &'static str,
    pub(super) key: Arc<str>,
    pub(super) query: Query,
    pub(super) failures: u32,
    pub(super) permit: OwnedSemaphorePermit,
}

impl Source {
    pub(crate) fn new(
        system: System,
        store: Arc<dyn Store>,
        topics: Option<Arc<dyn HintTopics>>,
    ) -> Self {
        let (usual, urgent) = (Semaphore::new(READS_MAX).into(), Semaphore::new(1).into());
        Self { system, store, topics, runtime: Handle::current(), usual, urgent }
    }

    pub(super) fn subscribe(&self, topic: &str) -> Result<BoxStream<'static, Received>, FeedError> {
        let Some(topics) = &self.topics else { return Ok(pending().boxed()) };
        topics.subscribe(topic).map_err(FeedError::Interrupted)
    }

    /// Waits for the right to read. After a notification, it also waits in the queue of urgent reads.
    pub(super) fn permit<'a>(&'a self, hurry: &'a Notify) -> BoxFuture<'a, OwnedSemaphorePermit> {
        Box::pin(async move {
            let urgent = async {
                hurry.notified().await;
                self.urgent.clone().acquire_owned().await
            };
            let permit = tokio::select! {
                biased;
                permit = urgent => permit,
                permit = self.usual.clone().acquire_owned() => permit,
            };
            permit.expect("the semaphores are never closed")
        })
    }

    /// Makes one try. Returns `None` after a pause if the store is unavailable.
    ///
    /// The try keeps its permit until its end, also if the readers leave, because the database still works on it.
    pub(super) async fn read(&self, attempt: Attempt) -> Option<Result<Page, FeedError>> {
        let store = self.store.clone();
        let read = async move {
            let Attempt { kind, key, query, failures, permit: _permit } = attempt;
            match counted(kind, page(&*store, kind, key, query)).await {
                Ok(page) => Some(page),
                Err(why @ (StoreError::Malformed(_) | StoreError::Rejected(_))) => {
                    Some(Err(FeedError::Failed(why.to_string())))
                }
                Err(why) => {
                    tracing::debug!(target: "umbel", kind, %why, "a feed waits for the database");
                    drop(store);
                    sleep(PAUSES.ceiling(failures.saturating_add(1))).await;
                    None
                }
            }
        };
        let system = self.system.clone();
        let task = task::spawn_on(
            &self.runtime,
            Box::pin(async move {
                tokio::select! {
                    biased;
                    () = system.stopped() => Some(Err(stopped())),
                    page = read => page,
                }
            }),
        );
        task.await.unwrap_or_else(|why| Some(Err(FeedError::Interrupted(why.to_string()))))
    }

    pub(super) fn omits(&self, safeguard: Safeguard) -> bool {
        cfg!(feature = "mutants") && self.store.probe().is_some_and(|it| it.omits(safeguard))
    }
}

/// Counts a read, and limits its time.
pub(super) async fn counted<T>(
    kind: &'static str,
    read: impl Future<Output = Result<T, StoreError>>,
) -> Result<T, StoreError> {
    metrics::counter!("umbel_durable_feed_reads_total", "kind" => kind).increment(1);
    let late = |_| Err(StoreError::Unknown(format!("no answer within {READ_TIMEOUT:?}")));
    timeout(READ_TIMEOUT, read).await.unwrap_or_else(late)
}

/// Reads a page together with the event of its mark, which proves that the page follows it.
pub(super) async fn page(
    store: &dyn Store,
    kind: &'static str,
    key: Arc<str>,
    query: Query,
) -> Result<Result<Page, FeedError>, StoreError> {
    let (mark, last, limit) = match query {
        Query::Next(mark) | Query::Newest(mark) => (mark, NUMBER_MAX, EVENTS_MAX),
        Query::Back { last, limit } => (Mark::OLDEST, last, limit),
    };
    let (shard, number) = (shard_of(&key), mark.number());
    let newest = !matches!(query, Query::Next(_));
    let read =
        KeyRead { kind, key, first: number.max(1), last, newest, limit, bytes_max: BYTES_MAX };
    let KeyEvents { head, floor, events, has_more, .. } = store.key_events(&read).await?;
    let entries = events.into_iter().map(|row| Entry::new(kind, row)).collect();
    let mut page = Page { entries, has_more, mark, head, floor };
    if page.entries.first().is_some_and(|it| it.id.number == number) {
        page.has_more &= !newest;
        let is_same = Some(page.entries.remove(0).id) == mark.last;
        return Ok(if is_same { Ok(page) } else { Err(FeedError::Restored) });
    }
    if newest && has_more {
        return Ok(Ok(page));
    }
    let mut absence = Absence { head, floor, is_purged: false, purged_later: 0 };
    if number > 0 && !mark.is_expired {
        absence.is_purged = store.purged(kind, &[(shard, number - 1, number)]).await? > 0;
    }
    if mark.through < floor {
        absence.purged_later = store.purged(kind, &[(shard, mark.through, floor)]).await?;
    }
    Ok(mark.check(&absence).map(|mark| Page { mark, ..page }))
}
