//! The decision whether a runtime is late or hung.

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use umbel_actors::__private::inspect::Occupant;

use crate::observe::observed::Lateness;

/// Interval of the samples.
pub(super) const INTERVAL: Duration = Duration::from_millis(250);

/// Wait of a canary from which its runtime is late.
pub(super) const LATE_AFTER: Duration = Duration::from_secs(1);

/// Time without such a wait after which the runtime is no longer late.
const CALM: Duration = Duration::from_secs(5);

/// Number of samples from which the occupants are chosen.
const SAMPLES_MAX: usize = 16;

/// Number of occupants that are named.
const NAMED_MAX: usize = 4;

/// The recent samples of a runtime.
#[derive(Default)]
pub(super) struct Lag {
    hung_after: Duration,
    waited: Duration,
    stalled: Duration,
    calm: Duration,
    samples: VecDeque<Vec<Occupant>>,
    verdict: Option<Lateness>,
}

/// The state of the canary.
pub(super) enum Sample {
    Ran,
    Waits { has_progress: bool, occupants: Vec<Occupant> },
}

impl Lag {
    pub(super) fn new(hung_after: Duration) -> Self {
        Self { hung_after: hung_after.max(LATE_AFTER), ..Self::default() }
    }

    /// Returns the time for which the current canary has waited.
    pub(super) fn waited(&self) -> Duration {
        self.waited
    }

    /// Takes a sample, `elapsed` after the last one. Returns `None` if the runtime is on time.
    pub(super) fn step(&mut self, elapsed: Duration, sample: Sample) -> Option<Lateness> {
        // If the watchdog itself is late, the whole process was paused. That time does not count.
        let elapsed = elapsed.min(2 * INTERVAL);
        match sample {
            Sample::Ran => {
                self.waited = Duration::ZERO;
                self.stalled = Duration::ZERO;
                self.samples.clear();
            }
            Sample::Waits { has_progress, occupants } => {
                self.waited += elapsed;
                self.stalled = if has_progress { Duration::ZERO } else { self.stalled + elapsed };
                self.samples.truncate(SAMPLES_MAX - 1);
                self.samples.push_front(occupants);
            }
        }
        let (lag, occupants) = if self.waited >= LATE_AFTER {
            self.calm = Duration::ZERO;
            (self.waited, self.occupants())
        } else {
            self.calm += elapsed;
            let last = self.verdict.take().filter(|_| self.calm < CALM)?;
            (last.lag, last.occupants)
        };
        let is_hung = self.stalled >= self.hung_after;
        self.verdict =
            Some(Lateness { lag, stalled: self.stalled, blocked: None, is_hung, occupants });
        self.verdict.clone()
    }

    /// Returns one actor for each of the most frequent methods, or none if most samples have no actor.
    fn occupants(&self) -> Vec<Occupant> {
        if 2 * self.samples.iter().filter(|it| it.is_empty()).count() > self.samples.len() {
            return Vec::new();
        }
        let mut counts = BTreeMap::new();
        for occupant in self.samples.iter().flatten() {
            counts.entry((&occupant.kind, occupant.method)).or_insert((0, occupant)).0 += 1;
        }
        let mut ranked: Vec<_> = counts.into_values().collect();
        ranked.sort_by_key(|(count, _)| Reverse(*count));
        ranked.into_iter().take(NAMED_MAX).map(|(_, occupant)| occupant.clone()).collect()
    }
}

#[cfg(test)]
mod tests;
