//! The points at which a sender or a batch of messages lets other tasks run.

use std::cell::Cell;
use std::task::{Context, Poll, ready};

use crate::runtime::time_slice::TimeSlice;

/// The pace of an actor that handles one message after the other. Even if it never waits, it must
/// not block its thread.
#[derive(Default)]
pub(crate) struct Pace {
    pub(crate) slice: TimeSlice,
    /// The number of local callers whose requests the actor has handled since it last let them run.
    callers: usize,
}

impl Pace {
    /// A yield may wake another worker, so a few callers are not worth one.
    const CALLERS_MIN: usize = 4;

    /// Records that the actor takes a message.
    #[inline]
    pub(crate) fn record(&mut self, is_ask: bool) {
        self.callers += usize::from(is_ask);
        self.slice.begin_turn();
    }

    /// Records that the mailbox is empty.
    #[inline]
    pub(crate) fn reset(&mut self) {
        self.callers = 0;
        self.slice.reset();
    }

    /// Lets other tasks run before the next message, if it is their turn.
    #[inline]
    pub(crate) fn poll(&mut self, cx: &mut Context<'_>, is_batch_used_up: bool) -> Poll<()> {
        ready!(self.slice.poll_yield(cx));
        // An answered caller is queued on the actor's worker. If the actor goes on, another worker
        // steals the callers, and the actor fetches their next requests one by one. Letting them run
        // first makes asks of 64 callers about 15 % faster. tokio's `yield_now` gains nothing here:
        // it hides the task from other workers until its own has run out of work.
        if is_batch_used_up && self.callers >= Self::CALLERS_MIN {
            self.callers = 0;
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        Poll::Ready(())
    }
}

/// Returns whether this tell consumes a unit of its task's cooperative budget. One of three does.
///
/// A task that only sends yields when it has used its budget of 128 units. Each yield wakes another worker, or makes
/// a link write. A yield after every 128 tells would cost a sixth of the throughput.
#[inline]
pub(crate) fn tell_takes_budget() -> bool {
    const TELLS_PER_UNIT: u8 = 3;
    thread_local! {
        // One counter for each thread is enough: a task that does not yield has its thread to itself.
        static SENT: Cell<u8> = const { Cell::new(0) };
    }
    let sent = (SENT.get() + 1) % TELLS_PER_UNIT;
    SENT.set(sent);
    sent == 0
}
