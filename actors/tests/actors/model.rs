//! A model test of the life cycle: random programs run on real actors, and a checker judges the log.
//!
//! `PROPTEST_CASES` sets the number of programs. A failure prints the smallest program and its log.

mod checker;
mod event;
mod performer;
mod player;
mod program;
mod regressions;
mod world;

use proptest::prelude::*;

proptest! {
    // A program that has found a bug becomes a plain test, so no seeds are kept.
    #![proptest_config(ProptestConfig {
        cases: umbel_testkit::size(100, 750),
        failure_persistence: None,
        max_shrink_iters: 20_000,
        ..ProptestConfig::default()
    })]

    #[test]
    fn every_program_keeps_the_rules_of_the_life_cycle(program in program::programs()) {
        let log = world::run(&program);
        if let Err(violation) = checker::check(&log) {
            let lines: Vec<_> = log.iter().map(|event| format!("  {event:?}")).collect();
            prop_assert!(false, "{violation}\n{program:?}\n{}\n", lines.join("\n"));
        }
    }
}
