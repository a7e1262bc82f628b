//! The newest answer of a watch, between its task and its readers.

use std::any::Any;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::live::FeedError;
use crate::message::ask::reply::Repeatable;
use crate::runtime::clock::after;

/// Time for which equal answers wake no reader. After it, the readers must show that they still wait.
const DEMAND_LASTS: Duration = Duration::from_secs(1);

/// The newest answer of a watch.
#[derive(Default)]
pub(super) struct Latest {
    state: Mutex<State>,
    published: Notify,
    wanted: Notify,
}

#[derive(Default)]
struct State {
    answer: Option<Arc<dyn AnyAnswer>>,
    /// The number of evaluations that have begun.
    begun: u64,
    /// The number of the last one that has succeeded.
    round: u64,
    /// The signal of that one. Readers see it fire before the task does.
    signal: Option<Arc<dyn Repeatable>>,
    is_stale: bool,
    /// Set while a reader waits.
    wanted_until: Option<Instant>,
    /// True if a waiting reader has not seen `answer`, and so needs an equal one, too.
    has_reader_behind: bool,
    /// True if a reader waits for its first answer.
    has_new_reader: bool,
    error: Option<FeedError>,
}

/// The last answer that one reader has seen.
#[derive(Default)]
pub(super) struct Cursor(Option<Arc<dyn AnyAnswer>>);

/// An answer of any type, in a mutex that makes it `Sync`.
pub(super) trait AnyAnswer: Any + Send + Sync {
    /// Compares the answer with a later one. That order of the locks prevents a deadlock.
    fn equals(&self, later: &dyn AnyAnswer) -> bool;
}

impl Latest {
    /// Waits for an answer that differs from the reader's last one, and was not outdated before this call.
    pub(super) async fn next(&self, cursor: &mut Cursor) -> Result<Arc<dyn AnyAnswer>, FeedError> {
        // An evaluation that has begun may have run before a call that the reader has made.
        let since = self.state.lock().begun;
        loop {
            let published = self.published.notified();
            match self.take_or_want(cursor, since)? {
                Some(answer) => {
                    if cursor.0.replace(answer.clone()).is_none_or(|last| !last.equals(&*answer)) {
                        return Ok(answer);
                    }
                }
                None => published.await,
            }
        }
    }

    fn take_or_want(
        &self,
        cursor: &Cursor,
        since: u64,
    ) -> Result<Option<Arc<dyn AnyAnswer>>, FeedError> {
        let state = &mut *self.state.lock();
        let is_seen = |answer| cursor.0.as_ref().is_some_and(|seen| Arc::ptr_eq(seen, answer));
        if let Some(answer) = state.answer.as_ref().filter(|it| !is_seen(*it)) {
            let is_stale =
                state.is_stale || state.signal.as_ref().is_some_and(|it| it.is_settled());
            if !is_stale || state.round > since {
                return Ok(Some(answer.clone()));
            }
            state.has_reader_behind = true;
        }
        if let Some(why) = &state.error {
            return Err(why.clone());
        }
        if state.wanted_until.is_none() {
            state.wanted_until = Some(after(DEMAND_LASTS));
            self.wanted.notify_one();
        }
        if cursor.0.is_none() && !state.has_new_reader {
            state.has_new_reader = true;
            self.wanted.notify_one();
        }
        Ok(None)
    }

    /// Marks the answer as outdated, and waits until a reader needs another.
    pub(super) async fn until_wanted(&self) {
        self.state.lock().is_stale = true;
        while self.state.lock().wanted_until.is_none() {
            self.wanted.notified().await;
        }
    }

    /// Waits until a reader needs its first answer.
    pub(super) async fn until_new_reader(&self) {
        while !self.state.lock().has_new_reader {
            self.wanted.notified().await;
        }
    }

    /// Counts an evaluation that is about to be sent.
    pub(super) fn begin(&self) {
        self.state.lock().begun += 1;
    }

    /// Sets the answer of an evaluation.
    pub(super) fn publish(&self, answer: Arc<dyn AnyAnswer>, signal: Option<Arc<dyn Repeatable>>) {
        // The user's `PartialEq` and `Drop` run outside the lock.
        let last = self.state.lock().answer.clone();
        let is_new = last.as_ref().is_none_or(|last| !last.equals(&*answer));
        let mut state = self.state.lock();
        state.round = state.begun;
        state.signal = signal;
        state.is_stale = false;
        if is_new {
            state.answer = Some(answer);
        }
        if is_new || state.has_reader_behind || state.wanted_until <= Some(Instant::now()) {
            state.wanted_until = None;
            state.has_reader_behind = false;
            state.has_new_reader = false;
            drop(state);
            self.published.notify_waiters();
        }
    }

    pub(super) fn end(&self, why: FeedError) {
        self.state.lock().error = Some(why);
        self.published.notify_waiters();
    }
}

impl<T: PartialEq + Send + 'static> AnyAnswer for Mutex<T> {
    fn equals(&self, later: &dyn AnyAnswer) -> bool {
        <dyn Any>::downcast_ref::<Self>(later).is_some_and(|later| *self.lock() == *later.lock())
    }
}

impl dyn AnyAnswer {
    pub(super) fn typed<T: Clone + 'static>(&self) -> T {
        let answer = <dyn Any>::downcast_ref::<Mutex<T>>(self);
        answer.expect("the readers of a watch have the same method").lock().clone()
    }
}
