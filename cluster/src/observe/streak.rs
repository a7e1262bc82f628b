//! The filters that keep a single sample from raising an alarm.

use crate::observe::schema::{Finding, Time};

/// Longest gap within a streak. It is above the default back-off between two dials.
const GAP_MS: u64 = 6000;

/// The recent growth of a counter.
#[derive(Default)]
pub(crate) struct Streak {
    pub(crate) total: u64,
    before: u64,
    samples: u32,
    pub(crate) rose_ms: u64,
}

impl Streak {
    /// Takes a sample of the counter.
    pub(crate) fn sample(&mut self, now_ms: u64, total: u64) {
        if total > self.total {
            if now_ms - self.rose_ms > GAP_MS {
                (self.before, self.samples) = (self.total, 0);
            }
            self.samples += u32::from(self.samples == 0 || now_ms != self.rose_ms);
            self.rose_ms = now_ms;
        }
        self.total = total;
    }

    /// Returns the growth, if the counter rose in at least two samples and still does.
    pub(crate) fn growth(&self, now_ms: u64) -> Option<u64> {
        (self.samples >= 2 && now_ms - self.rose_ms <= GAP_MS)
            .then(|| self.total.saturating_sub(self.before))
    }
}

/// The findings of the last sample, and whether the sample before had them too.
#[derive(Default)]
pub(crate) struct Held(Vec<(Finding, bool)>);

impl Held {
    pub(crate) fn sample(&mut self, now: Time, findings: Vec<Finding>) {
        let hold = |finding: Finding| {
            let since =
                self.0.iter().find(|(old, _)| old.is_same(&finding)).map(|(old, _)| old.since);
            (Finding { since: since.unwrap_or(now), ..finding }, since.is_some())
        };
        self.0 = findings.into_iter().map(hold).collect();
    }

    pub(crate) fn confirmed(&self) -> impl Iterator<Item = Finding> {
        self.0.iter().filter(|(_, is_held)| *is_held).map(|(finding, _)| finding.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_burst_is_no_streak_and_a_streak_ends_by_itself() {
        let mut streak = Streak::default();
        streak.sample(1000, 5);
        streak.sample(1000, 50);
        assert_eq!(streak.growth(1000), None);
        streak.sample(2000, 51);
        assert_eq!((streak.growth(2000), streak.growth(8001)), (Some(51), None));
    }

    #[test]
    fn a_finding_counts_from_its_second_sample_in_a_row() {
        let mut held = Held::default();
        let counts = [1, 0, 1, 1, 0].map(|found| {
            held.sample(Time(0), vec![Finding::default(); found]);
            held.confirmed().count()
        });
        assert_eq!(counts, [0, 0, 0, 1, 0]);
    }
}
