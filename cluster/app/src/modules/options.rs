use std::time::Duration;

use umbel_actors::Backoff;
use umbel_actors::supervision::Intensity;

/// The least back-off of an optional module or a task that keeps failing.
pub(crate) const RETRY_MIN: Duration = Duration::from_millis(100);

/// Time limits and restart limits of modules, for [`AppBuilder::runtime_options`](crate::AppBuilder::runtime_options).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RuntimeOptions {
    /// Maximum time for the start of a module: its children, one after the other, and its
    /// [`on_startup`](crate::modules::Module::on_startup). The start fails after that. Default: 60 s.
    pub startup: Duration,
    /// Maximum time for a module's [`on_shutdown`](crate::modules::Module::on_shutdown). The hook is then
    /// cancelled, and the module is stopped anyway. Default: 10 s.
    pub shutdown: Duration,
    /// Maximum time until a new instance is healthy, and again until callers can find its services.
    /// An upgrade is rolled back after that. Default: 10 s each.
    ///
    /// Each registered actor gets this time too, plus the time for its required health checks.
    pub healthy: Duration,
    /// Maximum time for a module's [`health`](crate::modules::Module::health) check. Default: 5 s.
    pub health: Duration,
    /// Maximum time for a module that stops to finish its HTTP requests, service calls and events.
    /// It is stopped after that. Default: 30 s.
    pub drain: Duration,
    /// Maximum time for the handling of one event. The event counts as failed after that. Default:
    /// 30 s.
    pub event: Duration,
    /// Restarts of its children that a module tolerates before it fails itself. Default: 3 in 5 s.
    pub intensity: Intensity,
    /// Restarts of its modules that the runtime tolerates before it fails itself. Default: 10 in 60
    /// s.
    pub module_intensity: Intensity,
    /// Delay before a failed module is started again. Default: exponential, from 200 ms to 5 s.
    /// Something that the module depends on may be unavailable for a while; with the defaults, the
    /// runtime tolerates that for about 30 s.
    ///
    /// A failed [task](crate::modules::Registration::task) has the same delays. If the longest is below 100 ms, it waits for 100 ms.
    pub module_backoff: Backoff,
}

impl Default for RuntimeOptions {
    fn default() -> Self {
        let seconds = Duration::from_secs;
        Self {
            startup: seconds(60),
            shutdown: seconds(10),
            healthy: seconds(10),
            health: seconds(5),
            drain: seconds(30),
            event: seconds(30),
            intensity: Intensity { restarts: 3, period: seconds(5) },
            module_intensity: Intensity { restarts: 10, period: seconds(60) },
            module_backoff: Backoff::exponential(Duration::from_millis(200), seconds(5)),
        }
    }
}

impl RuntimeOptions {
    /// Returns the longest time that a change of the modules can take once it has begun.
    pub(crate) fn longest_change(&self) -> Duration {
        [
            self.startup,
            self.healthy,
            self.healthy,
            self.healthy,
            self.drain,
            self.shutdown,
            self.event,
        ]
        .into_iter()
        .fold(Duration::ZERO, Duration::saturating_add)
    }
}

/// Returns the back-off for a child whose attempts no restart limit ends, and which must not spin.
pub(crate) fn endless(backoff: Backoff) -> Backoff {
    if backoff.ceiling(u32::MAX) < RETRY_MIN { Backoff::constant(RETRY_MIN) } else { backoff }
}

/// The policy for modules that require the one to be unloaded.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Dependents {
    /// Unload nothing if there are such modules.
    #[default]
    Refuse,
    /// Unload them first, in reverse order of their start.
    Cascade,
}
