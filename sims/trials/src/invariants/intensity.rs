use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use umbel_sims::__private::Recorded;

use super::{Findings, Invariant};
use crate::observation::Observation;

pub(crate) const NAME: &str = "intensity";

/// No supervisor exceeds its restart intensity in any stretch of its period, and none restarts
/// children before its start or after its end.
#[derive(Default)]
pub(super) struct Intensity {
    supervisors: BTreeMap<String, Window>,
}

/// The intensity of a supervisor, and its restarts within the last period.
struct Window {
    restarts_max: u32,
    period: Duration,
    decided: VecDeque<Duration>,
}

impl Intensity {
    fn restarts(&mut self, supervisor: &str, child: &str, at: Duration) -> Option<String> {
        let Some(window) = self.supervisors.get_mut(supervisor) else {
            return Some(format!("{supervisor} starts {child} again, and is no supervisor"));
        };
        let Window { restarts_max, period, decided } = window;
        // Decisions about several children are recorded in the order in which the children started.
        let place = decided.partition_point(|one| *one <= at);
        decided.insert(place, at);
        let latest = *decided.back()?;
        // Two restarts a whole period apart are on the edge, and rounding may put them on either
        // side.
        while decided.front().is_some_and(|one| latest.saturating_sub(*one) >= 2 * *period) {
            decided.pop_front();
        }
        let most = decided
            .iter()
            .enumerate()
            .map(|(index, first)| {
                let end = decided.partition_point(|one| *one < *first + *period);
                end - index
            })
            .max()
            .unwrap_or(0);
        (most > *restarts_max as usize).then(|| {
            format!("{supervisor} starts {child} again: {most} restarts within {period:?}")
        })
    }
}

impl Invariant for Intensity {
    fn happened(&mut self, what: &Recorded, findings: &mut Findings<'_>) {
        let Some(observation) = Observation::of(&what.record) else { return };
        match observation {
            Observation::Supervises { supervisor, restarts_max, period } => {
                let decided = VecDeque::new();
                let window = Window { restarts_max: *restarts_max, period: *period, decided };
                self.supervisors.insert(supervisor.clone(), window);
            }
            Observation::Restarted { supervisor, child, decided_at } => {
                if let Some(what) = self.restarts(supervisor, child, *decided_at) {
                    findings.report(NAME, what);
                }
            }
            Observation::Ended { supervisor } => {
                self.supervisors.remove(supervisor);
            }
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::found;
    use super::*;

    fn supervises() -> Observation {
        let period = Duration::from_secs(5);
        Observation::Supervises { supervisor: "s".into(), restarts_max: 2, period }
    }

    fn restarted(millis: u64) -> Observation {
        let decided_at = Duration::from_millis(millis);
        Observation::Restarted { supervisor: "s".into(), child: "c".into(), decided_at }
    }

    #[test]
    fn a_restart_beyond_the_intensity_is_found_in_any_order_of_the_records() {
        let well = [supervises(), restarted(0), restarted(4_999), restarted(5_001)];
        assert_eq!(found::<Intensity>(&well), 0);
        assert_eq!(found::<Intensity>(&[&well[..], &[restarted(9_000)]].concat()), 1);
        let late = [supervises(), restarted(1_000), restarted(3_000), restarted(2_000)];
        assert_eq!(found::<Intensity>(&late), 1);
    }

    #[test]
    fn a_supervisor_that_restarts_children_after_its_end_is_found() {
        let ended = Observation::Ended { supervisor: "s".into() };
        assert_eq!(found::<Intensity>(&[supervises(), ended, restarted(1)]), 1);
    }
}
