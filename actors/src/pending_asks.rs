//! The asks that wait for an answer of one incarnation of an actor.

mod list;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until};

use self::list::AskList;
use crate::brief_lock::BriefLock;
use crate::envelope::PendingAsk;
use crate::gap::Gap;

/// The delay after which the expiry task of a closed actor checks whether the remaining asks are
/// answered. It doubles each time. Most asks are answered when the actor's state is dropped.
const CHECK_AFTER_CLOSE: Duration = Duration::from_millis(10);

/// The pending asks of one incarnation. They fail when their deadline passes or the incarnation
/// ends.
///
/// A tokio timer and a `Notify` for each ask would do the same, but would cost more than the rest
/// of an ask. Most asks are answered within microseconds, and each would lock the runtime's timers
/// and the list of waiters twice. Here, an ask is added to a list, and a later one replaces it
/// after it was answered. One task with one timer, the *expiry task*, serves all of them.
///
/// With 64 callers on two cores, the list takes an eighth of an ask, because its entries change
/// cores. A list for each worker saves only 4 to 6 % of an ask, and so does a queue that the actor empties.
#[derive(Debug)]
#[repr(C)]
pub(crate) struct PendingAsks {
    state: BriefLock<State>,
    gap: Gap,
    reader: Reader,
    /// Wakes the expiry task when it has to run earlier than planned.
    rescheduled: Notify,
    /// The actor's runtime, which runs the expiry task. A caller's runtime might end earlier.
    runtime: Handle,
}

/// The counters that the actor reads for each request, on a cache line that callers rarely write.
#[derive(Debug, Default)]
struct Reader {
    /// Number of requests that the actor has taken out of its mailbox. They are numbered in the
    /// order of the mailbox, so this shows for each whether it was taken. Only the actor writes it.
    taken: AtomicU64,
    /// Number of requests that had been added when a caller last stopped waiting. For requests
    /// below it, the actor has to check in the list whether the caller still waits. For later ones
    /// it always does.
    check_below: AtomicU64,
}

#[derive(Default)]
struct State {
    /// Number of requests that were put into the mailbox.
    added: u64,
    asks: AskList,
    /// The time at which the expiry task runs next, or `None` if there is no such task.
    next: Option<Instant>,
    closed: bool,
}

impl std::fmt::Debug for State {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("State").field("asks", &self.asks.len()).finish_non_exhaustive()
    }
}

impl PendingAsks {
    /// Creates the list for an actor that runs on `runtime`.
    pub(crate) fn new(runtime: Handle) -> Arc<Self> {
        Arc::new(Self {
            state: BriefLock::default(),
            gap: Gap::uninit(),
            reader: Reader::default(),
            rescheduled: Notify::new(),
            runtime,
        })
    }

    /// Puts a request into the mailbox by calling `send`, and adds its ask to the list if that
    /// succeeds.
    ///
    /// `send` is called under the lock, so that the asks are numbered in the order of the mailbox.
    /// No code of the user runs there: `send` only pushes, and a settled ask holds no value of the
    /// user.
    pub(crate) fn add<A: PendingAsk + 'static, E>(
        self: &Arc<Self>,
        ask: &Arc<A>,
        send: impl FnOnce() -> Result<(), E>,
    ) -> Result<(), E> {
        // Declared before the guard of the lock, so that it is dropped after the lock is released.
        let _settled;
        // Prepared outside the lock, for which concurrent callers wait.
        let (listed, until) = (ask.clone(), ask.deadline());
        let mut state = self.state.lock();
        send()?;
        let number = state.added;
        state.added += 1;
        if ask.is_settled() {
            return Ok(());
        }
        if state.closed && number >= self.reader.taken.load(Ordering::Acquire) {
            drop(state);
            ask.close();
            return Ok(());
        }
        _settled = state.asks.insert(number, listed);
        match state.next {
            Some(next) if next <= until => {}
            Some(_) => {
                state.next = Some(until);
                self.rescheduled.notify_one();
            }
            None => {
                state.next = Some(until);
                self.runtime.spawn(self.clone().run_expiry(until));
            }
        }
        Ok(())
    }

    /// Records that the actor took the next request out of its mailbox. Returns whether the caller
    /// still waits for the answer. Only the actor may call this.
    #[inline]
    pub(crate) fn take(&self) -> bool {
        let number = self.reader.taken.load(Ordering::Relaxed);
        let is_waited_for =
            number >= self.reader.check_below.load(Ordering::Acquire) || self.is_waited_for(number);
        self.reader.taken.store(number + 1, Ordering::Release);
        is_waited_for
    }

    #[cold]
    fn is_waited_for(&self, number: u64) -> bool {
        // A request that is settled, or no longer listed, before the actor took it was abandoned.
        self.state.lock().asks.contains(number)
    }

    /// Records that a caller stopped waiting.
    #[cold]
    pub(crate) fn mark_abandoned(&self) {
        let added = self.state.lock().added;
        self.reader.check_below.fetch_max(added, Ordering::Release);
    }

    /// Fails all asks whose request the actor has not taken. The others stay in the list until they
    /// are answered or expire, because their replies may have been passed on.
    pub(crate) fn close(&self) {
        let unread = {
            let mut state = self.state.lock();
            state.closed = true;
            state.asks.take_from(self.reader.taken.load(Ordering::Acquire))
        };
        for ask in unread {
            ask.close();
        }
        // A draining actor still takes the remaining requests. Their callers have got an error, so
        // it must not handle them.
        self.mark_abandoned();
        self.rescheduled.notify_one();
    }

    /// Runs the expiry task. It ends when the list is empty.
    async fn run_expiry(self: Arc<Self>, first: Instant) {
        let (mut next, mut pause) = (Some(first), CHECK_AFTER_CLOSE);
        while let Some(then) = next {
            tokio::select! {
                biased;
                () = self.rescheduled.notified() => {
                    pause = CHECK_AFTER_CLOSE;
                    let mut state = self.state.lock();
                    if state.asks.is_empty() {
                        state.next = None;
                    }
                    next = state.next;
                }
                () = sleep_until(then) => next = self.expire_due(Instant::now()),
            }
            if self.state.lock().closed {
                // Without these checks, the task would run until the last deadline.
                next = next.map(|next| next.min(Instant::now() + pause));
                pause = pause.saturating_mul(2);
            }
        }
    }

    fn expire_due(&self, now: Instant) -> Option<Instant> {
        let (expired, next) = {
            let mut state = self.state.lock();
            let expired = state.asks.take_expired(now);
            state.next = state.asks.next_deadline();
            (expired, state.next)
        };
        if !expired.is_empty() {
            for ask in expired {
                ask.expire();
            }
            self.mark_abandoned();
        }
        next
    }
}

#[cfg(test)]
mod tests;
