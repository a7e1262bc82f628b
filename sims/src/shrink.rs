//! Reduces the faults of a failed run to the fewest and mildest that still fail.

use crate::outcome::Outcome;
use crate::plan::{Entry, Plan};
use crate::process_fault::ProcessFault;
use crate::world::World;

/// Maximum number of runs for a reduction.
const RUNS_MAX: usize = 60;

/// The note about a failure that the same seed does not reproduce.
const NOT_REPEATED: &str = "; the run could not be repeated, so something in it depends on more than the seed: \
                            `World::run_twice` tells what";

/// Returns the smallest run with the same violation as `failed`, with its lines.
pub(crate) fn shrink(world: &World, mut failed: Outcome) -> Outcome {
    let Some(violated) = failed.violations.first().map(|one| one.invariant.clone()) else {
        return failed;
    };
    let is_alike =
        |it: &Outcome| it.violations.first().is_some_and(|one| one.invariant == violated);
    // Otherwise a wrong fix by a destructor would pass the reduced plan.
    let stays = |it: &Entry| world.is_checked && it.fault == ProcessFault::no_destructors().into();
    let (staying, others): (Vec<_>, _) = world.all_planned().0.into_iter().partition(stays);
    let with = |plan: &[Entry]| world.clone().replaying(Plan([&staying, plan].concat()));
    let world = with(&smallest(others, RUNS_MAX, |plan| is_alike(&with(plan).run_once())));
    // A `Debug` or a log with side effects can change the run.
    let worlds = [world.clone().with_story(), world.keep_lines()];
    if let Some(told) = worlds.iter().map(World::run_once).find(is_alike) {
        return told;
    }
    // The violation of the first run is the better evidence.
    if let Some(first) = failed.violations.first_mut() {
        first.what += NOT_REPEATED;
    }
    failed
}

/// Returns the smallest plan that still fails, within the allowed number of runs. Tries to remove
/// halves, then single faults, then to make faults milder.
fn smallest(
    mut plan: Vec<Entry>,
    mut tries: usize,
    fails: impl Fn(&[Entry]) -> bool,
) -> Vec<Entry> {
    let mut try_out = |plan: &mut Vec<Entry>, smaller: Vec<Entry>| {
        let better = tries > 0 && fails(&smaller);
        tries = tries.saturating_sub(1);
        if better {
            *plan = smaller;
        }
        better
    };
    let mut length = plan.len();
    while length > 0 {
        let mut from = 0;
        while from < plan.len() {
            let to = (from + length).min(plan.len());
            let without = [&plan[..from], &plan[to..]].concat();
            if !try_out(&mut plan, without) {
                from = to;
            }
        }
        length /= 2;
    }
    let mut index = 0;
    while index < plan.len() {
        let milder = plan[index].fault.milder().into_iter().any(|fault| {
            let mut milder = plan.clone();
            milder[index].fault = fault;
            try_out(&mut plan, milder)
        });
        if !milder {
            index += 1;
        }
    }
    plan
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fault::Fault;
    use crate::network_fault::NetworkFault;
    use crate::plan::AnyFault;

    fn kill(at_ms: u64, node: usize, down_ms: u64) -> Entry {
        Entry { at_ms, fault: Fault::Kill { node, down_ms }.into() }
    }

    #[test]
    fn a_reduction_keeps_only_the_relevant_faults_in_their_mildest_form() {
        let plan = (0..20).map(|number| kill(number, number as usize % 3, 1000)).collect();
        let matters = |plan: &[Entry]| {
            let down = |at: u64| {
                plan.iter().any(|it| matches!(it.fault, AnyFault::Basic(Fault::Kill { down_ms, .. }) if it.at_ms == at && down_ms >= 100))
            };
            down(7) && down(13)
        };
        assert_eq!(smallest(plan, 200, matters), [kill(7, 1, 125), kill(13, 1, 125)]);
    }

    #[test]
    fn a_cut_of_a_pair_is_reduced_to_the_direction_and_time_that_matter() {
        let entry = |fault: NetworkFault| Entry { at_ms: 1, fault: fault.into() };
        let matters = |plan: &[Entry]| {
            plan.iter().any(|it| match it.fault {
                AnyFault::Network(
                    NetworkFault::PairCut { ms, .. } | NetworkFault::OneWayCut { from: 2, ms, .. },
                ) => ms >= 2_000,
                _ => false,
            })
        };
        let plan = vec![kill(0, 0, 5), entry(NetworkFault::PairCut { a: 0, b: 2, ms: 8_000 })];
        let least = entry(NetworkFault::OneWayCut { from: 2, to: 0, ms: 2_000 });
        assert_eq!(smallest(plan, 60, matters), [least]);
    }

    #[test]
    fn irrelevant_faults_are_reduced_to_an_empty_list() {
        assert_eq!(smallest(vec![kill(1, 0, 5), kill(2, 1, 5)], 10, |_| true), []);
    }
}
