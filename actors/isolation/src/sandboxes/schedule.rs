//! The handling of idle and old sandboxes.

use std::time::Duration;

use crate::sandboxes::State;

/// The times after which a sandbox changes its state by itself. Each is off by default.
///
/// A sandbox is idle while it has no command, job, transfer or connection, and no request to change
/// its state. Processes that a command has left behind do not count. Its times begin when an agent gets it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Schedule {
    /// The idle time after which it is paused.
    pub idle_pause: Option<Duration>,
    /// The idle time after which it hibernates: with its memory if it can, otherwise with its files.
    pub idle_hibernate: Option<Duration>,
    /// The idle time after which it is terminated.
    pub idle_terminate: Option<Duration>,
    /// The age at which it is terminated, even during a command.
    pub age_max: Option<Duration>,
}

impl Schedule {
    /// Returns the time between two checks, or `None` if nothing is scheduled.
    pub(crate) fn period(&self) -> Option<Duration> {
        let shortest = [self.idle_pause, self.idle_hibernate, self.idle_terminate, self.age_max]
            .into_iter()
            .flatten()
            .min()?;
        Some((shortest / 10).clamp(Duration::from_millis(10), Duration::from_secs(5)))
    }

    /// Returns the state that is due. `idle` is `None` for a sandbox in use.
    pub(crate) fn due(&self, state: State, age: Duration, idle: Option<Duration>) -> Option<State> {
        let is_idle_for = |limit: Option<Duration>| limit.is_some() && idle >= limit;
        match state {
            State::Terminating | State::Terminated => None,
            _ if is_idle_for(self.idle_terminate) || self.age_max.is_some_and(|max| age >= max) => {
                Some(State::Terminated)
            }
            State::Running | State::Paused if is_idle_for(self.idle_hibernate) => {
                Some(State::Hibernated)
            }
            State::Running if is_idle_for(self.idle_pause) => Some(State::Paused),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_idle_sandbox_goes_through_the_schedule_and_a_busy_one_only_ages() {
        let after = |seconds| Some(Duration::from_secs(seconds));
        let schedule = Schedule {
            idle_pause: after(1),
            idle_hibernate: after(2),
            idle_terminate: after(3),
            age_max: after(9),
        };
        let due = |age, idle| schedule.due(State::Running, Duration::from_secs(age), idle);
        assert_eq!(
            [0, 1, 2, 3].map(|idle| due(8, after(idle))),
            [None, Some(State::Paused), Some(State::Hibernated), Some(State::Terminated)]
        );
        assert_eq!([due(8, None), due(9, None)], [None, Some(State::Terminated)]);
        assert_eq!(Schedule::default().due(State::Running, Duration::MAX, after(99)), None);
    }
}
