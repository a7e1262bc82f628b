//! The decision which actor of a name gets the messages.

use tokio::time::Instant;

/// The instance that gets the messages, as an index into those that have the name.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Choice {
    pub(super) index: usize,
    /// The avoided instance that would be preferred if it answered, and the time of its trial.
    pub(super) trial: Option<(usize, Instant)>,
}

impl Choice {
    /// Chooses among instances in the order of preference. `trials` has the time of the next trial
    /// for each that is avoided. `pinned` is the one that got the last tell.
    pub(super) fn among(
        trials: &[Option<Instant>],
        pinned: Option<usize>,
        now: Instant,
    ) -> Option<Self> {
        // Tells are never answered, so only time can end the avoidance of their instance.
        if let Some(index) = pinned.filter(|index| trials[*index].is_none_or(|at| at <= now)) {
            return Some(Self { index, trial: None });
        }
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

    /// Chooses at second 10. Returns the chosen instance, and the one whose trial is next.
    fn choose(trials: &[Option<u64>], pinned: Option<usize>) -> Option<(usize, Option<usize>)> {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let trials: Vec<_> = trials.iter().map(|trial| trial.map(at)).collect();
        Choice::among(&trials, pinned, at(10)).map(|it| (it.index, it.trial.map(|it| it.0)))
    }

    #[test]
    fn the_first_instance_that_is_not_avoided_is_chosen_and_only_better_ones_are_tried() {
        assert_eq!(choose(&[], None), None);
        assert_eq!(choose(&[None, Some(1), None], None), Some((0, None)));
        assert_eq!(choose(&[Some(15), Some(12), None, Some(1)], None), Some((2, Some(1))));
    }

    #[test]
    fn when_all_instances_are_avoided_the_one_whose_trial_is_first_is_chosen() {
        assert_eq!(choose(&[Some(15), Some(12), Some(13)], None), Some((1, None)));
    }

    #[test]
    fn a_pinned_instance_is_kept_unless_it_has_just_failed() {
        assert_eq!(choose(&[None, None], Some(1)), Some((1, None)));
        assert_eq!(choose(&[Some(1), Some(9)], Some(1)), Some((1, None)));
        assert_eq!(choose(&[None, Some(11)], Some(1)), Some((0, None)));
    }
}
