//! The asks that wait for an answer of one incarnation of an actor.

mod list;

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;
use umbel_supervision::Backoff;

use self::list::AskList;
use super::sync::{Handle, Mutex, Notify, sleep_until};
use crate::mailbox::envelope::PendingAsk;

/// The delay after which the expiry task of a closed actor checks whether the remaining asks are
/// answered. Most asks are answered when the actor's state is dropped. The longest delay is the time
/// by which the task can outlive the last answer, and thereby its system.
const CHECK_AFTER_CLOSE: Backoff =
    Backoff::exponential(Duration::from_millis(10), Duration::from_millis(40));

/// The pending asks of one incarnation. They fail when their deadline passes or the incarnation
/// ends.
///
/// A tokio timer and a `Notify` for each ask would do the same, but would cost more than the rest
/// of an ask. Most asks are answered within microseconds, and each would lock the runtime's timers
/// and the list of waiters twice. Here, an ask is added to a list, and a later one replaces it
/// after it was answered. One task with one timer, the *expiry task*, serves the whole list.
pub(crate) struct PendingAsks {
    state: Mutex<State>,
    /// Wakes the expiry task when it has to run earlier than planned.
    rescheduled: Notify,
    /// The actor's runtime, which runs the expiry task. A caller's runtime might end earlier.
    runtime: Handle,
}

#[derive(Default)]
struct State {
    asks: AskList,
    /// The time at which the expiry task runs next, or `None` if there is no such task.
    next: Option<Instant>,
    closed: bool,
}

impl PendingAsks {
    /// Creates the list for an actor that runs on `runtime`.
    pub(crate) fn new(runtime: Handle) -> Arc<Self> {
        Arc::new(Self { state: Mutex::default(), rescheduled: Notify::new(), runtime })
    }

    /// Lists an ask whose request is in the mailbox, or was taken out already.
    pub(crate) fn add(self: &Arc<Self>, ask: Arc<dyn PendingAsk>) {
        let until = ask.deadline();
        let mut state = self.state.lock();
        let late = state.closed.then(|| ask.clone());
        let _settled = state.asks.insert(ask);
        let former = state.next;
        let is_first = former.is_none_or(|next| until < next);
        if is_first {
            state.next = Some(until);
        }
        drop(state);
        late.iter().for_each(|ask| ask.close());
        if former.is_none() {
            self.runtime.spawn(self.clone().run_expiry(until));
        }
        if (is_first && former.is_some()) || late.is_some() {
            self.rescheduled.notify_one();
        }
    }

    /// Fails all asks whose request the actor has not taken. The others stay in the list until they
    /// are answered or expire, because their replies may have been passed on.
    pub(crate) fn close(&self) {
        let pending = {
            let mut state = self.state.lock();
            state.closed = true;
            state.asks.pending()
        };
        pending.iter().for_each(|ask| ask.close());
        self.rescheduled.notify_one();
    }

    /// Runs the expiry task. It ends when the list is empty.
    async fn run_expiry(self: Arc<Self>, first: Instant) {
        let (mut next, mut checks) = (Some(first), 0_u32);
        while let Some(then) = next {
            tokio::select! {
                biased;
                () = self.rescheduled.notified() => checks = 0,
                () = sleep_until(then) => {}
            }
            let (now, mut state) = (Instant::now(), self.state.lock());
            let over = state.asks.take_over(now);
            state.next = state.asks.next_deadline();
            next = state.next;
            if state.closed {
                // Without these checks, the task would run until the last deadline.
                checks = checks.saturating_add(1);
                next = next.map(|next| next.min(now + CHECK_AFTER_CLOSE.ceiling(checks)));
            }
            drop(state);
            over.iter().for_each(|ask| ask.expire());
        }
    }
}

#[cfg(test)]
super::sync::unit_tests! { mod tests; }
