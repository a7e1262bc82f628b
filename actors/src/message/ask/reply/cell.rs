use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use serde::de::DeserializeOwned;
use tokio::time::Instant;

use super::Claim;
use super::sync::{AtomicBool, Mutex, MutexGuard};
use crate::codec::{self, Limits};
use crate::error::AskError;
use crate::mailbox::envelope::{PendingAsk, Taker};
use crate::runtime::clock::after;
use crate::wire::{Pending, Unanswered};

/// The shared state of a caller that waits and the reply that answers it.
pub(crate) struct ReplyCell<T> {
    /// Set under the lock when the outcome can no longer change.
    settled: AtomicBool,
    abandoned: AtomicBool,
    /// Set when the reply was sent over a link.
    spent: AtomicBool,
    state: Mutex<State<T>>,
    until: Instant,
    within: Duration,
    pub(super) claim: Claim,
}

struct State<T> {
    outcome: Option<Result<T, Box<AskError>>>,
    waker: Option<Waker>,
    /// Cancels the request on the node to which it was sent, which frees its slot on the link.
    cancel: Option<Box<dyn FnOnce() + Send>>,
}

impl<T> State<T> {
    #[inline]
    fn wake_later(&mut self, cx: &Context<'_>) {
        match &mut self.waker {
            Some(waker) => waker.clone_from(cx.waker()),
            none => *none = Some(cx.waker().clone()),
        }
    }
}

impl<T> ReplyCell<T> {
    /// Creates a cell for the task of `cx`. Reading the clock for the deadline takes 5 % of an ask.
    #[inline]
    pub(crate) fn new(within: Duration, cx: &Context<'_>) -> Arc<Self> {
        Self::with_deadline(after(within), within, cx)
    }

    /// Creates a cell whose deadline has no upper bound.
    #[inline]
    pub(crate) fn with_deadline(until: Instant, within: Duration, cx: &Context<'_>) -> Arc<Self> {
        let waker = Some(cx.waker().clone());
        Arc::new(Self {
            within,
            claim: Claim::default(),
            until,
            settled: AtomicBool::new(false),
            abandoned: AtomicBool::new(false),
            spent: AtomicBool::new(false),
            state: Mutex::new(State { outcome: None, waker, cancel: None }),
        })
    }

    /// Returns the timeout of the ask.
    pub(crate) fn within(&self) -> Duration {
        self.within
    }

    /// Returns the time at which the caller stops waiting.
    pub(crate) fn until(&self) -> Instant {
        self.until
    }

    /// Returns whether the caller is known to have stopped waiting.
    pub(super) fn is_abandoned(&self) -> bool {
        self.abandoned.load(Ordering::Acquire)
    }

    /// Returns the flag that is set when the reply is sent over a link.
    pub(super) fn spent(&self) -> &AtomicBool {
        &self.spent
    }

    /// Returns whether there is an outcome or the caller no longer waits.
    pub(crate) fn is_settled(&self) -> bool {
        self.settled.load(Ordering::Acquire)
    }

    /// Takes the outcome, or registers the task of `cx`. The error stays boxed, so that a small
    /// answer is returned in registers.
    #[inline]
    pub(crate) fn poll(&self, cx: &Context<'_>) -> Poll<Result<T, Box<AskError>>> {
        let mut state = self.state.lock();
        if let Some(outcome) = state.outcome.take() {
            return Poll::Ready(outcome);
        }
        state.wake_later(cx);
        Poll::Pending
    }

    /// Returns the error of the outcome without taking it, or registers the task of `cx`.
    pub(super) fn poll_error(&self, cx: &Context<'_>) -> Poll<Option<AskError>> {
        let mut state = self.state.lock();
        if let Some(outcome) = &state.outcome {
            return Poll::Ready(outcome.as_ref().err().map(|why| AskError::clone(why)));
        }
        state.wake_later(cx);
        Poll::Pending
    }

    /// Forgets an error, so that the cell takes another outcome. Returns `false` if it has no error.
    pub(super) fn reopen(&self) -> bool {
        let mut state = self.state.lock();
        let had_error = state.outcome.take_if(|outcome| outcome.is_err()).is_some();
        if had_error {
            self.settled.store(false, Ordering::Release);
        }
        had_error
    }

