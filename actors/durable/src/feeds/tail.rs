//! The task that takes the hints and makes the reads for all readers of one actor on a node.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::mem::take;
use std::sync::Arc;

use futures_util::future::{BoxFuture, Shared};
use futures_util::{FutureExt, StreamExt};
use parking_lot::Mutex;
use tokio::sync::{Notify, OwnedSemaphorePermit, oneshot, watch};
use umbel_actors::__private::feeds::stopped;
use umbel_actors::live::FeedError;

use super::Subject;
use super::mark::Mark;
use super::ring::Ring;
use super::source::{Attempt, Page, Query, Source};
use crate::feeds::hints::{Hint, NewEvents, Received};
use crate::store::probe::Safeguard;

/// Maximum number of hints that wait for the end of a read.
const DEFERRED_MAX: usize = 32;

/// Each time that this many further queries wait, those without a reader are removed.
const PRUNE_INTERVAL: usize = 256;

pub(super) struct Tail {
    pub(super) kind: &'static str,
    pub(super) subject: Subject,
    pub(super) shard: u8,
    /// Wakes the readers.
    pub(super) changed: watch::Sender<()>,
    source: Arc<Source>,
    state: Mutex<State>,
    wants_read: Notify,
    wants_page: Notify,
    wants_wake: Notify,
    hurry: Notify,
}

#[derive(Default)]
struct State {
    ring: Ring,
    /// True if the store may have changed since the last read began.
    is_stale: bool,
    /// The hints that have arrived during the read, if one is in progress.
    deferred: Option<Vec<Arc<NewEvents>>>,
    /// The new readers that the current read serves, and those that came after its start.
    current: Option<Round>,
    next: Option<Round>,
    /// The queries of readers outside the ring. Equal ones share a read.
    queries: BTreeMap<Query, PageSender>,
    failure: Option<FeedError>,
}

type PageSender = watch::Sender<Option<Result<Arc<Page>, FeedError>>>;

struct Round {
    mark: oneshot::Sender<Mark>,
    anchor: Anchor,
    /// True if the events of a reader depend on the time of the read.
    is_awaited: bool,
}

/// The end of the events in the first read after the creation of a feed.
#[derive(Clone)]
pub(super) struct Anchor(Shared<oneshot::Receiver<Mark>>);

struct TaskGuard(Arc<Tail>);

impl Drop for TaskGuard {
    fn drop(&mut self) {
        self.0.fail(stopped());
    }
}

impl Anchor {
    /// Returns `None` if the tail has failed.
    pub(super) async fn mark(self) -> Option<Mark> {
        self.0.await.ok()
    }
}

impl Tail {
    pub(super) fn new(source: Arc<Source>, kind: &'static str, subject: Subject) -> Self {
        Self {
            kind,
            shard: subject.shard(),
            subject,
            changed: watch::Sender::default(),
            source,
            state: Mutex::default(),
            wants_read: Notify::new(),
            wants_page: Notify::new(),
            wants_wake: Notify::new(),
            hurry: Notify::new(),
        }
    }

    /// Returns the task. Its drop ends the readers, which may be on another runtime.
    pub(super) fn run(self: Arc<Self>) -> impl Future<Output = ()> {
        let guard = TaskGuard(self);
        async move { guard.0.serve().await }
    }

    /// The steps of a read are boxed, so that an idle tail is small.
    async fn serve(&self) {
        let why = tokio::select! {
            biased;
            () = self.source.system.stopped() => stopped(),
            why = self.listen() => why,
            never = self.wake_readers() => match never {},
            why = self.refresh() => why,
            why = self.serve_pages() => why,
        };
        self.fail(why);
    }

    /// Ends all readers.
    pub(super) fn fail(&self, why: FeedError) {
        let mut state = self.state.lock();
        *state = State { failure: state.failure.take().or(Some(why)), ..State::default() };
        drop(state);
        self.changed.send_replace(());
    }

