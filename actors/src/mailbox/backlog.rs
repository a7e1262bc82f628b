//! The queue of an actor's unread messages.

use std::collections::VecDeque;
use std::mem;
use std::sync::atomic::Ordering;
use std::task::Waker;

use super::sync::{AtomicBool, Mutex, MutexGuard};

/// Maximum size of each of the two buffers that an idle actor keeps. Without them, the senders of
/// each batch would grow a new buffer several times while they hold the lock.
const IDLE_BUFFER_BYTES_MAX: usize = 8 * 1024;

/// The messages that wait for an actor.
///
/// The actor takes all of them at once, as a *batch*, by swapping two buffers. If there is none, it
/// is *idle*, and the next sender wakes it. Umbel's own loop leaves a waker for that. An actor of
/// ractor's trait wakes only for a message in ractor's mailbox, so the sender puts its message
/// there: that is the *head*.
pub(crate) struct Backlog<T> {
    state: Mutex<State<T>>,
    has_urgent: AtomicBool,
}

/// The order keeps the fields that a single message changes next to the lock.
#[repr(C)]
struct State<T> {
    is_idle: bool,
    is_closed: bool,
    waker: Option<Waker>,
    /// The message before those in `waiting`. An actor that gets one at a time needs no buffer.
    first: Option<T>,
    waiting: VecDeque<T>,
    /// The messages that go before all others, also those of the batch.
    urgent: VecDeque<T>,
}

/// The result of [`Backlog::refill`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Refill {
    /// The batch has messages, or there is an urgent one.
    Filled,
    /// There is no message, and the next sender wakes the actor.
    Idle,
    /// There is no message, and only a late one can follow.
    Closed,
}

impl<T> Backlog<T> {
    pub(crate) fn new() -> Self {
        let (waiting, urgent) = Default::default();
        let state =
            State { is_idle: true, is_closed: false, waker: None, first: None, waiting, urgent };
        Self { state: Mutex::new(state), has_urgent: AtomicBool::new(false) }
    }

    /// Adds a message, and wakes the actor. Returns the message if the backlog is closed.
    #[cfg_attr(not(debug_assertions), inline(always))]
    pub(crate) fn push(&self, message: T) -> Result<(), T> {
        let mut state = self.state.lock();
        if state.is_closed {
            return Err(message);
        }
        if state.first.is_none() && state.waiting.is_empty() {
            state.first = Some(message);
        } else {
            state.waiting.push_back(message);
        }
        wake(state);
        Ok(())
    }

    /// Adds a message although the backlog may be closed, and wakes the actor if it is not.
    pub(crate) fn push_late(&self, message: T) {
        let mut state = self.state.lock();
        state.waiting.push_back(message);
        wake(state);
    }

    /// Moves all messages out of `batch`, and wakes the actor. They stay if the backlog is closed.
    pub(crate) fn push_all(&self, batch: &mut VecDeque<T>) {
        let mut state = self.state.lock();
        if !state.is_closed {
            state.waiting.append(batch);
            wake(state);
        }
    }

    /// Adds an urgent message, and wakes the actor. Returns the message if the backlog is closed, or
    /// if `max` urgent messages are waiting.
    pub(crate) fn push_urgent(&self, message: T, max: usize) -> Result<(), T> {
        let mut state = self.state.lock();
        if state.is_closed || state.urgent.len() >= max {
            return Err(message);
        }
        state.urgent.push_back(message);
        self.has_urgent.store(true, Ordering::Release);
        wake(state);
        Ok(())
    }

    /// Adds a message behind the head. If the actor is idle, returns it as the new head. Returns it
    /// as an error if the backlog is closed.
    #[inline]
    pub(crate) fn push_behind_head(&self, message: T) -> Result<Option<T>, T> {
        let mut state = self.state.lock();
        if state.is_closed {
            return Err(message);
        }
        if mem::take(&mut state.is_idle) {
            return Ok(Some(message));
        }
        state.waiting.push_back(message);
        Ok(None)
    }

