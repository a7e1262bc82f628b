//! Seeds that once found a bug, and must not fail again.
//!
//! A change of the code may change the random choices of a seed, but not a list of faults.

use umbel_sims::{Fault, Planned};
use umbel_trials::{Options, Scenario};

fn holds(scenario: &str, seed: u64, faults: Option<Vec<(u64, Fault)>>) {
    let scenario = Scenario::named(scenario).expect("it is in the list");
    let planned = |(at_ms, fault)| Planned { at_ms, fault };
    let faults = faults.map(|faults| faults.into_iter().map(planned).collect());
    let outcome = scenario.run(seed, &Options { faults, ..Options::default() });
    assert!(outcome.ok, "{outcome}");
}

/// Declaring a peer down must also close a link to it that is still being opened.
#[test]
fn a_link_whose_second_lane_comes_after_its_peer_was_declared_down_does_not_come_up() {
    holds("decisions", 1255, None);
}

/// If both sides of a dispute are equal, the names of the two nodes must decide.
#[test]
fn of_two_nodes_that_declare_each_other_down_one_yields_although_both_are_behind_one_node() {
    for seed in [576, 2395, 2726] {
        holds("decisions", seed, None);
    }
}

/// A refused node that does not yield must declare the peer's latest known incarnation down.
#[test]
fn a_node_refused_by_an_incarnation_it_was_never_linked_with_is_linked_in_the_end() {
    let delay = Fault::Delay { from: 4, to: 0, extra_ms: 117, ms: 7340 };
    let (others, two) = (vec![0, 1, 3], vec![1, 4]);
    let faults = vec![
        (1058, delay),
        (1237, Fault::Partition { side: others, ms: 981 }),
        (4187, Fault::Reset { a: 1, b: 0 }),
        (7725, Fault::Partition { side: two, ms: 6161 }),
        (10_007, Fault::Kill { node: 4, down_ms: 1 }),
    ];
    holds("churn", 140, Some(faults));
}

/// The simulated network must drop data that a cut holds back when its sender loses power.
#[test]
fn bytes_of_a_machine_without_power_do_not_arrive_after_the_repair_of_a_cut() {
    let cut = Fault::Cut { from: 1, to: 2, ms: 4514 };
    let power_loss = Fault::PowerLoss { node: 1, down_ms: 7668 };
    holds("standard", 1866, Some(vec![(1404, cut), (2576, power_loss)]));
}

/// The error of a call must not hide that an earlier or a hedged attempt may have been executed.
#[test]
fn an_executed_call_is_not_reported_as_not_executed() {
    for seed in [0, 1] {
        holds("services", seed, Some(Vec::new()));
    }
    let slow = Fault::Slow { node: 2, turn_ms: 74, ms: 3552 };
    holds("services", 32, Some(vec![(490, slow), (1011, Fault::Cut { from: 1, to: 2, ms: 2155 })]));
    let partition = Fault::Partition { side: vec![2], ms: 3757 };
    holds("reload", 50, Some(vec![(3832, partition), (5478, Fault::Reset { a: 0, b: 2 })]));
}

/// The tasks of service managers, module changes and pending asks must end with their node.
#[test]
fn a_node_that_leaves_keeps_no_task_of_services_and_modules() {
    holds("services", 7, Some(vec![(2480, Fault::Leave { node: 2, down_ms: 1 })]));
    holds("services", 47, Some(vec![(1345, Fault::Leave { node: 0, down_ms: 1 })]));
    holds("reload", 6, Some(vec![(5412, Fault::Leave { node: 0, down_ms: 1 })]));
}

#[test]
fn a_voter_with_a_slow_disk_has_closed_its_file_when_its_node_has_left() {
    let slow = Fault::DiskSlow { node: 1, extra_ms: 103, ms: 2928 };
    holds("ownership", 255, Some(vec![(7633, slow), (9463, Fault::Leave { node: 1, down_ms: 1 })]));
}

#[test]
fn a_leader_that_leaves_keeps_no_task_of_openraft() {
    let faults =
        vec![(868, Fault::Blackhole { a: 0, b: 1 }), (1258, Fault::Leave { node: 0, down_ms: 1 })];
    holds("ownership", 542, Some(faults));
}

#[test]
fn an_incarnation_that_links_while_a_refusal_of_the_former_one_travels_becomes_a_member() {
    for seed in [27902, 30482] {
        holds("ownership", seed, None);
    }
}