    pub(super) fn failure(&self) -> Option<FeedError> {
        self.state.lock().failure.clone()
    }

    pub(super) fn ring<T>(&self, look: impl FnOnce(&Ring) -> T) -> Result<T, FeedError> {
        let state = self.state.lock();
        state.failure.clone().map_or_else(|| Ok(look(&state.ring)), Err)
    }

    /// Causes a read for a new reader.
    pub(super) fn anchor(&self, is_awaited: bool) -> Anchor {
        let mut state = self.state.lock();
        let mut round = state.next.take().unwrap_or_else(|| {
            let (mark, anchor) = oneshot::channel();
            Round { mark, anchor: Anchor(anchor.shared()), is_awaited: false }
        });
        round.is_awaited |= is_awaited;
        let anchor = round.anchor.clone();
        state.next = state.failure.is_none().then_some(round);
        self.wants_read.notify_one();
        anchor
    }

    /// Returns the last anchor that a call must not overtake, and makes its read urgent.
    pub(super) fn awaited_anchor(&self) -> Option<Anchor> {
        let state = self.state.lock();
        let round = state.next.iter().chain(&state.current).find(|it| it.is_awaited)?;
        self.hurry.notify_one();
        Some(round.anchor.clone())
    }

    /// Returns the result of a read that begins after this call.
    pub(super) async fn page(&self, query: Query) -> Result<Arc<Page>, FeedError> {
        let mut page = {
            let mut state = self.state.lock();
            state.failure.clone().map_or(Ok(()), Err)?;
            if state.queries.len().is_multiple_of(PRUNE_INTERVAL) {
                state.queries.retain(|_, it| !it.is_closed());
            }
            state.queries.entry(query).or_default().subscribe()
        };
        self.wants_page.notify_one();
        let page = page.wait_for(Option::is_some).await.ok().and_then(|it| it.clone());
        page.unwrap_or_else(|| Err(self.failure().unwrap_or_else(stopped)))
    }

    /// Takes a hint in another task than the tail's.
    pub(super) fn take(&self, hint: &Hint) {
        if self.apply(hint) {
            self.wants_wake.notify_one();
        }
    }

    /// Returns whether the caller has to wake the readers.
    fn apply(&self, hint: &Hint) -> bool {
        match hint {
            Hint::Events(new) if new.key == *self.subject.key() => {
                return self.take_events(&mut self.state.lock(), new);
            }
            Hint::Changed => self.invalidate(),
            Hint::Claimed(shards) if shards & (1 << self.shard) != 0 => self.doubt(),
            Hint::Passed(heads) => {
                if let Some((_, head)) = heads.iter().find(|it| it.0 == self.shard) {
                    self.passed(*head);
                }
            }
            Hint::Events(_) | Hint::Claimed(_) => {}
        }
        false
    }

    /// Notes that each event of the shard up to a number has had its hint.
    pub(super) fn passed(&self, head: u64) {
        let mut state = self.state.lock();
        if !state.is_stale && state.deferred.is_none() {
            state.ring.set_quiet(head);
        }
    }

    /// Makes up for hints that may be lost.
    pub(super) fn doubt(&self) {
        if !self.source.omits(Safeguard::RereadsEvents) {
            self.invalidate();
        }
    }

    fn invalidate(&self) {
        if let Subject::Events(_) = self.subject {
            self.state.lock().is_stale = true;
            self.wants_read.notify_one();
        } else {
            self.changed.send_replace(());
        }
    }

    /// Returns whether the ring has the events now.
    fn take_events(&self, state: &mut State, new: &Arc<NewEvents>) -> bool {
        let checks = !self.source.omits(Safeguard::ChecksHint);
        match &mut state.deferred {
            Some(deferred) if deferred.len() < DEFERRED_MAX => deferred.push(new.clone()),
            None if state.ring.hinted(self.kind, new, checks) => return true,
            _ => {
                state.is_stale = true;
                self.hurry.notify_one();
                self.wants_read.notify_one();
            }
        }
        false
    }

