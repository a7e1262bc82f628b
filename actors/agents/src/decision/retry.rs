//! The pure decision on what follows a model call without an answer. Such a call has no side effect.

use std::time::Duration;

use umbel_actors::Backoff;

use crate::ModelError;
use crate::session::Omission;

const BACKOFF: Backoff = Backoff::exponential(Duration::from_millis(250), Duration::from_secs(10));

/// Maximum number of repetitions after answers that broke off. Each of those costs tokens.
const CUTS_MAX: u32 = 8;
const EMPTY_MAX: u32 = 2;
const LOWERINGS_MAX: u32 = 6;

/// The failed model calls of a turn. A crash forgets them, and the turn's budget bounds them anyway.
#[derive(Default)]
pub(crate) struct Setbacks {
    /// The first three counts are those since the last answer.
    pub(crate) failures: u32,
    cuts: u32,
    empty: u32,
    lowerings: u32,
    /// The window for the rest of the turn, after a server has refused a request that was thought to fit.
    pub(crate) window_tokens: Option<u64>,
    /// The parts of the conversation that the rest of the turn does without.
    pub(crate) omission: Omission,
}

/// The state of the servers and of the turn after a failed call.
pub(crate) struct Prospect {
    /// Number of servers of the model and of its fallback.
    pub(crate) servers: usize,
    /// True if one of them has not failed lately.
    pub(crate) is_up: bool,
    /// The window for which the call was made.
    pub(crate) window_tokens: u64,
    /// The estimate of the call's input, and the maximum of its output.
    pub(crate) call_tokens: u64,
    pub(crate) remaining: Duration,
    pub(crate) random: u64,
}

impl Setbacks {
    /// Returns the wait before the call is repeated, or `None` if it is not repeated.
    pub(crate) fn failed(&mut self, why: &ModelError, prospect: &Prospect) -> Option<Duration> {
        let is_passing = match *why {
            ModelError::WindowFull { window_tokens, .. } => {
                return self.lower(window_tokens, prospect);
            }
            ModelError::Unavailable { .. }
            | ModelError::Refused { status: 408 | 409 | 429 | 500..600, .. } => true,
            ModelError::Cut { .. } | ModelError::Aborted { .. } => {
                self.cuts += 1;
                self.cuts <= CUTS_MAX
            }
            _ => false,
        };
        self.failures = self.failures.saturating_add(1);
        if prospect.is_up && why.symptom().is_some() && (self.failures as usize) < prospect.servers
        {
            return Some(Duration::ZERO);
        }
        // The calls that have failed together must not return together. `Backoff::wait` could return at once.
        let jittered =
            BACKOFF.ceiling(self.failures) / 200 * (101 + (prospect.random % 100) as u32);
        let wait = if prospect.is_up { jittered } else { jittered.max(why.retry_after()) };
        Some(wait).filter(|it| is_passing && *it < prospect.remaining)
    }

    fn lower(&mut self, named: Option<u64>, prospect: &Prospect) -> Option<Duration> {
        self.lowerings += 1;
        self.window_tokens = Some(match named.filter(|it| *it < prospect.window_tokens) {
            Some(named) => named,
            // The estimate was too low, or the window is unknown.
            None => prospect.window_tokens.min(prospect.call_tokens) / 4 * 3,
        });
        (self.lowerings <= LOWERINGS_MAX).then_some(Duration::ZERO)
    }

    /// Returns whether the call is repeated after an answer without a text and without a call.
    pub(crate) fn was_empty(&mut self) -> bool {
        self.empty += 1;
        self.empty <= EMPTY_MAX
    }

    pub(crate) fn answered(&mut self) {
        (self.failures, self.cuts, self.empty) = (0, 0, 0);
    }
}
