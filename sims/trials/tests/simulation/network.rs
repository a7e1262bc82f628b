//! Faults of single connections and paths, and the invariants that judge them.

use std::time::Duration;

use umbel_sims::{Fault, Lane, NetworkFault, Plan, World};
use umbel_trials::{Mutant, Plant};

fn three(seed: u64) -> World {
    World::new(seed).strict().nodes(3, |host| async move { host.node().start().await })
}

#[test]
fn a_world_with_its_drawn_plan_repeats_the_run() {
    let world = three(3).network_faults(3).lasts(Duration::from_secs(4));
    let drawn = world.run_once();
    assert_eq!((drawn.plan(), drawn.faults.len()), (world.all_planned(), 4));
    assert_eq!(drawn.plan().faults().len(), 7);
    let given = three(3).lasts(Duration::from_secs(4)).plan(drawn.plan()).run_once();
    assert_eq!(given.trace, drawn.trace);
}

#[test]
fn a_dead_lane_is_found_only_on_request_and_its_report_replays_it() {
    let plan = Plan::new()
        .at(300, Fault::ClockJump { node: 2, by_ms: 5 })
        .at(500, NetworkFault::DeadConnection { a: 0, b: 1, lane: Lane::Data });
    // The nodes of this seed replace their connections, so the sender drops the dead one.
    let world = three(1).lasts(Duration::from_secs(8)).mutant(Mutant::NoProbes).plan(plan);
    let unchecked = world.run_once();
    assert!(unchecked.ok, "{unchecked}");

    let world = world.check_network();
    let outcome = world.run();
    assert!(!outcome.ok && outcome.violations[0].invariant == "links-carry", "{outcome}");
    let one_way = |(from, to)| NetworkFault::DeadDirection { from, to, lane: Lane::Data };
    let least = outcome.plan();
    assert!(
        [(0, 1), (1, 0)].map(|way| Plan::new().at(500, one_way(way))).contains(&least),
        "{least}"
    );
    let report = outcome.to_string();
    assert!(report.contains(&format!("faults: {least}\n")), "{report}");
    assert!(report.ends_with(&format!(".plan(r#\"{least}\"#.parse()?)")), "{report}");
    assert_eq!(world.plan(least.to_string().parse().unwrap()).run_once().trace, outcome.trace);
}

#[test]
fn a_node_that_its_program_stops_is_no_false_alarm() {
    let stops = |host: umbel_sims::Host| async move {
        let node = host.node().start().await?;
        let system = node.system().clone();
        tokio::spawn(async move {
            tokio::time::sleep(Duration::from_secs(1)).await;
            system.shutdown(Duration::from_secs(1)).await;
        });
        Ok::<_, umbel::cluster::StartError>(node)
    };
    let world = three(1).nodes(1, stops).plan(Plan::new()).check_network();
    let outcome = world.lasts(Duration::from_secs(7)).settles_within(Duration::ZERO).run_once();
    assert_eq!(outcome.violations[0].invariant, "settles", "{outcome}");
}

/// Runs only the seeds whose first fault can reveal the mutant, because each takes seconds.
#[test]
fn every_mutant_of_the_network_is_caught_by_its_invariant() {
    use NetworkFault::{DeadConnection, DeadDirection, HostCut, PairCut};
    use umbel_sims::AnyFault;
    use umbel_trials::Scenario;

    if !crate::sweep::is_optimized() {
        return;
    }
    let can_reveal = |mutant, world: &World| match world.all_planned().faults().next() {
        Some((3_000..10_000, AnyFault::Network(fault))) => matches!(
            (mutant, fault),
            (
                Mutant::NoProbes | Mutant::EndlessPublish | Mutant::HidesLastGap,
                DeadConnection { lane: Lane::Data, .. } | DeadDirection { lane: Lane::Data, .. }
            ) | (Mutant::LoudMinority, HostCut { ms: 7_000.., .. })
                | (Mutant::NoRelay, PairCut { ms: 7_000.., .. })
        ),
        _ => false,
    };
    let scenario = Scenario::named("network").expect("it is in the list");
    for mutant in Mutant::OF_NETWORK {
        let scenario = scenario.mutant(&format!("{mutant:?}")).expect("it has it");
        let worlds = (0..2_000).map(|seed| scenario.world(seed).expect("it has whole nodes"));
        let mut outcomes =
            worlds.filter(|it| can_reveal(mutant, it)).take(30).map(|it| it.run_once());
        let name = mutant.caught_by();
        let caught = outcomes.find(|it| it.violations.iter().any(|one| one.invariant == name));
        let caught = caught.unwrap_or_else(|| panic!("{mutant:?} is never caught by {name}"));
        println!("{mutant:?}: seed {}: {}", caught.seed, caught.violations[0].what);
    }
}
