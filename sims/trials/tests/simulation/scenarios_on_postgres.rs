//! The scenarios that have a store, on a real PostgreSQL. `UMBEL_SEED` runs one seed, and `UMBEL_SEEDS` sets their number.

use umbel_sims::__private::on_postgres;
use umbel_trials::Scenario;

use crate::programs::has_postgres;

/// Runs the seeds of a scenario. Every other group of them also explores.
fn holds(name: &str, seeds: u64) {
    if !has_postgres() {
        return;
    }
    let number = |name| Some(std::env::var(name).ok()?.parse::<u64>().unwrap());
    let all = 0..number("UMBEL_SEEDS").unwrap_or(umbel_testkit::size(1, seeds));
    for seed in number("UMBEL_SEED").map_or(all, |seed| seed..seed + 1) {
        let scenario = Scenario::named(name).unwrap().exploring(seed / 12 % 2 == 1);
        let outcome = on_postgres(scenario.world(seed).unwrap()).run();
        assert!(outcome.ok, "{outcome}");
    }
}

#[test]
fn the_bank_keeps_its_sum_and_its_events() {
    holds("durable", 24);
}

#[test]
fn feeds_watches_and_presence_catch_up() {
    holds("live", 24);
}

#[test]
fn durable_actors_fail_over_in_time() {
    holds("failover", 24);
}

#[test]
fn ready_nodes_serve_during_a_lasting_fault() {
    holds("lasting", 36);
}

#[test]
fn a_shared_log_keeps_owned_actors_unique() {
    holds("diskless", 24);
}
