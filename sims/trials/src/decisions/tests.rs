//! Tests of clusters with chosen sizes and faults.

use std::time::Duration;

use umbel_cluster::protocol::{PeerState, PeersConfig};
use umbel_sims::__private::Chance;

use super::fault::{Fault, Planned};
use super::invariants::has_converged;
use super::mutant::Mutant;
use super::scenario::Decisions;
use super::world::World;

/// Starts nodes without registry entries.
fn world(nodes: usize, seed: u64, keep_lines: bool) -> World {
    let mut world = World::new(Chance::new(seed), nodes, None, keep_lines);
    world.works = false;
    world
}

/// Starts nodes without registry entries, and with this configuration.
fn configured(nodes: usize, seed: u64, config: &PeersConfig) -> World {
    let mut world = world(nodes, seed, false);
    for node in 0..nodes {
        world.machines[node].config = config.clone();
        world.plan(&[Planned { at_millis: 0, fault: Fault::Restart { node, elsewhere: false } }]);
    }
    world
}

/// Runs until this second from the start. Then all nodes must be linked, without a violation.
fn linked_at(world: &mut World, second: u64) {
    world.run_until(Duration::from_secs(second));
    world.check(true);
    assert!(world.violations.is_empty(), "{:?}", world.violations);
}

#[test]
fn after_any_faults_every_pair_has_exactly_one_link() {
    for seed in 0..umbel_testkit::size(12, 60) {
        let run = Decisions::new().run(seed);
        assert!(run.ok, "{run}");
        let pair = Decisions::new().run_nodes(seed, Chance::new(seed), 2);
        assert!(pair.ok, "of two nodes: {pair}");
    }
}

#[test]
fn nodes_that_join_through_a_seed_are_linked_with_all_others_within_two_seconds() {
    for seed in 0..8 {
        linked_at(&mut world(10, seed, false), 2);
    }
}

#[test]
fn a_stable_cluster_does_not_change() {
    let changes = |world: &mut World| {
        let kinds = ["Dial {", "PeerUp {", "PeerDown {", "Member(", "Renewed {"];
        let lines = world.trace.take_lines();
        let decided = lines.into_iter().filter(|line| line.contains(" decides "));
        decided.filter(|line| kinds.iter().any(|kind| line.contains(kind))).collect::<Vec<_>>()
    };
    for seed in 0..umbel_testkit::size(2, 8) {
        let mut world = world(5, seed, true);
        world.loses_handshakes = true;
        world.run_until(Duration::from_secs(30));
        world.heal();
        linked_at(&mut world, 120);
        assert!(!changes(&mut world).is_empty(), "the nodes have linked");
        world.trace = umbel_sims::__private::Trace::new(true);
        linked_at(&mut world, 210);
        assert_eq!(changes(&mut world), [""; 0]);
        assert_eq!(world.network.wires.len(), 5 * 4 / 2, "there are no surplus connections");
    }
}

/// Cuts the first `first` of the nodes off for 15 seconds. Returns the nodes that have begun a new
/// incarnation 30 seconds later.
fn partitioned(seed: u64, nodes: usize, first: usize) -> Vec<usize> {
    let mut world = world(nodes, seed, false);
    linked_at(&mut world, 5);
    let ids = |world: &World| {
        world.snapshot().running.iter().map(|node| node.id.clone()).collect::<Vec<_>>()
    };
    let before = ids(&world);
    let fault = Fault::Partition { side: (0..first).collect(), millis: 15_000 };
    world.plan(&[Planned { at_millis: 5000, fault }]);
    world.run_until(Duration::from_millis(11_500));
    for (number, node) in world.snapshot().running.iter().enumerate() {
        let side = if number < first { first } else { nodes - first };
        assert_eq!(node.up.len() + 1, side, "each side is fully linked");
        assert_eq!(node.members.len() + 1, side, "the other side is down");
    }
    linked_at(&mut world, 50);
    let after = ids(&world);
    (0..nodes).filter(|node| after[*node] != before[*node]).collect()
}

#[test]
fn after_a_partition_into_halves_one_half_begins_new_incarnations() {
    for seed in 0..umbel_testkit::size(1, 4) {
        for half in [1, 2, 5] {
            let renewed = partitioned(seed, 2 * half, half);
            let halves = [0..half, half..2 * half].map(Vec::from_iter);
            assert!(halves.contains(&renewed), "{renewed:?} with seed {seed}");
        }
    }
}

#[test]
fn after_a_partition_only_the_smaller_side_begins_new_incarnations() {
    for seed in 0..umbel_testkit::size(1, 4) {
        for (nodes, few) in [(3, 1), (5, 1), (5, 2), (10, 1)] {
            assert_eq!(partitioned(seed, nodes, few), Vec::from_iter(0..few), "seed {seed}");
        }
    }
}

#[test]
fn cuts_of_two_seconds_cost_no_node_its_membership() {
    for (seed, nodes) in [2, 3, 5, 5].into_iter().enumerate() {
        cut_again_and_again(seed as u64, nodes, 2000, PeersConfig::default());
    }
}

