//! The points at which a sender or a batch of messages lets other tasks run.

use std::cell::Cell;
use std::future::poll_fn;
use std::task::Poll;
use std::time::Duration;

use tokio::time::Instant;

use crate::mailbox::envelope::Admission;

/// The part of tokio's cooperative budget of 128 units that a batch consumes. ractor counts the
/// first message of a batch itself.
///
/// When a task has used its budget, tokio polls epoll and wakes another worker, which finds nothing
/// to do and sleeps again. With one unit for each small message, this was a fifth of the work of a
/// node that received them. So each [`Self::BRIEF`] of work takes one unit, and no message takes
/// more than one. The clock is read once for [`Self::MESSAGES`] messages.
pub(crate) struct CoopBudget {
    since: Instant,
    messages: usize,
}

impl CoopBudget {
    const MESSAGES: usize = 32;

    /// With this value, an actor that never waits yields after 1.3 ms at the latest, or after 128
    /// messages, as an actor without batches does.
    const BRIEF: Duration = Duration::from_micros(10);

    pub(crate) fn begin() -> Self {
        Self { since: Instant::now(), messages: 0 }
    }

    /// Records a handled message. Returns the number of units to consume now.
    #[inline]
    pub(crate) fn units(&mut self, is_last: bool) -> usize {
        self.messages += 1;
        if self.messages < Self::MESSAGES && !is_last {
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

/// The number of local callers whose requests a batch has handled since it last let them run.
///
/// An answered caller is queued on the actor's worker. If the actor goes on, another worker steals
/// the callers, and the actor fetches their next requests one by one. The lock of the backlog then
/// changes cores for each ask. Letting them run first makes asks of 64 callers about 15 % faster.
#[derive(Default)]
pub(crate) struct WokenCallers(usize);

impl WokenCallers {
    /// A yield may wake another worker, so a few callers are not worth one.
    const MIN: usize = 4;

    /// Records a handled message.
    #[inline]
    pub(crate) fn record(&mut self, admission: Admission) {
        self.0 += usize::from(admission == Admission::Ask);
    }

    /// Queues the actor's task behind the callers, if there are enough of them.
    ///
    /// tokio's `yield_now` gains nothing here: it hides the task from other workers until its own
    /// has run out of work.
    #[inline]
    pub(crate) fn let_run(&mut self) -> impl Future<Output = ()> {
        poll_fn(|cx| {
            if self.0 < Self::MIN {
                return Poll::Ready(());
            }
            self.0 = 0;
            cx.waker().wake_by_ref();
            Poll::Pending
        })
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    /// Returns the units that 64 messages take if each is handled in this time.
    async fn units(each: Duration) -> usize {
        let mut coop_budget = CoopBudget::begin();
        let mut units = 0;
        for number in 1..=64 {
            advance(each).await;
            units += coop_budget.units(number == 64);
        }
        units
    }

    #[tokio::test(start_paused = true)]
    async fn brief_messages_share_a_unit_and_long_ones_take_one_each() {
        assert_eq!(units(Duration::from_nanos(100)).await, 2);
        assert_eq!(units(Duration::from_micros(1)).await, 8);
        assert_eq!(units(CoopBudget::BRIEF).await, 64);
    }

    #[tokio::test(start_paused = true)]
    async fn a_batch_that_ends_early_is_counted() {
        let mut coop_budget = CoopBudget::begin();
        assert_eq!([coop_budget.units(false), coop_budget.units(false)], [0, 0]);
        advance(Duration::from_millis(1)).await;
        assert_eq!(coop_budget.units(true), 3);
    }
}
