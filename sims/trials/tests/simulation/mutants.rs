//! Each planted bug must be caught by the invariant that exists for it.

use std::collections::BTreeMap;
use std::ops::Range;

use umbel_trials::decisions::{Decisions, Mutant};
use umbel_trials::{Options, Scenario};

/// Number of seeds within which each mutant of the decisions must be caught.
const SEEDS: u64 = 100;

/// The seeds within which each mutant of whole nodes must be caught.
const WORLD_SEEDS: Range<u64> = 0..30;

/// The same for the scenario `ownership`. Only one seed in 45 delays a message for long enough to catch
/// `ForgetfulFence`. The search begins at such a seed, because each takes a second.
const OWNERSHIP_SEEDS: Range<u64> = 30..500;

/// Returns the first seed in which this invariant catches a mutant. Others may catch it earlier.
fn found(mutant: Mutant, invariant: &str) -> Option<u64> {
    (0..SEEDS).find(|seed| {
        let outcome = Decisions::new().mutant(mutant).run(*seed);
        outcome.violations.iter().any(|one| one.invariant == invariant)
    })
}

#[test]
fn every_mutant_is_caught_by_its_invariant() {
    let expected = BTreeMap::from([
        ("KeepsEntries", "living-entries"),
        ("Ghost", "dead-stay-dead"),
        ("LosesMessages", "converges"),
        ("NeverWakes", "dead-stay-dead"),
        ("ForgetsDown", "one-link"),
    ]);
    // Randomness from outside the seed breaks no invariant. It has a test of its own.
    for mutant in Mutant::ALL.into_iter().filter(|mutant| *mutant != Mutant::HashOrder) {
        let invariant = expected[format!("{mutant:?}").as_str()];
        let seed = found(mutant, invariant);
        let seed = seed.unwrap_or_else(|| panic!("{mutant:?} is never caught by {invariant}"));
        println!("{mutant:?}: {invariant}, seed {seed}");
    }
}

/// Checks that a mutant of whole nodes is caught by its invariant, in one of these seeds.
fn is_caught(scenario: &str, mutant: umbel_trials::Mutant, mut seeds: impl Iterator<Item = u64>) {
    let planted = Scenario::named(scenario).expect("it is in the list");
    let planted = planted.mutant(&format!("{mutant:?}")).expect("it has it");
    let name = mutant.caught_by();
    let seed = seeds.find(|seed| {
        let outcome = planted.run_once(*seed, &Options::default());
        outcome.violations.iter().any(|one| one.invariant == name)
    });
    let seed = seed.unwrap_or_else(|| panic!("{mutant:?} is never caught by {name}"));
    println!("{mutant:?}: {name}, seed {seed} of {scenario}");
}

fn all_are_caught(scenario: &str, mutants: &[umbel_trials::Mutant]) {
    for mutant in mutants {
        is_caught(
            scenario,
            *mutant,
            if scenario == "ownership" { OWNERSHIP_SEEDS } else { WORLD_SEEDS },
        );
    }
}

#[test]
fn every_mutant_of_a_world_is_caught_by_its_invariant() {
    if !crate::sweep::is_optimized() {
        return;
    }
    all_are_caught("standard", &umbel_trials::Mutant::OF_CAST);
}

#[test]
fn every_mutant_of_services_and_modules_is_caught_by_its_invariant() {
    if !crate::sweep::is_optimized() {
        return;
    }
    all_are_caught("services", &umbel_trials::Mutant::OF_SERVICES);
    all_are_caught("reload", &umbel_trials::Mutant::OF_RELOAD);
}

#[test]
fn every_mutant_of_agents_is_caught_by_its_invariant() {
    if !crate::sweep::is_optimized() {
        return;
    }
    all_are_caught("agents", &umbel_trials::Mutant::OF_AGENTS);
}

#[test]
fn every_mutant_of_owned_actors_is_caught_by_its_invariant() {
    if !crate::sweep::is_optimized() {
        return;
    }
    all_are_caught("ownership", &umbel_trials::Mutant::OF_OWNERSHIP);
    all_are_caught("sharding", &umbel_trials::Mutant::OF_SHARDING);
    all_are_caught("diskless", umbel_trials::Mutant::OF_DISKLESS);
}

/// Runs only the seeds of the story that can reveal the mutant, because each takes a second.
#[test]
fn every_mutant_of_operations_is_caught_by_its_invariant() {
    use umbel_trials::Mutant;

    if !crate::sweep::is_optimized() {
        return;
    }
    for mutant in Mutant::OF_OPERATIONS {
        let story = match mutant {
            Mutant::KeepsVote => 2,
            Mutant::HastyFounder => 5,
            _ => 0,
        };
        is_caught("operations", mutant, (story..).step_by(8).take(30));
    }
}

