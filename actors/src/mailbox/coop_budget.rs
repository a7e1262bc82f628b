//! The points at which a sender or a batch of messages lets other tasks run.

use std::cell::Cell;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::task::coop::poll_proceed;
use tokio::time::Instant;

/// The pace of an actor that handles one message after the other. Even if it never waits, it must
/// not block its thread.
#[derive(Default)]
pub(crate) struct Pace {
    /// Created for the second message in a row, so that a single one reads no clock.
    budget: Option<CoopBudget>,
    is_busy: bool,
    /// The units of the task's budget that are still to be consumed.
    owed: usize,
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
        if std::mem::replace(&mut self.is_busy, true) {
            self.owed += self.budget.get_or_insert_with(CoopBudget::begin).units();
        }
    }

    /// Lets other tasks run before the next message, if it is their turn.
    #[inline]
    pub(crate) fn poll(&mut self, cx: &mut Context<'_>, is_batch_used_up: bool) -> Poll<()> {
        // An answered caller is queued on the actor's worker. If the actor goes on, another worker
        // steals the callers, and the actor fetches their next requests one by one. Letting them run
        // first makes asks of 64 callers about 15 % faster. tokio's `yield_now` gains nothing here:
        // it hides the task from other workers until its own has run out of work.
        if is_batch_used_up && self.callers >= Self::CALLERS_MIN {
            self.callers = 0;
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        while self.owed > 0 {
            ready!(poll_proceed(cx)).made_progress();
            self.owed -= 1;
        }
        Poll::Ready(())
    }
}

/// The part of tokio's cooperative budget of 128 units that a row of messages consumes.
///
/// When a task has used its budget, tokio polls epoll and wakes another worker, which finds nothing
/// to do and sleeps again. With one unit for each small message, this was a fifth of the work of a
/// node that received them. So each [`Self::BRIEF`] of work takes one unit, and no message takes
/// more than one. The clock is read once for [`Self::MESSAGES`] messages.
struct CoopBudget {
    since: Instant,
    messages: usize,
}

impl CoopBudget {
    const MESSAGES: usize = 32;

    /// With this value, an actor that never waits yields after 1.3 ms at the latest, or after 128
    /// messages, as an actor without batches does.
    const BRIEF: Duration = Duration::from_micros(10);

    fn begin() -> Self {
        Self { since: Instant::now(), messages: 0 }
    }

    /// Records a handled message. Returns the number of units to consume now.
    #[inline]
    fn units(&mut self) -> usize {
        self.messages += 1;
        if self.messages < Self::MESSAGES {
            return 0;
        }
        let now = Instant::now();
        let took = now - std::mem::replace(&mut self.since, now);
        let messages = std::mem::take(&mut self.messages);
        (1 + took.as_nanos() / Self::BRIEF.as_nanos()).min(messages as u128) as usize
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

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    /// Returns the units that 64 messages take if each is handled in this time.
    async fn units(each: Duration) -> usize {
        let mut coop_budget = CoopBudget::begin();
        let mut units = 0;
        for _ in 0..64 {
            advance(each).await;
            units += coop_budget.units();
        }
        units
    }

    #[tokio::test(start_paused = true)]
    async fn brief_messages_share_a_unit_and_long_ones_take_one_each() {
        assert_eq!(units(Duration::from_nanos(100)).await, 2);
        assert_eq!(units(Duration::from_micros(1)).await, 8);
        assert_eq!(units(CoopBudget::BRIEF).await, 64);
    }
}