    async fn listen(&self) -> FeedError {
        let mut hints = match self.source.subscribe(&self.subject.topic(self.kind)) {
            Ok(hints) => hints,
            Err(why) => return why,
        };
        while let Some(received) = hints.next().await {
            match received {
                Received::Hint(hint) => {
                    if self.apply(&hint) {
                        self.changed.send_replace(());
                    }
                }
                Received::Gap => {
                    self.doubt();
                    self.state.lock().ring.set_quiet(0);
                }
                // The monitor finds the shards that have changed, by one query.
                Received::Interruption => {}
            }
        }
        stopped()
    }

    /// Wakes the readers, so that the work of a holder does not grow with their number.
    async fn wake_readers(&self) -> Infallible {
        loop {
            self.wants_wake.notified().await;
            self.changed.send_replace(());
        }
    }

    /// Keeps the ring up to date.
    async fn refresh(&self) -> FeedError {
        let mut failures = 0;
        loop {
            while !self.state.lock().needs_read() {
                self.wants_read.notified().await;
            }
            let permit = self.source.permit(&self.hurry).await;
            let end = self.state.lock().begin_read();
            let result = self.read(Query::Newest(end), permit, &mut failures).await;
            let mut state = self.state.lock();
            match result {
                Some(Ok(page)) => {
                    let mark = state.ring.read(page);
                    if let Some(round) = state.current.take() {
                        let _ = round.mark.send(mark);
                    }
                }
                Some(Err(FeedError::Expired | FeedError::Restored)) => {
                    state.ring.clear();
                    state.is_stale = true;
                }
                Some(Err(why)) => return why,
                None => state.is_stale = true,
            }
            for new in take(&mut state.deferred).into_iter().flatten() {
                self.take_events(&mut state, &new);
            }
            let now = state.ring.end();
            drop(state);
            if now.last != end.last || (now == Mark::OLDEST) != (end == Mark::OLDEST) {
                self.changed.send_replace(());
            }
        }
    }

    /// Serves the queries in descending order, round after round. So a reader that advances gets one page in each.
    async fn serve_pages(&self) -> FeedError {
        let (mut last, mut failures) = (Query::Next(Mark::OLDEST), 0);
        let never = Notify::new();
        loop {
            while self.state.lock().queries.is_empty() {
                self.wants_page.notified().await;
            }
            let mut permit = self.source.permit(&never).await;
            let Some((query, readers)) = self.state.lock().take_query(last) else { continue };
            last = query;
            while !readers.is_closed() {
                if let Some(page) = self.read(query, permit, &mut failures).await {
                    readers.send_replace(Some(page.map(Arc::new)));
                    break;
                }
                permit = self.source.permit(&never).await;
            }
        }
    }

    fn read<'a>(
        &'a self,
        query: Query,
        permit: OwnedSemaphorePermit,
        failures: &'a mut u32,
    ) -> BoxFuture<'a, Option<Result<Page, FeedError>>> {
        Box::pin(async move {
            let (kind, key) = (self.kind, self.subject.key().clone());
            let result =
                self.source.read(Attempt { kind, key, query, failures: *failures, permit }).await;
            *failures = if result.is_some() { 0 } else { failures.saturating_add(1) };
            result
        })
    }
}

impl State {
    fn needs_read(&self) -> bool {
        self.failure.is_none() && (self.is_stale || self.next.is_some())
    }

    fn begin_read(&mut self) -> Mark {
        (self.is_stale, self.deferred) = (false, Some(Vec::new()));
        if self.current.is_none() {
            self.current = self.next.take();
        }
        self.ring.end()
    }

    fn take_query(&mut self, below: Query) -> Option<(Query, PageSender)> {
        let query = *self.queries.range(..below).next_back().or(self.queries.last_key_value())?.0;
        self.queries.remove_entry(&query)
    }
}
