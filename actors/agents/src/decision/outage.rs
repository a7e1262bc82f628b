//! Outages of tools: their errors, and the pure decision on what follows one.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::time::Duration;

use umbel_actors::Backoff;

use crate::ToolError;

const BACKOFF: Backoff = Backoff::exponential(Duration::from_millis(250), Duration::from_secs(5));

/// Maximum wait for tools. A turn may have no limit of time.
const PATIENCE_MAX: Duration = Duration::from_secs(600);

/// The length from which an attempt without an answer shows an outage, such as a commit that hangs.
const SILENCE: Duration = Duration::from_secs(10);

/// The beginning of an entry of `Status::waits_for` between two attempts at a tool call.
pub(crate) const RECOVERY_OF: &str = "the recovery of the tool ";

impl ToolError {
    /// Returns the error for a tool that is away, and has certainly done nothing.
    ///
    /// The agent repeats the call with back-off, for up to half of the turn's remaining time. It does so even if the
    /// tool is not idempotent.
    pub fn unavailable(why: impl Display) -> Self {
        Self::Unavailable(why.to_string())
    }

    pub(crate) fn is_outage(&self) -> bool {
        matches!(self, Self::Unavailable(_) | Self::Lost(_))
    }

    /// Returns whether an outage has kept the attempt from running.
    pub(crate) fn is_void(&self) -> bool {
        matches!(self, Self::Unavailable(_))
    }

    /// Returns the error of a call that is not awaited any more. It is no outage, and only its text tells of one.
    pub(crate) fn settled(self) -> Self {
        let away = |why| format!("{why}; the tool is unavailable for now");
        match self {
            Self::Unavailable(why) => Self::NotExecuted(away(why)),
            Self::Lost(why) => Self::Unknown(away(why)),
            other => other,
        }
    }
}

/// The failed tool calls of a turn. A crash forgets them, and the turn's budget bounds them anyway.
#[derive(Default)]
pub(crate) struct Outages {
    /// The calls that are being repeated, by their indexes.
    calls: BTreeMap<usize, Failures>,
    /// The turn's remaining time at which all waits end. The rest belongs to the model.
    reserve: Option<Duration>,
    /// The least reserve, after one outage has outlasted its wait. Many absent tools must not use up the turn.
    reserve_min: Duration,
    /// The errors of such outages. The tools of one service or server have the same one.
    lasting: Vec<ToolError>,
    pub(crate) given_up: BTreeSet<String>,
}

#[derive(Default)]
struct Failures {
    count: u32,
    /// True if the last one showed no outage.
    was_unexplained: bool,
}

/// The times of a turn after a failed attempt.
pub(crate) struct Times {
    pub(crate) attempt: Duration,
    pub(crate) remaining: Duration,
    /// The time after which the day's budget suspends the agent.
    pub(crate) today: Duration,
}

impl Times {
    /// Returns how long an outage that begins now is awaited.
    pub(crate) fn patience(&self) -> Duration {
        (self.remaining.min(self.today) / 2).min(PATIENCE_MAX)
    }
}

impl Outages {
    /// Returns the wait before the next attempt at a call that is safe to repeat, or `None` if there is none.
    pub(crate) fn failed(
        &mut self,
        at: usize,
        why: &ToolError,
        times: &Times,
        random: u64,
    ) -> Option<Duration> {
        let failures = self.calls.entry(at).or_default();
        let is_outage = why.is_outage() || times.attempt >= SILENCE;
        // A short timeout or a crash can be the call's own fault. One repetition shows whether the tool is away.
        if (failures.was_unexplained && !is_outage) || self.lasting.contains(why) {
            return None;
        }
        *failures = Failures { count: failures.count + 1, was_unexplained: !is_outage };
        let wait = BACKOFF.ceiling(failures.count) / 200 * (101 + (random % 100) as u32);
        let reserve =
            *self.reserve.get_or_insert(self.reserve_min.max(times.remaining - times.patience()));
        // The next attempt may take as long as the last one.
        let fits = times.remaining.saturating_sub(reserve) > wait + times.attempt;
        if !fits && is_outage {
            self.reserve_min = self.reserve_min.max(reserve / 2);
            self.lasting.push(why.clone());
        }
        fits.then_some(wait)
    }

    pub(crate) fn failures(&self, at: usize) -> u32 {
        self.calls.get(&at).map_or(0, |it| it.count)
    }

    /// Forgets a call that has a result. The next outage gets its own wait.
    pub(crate) fn finished(&mut self, at: usize) {
        self.calls.remove(&at);
        if self.calls.is_empty() {
            self.reserve = None;
        }
    }
}
