//! The decision which actor of a name gets the asks.

use tokio::time::Instant;

/// The instance that gets the asks, as an index into those that have the name.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Choice {
    pub(super) index: usize,
    /// The avoided instance that would be preferred if it answered, and the time of its trial.
    pub(super) trial: Option<(usize, Instant)>,
}

impl Choice {
    /// Chooses among instances in the order of preference. `trials` has the time of the next trial
    /// for each that is avoided.
    pub(super) fn among(trials: &[Option<Instant>]) -> Option<Self> {
        let index = (0..trials.len()).min_by_key(|index| trials[*index])?;
        let preferred = (0..index).filter_map(|index| Some((index, trials[index]?)));
        let trial = preferred.min_by_key(|(_, at)| *at).filter(|_| trials[index].is_none());
        Some(Self { index, trial })
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    /// Returns the chosen instance, and the one whose trial is next.
    fn choose(trials: &[Option<u64>]) -> Option<(usize, Option<usize>)> {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let trials: Vec<_> = trials.iter().map(|trial| trial.map(at)).collect();
        Choice::among(&trials).map(|it| (it.index, it.trial.map(|it| it.0)))
    }

    #[test]
    fn the_first_instance_that_is_not_avoided_is_chosen_and_only_better_ones_are_tried() {
        assert_eq!(choose(&[]), None);
        assert_eq!(choose(&[None, Some(1), None]), Some((0, None)));
        assert_eq!(choose(&[Some(15), Some(12), None, Some(1)]), Some((2, Some(1))));
    }

    #[test]
    fn when_all_instances_are_avoided_the_one_whose_trial_is_first_is_chosen() {
        assert_eq!(choose(&[Some(15), Some(12), Some(13)]), Some((1, None)));
    }
}
