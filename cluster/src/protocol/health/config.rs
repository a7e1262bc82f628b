use std::time::Duration;

use serde::{Deserialize, Serialize};
use thiserror::Error;
use umbel_derive::DebugAsDisplay;

/// The configuration of an instance's health checks.
///
/// An instance that stops responding is unhealthy within two intervals, and is then no longer
/// offered. Its next check begins within one interval, and `failures` checks that time out fit into
/// another one. [`HealthConfig::check`] ensures that they do.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HealthConfig {
    /// Time between the end of a check and the next check. Default: 5 s, like the probes of
    /// supervisors. Maximum: one day.
    pub interval: Duration,
    /// Maximum duration of a check. Default: 1 s, like Kubernetes' probes. Minimum: 1 ms.
    ///
    /// If the check is sent through the actor's mailbox, choose a longer time than the actor needs
    /// for any single message.
    pub timeout: Duration,
    /// Number of consecutive passed checks after which the instance is healthy. Default: 1, like
    /// Kubernetes' probes. Minimum: 1.
    pub passes: u32,
    /// Number of consecutive failed checks after which the instance is unhealthy. Default: 3, like
    /// Kubernetes' probes. Minimum: 1.
    ///
    /// After a failure, the next check does not wait for `interval`: it begins as soon as the
    /// `timeout` of the failed check has passed.
    pub failures: u32,
    /// True if an unhealthy instance is killed, so that its supervisor restarts it, within the
    /// supervisor's restart limits. It is killed when it becomes unhealthy, and again after every
    /// `failures` further failed checks. An instance without a supervisor is not restarted.
    /// Default: `false`.
    pub restart_unhealthy: bool,
}

impl Default for HealthConfig {
    fn default() -> Self {
        Self {
            interval: Duration::from_secs(5),
            timeout: Duration::from_secs(1),
            passes: 1,
            failures: 3,
            restart_unhealthy: false,
        }
    }
}

/// The error for an invalid [`HealthConfig`].
#[derive(Clone, DebugAsDisplay, PartialEq, Eq, Error)]
pub enum HealthConfigError {
    /// The timeout is too short.
    #[error("the timeout of a health check is {0:?}: it must be at least 1 ms")]
    Timeout(Duration),
    /// The interval is too long.
    #[error("the interval of health checks is {0:?}: it must be at most a day")]
    Interval(Duration),
    /// `passes` or `failures` is zero.
    #[error("`passes` and `failures` must be at least 1")]
    Threshold,
    /// The failed checks would take longer than one interval, so an unresponsive instance would be
    /// detected too late.
    #[error(
        "{failures} failures of {timeout:?} each take longer than the interval of {interval:?}: \
         raise the interval, or lower one of them"
    )]
    TooSlow {
        /// Number of failed checks.
        failures: u32,
        /// Duration of each failed check.
        timeout: Duration,
        /// The interval.
        interval: Duration,
    },
}

impl HealthConfig {
    /// Checks that the values are valid together.
    ///
    /// # Errors
    /// [`HealthConfigError`] for the first invalid value.
    pub fn check(&self) -> Result<(), HealthConfigError> {
        let Self { interval, timeout, passes, failures, .. } = *self;
        if timeout < Duration::from_millis(1) {
            return Err(HealthConfigError::Timeout(timeout));
        }
        if interval > Duration::from_secs(24 * 60 * 60) {
            return Err(HealthConfigError::Interval(interval));
        }
        if passes == 0 || failures == 0 {
            return Err(HealthConfigError::Threshold);
        }
        if timeout.checked_mul(failures).is_none_or(|all| all > interval) {
            return Err(HealthConfigError::TooSlow { failures, timeout, interval });
        }
        Ok(())
    }
}
