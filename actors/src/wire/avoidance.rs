//! The rule by which a caller avoids an instance that does not answer.

use std::time::Duration;

use tokio::time::Instant;
use umbel_supervision::Backoff;

/// The time that requests must have waited in vain, in total, before their instance is avoided. A
/// request whose deadline had nearly passed when it was sent proves nothing.
const SILENCE_MIN: Duration = Duration::from_millis(100);

/// The delay before the next trial of an avoided instance.
const TRIALS: Backoff = Backoff::exponential(Duration::from_secs(5), Duration::from_secs(60));

/// The failures of one instance since its last answer, as one caller has seen them.
///
/// An avoided instance gets one request now and then, a *trial*, until it answers. If all instances
/// are avoided, the caller takes the one whose trial is due first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Avoidance {
    silence: Duration,
    trials: u32,
    trial_at: Option<Instant>,
}

impl Avoidance {
    /// Returns the time of the next trial, or `None` if the instance is not avoided.
    #[must_use]
    pub fn trial_at(&self) -> Option<Instant> {
        self.trial_at
    }

    /// Records a request that has timed out after `waited`, while the instance answered no other one.
    /// Returns whether the avoidance begins with it.
    pub fn timed_out(&mut self, now: Instant, waited: Duration) -> bool {
        let was_avoided = self.trial_at.is_some();
        self.silence = self.silence.saturating_add(waited);
        if self.silence >= SILENCE_MIN {
            self.postpone_trial(now);
        }
        !was_avoided && self.trial_at.is_some()
    }

    /// Records that the instance has ended or cannot be reached.
    pub fn refused(&mut self, now: Instant) {
        self.postpone_trial(now);
    }

    /// Records that a trial is sent. Other requests keep avoiding the instance until it answers.
    pub fn begin_trial(&mut self, now: Instant) {
        self.trials = self.trials.saturating_add(1);
        self.postpone_trial(now);
    }

    /// Records an answer, which ends the avoidance.
    pub fn answered(&mut self) {
        *self = Self::default();
    }

    fn postpone_trial(&mut self, now: Instant) {
        self.trial_at = Some(now + TRIALS.ceiling(self.trials.saturating_add(1)));
    }
}

#[cfg(test)]
mod tests;
