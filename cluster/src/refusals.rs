//! Counts and logs refused connections, with their causes.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;
use umbel_actors::__private::LogThrottle;

use crate::observe::observed::{Mismatch, RefusalReading};

/// Minimum time between two log entries for the same cause.
const PERIOD: Duration = Duration::from_secs(10);

/// Counts every refusal, and logs at most one per cause and [`PERIOD`].
#[derive(Debug)]
pub(crate) struct Refusals {
    causes: Mutex<Causes>,
}

#[derive(Debug)]
struct Causes {
    totals: BTreeMap<&'static str, u64>,
    /// The mismatch and the last logged text of each cause that has one.
    mismatches: BTreeMap<&'static str, (Mismatch, String)>,
    throttle: LogThrottle<&'static str>,
}

impl Default for Refusals {
    fn default() -> Self {
        let causes = Causes {
            totals: BTreeMap::new(),
            mismatches: BTreeMap::new(),
            throttle: LogThrottle::new(PERIOD),
        };
        Self { causes: Mutex::new(causes) }
    }
}

impl Refusals {
    /// Counts a refusal, and logs it unless its cause was logged recently.
    pub(crate) fn note(&self, cause: &'static str, why: &dyn fmt::Display) {
        self.note_with(cause, None, why);
    }

    /// Notes a refusal. If it shows a mismatch and repeats, `umbel status` reports it.
    pub(crate) fn note_with(
        &self,
        cause: &'static str,
        mismatch: Option<Mismatch>,
        why: &dyn fmt::Display,
    ) {
        metrics::counter!("umbel_refusals_total", "cause" => cause).increment(1);
        let suppressed = {
            let mut causes = self.causes.lock();
            *causes.totals.entry(cause).or_default() += 1;
            causes.throttle.note(cause, Instant::now())
        };
        if let Some(unsaid) = suppressed {
            if let Some(mismatch) = mismatch {
                self.causes.lock().mismatches.insert(cause, (mismatch, why.to_string()));
            }
            tracing::warn!(target: "umbel", cause, unsaid, "refused: {why}");
        }
    }

    /// Returns the number of refusals for each cause.
    pub(crate) fn totals(&self) -> BTreeMap<&'static str, u64> {
        self.causes.lock().totals.clone()
    }

    /// Returns the causes that show a mismatch.
    pub(crate) fn readings(&self) -> Vec<RefusalReading> {
        let Causes { totals, mismatches, .. } = &*self.causes.lock();
        let readings = mismatches.clone().into_iter().map(|(cause, (mismatch, text))| {
            RefusalReading { cause, mismatch, total: totals[cause], text }
        });
        readings.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn every_refusal_is_counted_even_if_it_is_not_logged() {
        let refusals = Refusals::default();
        for _ in 0..1000 {
            refusals.note("busy", &"no room");
        }
        refusals.note("silent", &"nothing said");
        assert_eq!(refusals.totals(), BTreeMap::from([("busy", 1000), ("silent", 1)]));
    }
}
