//! Voters that leave, return, and are replaced without an operator.

use futures_util::FutureExt;
use futures_util::future::join_all;
use tempfile::NamedTempFile;
use tokio::time::sleep;
use tracing::subscriber::{NoSubscriber, set_default};
use tracing::{Dispatch, Level};
use umbel_ownership::Ownership;

use crate::cluster::{SECOND, until};
use crate::fleet::Fleet;

#[tokio::test(start_paused = true)]
async fn twenty_restarts_of_the_leader_cost_no_other_node_its_lease() {
    let mut fleet = Fleet::of("abc").await;
    for _ in 0..20 {
        let leader = fleet.leader().await.to_string();
        fleet.leave(&leader).await;
        assert!(fleet.any().leader().is_some_and(|it| it != leader), "the lead is handed over");
        fleet.start(&leader).await;
        assert_eq!(fleet.voters(), "abc");
        fleet.assert_claims_run().await;
    }
    fleet.assert_leases_held().await;
}

#[tokio::test(start_paused = true)]
async fn a_group_shrinks_as_it_grew_when_nodes_leave_at_the_same_moment() {
    let mut fleet = Fleet::of("a").await;
    fleet.start("bc").await;
    fleet.wait_for_voters("abc").await;
    fleet.start("defghij").await;
    until(async || fleet.voters().len() == 5).await;
    fleet.leave("abcdefg").await;
    fleet.wait_for_voters("hij").await;
    fleet.leave("hi").await;
    assert_eq!(fleet.voters(), "j");
    fleet.assert_leases_held().await;
}

#[tokio::test(start_paused = true)]
async fn spares_that_leave_while_they_get_votes_do_not_end_the_majority() {
    for delay in [3, 6, 9].map(|tenths| SECOND * tenths / 10) {
        let mut fleet = Fleet::of("abc").await;
        fleet.start("def").await;
        let (mut voters, mut spares) = (fleet.split("bc"), fleet.split("de"));
        tokio::join!(voters.leave("bc"), sleep(delay).then(|()| spares.leave("de")));
        fleet.assert_leases_held().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_cluster_that_is_stopped_node_by_node_starts_again_with_its_last_node() {
    let mut fleet = Fleet::of("abc").await;
    fleet.start("d").await;
    for (leaver, voters) in [("a", "bcd"), ("b", "bcd"), ("c", "d")] {
        fleet.leave(leaver).await;
        assert_eq!(fleet.voters(), voters);
    }
    fleet.assert_leases_held().await;
    fleet.leave("d").await;
    let mut failures = Vec::new();
    for name in ['a', 'b', 'c'] {
        let (node, builder) = fleet.node(name, "abc").await;
        failures.push(builder.start_within(8 * SECOND).start().map(|it| (node, it.unwrap_err())));
    }
    for (node, why) in join_all(failures).await {
        assert!(why.to_string().contains("voter d is not linked"), "{why}");
        node.leave(SECOND).await;
    }
    fleet.start("abcd").await;
    until(async || fleet.voters().len() == 3).await;
}

#[tokio::test(start_paused = true)]
async fn nodes_that_all_leave_at_once_keep_their_votes() {
    let mut fleet = Fleet::of("abc").await;
    fleet.leave("abc").await;
    fleet.start("bc").await;
    assert_eq!(fleet.voters(), "abc");
}

#[tokio::test(start_paused = true)]
async fn a_sole_first_voter_with_a_new_disk_and_no_seeds_joins_the_group_that_has_outgrown_it() {
    let mut fleet = Fleet::of("a").await;
    fleet.start("bc").await;
    // The moments of the dials are random, so one round can pass by luck.
    for _ in 0..4 {
        until(async || fleet.voters() == "abc" && fleet.on('a').is_ready()).await;
        fleet.crash("a").await;
        std::fs::remove_dir_all(fleet.cluster.disk("a")).unwrap();
        // The others then dial at their longest interval.
        sleep(8 * SECOND).await;
        fleet.start_with_seeds("a", "").await;
        assert_eq!(fleet.on('a').voters(), ["a", "b", "c"]);
    }
}

#[tokio::test(start_paused = true)]
async fn only_the_leave_that_ends_the_majority_warns() {
    // With a single subscriber, a thread of another test could switch a log statement off.
    let (file, _second) = (NamedTempFile::new().unwrap(), Dispatch::new(NoSubscriber::new()));
    let log = tracing_subscriber::fmt().with_max_level(Level::WARN);
    let _log = set_default(log.with_writer(file.reopen().unwrap()).finish());
    let mut fleet = Fleet::of("abc").await;
    let without_disk = fleet.cluster.node("x", &["a"]).await;
    Ownership::builder(&without_disk).voters(["a", "b", "c"]).start().await.unwrap();
    for (leaver, warns) in [("a", false), ("b", false), ("c", true)] {
        fleet.leave(leaver).await;
        let text = std::fs::read_to_string(file.path()).unwrap();
        assert_eq!(text.contains("leaves the voters without a majority"), warns, "{text}");
    }
}