    /// Records that the caller stopped waiting.
    pub(crate) fn abandon(&self) {
        self.abandoned.store(true, Ordering::Release);
        let mut state = self.state.lock();
        let was_open = !self.is_settled();
        let cancel = if was_open { state.cancel.take() } else { None };
        self.settled.store(true, Ordering::Release);
        // The value is the user's, and the waker may own a task of the user: drop both without
        // holding the lock.
        let leftovers = (state.outcome.take(), state.waker.take());
        drop(state);
        drop(leftovers);
        if let Some(cancel) = cancel {
            cancel();
        }
    }

    /// Sets the answer, unless there is an outcome or the reply was sent over a link.
    ///
    /// The lock is taken before any flag is read. Otherwise the caller's core would first share the
    /// cache line, and then have to give it up.
    #[inline]
    pub(super) fn send(&self, answer: T) {
        let state = self.state.lock();
        if !self.spent.load(Ordering::Acquire) {
            self.settle(state, || Ok(answer), false);
        }
    }

    /// Sets the outcome, unless there is one.
    #[inline]
    pub(super) fn resolve(&self, outcome: impl FnOnce() -> Result<T, AskError>) {
        self.settle(self.state.lock(), outcome, false);
    }

    /// Sets the outcome, unless there is one. Returns the function that cancels the request, which
    /// is no longer needed.
    ///
    /// `outcome` creates the value in place, under the lock. Passing the value itself would move
    /// it, which takes about 5 ns each time. The function is our own code.
    #[inline]
    fn settle(
        &self,
        mut state: MutexGuard<'_, State<T>>,
        outcome: impl FnOnce() -> Result<T, AskError>,
        gives_up: bool,
    ) -> Option<Box<dyn FnOnce() + Send>> {
        if self.is_settled() {
            // The closure may hold a value of the user: drop it without holding the lock.
            drop(state);
            drop(outcome);
            return None;
        }
        if gives_up {
            // Set under the lock: a reply that is dropped because of this flag must not overwrite
            // this outcome.
            self.abandoned.store(true, Ordering::Release);
        }
        self.settled.store(true, Ordering::Release);
        state.outcome = Some(outcome().map_err(Box::new));
        let (waker, cancel) = (state.waker.take(), state.cancel.take());
        drop(state);
        if let Some(waker) = waker {
            waker.wake();
        }
        cancel
    }

    /// Ends the wait with an error that does not come from the actor.
    fn give_up(&self, why: AskError) {
        if self.is_settled() {
            return;
        }
        if let Some(cancel) = self.settle(self.state.lock(), || Err(why), true) {
            cancel();
        }
    }
}

impl<T: Send> PendingAsk for ReplyCell<T> {
    fn is_settled(&self) -> bool {
        self.is_settled()
    }

    fn deadline(&self) -> Instant {
        self.until
    }

    fn take(&self, taker: Taker) -> bool {
        !self.is_abandoned() && self.claim.take(taker)
    }

    fn expire(&self) {
        self.give_up(AskError::TimedOut(self.within));
    }

    fn close(&self) {
        if self.claim.refuse() {
            self.give_up(AskError::Closed);
        }
    }
}

impl<T: DeserializeOwned + Send + 'static> Pending for ReplyCell<T> {
    fn answer(&self, bytes: &[u8], limits: Limits) {
        let outcome = codec::decode_message(bytes, limits);
        self.resolve(|| outcome.map_err(|why| AskError::Undecodable(why.to_string())));
    }

    fn fail(&self, why: Unanswered) {
        let why = if self.claim.taker().is_some() { why.passed_on() } else { why };
        self.resolve(|| Err(AskError::unanswered(why, self.within)));
    }

    fn on_cancel(&self, cancel: Box<dyn FnOnce() + Send>) {
        let mut state = self.state.lock();
        if !self.is_settled() {
            state.cancel = Some(cancel);
            return;
        }
        drop(state);
        if self.is_abandoned() {
            cancel();
        }
    }

    fn until(&self) -> Option<Instant> {
        Some(self.until)
    }
}
