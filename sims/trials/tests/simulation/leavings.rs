//! A world leaves nothing behind in its process. This test runs alone, because it reads
//! tables that are global to the process.

use umbel_actors::ractor::{pg, registry};
use umbel_trials::{Options, Scenario};

#[test]
fn a_world_leaves_nothing_in_ractors_tables() {
    if umbel_testkit::ran_in_own_process() {
        return;
    }
    let scenario = Scenario::named("standard").expect("it is the first of the list");
    for seed in 0..umbel_testkit::size(2, 4) {
        let outcome = scenario.run_once(seed, &Options::default());
        assert!(outcome.ok, "{outcome}");
        let actors: Vec<_> = registry::get_all_pids().iter().map(|actor| actor.get_id()).collect();
        assert_eq!(actors, []);
        assert_eq!(registry::registered(), Vec::<String>::new());
        assert!(pg::which_groups().is_empty() && pg::which_scopes().is_empty());
    }
}
