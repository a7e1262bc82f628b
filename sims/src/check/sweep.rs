//! Runs many seeds side by side.

use std::thread;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::summary::Summary;
use crate::outcome::Outcome;
use crate::twice::Take;
use crate::world::World;

/// Runs seeds on all processors until one fails or the budget is spent. Returns the lowest that fails.
#[expect(clippy::disallowed_methods, reason = "a budget is real time")]
pub(super) fn sweep(
    seeds: u64,
    budget: Option<Duration>,
    world: &(dyn Fn(u64) -> World + Sync),
    after_each: &(dyn Fn(&World, &Outcome) + Sync),
) -> (Summary, Option<Outcome>) {
    let (left, summary) = (Mutex::new(0..seeds), Mutex::new(Summary::default()));
    let began = Instant::now();
    let is_in_budget = |seed: &u64| *seed == 0 || budget.is_none_or(|it| began.elapsed() < it);
    let work = || {
        let failed = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
            std::iter::from_fn(|| left.lock().next().filter(is_in_budget)).find_map(|seed| {
                let world = world(seed);
                let (outcome, seen) = world.take(Take::First);
                summary.lock().add(seen);
                after_each(&world, &outcome);
                (!outcome.ok).then_some(outcome)
            })
        }));
        *left.lock() = 0..0;
        failed
    };
    let failed = thread::scope(|scope| {
        let processors = thread::available_parallelism().map_or(1, usize::from);
        let workers: Vec<_> = (0..processors).map(|_| scope.spawn(work)).collect();
        let ended = workers.into_iter().map(|it| it.join().flatten());
        ended
            .filter_map(|it| it.unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
            .min_by_key(|it| it.seed)
    });
    (summary.into_inner(), failed)
}
