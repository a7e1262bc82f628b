//! A second quorum does not form, or does not last.

use tokio::time::{Instant, sleep};
use umbel_actors::System;
use umbel_cluster::Node;
use umbel_ownership::Survivor;

use crate::actors::{Order, Scout};
use crate::cluster::{Cluster, Member, SECOND, until};
use crate::fleet::Fleet;

async fn sole_voter(cluster: &Cluster, name: &str, seeds: &[&str]) -> Member {
    let node = Node::builder().transport(cluster.transport(name)).listen(name);
    let node = node.join(seeds.to_vec()).start().await.unwrap();
    Member { owned: cluster.builder(&node).await.voters([name]).start().await.unwrap(), node }
}

#[tokio::test(start_paused = true)]
async fn only_a_silent_seed_delays_a_first_start_and_it_does_not_prevent_it() {
    for (seeds, seconds) in [(&[][..], 6), (&["a"], 6), (&["a", "silent"], 30)] {
        let since = Instant::now();
        sole_voter(&Cluster::new(), "a", seeds).await.crash().await;
        assert_eq!(since.elapsed().as_secs(), seconds, "{seeds:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_sole_voter_joins_the_quorum_behind_a_late_seed() {
    let fleet = Fleet::of("a").await;
    let seed = async {
        sleep(15 * SECOND).await;
        fleet.cluster.node("seed", &["a"]).await
    };
    let (b, _seed) = tokio::join!(sole_voter(&fleet.cluster, "b", &["seed"]), seed);
    assert_eq!(b.owned.leader().unwrap(), "a");
}

#[tokio::test(start_paused = true)]
async fn a_younger_quorum_stops_its_actors_keeps_its_files_and_joins_after_a_restart() {
    let fleet = Fleet::of("a").await;
    let b = sole_voter(&fleet.cluster, "b", &[]).await;
    let file = |suffix| fleet.cluster.disk("b").join(format!("ownership.journal{suffix}"));
    std::fs::write(file(".outdated"), "earlier").unwrap();
    let one = b.owned.singleton("one", Scout::default).await.unwrap();
    one.ask(Order::Where).await.unwrap();
    let records = std::fs::read(file("")).unwrap();

    let _bridge = fleet.cluster.node("c", &["a", "b"]).await;
    until(async || !b.owned.is_ready()).await;
    one.ask(Order::Where).await.unwrap_err();
    fleet.assert_leases_held().await;
    assert_eq!(std::fs::read(file(".outdated")).unwrap(), b"earlier");
    assert!(std::fs::read(file(".outdated-2")).unwrap().starts_with(&records));

    b.leave().await;
    assert_eq!(sole_voter(&fleet.cluster, "b", &["a"]).await.owned.leader().unwrap(), "a");
}

#[tokio::test(start_paused = true)]
async fn a_recovered_quorum_outranks_an_older_one() {
    let fleet = Fleet::of("abc").await;
    sole_voter(&fleet.cluster, "d", &[]).await.crash().await;
    let survivor = Survivor::open(fleet.storage('d').await).await.unwrap();
    survivor.recover(&System::new("tool")).await.unwrap();
    let d = sole_voter(&fleet.cluster, "d", &["a"]).await;
    let has_yielded = |name| fleet.cluster.disk(name).join("ownership.journal.outdated").exists();
    until(async || ["a", "b", "c"].into_iter().all(has_yielded)).await;
    assert!(d.owned.is_ready() && !fleet.any().is_ready());
}
