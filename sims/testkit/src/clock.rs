//! A wall clock for paused tests, and control of tokio's clock in tests with real sockets or processes.
//!
//! A clock that is only paused jumps to the next timeout whenever such a test waits for input.
//! [`frozen`] and [`jump`] need a runtime with one thread, whose clock is not paused.

use std::sync::mpsc;
use std::time::Duration;

use tokio::{task, time};
use umbel_actors::Clock;

const HANG: Duration = Duration::from_secs(120);

/// A wall clock that follows tokio's paused one. Reminders and retries are due by the wall clock.
#[derive(Clone, Debug)]
pub struct Paused(time::Instant);

impl Paused {
    pub fn new() -> Self {
        Self(time::Instant::now())
    }
}

impl Clock for Paused {
    fn now(&self) -> Duration {
        Duration::from_secs(1_800_000_000) + self.0.elapsed()
    }
}

/// Runs `work` while the clock stands still. So no timeout expires, however busy the machine is.
///
/// Only [`time::advance`] moves the clock meanwhile.
///
/// # Panics
///
/// Panics if `work` waits for a timer, after two minutes of real time.
pub async fn frozen<T>(work: impl Future<Output = T>) -> T {
    let (_running, ended) = mpsc::channel::<()>();
    // A paused clock does not advance by itself while a blocking task runs.
    let guard = task::spawn_blocking(move || ended.recv_timeout(HANG));
    time::pause();
    let output = tokio::select! {
        biased;
        _ = guard => panic!("the work hangs, or waits for a timer"),
        output = work => output,
    };
    time::resume();
    output
}

/// Moves the clock forward, and lets it run on.
pub async fn jump(by: Duration) {
    frozen(time::advance(by)).await;
}