/// The figures are those of the manual.
#[test]
fn a_longer_maximum_silence_survives_longer_cuts() {
    for (millis, silence) in [(5000, 8), (10_000, 15)] {
        let silence_max = Duration::from_secs(silence);
        cut_again_and_again(1, 3, millis, PeersConfig { silence_max, ..PeersConfig::default() });
    }
}

/// Cuts one host after another off, ten times. All nodes must stay members.
fn cut_again_and_again(seed: u64, nodes: usize, millis: u64, config: PeersConfig) {
    let mut world = configured(nodes, seed, &config);
    world.backs_off = true;
    linked_at(&mut world, 10);
    world.expect_members(0..nodes);
    // The odd interval lets the cuts begin at all times between two pings.
    let interval = 3 * millis + 1100;
    for round in 0..10 {
        let fault = Fault::Partition { side: vec![round as usize % nodes], millis };
        world.plan(&[Planned { at_millis: 10_000 + round * interval, fault }]);
    }
    linked_at(&mut world, 10 + interval / 100);
}

#[test]
fn a_node_that_is_deaf_for_a_while_does_not_make_healthy_nodes_go_down() {
    for seed in 0..12 {
        let mut world = world(4, seed, false);
        linked_at(&mut world, 10);
        world.expect_members(0..3);
        // Node 3 misses node 2 first, and hears all three again at the same time.
        let millis = 4000 + 200 * seed;
        for (from, later) in [(0, 1300), (1, 1300), (2, 0)] {
            let fault = Fault::Cut { from, to: 3, millis: millis - later };
            world.plan(&[Planned { at_millis: 10_000 + later, fault }]);
        }
        linked_at(&mut world, 30);
    }
}

#[test]
fn a_node_that_trusts_its_own_verdicts_is_caught() {
    let scenario = Decisions::new().mutant(Mutant::TrustsOwnVerdicts);
    let is_caught =
        |seed| scenario.run(seed).violations.iter().any(|it| it.invariant == "stay-members");
    assert!((2..80).step_by(4).any(is_caught));
}

/// Forms a cluster, lets one host lose its power and kills another process. Prints the times.
fn form_and_shrink(nodes: usize) {
    let mut world = world(nodes, 1, false);
    let until = |world: &mut World, what: &str, within_millis, holds: &dyn Fn(&World) -> bool| {
        let since = world.now;
        while !holds(world) {
            assert!(
                world.now - since < Duration::from_millis(within_millis),
                "not in time: {what}"
            );
            world.run_until(world.now + Duration::from_millis(100));
        }
        println!("{nodes} nodes: {what} after {:?}", world.now - since);
    };
    let converged = |world: &World| has_converged(&world.snapshot());
    until(&mut world, "all are linked", 10_000, &converged);
    world.expect_members(0..nodes - 2);
    for (what, fault, within_millis) in [
        ("a killed process is down everywhere", Fault::Kill { node: nodes - 1 }, 5000),
        ("a host without power is down everywhere", Fault::PowerLoss { node: nodes - 2 }, 8000),
    ] {
        world.plan(&[Planned { at_millis: 0, fault }]);
        world.run_until(world.now);
        until(&mut world, what, within_millis, &converged);
    }
    world.check(true);
    assert!(world.violations.is_empty(), "{:?}", world.violations);
}

/// Runs 30 nodes, or 300 with `UMBEL_MEASURE`, which needs a release build.
#[test]
fn many_nodes_form_a_cluster_and_notice_failures_in_time() {
    form_and_shrink(if std::env::var_os("UMBEL_MEASURE").is_some() { 300 } else { 30 });
}

#[test]
fn two_nodes_link_again_after_a_cut_longer_than_peers_are_remembered() {
    let forget_after = Duration::from_secs(20);
    for seed in 0..4 {
        let mut world =
            configured(4, seed, &PeersConfig { forget_after, ..PeersConfig::default() });
        linked_at(&mut world, 10);
        // Neither node is a seed. Other nodes reach both, so neither is declared down.
        let cut = |from, to| Fault::Cut { from, to, millis: 60_000 };
        world.plan(&[cut(2, 3), cut(3, 2)].map(|fault| Planned { at_millis: 10_000, fault }));
        world.run_until(Duration::from_secs(69));
        assert!(!has_converged(&world.snapshot()), "the cut separates two nodes");
        linked_at(&mut world, 85);
    }
}

#[test]
fn after_fifty_restarts_no_state_of_earlier_incarnations_remains() {
    let mut world = world(3, 7, false);
    for round in 1..=50 {
        let fault = Fault::Restart { node: 2, elsewhere: round % 2 == 0 };
        world.plan(&[Planned { at_millis: round * 2000, fault }]);
    }
    linked_at(&mut world, 120);
    assert!(has_converged(&world.snapshot()));
    for machine in &world.machines {
        let view = machine.running.as_ref().expect("it was started last").peers.view();
        assert_eq!((view.peers.len(), view.members.len()), (2, 2));
        let states =
            view.peers.iter().map(|it| it.state).chain(view.seeds.iter().map(|it| it.state));
        for state in states {
            assert!(matches!(state, PeerState::Linked { .. } | PeerState::Resolved), "{state:?}");
        }
    }
}