/// The slower of two racing dials arrives after the faster one has replaced the connection.
#[test]
fn a_replacement_that_its_dialler_has_dropped_does_not_block_the_next_one() {
    let plan = umbel_sims::Plan::new()
        .at(0, umbel_sims::ProcessFault::reorder(50))
        .at(557, Fault::SlowLink { from: 2, to: 0, bytes_per_second: 12_180, ms: 7_785 })
        .at(2_273, Fault::Stall { from: 2, to: 1, ms: 493 })
        .at(5_261, Fault::Cut { from: 1, to: 0, ms: 1_419 })
        .at(7_057, Fault::Cut { from: 1, to: 0, ms: 2_577 });
    let outcome = Scenario::named("reload").unwrap().world(39).unwrap().plan(plan).run_once();
    assert!(outcome.ok, "{outcome}");
}

/// The first leader is killed when the others have its table, but no session. The store delays the next one.
#[test]
fn nodes_that_are_all_starting_do_not_wait_for_each_other_to_lead() {
    let plan = r#"[{"at_ms":0,"fault":{"interrupt":{"at":"answer","skip":0,"by":{"kill":1}}}},
        {"at_ms":2492,"fault":{"store_loses_answers":{"ms":3816}}},{"at_ms":8879,"fault":{"store_down":{"ms":476}}}]"#;
    holds_under("diskless", 1494, plan);
}

/// Each accepts the dial that the other has dropped for its new incarnation.
#[test]
fn two_nodes_do_not_wait_for_links_whose_greetings_have_failed() {
    let plan = r#"[{"at_ms":4962,"fault":{"partition":{"side":[0,2],"ms":7669}}},
        {"at_ms":6944,"fault":{"cut":{"from":0,"to":2,"ms":2684}}}]"#;
    holds_under("attention", 1759, plan);
}

/// A node restarts with its clock set back, and links with one that only then hears of its former incarnation.
#[test]
fn a_linked_incarnation_that_a_report_replaces_does_not_stay_linked() {
    let plan = r#"[{"at_ms":0,"fault":{"reorder":{"percent":50}}},
        {"at_ms":0,"fault":{"interrupt":{"at":"answer","skip":0,"by":{"power_loss":29}}}},
        {"at_ms":106,"fault":{"clock_jump":{"node":0,"by_ms":-957}}},
        {"at_ms":373,"fault":{"interrupt":{"at":"commit","skip":0,"by":{"kill":1}}}},
        {"at_ms":1069,"fault":{"store_down":{"ms":178}}}]"#;
    holds_under("durable", 1374, plan);
}

fn holds_under(scenario: &str, seed: u64, plan: &str) {
    let world = Scenario::named(scenario).unwrap().world(seed).unwrap();
    let outcome = world.plan(plan.parse().unwrap()).run_once();
    assert!(outcome.ok, "{outcome}");
}

#[test]
fn a_worker_whose_last_shard_is_revoked_refuses_its_unread_calls() {
    holds("failover", 217, None);
}

/// The node that starts has heard of the leader, but has not yet got its table.
#[test]
fn a_node_that_starts_while_the_leader_dies_does_not_delay_the_election() {
    let plan = r#"[
        {"at_ms":0,"fault":{"reorder":{"percent":20}}},
        {"at_ms":255,"fault":{"interrupt":{"at":"commit","skip":4,"by":{"kill":30}}}},
        {"at_ms":5842,"fault":{"kill":{"node":2,"down_ms":7000}}},
        {"at_ms":13027,"fault":{"interrupt":{"at":"await","skip":0,"by":{"kill":1}}}}
    ]"#;
    holds_under("failover", 95, plan);
}

#[test]
fn a_late_entity_reaches_a_holder_that_has_become_a_new_incarnation() {
    holds("operations", 1151, None);
}

#[test]
fn a_link_outlasts_its_age_while_a_busy_peer_finishes_the_last_replacement() {
    holds("busy", 1289, None);
}

#[test]
fn a_new_incarnation_keeps_its_states_although_it_reaches_the_leader_through_a_relay() {
    holds("ownership", 1468, None);
}

/// The entity of a shard has taken a call, and its turn waits for its first poll.
#[test]
fn a_shard_that_is_revoked_before_a_turn_has_begun_refuses_that_call() {
    let plan = r#"[{"at_ms":0,"fault":{"reorder":{"percent":50}}},
        {"at_ms":0,"fault":{"slow_turns":{"actors_percent":100,"percent":2,"max_ms":16}}},
        {"at_ms":5713,"fault":{"partition":{"side":[1],"ms":2000}}}]"#;
    holds_under("failover", 17, plan);
}
