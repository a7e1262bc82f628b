//! The invariants of the scenarios' applications: one file each. They are pure, and judge observations and snapshots.

mod asks_end;
mod executed_as_told;
mod executed_once;
mod intensity;
mod no_leftovers;
mod no_orphans;
mod old_serves;
mod once_in_order;
mod silence;
mod sure_calls;
#[cfg(test)]
mod tests;

use umbel_sims::__private::{Findings, Invariant};

/// Returns the invariants for one run.
pub(crate) fn all() -> Vec<Box<dyn Invariant>> {
    vec![
        Box::new(once_in_order::OnceInOrder::default()),
        Box::new(asks_end::AsksEnd::default()),
        Box::new(silence::Silence::default()),
        Box::new(intensity::Intensity::default()),
        Box::new(no_orphans::NoOrphans::default()),
        Box::new(executed_as_told::ExecutedAsTold::default()),
        Box::new(executed_once::ExecutedOnce::default()),
        Box::new(old_serves::OldServes::default()),
        Box::new(no_leftovers::NoLeftovers::default()),
        Box::new(sure_calls::SureCalls::default()),
    ]
}
