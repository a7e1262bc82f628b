//! The time for which a loop may run the code of users before it lets other tasks run.

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::task::coop::has_budget_remaining;
use tokio::task::yield_now;
use tokio::time::Instant;

const LENGTH: Duration = Duration::from_millis(1);

/// Maximum number of turns in a slice. It is the only bound where the clock stands still.
const TURNS_MAX: u16 = 4096;

/// Maximum number of turns between two readings of the clock. A reading costs half as much as a tell.
const STRIDE_MAX: u16 = 16;

/// One in so many slices times its first turn. A prime, so that no short cycle of calls always escapes.
const SAMPLE: u8 = 17;

/// The turns that a loop has run since it last waited or yielded.
///
/// The clock is read after 2, 4, 8 and 16 turns, and then after every 16. Most slices have a single turn, so
/// the first one is timed only in a sample, and after a slice that was used up.
#[derive(Debug, Default)]
pub struct TimeSlice {
    began: Option<Instant>,
    turns: u16,
    /// The number of turns that may run before the next reading.
    unchecked: u16,
    /// The number of slices before the next one whose first turn is timed.
    untimed: u8,
}

impl TimeSlice {
    /// Records that a turn begins.
    #[inline]
    pub fn begin_turn(&mut self) {
        if self.began.is_none() && (self.turns > 0 || self.untimed == 0) {
            self.began = Some(Instant::now());
        }
        self.turns = self.turns.saturating_add(1);
        self.unchecked = self.unchecked.saturating_sub(1);
    }

    /// Returns whether the loop must yield before its next turn. It stays so until the slice ends.
    #[inline]
    pub fn is_used_up(&mut self) -> bool {
        let Some(began) = self.began.filter(|_| self.is_check_due()) else { return false };
        // A worker that polls turns in place would not notice otherwise that they have used tokio's budget.
        if self.turns >= TURNS_MAX || began.elapsed() >= LENGTH || !has_budget_remaining() {
            return true;
        }
        self.unchecked = self.turns.min(STRIDE_MAX);
        false
    }

    #[inline]
    pub(crate) fn is_check_due(&self) -> bool {
        self.unchecked == 0
    }

    /// Ends the slice, because the loop has to wait.
    #[inline]
    pub fn reset(&mut self) {
        if self.turns > 0 {
            let untimed = self.untimed.checked_sub(1).unwrap_or(SAMPLE - 1);
            *self = Self { untimed, ..Self::default() };
        }
    }

    /// Ends the slice and yields, if it is used up.
    #[inline]
    pub fn poll_yield(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        if self.is_used_up() { self.defer(cx) } else { Poll::Ready(()) }
    }

    /// Has tokio wake the task after it has polled timers and sockets. A task that wakes itself runs before that.
    #[cold]
    fn defer(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        *self = Self::default();
        pin!(yield_now()).poll(cx)
    }

    /// Yields if the slice is used up, and begins a turn.
    pub async fn next_turn(&mut self) {
        poll_fn(|cx| self.poll_yield(cx)).await;
        self.begin_turn();
    }

    /// Passes on the result of a poll, and ends the slice if the loop has to wait.
    #[inline]
    pub fn reset_if_pending<T>(&mut self, polled: Poll<T>) -> Poll<T> {
        if polled.is_pending() {
            self.reset();
        }
        polled
    }

    /// Awaits `work`, and ends the slice if it has to wait.
    pub async fn wait<F: Future>(&mut self, mut work: Pin<&mut F>) -> F::Output {
        poll_fn(|cx| self.reset_if_pending(work.as_mut().poll(cx))).await
    }
}

#[cfg(test)]
mod tests;
