//! A sign of life during a long test.

use std::sync::mpsc::{RecvTimeoutError, channel};
use std::thread;
use std::time::Duration;

/// Runs `work`, and meanwhile calls `tick` after each interval with the time so far.
///
/// The ticks have a thread outside all simulations, so they cannot change a run.
pub(super) fn during<T>(
    interval: Duration,
    tick: impl Fn(Duration) + Send,
    work: impl FnOnce() -> T,
) -> T {
    thread::scope(|scope| {
        // The drop of the sender ends the thread, also if `work` panics.
        let (_working, ended) = channel::<()>();
        scope.spawn(move || {
            let mut elapsed = Duration::ZERO;
            while ended.recv_timeout(interval) == Err(RecvTimeoutError::Timeout) {
                elapsed += interval;
                tick(elapsed);
            }
        });
        work()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_work_gets_a_tick_after_each_interval() {
        let (sender, ticks) = channel();
        let tick = |elapsed: Duration| sender.send(elapsed.as_millis()).unwrap();
        let work = || ticks.iter().take(2).collect::<Vec<_>>();
        assert_eq!(during(Duration::from_millis(1), tick, work), [1, 2]);
    }

    #[test]
    fn short_work_gets_no_tick() {
        assert_eq!(during(Duration::from_secs(600), |_| panic!("a tick"), || 7), 7);
    }
}
