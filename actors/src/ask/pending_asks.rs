//! The asks that wait for an answer of one incarnation of an actor.

mod list;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::runtime::{Handle, worker_index};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until};
use umbel_supervision::Backoff;

use self::list::AskList;
use crate::brief_lock::BriefLock;
use crate::gap::Gap;
use crate::mailbox::envelope::PendingAsk;

/// The delay after which the expiry task of a closed actor checks whether the remaining asks are
/// answered. It doubles each time. Most asks are answered when the actor's state is dropped.
const CHECK_AFTER_CLOSE: Backoff = Backoff::exponential(Duration::from_millis(10), Duration::MAX);

/// Number of lists. Workers of the runtime share one if there are more of them.
const STRIPES: usize = 4;

/// The pending asks of one incarnation. They fail when their deadline passes or the incarnation
/// ends.
///
/// A tokio timer and a `Notify` for each ask would do the same, but would cost more than the rest
/// of an ask. Most asks are answered within microseconds, and each would lock the runtime's timers
/// and the list of waiters twice. Here, an ask is added to a list, and a later one replaces it
/// after it was answered. One task with one timer, the *expiry task*, serves a whole list.
#[repr(C)]
pub(crate) struct PendingAsks {
    stripes: [Stripe; STRIPES],
    reader: Reader,
    /// The actor's runtime, which runs the expiry tasks. A caller's runtime might end earlier.
    runtime: Handle,
}

/// The list of one worker, with its lock.
///
/// With one list for all workers, the lock, the entries and the replaced asks change cores for each ask. With 64
/// callers, a single list takes 12 % of an ask, and these lists take 6 %.
#[repr(C)]
struct Stripe {
    state: BriefLock<State>,
    /// Wakes the expiry task when it has to run earlier than planned.
    rescheduled: Notify,
    gap: Gap,
}

/// The counters that the actor reads for each request, on a cache line that callers rarely write.
#[derive(Default)]
struct Reader {
    /// Number of requests that the actor has taken out of its mailbox. They are numbered in the
    /// order of the mailbox, so this shows for each whether it was taken. Only the actor writes it.
    taken: AtomicU64,
    /// Number of requests that had been added when a caller last stopped waiting. For requests
    /// below it, the actor has to check in the lists whether the caller still waits. For later ones
    /// it always does.
    check_below: AtomicU64,
}

#[derive(Default)]
struct State {
    /// One more than the number of this list's last request.
    added: u64,
    asks: AskList,
    /// The time at which the expiry task runs next, or `None` if there is no such task.
    next: Option<Instant>,
    closed: bool,
}

impl PendingAsks {
    /// Creates the lists for an actor that runs on `runtime`.
    pub(crate) fn new(runtime: Handle) -> Arc<Self> {
        let stripe = |_| Stripe {
            state: BriefLock::default(),
            rescheduled: Notify::new(),
            gap: Gap::uninit(),
        };
        Arc::new(Self { stripes: std::array::from_fn(stripe), reader: Reader::default(), runtime })
    }

    /// Puts a request into the mailbox by calling `send`, and lists its ask if that succeeds.
    ///
    /// This method uses the first list only, whose lock numbers the asks in the order of the mailbox.
    pub(crate) fn add<A: PendingAsk + 'static, E>(
        self: &Arc<Self>,
        ask: &Arc<A>,
        send: impl FnOnce() -> Result<(), E>,
    ) -> Result<(), E> {
        self.add_to(0, ask, |added| send().map(|()| added))
    }

    /// Does the same as [`Self::add`] for a mailbox that numbers its requests itself. `send`
    /// returns the number of earlier ones.
    #[inline(always)]
    pub(crate) fn add_numbered<A: PendingAsk + 'static, E>(
        self: &Arc<Self>,
        ask: &Arc<A>,
        send: impl FnOnce() -> Result<u64, E>,
    ) -> Result<(), E> {
        self.add_to(worker_index().unwrap_or(0) % STRIPES, ask, |_| send())
    }

    /// Calls `send` under the lock, so that the actor finds the ask of each request that it takes.
    /// No code of the user runs there: `send` only pushes, and a settled ask holds no value of the
    /// user.
    ///
    /// Inlined, because the closure would be copied right after its parts were written.
    #[inline(always)]
    fn add_to<A: PendingAsk + 'static, E>(
        self: &Arc<Self>,
        stripe: usize,
        ask: &Arc<A>,
        send: impl FnOnce(u64) -> Result<u64, E>,
    ) -> Result<(), E> {
        // Declared before the guard of the lock, so that it is dropped after the lock is released.
        let _settled;
        // Prepared outside the lock, for which concurrent callers wait.
        let (listed, until) = (ask.clone(), ask.deadline());
        let mut state = self.stripes[stripe].state.lock();
        let number = send(state.added)?;
        state.added = number + 1;
        if ask.is_settled() {
            return Ok(());
        }
        if state.closed && number >= self.reader.taken.load(Ordering::Acquire) {
            drop(state);
            ask.close();
            return Ok(());
        }
        _settled = state.asks.insert(number, listed);
        if state.next.is_none_or(|next| until < next) {
            self.schedule(stripe, &mut state, until);
        }
        Ok(())
    }

    /// Makes the expiry task of a list run at `until`. Starts it if there is none.
    #[cold]
    fn schedule(self: &Arc<Self>, stripe: usize, state: &mut State, until: Instant) {
        match state.next.replace(until) {
            Some(_) => self.stripes[stripe].rescheduled.notify_one(),
            None => drop(self.runtime.spawn(self.clone().run_expiry(stripe, until))),
        }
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
        self.stripes.iter().any(|stripe| stripe.state.lock().asks.contains(number))
    }

    /// Records that a caller stopped waiting.
    #[cold]
    pub(crate) fn mark_abandoned(&self) {
        for stripe in &self.stripes {
            let added = stripe.state.lock().added;
            self.reader.check_below.fetch_max(added, Ordering::Release);
        }
    }

    /// Fails all asks whose request the actor has not taken. The others stay in the lists until they
    /// are answered or expire, because their replies may have been passed on.
    pub(crate) fn close(&self) {
        for stripe in &self.stripes {
            let unread = {
                let mut state = stripe.state.lock();
                state.closed = true;
                state.asks.take_from(self.reader.taken.load(Ordering::Acquire))
            };
            for ask in unread {
                ask.close();
            }
            stripe.rescheduled.notify_one();
        }
        // A draining actor still takes the remaining requests. Their callers have got an error, so
        // it must not handle them.
        self.mark_abandoned();
    }

    /// Runs the expiry task of a list. It ends when the list is empty.
    async fn run_expiry(self: Arc<Self>, stripe: usize, first: Instant) {
        let stripe = &self.stripes[stripe];
        let (mut next, mut checks) = (Some(first), 0_u32);
        while let Some(then) = next {
            tokio::select! {
                biased;
                () = stripe.rescheduled.notified() => {
                    checks = 0;
                    let mut state = stripe.state.lock();
                    if state.asks.is_empty() {
                        state.next = None;
                    }
                    next = state.next;
                }
                () = sleep_until(then) => next = self.expire_due(stripe, Instant::now()),
            }
            if stripe.state.lock().closed {
                // Without these checks, the task would run until the last deadline.
                checks = checks.saturating_add(1);
                next =
                    next.map(|next| next.min(Instant::now() + CHECK_AFTER_CLOSE.ceiling(checks)));
            }
        }
    }

    fn expire_due(&self, stripe: &Stripe, now: Instant) -> Option<Instant> {
        let (expired, next) = {
            let mut state = stripe.state.lock();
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
