//! The detection of turns that compute for long.

use std::pin::pin;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::task::yield_now;
use tokio::time::Instant;

use super::method::Method;

/// The time from which a turn is long. Giving way after it costs little in comparison.
const LONG: Duration = Duration::from_micros(250);

/// One in so many turns of a method is timed while they are short. A prime, so that no short cycle always escapes.
const SAMPLE: u8 = 17;

/// Number of turns that are all timed when a long one is likely.
const ALERT_TURNS: u8 = 64;

/// The timing of the turns of one worker. Reading the clock for each would slow down short ones.
pub(super) struct Stopwatch {
    /// For each method, the number of turns before the next sample.
    untimed: Box<[u8]>,
    /// The number of turns that are timed whatever their methods.
    alert: u8,
    must_yield: bool,
}

impl Stopwatch {
    pub(super) fn new(methods: usize) -> Self {
        Self { untimed: vec![0; methods].into(), alert: 0, must_yield: false }
    }

    /// Returns the time at which a turn begins, if it is to be timed.
    #[inline]
    pub(super) fn start(&mut self, method: Method) -> Option<Instant> {
        let untimed = self.untimed.get_mut(method.0)?;
        if *untimed > 0 && self.alert == 0 {
            *untimed -= 1;
            return None;
        }
        *untimed = SAMPLE - 1;
        self.alert = self.alert.saturating_sub(1);
        Some(Instant::now())
    }

    /// Returns whether the turn was timed, and long.
    #[inline]
    pub(super) fn stop(&mut self, method: Method, began: Option<Instant>) -> bool {
        let is_long = began.is_some_and(|it| it.elapsed() >= LONG);
        if is_long {
            self.untimed[method.0] = 0;
            self.must_yield = true;
            self.alert();
        }
        is_long
    }

    /// Has all of the next turns timed.
    pub(super) fn alert(&mut self) {
        self.alert = ALERT_TURNS;
    }

    /// Yields once after a long turn, so that the messages which were sent meanwhile can arrive.
    #[inline]
    pub(super) fn poll_yield(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        if std::mem::take(&mut self.must_yield) {
            return pin!(yield_now()).poll(cx);
        }
        Poll::Ready(())
    }
}
