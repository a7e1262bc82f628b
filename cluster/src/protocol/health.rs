//! Health checks of registered actors.

mod config;

use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};

pub use self::config::{HealthConfig, HealthConfigError};

/// The health of an instance (a registered actor), as its own node reports it to all others.
/// Timeouts and refusals that callers on other nodes see do not change it.
///
/// Add new variants at the end: their order is part of the wire format.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub enum Health {
    /// The instance has not passed enough checks since it started, or is being restarted.
    Starting,
    /// The instance accepts work.
    #[default]
    Healthy,
    /// The instance fails its checks.
    Unhealthy,
    /// The instance finishes its current work and accepts no more.
    Draining,
}

impl Health {
    /// Returns whether the instance is offered to callers, which is so only while it is healthy.
    #[must_use]
    pub fn takes_work(self) -> bool {
        self == Self::Healthy
    }
}

impl fmt::Display for Health {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Starting => "starting",
            Self::Healthy => "healthy",
            Self::Unhealthy => "unhealthy",
            Self::Draining => "draining",
        })
    }
}

/// Delay of a timer that is normal on a busy machine. Supervisors use the same value for their
/// probes.
const TIMER_DELAY_MAX: Duration = Duration::from_millis(100);

/// Number of parts into which the timeout of a check is divided. See [`Checkup::part_ended`].
const TIMEOUT_PARTS: u32 = 4;

/// Schedules the health checks of one instance and determines its [`Health`] from their results.
///
/// ```
/// use std::time::Duration;
/// use umbel_cluster::protocol::{Checkup, CheckupInput, CheckupOutput, Health, HealthConfig};
///
/// let mut checkup = Checkup::new(Duration::ZERO, HealthConfig::default())?;
/// let outputs = checkup.step(Duration::ZERO, CheckupInput::Tick);
/// assert_eq!(outputs, [CheckupOutput::Ask { question: 1 }]);
/// let answer = CheckupInput::Answered { question: 1, passed: true };
/// let outputs = checkup.step(Duration::ZERO, answer);
/// assert_eq!(outputs, [CheckupOutput::Became(Health::Healthy)]);
/// assert_eq!(checkup.next_wakeup(), Some(HealthConfig::default().interval));
/// # Ok::<(), umbel_cluster::protocol::HealthConfigError>(())
/// ```
#[derive(Clone, Debug)]
pub struct Checkup {
    config: HealthConfig,
    health: Health,
    /// Number of consecutive passed checks.
    passes: u32,
    /// Number of consecutive failed checks.
    failures: u32,
    /// Number of checks so far, which is also the number of the latest one.
    questions: u64,
    phase: Phase,
}

#[derive(Clone, Copy, Debug)]
enum Phase {
    /// Waiting until it is time for the next check.
    Waiting { until: Duration },
    /// A check is running.
    Asking {
        since: Duration,
        /// Number of parts of the timeout that have ended.
        parts: u32,
        /// Time at which the current part ends.
        due: Duration,
    },
    /// No checks, because the instance is being restarted.
    Paused,
    /// No more checks, because the instance is draining.
    Stopped,
}

/// An event to pass to [`Checkup::step`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CheckupInput {
    /// The time returned by [`Checkup::next_wakeup`] has come. An early tick has no effect.
    Tick,
    /// A check has finished.
    Answered {
        /// The number of the check.
        question: u64,
        /// True if the check passed.
        passed: bool,
    },
    /// The instance is to accept no more work. Its checks stop.
    Drain,
}

/// An action for the caller of [`Checkup::step`]. Carry out all actions in the given order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CheckupOutput {
    /// Start a check, and report its result with [`CheckupInput::Answered`].
    Ask {
        /// The number of the check, starting at 1.
        question: u64,
    },
    /// Cancel a check. Its result no longer counts.
    GiveUp {
        /// The number of the check.
        question: u64,
    },
    /// The instance's health has changed. Report it to all nodes.
    Became(Health),
    /// Kill the instance, so that its supervisor restarts it.
    Restart,
}

impl Checkup {
    /// Creates the checks of an instance that is starting. The first check is due immediately.
    ///
    /// # Errors
    /// [`HealthConfigError`] if the configuration is invalid.
    pub fn new(now: Duration, config: HealthConfig) -> Result<Self, HealthConfigError> {
        config.check()?;
        let (health, phase) = (Health::Starting, Phase::Waiting { until: now });
        Ok(Self { config, health, passes: 0, failures: 0, questions: 0, phase })
    }

    /// Returns the current health.
    #[must_use]
    pub fn health(&self) -> Health {
        self.health
    }

    /// Returns the time for the next [`CheckupInput::Tick`], unless another input comes first.
    /// Returns `None` if there is nothing to wait for.
    #[must_use]
    pub fn next_wakeup(&self) -> Option<Duration> {
        match self.phase {
            Phase::Waiting { until } => Some(until),
            Phase::Asking { due, .. } => Some(due),
            Phase::Paused | Phase::Stopped => None,
        }
    }