    /// Moves all messages out of `batch`, behind the head. If the actor is idle, takes only the
    /// first one, and returns it as the new head. They stay if the backlog is closed.
    pub(crate) fn push_all_behind_head(&self, batch: &mut VecDeque<T>) -> Option<T> {
        let mut state = self.state.lock();
        if state.is_closed || batch.is_empty() {
            return None;
        }
        if mem::take(&mut state.is_idle) {
            return batch.pop_front();
        }
        state.waiting.append(batch);
        None
    }

    /// Takes the next urgent message.
    #[inline]
    pub(crate) fn pop_urgent(&self) -> Option<T> {
        if !self.has_urgent.load(Ordering::Acquire) {
            return None;
        }
        let mut state = self.state.lock();
        let message = state.urgent.pop_front();
        self.has_urgent.store(!state.urgent.is_empty(), Ordering::Release);
        message
    }

    /// Moves the waiting messages into an empty `batch`. If there are none, the actor becomes idle,
    /// and the next sender wakes `waker`.
    #[inline]
    pub(crate) fn refill(&self, batch: &mut VecDeque<T>, waker: Option<&Waker>) -> Refill {
        match self.pop_and_refill(batch, waker) {
            Ok(first) => {
                batch.push_front(first);
                Refill::Filled
            }
            Err(refill) => refill,
        }
    }

    /// Works as [`Self::refill`] does, but returns `first` if it is next. The messages behind it go into `batch`.
    #[inline]
    pub(crate) fn pop_and_refill(
        &self,
        batch: &mut VecDeque<T>,
        waker: Option<&Waker>,
    ) -> Result<T, Refill> {
        let mut state = self.state.lock();
        if !state.urgent.is_empty() {
            return Err(Refill::Filled);
        }
        if !state.waiting.is_empty() {
            mem::swap(&mut state.waiting, batch);
            return state.first.take().ok_or(Refill::Filled);
        }
        if let Some(first) = state.first.take() {
            return Ok(first);
        }
        free_if_large(&mut state.waiting);
        free_if_large(batch);
        if state.is_closed {
            return Err(Refill::Closed);
        }
        state.is_idle = true;
        state.waker = waker.cloned();
        Err(Refill::Idle)
    }

    /// Puts messages that the actor has not handled before the waiting ones.
    pub(crate) fn give_back(&self, mut batch: VecDeque<T>) {
        if !batch.is_empty() {
            let mut state = self.state.lock();
            batch.extend(state.first.take());
            batch.append(&mut state.waiting);
            state.waiting = batch;
        }
    }

    /// Refuses further messages, and wakes the actor. The waiting messages stay.
    pub(crate) fn close(&self) {
        let mut state = self.state.lock();
        state.is_closed = true;
        wake(state);
    }

    /// Removes and returns all messages.
    pub(crate) fn take_all(&self) -> VecDeque<T> {
        let mut state = self.state.lock();
        let mut all = mem::take(&mut state.waiting);
        if let Some(first) = state.first.take() {
            all.push_front(first);
        }
        let mut urgent = mem::take(&mut state.urgent);
        while let Some(message) = urgent.pop_back() {
            all.push_front(message);
        }
        all
    }
}

#[inline]
fn free_if_large<T>(buffer: &mut VecDeque<T>) {
    if buffer.capacity() * size_of::<T>() > IDLE_BUFFER_BYTES_MAX {
        *buffer = VecDeque::new();
    }
}

/// Releases the lock, and wakes the actor if it is idle.
#[cfg_attr(not(debug_assertions), inline(always))]
fn wake<T>(mut state: MutexGuard<'_, State<T>>) {
    let waker = state.waker.take();
    drop(state);
    if let Some(waker) = waker {
        waker.wake();
    }
}

#[cfg(test)]
super::sync::unit_tests! { mod tests; }
