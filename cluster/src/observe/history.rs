//! The past samples of a node: five minutes by the second, and an hour before that by ten seconds.

use std::collections::VecDeque;

use crate::observe::schema::{Figures, Time};

pub(crate) const FINE_MAX: usize = 300;
const COARSE_MAX: usize = 360;

#[derive(Default)]
pub(crate) struct History {
    fine: VecDeque<Figures>,
    coarse: VecDeque<Figures>,
    aged: u64,
}

impl History {
    pub(crate) fn push(&mut self, figures: Figures) {
        self.fine.push_front(figures);
        if self.fine.len() > FINE_MAX
            && let Some(oldest) = self.fine.pop_back()
        {
            if self.aged.is_multiple_of(10) {
                self.coarse.push_front(oldest);
                self.coarse.truncate(COARSE_MAX);
            }
            self.aged += 1;
        }
    }

    /// Returns all samples, the newest first.
    pub(crate) fn all(&self) -> impl Iterator<Item = &Figures> {
        self.fine.iter().chain(&self.coarse)
    }

    /// Returns the sample that was the latest at a moment.
    pub(crate) fn at(&self, moment: Time) -> Option<&Figures> {
        self.all().find(|figures| figures.at <= moment)
    }

    /// Returns the rate in each of the last seconds, the oldest first. A pause counts as zeros.
    pub(crate) fn rates(&self, seconds: usize) -> Vec<u64> {
        let of = |it: &Figures| std::iter::once(it.rate).chain((0..it.pause_ms / 1000).map(|_| 0));
        let mut rates: Vec<_> = self.fine.iter().flat_map(of).take(seconds).collect();
        rates.reverse();
        rates
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn after_two_hours_the_last_one_is_kept_in_steps_of_ten_seconds() {
        let mut history = History::default();
        (0..7200).for_each(|rate| {
            history.push(Figures { at: Time(rate * 1000), rate, ..Figures::default() })
        });
        assert_eq!((history.all().count(), history.rates(2)), (660, vec![7198, 7199]));
        assert_eq!(history.at(Time(3_605_000)).unwrap().rate, 3600);
        assert!(history.at(Time(1000)).is_none());
    }
}