    /// Pauses the checks while the instance is being restarted. Its health is [`Health::Starting`]
    /// immediately, at least until [`Checkup::resume`]. Has no effect on a draining instance.
    pub fn pause(&mut self) -> Vec<CheckupOutput> {
        let asking = match self.phase {
            Phase::Paused | Phase::Stopped => return Vec::new(),
            Phase::Asking { .. } => Some(self.give_up()),
            Phase::Waiting { .. } => None,
        };
        self.phase = Phase::Paused;
        (self.passes, self.failures) = (0, 0);
        let was_known = self.health == Health::Starting;
        let change = if was_known { Vec::new() } else { self.became(Health::Starting) };
        asking.into_iter().chain(change).collect()
    }

    /// Resumes the checks after [`Checkup::pause`], for the restarted instance. The next check is
    /// due immediately, and the instance must pass as many checks as a new one. Has no effect if
    /// the checks are not paused.
    pub fn resume(&mut self, now: Duration) {
        if matches!(self.phase, Phase::Paused) {
            self.wait(now);
        }
    }

    /// Processes an input and returns the actions to take.
    pub fn step(&mut self, now: Duration, input: CheckupInput) -> Vec<CheckupOutput> {
        match (input, self.phase) {
            (_, Phase::Stopped) => Vec::new(),
            (CheckupInput::Tick | CheckupInput::Answered { .. }, Phase::Paused) => Vec::new(),
            (CheckupInput::Drain, phase) => {
                self.phase = Phase::Stopped;
                self.health = Health::Draining;
                let asking = matches!(phase, Phase::Asking { .. });
                let given_up = asking.then_some(self.give_up());
                given_up.into_iter().chain([CheckupOutput::Became(Health::Draining)]).collect()
            }
            (CheckupInput::Answered { question, passed }, Phase::Asking { since, .. }) => {
                if question != self.questions {
                    return Vec::new();
                }
                if passed { self.passed(now) } else { self.failed(now, since) }
            }
            (CheckupInput::Answered { .. }, Phase::Waiting { .. }) => Vec::new(),
            (CheckupInput::Tick, Phase::Waiting { until }) if until <= now => vec![self.ask(now)],
            (CheckupInput::Tick, Phase::Asking { since, parts, due }) if due <= now => {
                self.part_ended(now, since, (parts, due))
            }
            (CheckupInput::Tick, _) => Vec::new(),
        }
    }

    fn ask(&mut self, now: Duration) -> CheckupOutput {
        self.questions += 1;
        let due = now.saturating_add(self.part());
        self.phase = Phase::Asking { since: now, parts: 0, due };
        CheckupOutput::Ask { question: self.questions }
    }

    /// Processes the end of one part of a check's timeout. The check fails after [`TIMEOUT_PARTS`]
    /// parts.
    ///
    /// A part that ends much too late does not count. In that case the whole program was not
    /// running (stopped, swapped out or starved of CPU time), not just the instance.
    fn part_ended(
        &mut self,
        now: Duration,
        since: Duration,
        (parts, due): (u32, Duration),
    ) -> Vec<CheckupOutput> {
        let part = self.part();
        let (parts, due) = match now - due > TIMER_DELAY_MAX.max(part) {
            true => (parts, now.saturating_add(part)),
            false => (parts + 1, due.saturating_add(part)),
        };
        if parts < TIMEOUT_PARTS {
            self.phase = Phase::Asking { since, parts, due };
            return Vec::new();
        }
        let mut outputs = vec![self.give_up()];
        outputs.extend(self.failed(now, since));
        outputs
    }

    fn passed(&mut self, now: Duration) -> Vec<CheckupOutput> {
        self.failures = 0;
        self.passes = self.passes.saturating_add(1);
        self.wait(now.saturating_add(self.config.interval));
        let recovered = self.health != Health::Healthy && self.passes >= self.config.passes;
        if recovered { self.became(Health::Healthy) } else { Vec::new() }
    }

    fn failed(&mut self, now: Duration, since: Duration) -> Vec<CheckupOutput> {
        self.passes = 0;
        self.failures = self.failures.saturating_add(1);
        let was_unhealthy = self.health == Health::Unhealthy;
        if self.failures < self.config.failures && !was_unhealthy {
            // A failure that is reported early counts no faster than a timeout: wait for the rest
            // of it.
            self.wait(since.saturating_add(self.config.timeout).max(now));
            // After a timeout, there is nothing left to wait for: start the next check now.
            return self.step(now, CheckupInput::Tick);
        }
        self.wait(now.saturating_add(self.config.interval));
        let mut outputs = Vec::new();
        if !was_unhealthy {
            outputs = self.became(Health::Unhealthy);
        }
        if self.failures >= self.config.failures {
            self.failures = 0;
            outputs.extend(self.config.restart_unhealthy.then_some(CheckupOutput::Restart));
        }
        outputs
    }

    fn became(&mut self, health: Health) -> Vec<CheckupOutput> {
        self.health = health;
        vec![CheckupOutput::Became(health)]
    }

    fn wait(&mut self, until: Duration) {
        self.phase = Phase::Waiting { until };
    }

    fn give_up(&self) -> CheckupOutput {
        CheckupOutput::GiveUp { question: self.questions }
    }

    fn part(&self) -> Duration {
        self.config.timeout / TIMEOUT_PARTS
    }
}

#[cfg(test)]
mod tests;
