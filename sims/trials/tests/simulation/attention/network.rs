//! Faults of one connection, one direction or one path.

use std::error::Error;
use std::sync::Arc;

use parking_lot::Mutex;
use umbel_cluster::observe::schema::{Data, Finding, Request};
use umbel_cluster::{Observe, Severity};
use umbel_sims::{Fault, Host, Lane, NetworkFault, Plan, World};

use super::{FAULT_AT, SECOND, ask, named, only, watch};

/// Returns the findings of `n0` in a world of three nodes, and at last its answer on `subject`.
fn under(plan: Plan, seconds: u32, subject: &'static str) -> (Vec<(u64, Finding)>, Data) {
    let result = Arc::new(Mutex::new(None));
    let shared = result.clone();
    let program = move |host: Host| {
        let result = shared.clone();
        async move {
            let node = host.node().observe(Observe::new().without_socket()).start().await?;
            // These make the node's answers longer than a packet.
            let (observer, text) = (node.observer().unwrap(), "x".repeat(250));
            (0..8).for_each(|_| observer.note(Severity::Normal, "filler", &text));
            let own = node.clone();
            if host.number() == 0 {
                tokio::spawn(async move {
                    let seen = watch(&own, seconds).await;
                    let why = ask(&own, Request::get("why").named(subject)).await;
                    *result.lock() = Some((seen, why.data));
                });
            }
            Ok::<_, Box<dyn Error + Send + Sync>>(node)
        }
    };
    let world = World::new(1).strict().nodes(3, program).lasts(SECOND * (seconds + 3));
    let outcome = world.plan(plan).run_once();
    assert!(outcome.ok, "{outcome}");
    result.lock().take().unwrap()
}

fn sentences(data: &Data) -> Vec<String> {
    data.events.iter().map(|event| event.sentence()).collect()
}

#[test]
fn a_dead_data_lane_is_named_also_for_a_minute_after_its_link_was_replaced() {
    let dead = NetworkFault::DeadConnection { a: 1, b: 2, lane: Lane::Data };
    let (seen, why) = under(Plan::new().at(FAULT_AT, dead), 75, "n2..n1");
    assert!(named(&seen, ["lane_stalled", "n1..n2"], FAULT_AT + 3000).title.contains("data lane"));
    let (at, last) = seen.last().unwrap();
    assert!((FAULT_AT + 60_000..75_000).contains(at), "{at}");
    assert!(last.title.ends_with("ended its link.") && last.cause.starts_with("One connection"));
    assert_eq!(last.evidence.len(), 2, "both ends know the reason: {last:?}");
    only(&seen, &["lane_stalled"]);
    assert!(sentences(&why).contains(&"n1..n2 needs attention: lane stalled".to_owned()));
}

#[test]
fn a_link_flaps_from_its_third_reset() {
    let reset = |plan: Plan, at| plan.at(at, Fault::Reset { a: 1, b: 2 });
    let (seen, _) = under([2000, 5000, 8000].into_iter().fold(Plan::new(), reset), 13, "n1");
    assert!(named(&seen, ["link_flaps", "n1..n2"], 9000).evidence[0].contains("3 times"));
    assert!(seen[0].0 > 8000, "{seen:?}");
    only(&seen, &["link_flaps"]);
}

#[test]
fn the_direction_of_a_cut_is_named_only_if_it_has_one_and_all_nodes_count_as_up() {
    for (cuts, direction) in [
        (&[(1, 2)][..], Some("packets from n1 did not reach n2")),
        (&[(2, 1)], Some("packets from n2 did not reach n1")),
        (&[(1, 2), (2, 1)], None),
    ] {
        let cut = |plan: Plan, &(from, to)| plan.at(FAULT_AT, Fault::Cut { from, to, ms: 11_000 });
        let (seen, why) = under(cuts.iter().fold(Plan::new(), cut), 13, "n1..n2");
        only(&seen, &["suspect_by_some"]);
        let is_true = |cause: &str| direction.is_some_and(|it| cause.contains(it));
        assert!(seen.iter().all(|(_, it)| is_true(&it.cause) || !it.cause.contains("direction")));
        assert_eq!(is_true(&why.attention[0].cause), direction.is_some(), "{seen:?}");
        assert!(why.members.iter().all(|member| member.state == "up"), "{:?}", why.members);
    }
}

#[test]
fn a_link_across_a_partition_is_explained_by_it() {
    let split = Fault::Partition { side: vec![0], ms: 10_000 };
    let (_, why) = under(Plan::new().at(FAULT_AT, split), 12, "n0..n1");
    assert!(why.summary.starts_with("The cluster may be split"), "{}", why.summary);
}

#[test]
fn a_claim_of_another_node_is_reported_under_its_name() {
    let (_, why) = under(Plan::new().at(FAULT_AT, Fault::Pause { node: 2, ms: 8000 }), 20, "n2");
    let said = sentences(&why);
    let has = |beginning: &str, ends: [&str; 2]| {
        ends.iter().any(|end| said.contains(&format!("{beginning}: {end}")))
    };
    assert!(has("n2 is down", ["n0 does not hear it", "n1 reported that to n0"]), "{said:?}");
    assert!(
        has("n2 began a new incarnation", ["n0 took it for down", "n1 took it for down"]),
        "{said:?}"
    );
}

#[test]
fn on_a_path_that_drops_large_packets_looking_ends_no_link() {
    let narrow = NetworkFault::LargePacketsLost { a: 0, b: 1, bytes_max: 1300, ms: 14_000 };
    let (seen, why) = under(Plan::new().at(2000, narrow), 14, "n0..n1");
    only(&seen, &[]);
    assert_eq!(why.links.iter().filter(|link| link.for_ms > 12_000).count(), 2, "{:?}", why.links);
}