/// Prefers the seeds with two rivals, which need no cluster and so are much faster.
#[test]
fn every_mutant_of_durable_actors_is_caught_by_its_invariant() {
    use umbel_trials::Mutant;

    if !crate::sweep::is_optimized() {
        return;
    }
    for mutant in Mutant::OF_DURABLE {
        let (first, step) = match mutant {
            // Only a restore takes mail from under a holder.
            Mutant::IgnoresGoneMail => (11, 12),
            // Only a cluster loses hints.
            Mutant::OnlyHints => (4, 2),
            // In these seeds the calls of the store race.
            Mutant::TrustsCommit | Mutant::ReadsMailEarly | Mutant::LoadsTwice => (7, 8),
            _ => (3, 4),
        };
        is_caught("durable", mutant, (first..500).step_by(step));
    }
}

#[test]
fn every_mutant_of_feeds_is_caught_by_its_invariant() {
    use umbel_trials::Mutant;

    if !crate::sweep::is_optimized() {
        return;
    }
    for &mutant in Mutant::OF_LIVE {
        let (first, step) = if mutant == Mutant::HidesExpiry { (3, 6) } else { (0, 2) };
        is_caught("live", mutant, (first..500).step_by(step));
    }
}

#[test]
fn every_mutant_that_lets_outsiders_stop_a_cluster_is_caught_by_its_invariant() {
    if !crate::sweep::is_optimized() {
        return;
    }
    all_are_caught("outsiders", &umbel_trials::Mutant::OF_OUTSIDERS);
}

/// Runs only the seeds with a partition, a pause or a second process.
#[test]
fn every_unsafe_shortcut_of_a_failover_is_caught_by_its_invariant() {
    use umbel_trials::Mutant;

    if !crate::sweep::is_optimized() {
        return;
    }
    for mutant in Mutant::OF_FAILOVER {
        let first = match mutant {
            Mutant::ClaimsUnchecked => 2,
            Mutant::RevokesLeased => 3,
            Mutant::OutlastsLoan => 40,
            _ => 4,
        };
        is_caught("failover", mutant, (first..600).step_by(5));
    }
}

/// Runs only the seeds with the fault that the mutant hides.
#[test]
fn every_node_that_does_not_give_way_is_caught_by_its_invariant() {
    use umbel_trials::Mutant;

    if !crate::sweep::is_optimized() {
        return;
    }
    for &mutant in Mutant::OF_LASTING {
        let first = if mutant == Mutant::HidesLostStore { 0 } else { 2 };
        is_caught("lasting", mutant, (first..120).step_by(12));
    }
}

#[test]
fn every_mutant_of_leases_is_caught_by_its_invariant() {
    if !crate::sweep::is_optimized() {
        return;
    }
    let leases = Scenario::named("leases").expect("it is in the list");
    for mutant in leases.mutants() {
        let invariant = match mutant.as_str() {
            "ReusedEpoch" => "epochs-grow",
            "ForgottenGrant" => "returns",
            "LapseKills" | "OutageCounts" => "outage-keeps-states",
            "IgnoredPause" => "pause-holds",
            "LostYield" | "PingPong" | "RestlessClients" => "moves-end",
            _ => "one-holder",
        };
        let scenario = leases.mutant(&mutant).expect("it has it");
        // About one seed in 120 shows `IgnoredPause`.
        let seed = (0..1000).find(|seed| {
            let outcome = scenario.run_once(*seed, &Options::default());
            outcome.violations.iter().any(|one| one.invariant == invariant)
        });
        let seed = seed.unwrap_or_else(|| panic!("{mutant} is never caught by {invariant}"));
        println!("{mutant}: {invariant}, seed {seed}");
    }
}

#[test]
fn planted_randomness_is_caught_by_running_a_seed_twice() {
    let scenario = Decisions::new().mutant(Mutant::HashOrder);
    let differs = (0..SEEDS).map(|seed| scenario.run_twice(seed)).find(|outcome| !outcome.ok);
    let outcome = differs.expect("two runs differ");
    let what = &outcome.violations[0].what;
    assert!(outcome.has_parted() && what.contains("part at event"), "{outcome}");
}

#[test]
fn equal_seeds_give_equal_runs_and_other_seeds_other_ones() {
    for seed in 0..umbel_testkit::size(3, 20) {
        let (one, again) = (Decisions::new().run(seed), Decisions::new().run(seed));
        assert_eq!((&one.trace, one.events), (&again.trace, again.events));
        assert!(Decisions::new().run_twice(seed).ok);
        assert_ne!(one.trace, Decisions::new().run(seed + 1).trace);
    }
}
