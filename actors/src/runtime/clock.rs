//! The wall clock, which can be replaced, and deadlines on tokio's clock.

use std::fmt;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use tokio::runtime::Handle;
use tokio::time::{Instant, sleep_until};

/// The wall clock of a [`System`](crate::System). A simulation provides its own.
///
/// Timers do not use it: they run on tokio's clock, which can be paused.
pub trait Clock: fmt::Debug + Send + Sync + 'static {
    /// Returns the time since 1970-01-01 00:00 UTC, or zero if the clock is set to an earlier time.
    fn now(&self) -> Duration;
}

/// The operating system's wall clock.
#[derive(Clone, Copy, Debug, Default)]
pub struct WallClock;

impl Clock for WallClock {
    #[expect(
        clippy::disallowed_methods,
        reason = "this is the one place where the wall clock is read"
    )]
    fn now(&self) -> Duration {
        SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()
    }
}

/// The time that stands in for one beyond the range of tokio's clock.
pub const FAR_OFF: Duration = Duration::from_secs(30 * 365 * 24 * 3600);

/// Returns the time on tokio's clock after `duration`, which may be `Duration::MAX`.
#[inline]
pub fn after(duration: Duration) -> Instant {
    Instant::now() + duration.min(FAR_OFF)
}

/// Waits until `until`, or for ever if it is `None`. On a thread without a runtime, uses the timer of
/// `runtime`.
pub(crate) async fn time_out(until: Option<Instant>, runtime: Option<&Handle>) {
    let Some(until) = until else { return std::future::pending().await };
    let sleep = {
        let _entered = runtime.filter(|_| Handle::try_current().is_err()).map(Handle::enter);
        sleep_until(until)
    };
    sleep.await;
}
