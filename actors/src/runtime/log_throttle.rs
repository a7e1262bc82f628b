//! Limits how often the same event is logged.

use std::collections::BTreeMap;
use std::num::NonZeroU64;
use std::time::Duration;

use tokio::time::Instant;

/// Maximum number of causes that are remembered. Expired ones make room for new ones. If there are
/// none, a new cause is not logged.
const CAUSES_MAX: usize = 1024;

/// Allows one log entry per cause and period, so that an event that repeats a thousand times a
/// second does not fill the disk.
#[derive(Debug)]
pub struct LogThrottle<K> {
    period: Duration,
    logged: BTreeMap<K, Logged>,
    /// No cause was logged before this time. A full table needs no search until it has expired.
    oldest: Option<Instant>,
}

#[derive(Debug)]
struct Logged {
    at: Instant,
    suppressed: u64,
}

impl<K: Ord> LogThrottle<K> {
    /// Creates a throttle that has seen no event.
    #[must_use]
    pub const fn new(period: Duration) -> Self {
        Self { period, logged: BTreeMap::new(), oldest: None }
    }

    /// Records an event. Returns `None` if it must not be logged.
    ///
    /// Otherwise, returns the number of events with this cause that were not logged since the last
    /// log entry, if there were any.
    pub fn note(&mut self, cause: K, now: Instant) -> Option<Option<NonZeroU64>> {
        let period = self.period;
        let has_expired = |logged: &Logged| now.duration_since(logged.at) >= period;
        if let Some(logged) = self.logged.get_mut(&cause) {
            if !has_expired(logged) {
                logged.suppressed += 1;
                return None;
            }
            logged.at = now;
            return Some(NonZeroU64::new(std::mem::take(&mut logged.suppressed)));
        }
        if self.logged.len() >= CAUSES_MAX {
            if self.oldest.is_none_or(|at| now.duration_since(at) >= period) {
                self.logged.retain(|_, logged| !has_expired(logged));
                self.oldest = self.logged.values().map(|logged| logged.at).min();
            }
            if self.logged.len() >= CAUSES_MAX {
                return None;
            }
        }
        self.logged.insert(cause, Logged { at: now, suppressed: 0 });
        Some(None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cause_is_logged_once_per_period_and_counted_in_between() {
        let (period, began) = (Duration::from_secs(10), Instant::now());
        let mut throttle = LogThrottle::new(period);
        assert_eq!(throttle.note("a", began), Some(None));
        assert_eq!(throttle.note("a", began), None);
        assert_eq!(throttle.note("b", began), Some(None), "another cause has a period of its own");
        assert_eq!(throttle.note("a", began + period / 2), None);
        assert_eq!(throttle.note("a", began + period), Some(NonZeroU64::new(2)));
        assert_eq!(throttle.note("a", began + period * 3), Some(None));
    }

    #[test]
    fn a_new_cause_over_the_limit_is_logged_once_old_ones_expire() {
        let (period, began) = (Duration::from_secs(10), Instant::now());
        let mut throttle = LogThrottle::new(period);
        for cause in 0..CAUSES_MAX {
            assert_eq!(throttle.note(cause, began), Some(None));
        }
        assert_eq!(throttle.note(CAUSES_MAX, began), None);
        assert_eq!(
            throttle.note(CAUSES_MAX, began + period),
            Some(None),
            "expired causes make room"
        );
        assert_eq!(throttle.logged.len(), 1);
    }
}
