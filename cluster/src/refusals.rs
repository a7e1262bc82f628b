//! Counts and logs refused connections, with their causes.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;
use umbel_actors::__private::LogThrottle;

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
    /// The last text that was logged for each cause.
    texts: BTreeMap<&'static str, String>,
    throttle: LogThrottle<&'static str>,
}

impl Default for Refusals {
    fn default() -> Self {
        let causes = Causes {
            totals: BTreeMap::new(),
            texts: BTreeMap::new(),
            throttle: LogThrottle::new(PERIOD),
        };
        Self { causes: Mutex::new(causes) }
    }
}

impl Refusals {
    /// Counts a refusal, and logs it unless its cause was logged recently.
    pub(crate) fn note(&self, cause: &'static str, why: &dyn fmt::Display) {
        metrics::counter!("umbel_refusals_total", "cause" => cause).increment(1);
        let suppressed = {
            let mut causes = self.causes.lock();
            *causes.totals.entry(cause).or_default() += 1;
            causes.throttle.note(cause, Instant::now())
        };
        if let Some(unsaid) = suppressed {
            self.causes.lock().texts.insert(cause, why.to_string());
            tracing::warn!(target: "umbel", cause, unsaid, "refused: {why}");
        }
    }

    /// Returns the number of refusals for each cause.
    pub(crate) fn totals(&self) -> BTreeMap<&'static str, u64> {
        self.causes.lock().totals.clone()
    }

    /// Returns each cause with its count and a recent text.
    pub(crate) fn latest(&self) -> Vec<(&'static str, u64, String)> {
        let Causes { totals, texts, .. } = &*self.causes.lock();
        texts.iter().map(|(cause, text)| (*cause, totals[cause], text.clone())).collect()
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
