//! Runs a process until it has nothing to do, and finds out for how long.
//!
//! tokio does not tell the time of its next timer. But a runtime without work passes that time to `epoll_wait`,
//! unless its clock advances by itself.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;

use super::{Caller, Kernel};

/// Maximum number of switches to a thread in one tick. So blocking work takes time, and a kill can fall into it.
const SWITCHES_MAX: usize = 32;

/// Maximum time for which a process does not run. It may wait for a real pipe, which the world does not see.
const IDLE_MAX: Duration = Duration::from_millis(100);

/// The wait of a process's runtime for events.
#[derive(Default)]
pub(super) struct Parking {
    /// True if the next `epoll_wait` of the runtime's thread is that of the runtime.
    has_begun: AtomicBool,
    /// The time until the runtime's next timer.
    timeout: Mutex<Duration>,
    is_idle: Notify,
}

impl Kernel {
    /// Lets the tasks and the threads of the process run for one tick. Returns the time after which they have to run
    /// again, unless something wakes them before.
    pub(crate) async fn run(&self) -> Duration {
        self.parking.is_idle.notified().await;
        if self.has_had_threads() {
            let most = 1 + self.chance.lock().below(SWITCHES_MAX);
            for _ in (0..most).take_while(|_| self.switch()) {
                self.parking.is_idle.notified().await;
            }
        }
        // A real process needs real time.
        if self.has_had_children.load(Ordering::Relaxed) {
            return Duration::ZERO;
        }
        let timeout = IDLE_MAX.min(*self.parking.timeout.lock());
        self.until_deadline().map_or(timeout, |it| it.min(timeout))
    }
}

impl Caller {
    /// Notes that the runtime has no task to run, and is about to wait for events.
    pub(super) fn parks(&self) -> Option<()> {
        self.is_runtime().then(|| self.kernel.parking.has_begun.store(true, Ordering::Relaxed))
    }

    /// Returns whether this call of `epoll_wait` is the one in which the runtime waits.
    pub(crate) fn is_parking(&self) -> bool {
        self.is_runtime() && self.kernel.parking.has_begun.swap(false, Ordering::Relaxed)
    }

    /// Notes that the runtime has found no event, and would wait for this time.
    pub(crate) fn is_idle_for(&self, timeout: Duration) {
        *self.kernel.parking.timeout.lock() = timeout;
        self.kernel.parking.is_idle.notify_one();
    }
}
