//! A lock for the few instructions that put a message or an answer in its place.

use std::time::Duration;
use std::{hint, thread};

use spin::mutex::SpinMutex;
pub(crate) use spin::mutex::SpinMutexGuard as BriefGuard;

/// Number of attempts between which a thread spins, each time twice as long.
const SPINS: u32 = 8;

/// Number of further attempts between which a thread yields its core.
const YIELDS: u32 = 16;

/// The pause between all later attempts. It lets a holder of lower priority run.
const PAUSE: Duration = Duration::from_micros(50);

/// A lock that is released by a plain store. No code of the user may run while it is held.
///
/// A lock that wakes its waiters is released by an atomic exchange, which waits until all writes
/// before it have got their cache lines from other cores. That took an eighth of an ask with 64
/// callers. Here, waiters try again by themselves.
#[derive(Debug, Default)]
pub(crate) struct BriefLock<T>(SpinMutex<T>);

impl<T> BriefLock<T> {
    pub(crate) const fn new(value: T) -> Self {
        Self(SpinMutex::new(value))
    }

    #[inline]
    pub(crate) fn lock(&self) -> BriefGuard<'_, T> {
        self.0.try_lock().unwrap_or_else(|| self.wait())
    }

    #[cold]
    fn wait(&self) -> BriefGuard<'_, T> {
        let mut attempts = 0;
        loop {
            back_off(attempts);
            attempts = attempts.saturating_add(1);
            if !self.0.is_locked()
                && let Some(guard) = self.0.try_lock()
            {
                return guard;
            }
        }
    }
}

#[expect(clippy::disallowed_methods, reason = "the holder of the lock wakes no waiter")]
fn back_off(attempts: u32) {
    if attempts < SPINS {
        (0..1 << attempts).for_each(|_| hint::spin_loop());
    } else if attempts < SPINS + YIELDS {
        thread::yield_now();
    } else {
        thread::sleep(PAUSE);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn more_threads_than_cores_lose_no_update_though_holders_lose_their_core() {
        let count = BriefLock::new(0);
        thread::scope(|scope| {
            for _ in 0..16 {
                scope.spawn(|| {
                    for turn in 0..1_000 {
                        let mut count = count.lock();
                        let seen = *count;
                        if turn % 250 == 0 {
                            thread::yield_now();
                        }
                        *count = seen + 1;
                    }
                });
            }
        });
        assert_eq!(*count.lock(), 16_000);
    }
}
