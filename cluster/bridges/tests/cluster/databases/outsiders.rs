//! Nodes on a copy of the shared log, and strangers on the same one.

use super::*;

/// Returns a cluster whose node `a` leads and serves.
async fn production(store: &(impl Store + Clone)) -> (Cluster, Member) {
    let cluster = Cluster::new(Log);
    let a = cluster.member("a", &[], store).await.unwrap();
    a.counts(1).await;
    (cluster, a)
}

/// Runs `work`, and asserts that these members have their leases all the time.
async fn with_leases<T>(members: &[&Member], work: impl Future<Output = T>) -> T {
    let watching = async {
        loop {
            for member in members {
                assert!(member.owned.has_lease(), "{}", member.owned.node().id());
            }
            sleep(MINUTE / 600).await;
        }
    };
    tokio::select! {
        result = work => result,
        never = watching => never,
    }
}

impl Member {
    fn has_stopped(&self) -> bool {
        !self.owned.has_lease() && self.reports_another_database()
    }
}

#[tokio::test(start_paused = true)]
async fn more_nodes_on_a_copy_stop_when_they_meet_the_original_and_do_not_harm_it() {
    let store = MemoryStore::new();
    let (cluster, a) = production(&store).await;
    let (copy, mut staging) = (copy(&store), Vec::new());
    for name in ["s", "t", "u"] {
        staging.push(cluster.member(name, &["s"], &copy).await.unwrap());
        sleep(MINUTE / 3).await;
    }
    staging[0].counts(2).await;
    let _bridge = cluster.node("x", &["a", "s"]).await;
    with_leases(&[&a], async {
        for count in 2..30 {
            sleep(MINUTE / 60).await;
            a.counts(count).await;
        }
    })
    .await;
    assert!(staging.iter().all(Member::has_stopped) && !a.reports_another_database());
    assert!(store.tables().states("Counter", None, 99).iter().all(|(_, it)| &*it.json == "29"));
}

#[tokio::test(start_paused = true)]
async fn if_neither_side_knows_the_copy_both_report_the_other_and_the_original_still_changes_nodes()
{
    let store = MemoryStore::new();
    let (cluster, a) = production(&store).await;
    let copy = copy(&store);
    let s = cluster.member("s", &[], &copy).await.unwrap();
    let t = cluster.member("t", &["s"], &copy).await.unwrap();
    let b = cluster.member("b", &["a"], &store).await.unwrap();
    a.owned.node().leave(MINUTE).await;
    // The copy's table becomes the later one.
    for _ in 0..10 {
        t.owned.pause_balancing().await.unwrap();
        t.owned.resume_balancing().await.unwrap();
    }
    let _bridge = cluster.node("x", &["b", "s"]).await;
    let c = with_leases(&[&b, &s, &t], async {
        sleep(MINUTE).await;
        assert!(b.reports_another_database() && t.reports_another_database());
        cluster.member("c", &["x"], &store).await.unwrap()
    })
    .await;
    with_leases(&[&c, &s, &t], async {
        b.owned.node().leave(MINUTE).await;
        sleep(MINUTE).await;
    })
    .await;
    c.counts(2).await;
    s.counts(2).await;
}

#[tokio::test(start_paused = true)]
async fn a_member_whose_url_begins_to_lead_to_a_copy_stops_and_the_others_go_on() {
    for victim in 0..3 {
        let (store, switches) = (MemoryStore::new(), [(); 3].map(|()| Switch::default()));
        for switch in &switches {
            switch.connect(&store);
        }
        let (cluster, a) = production(&switches[0]).await;
        let b = cluster.member("b", &["a"], &switches[1]).await.unwrap();
        let c = cluster.member("c", &["a"], &switches[2]).await.unwrap();
        sleep(MINUTE).await;
        let (copy, mut members) = (copy(&store), vec![&a, &b, &c]);
        sleep(MINUTE / 60).await;
        switches[victim].connect(&copy);
        let victim = members.remove(victim);
        with_leases(&members, sleep(MINUTE)).await;
        assert!(victim.has_stopped());
        members[0].counts(2).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_without_its_database_keeps_its_lease_when_a_member_takes_the_lead() {
    let (store, switch) = (MemoryStore::new(), Switch::default());
    switch.connect(&store);
    let (cluster, a) = production(&switch).await;
    let b = cluster.member("b", &["a"], &store).await.unwrap();
    let c = cluster.member("c", &["a"], &store).await.unwrap();
    switch.disconnect();
    with_leases(&[&a, &c], async {
        sleep(MINUTE).await;
        b.owned.node().leave(MINUTE).await;
        sleep(MINUTE).await;
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_node_that_has_followed_a_copy_during_an_outage_stops_and_does_not_harm_the_original() {
    let (store, switch) = (MemoryStore::new(), Switch::default());
    switch.connect(&store);
    let (cluster, a) = production(&switch).await;
    let s = cluster.member("s", &[], &copy(&store)).await.unwrap();
    switch.disconnect();
    sleep(MINUTE / 6).await;
    let builder = Ownership::builder(&cluster.node("n", &["a", "s"]).await);
    let misled = builder.shared_log(StoreLog::new(switch.clone())).start().await.unwrap();
    sleep(MINUTE / 6).await;
    assert!(misled.has_lease() && !a.owned.has_lease());
    switch.connect(&store);
    sleep(MINUTE / 60).await;
    with_leases(&[&a], sleep(MINUTE)).await;
    assert!(!misled.has_lease() && s.has_stopped());
    a.counts(2).await;
}

#[tokio::test(start_paused = true)]
async fn more_strangers_on_the_same_database_fail_to_start_also_if_the_leader_leaves() {
    let store = MemoryStore::new();
    let (cluster, a) = production(&store).await;
    let z = cluster.member("z", &["a"], &store).await.unwrap();
    let strangers = join_all(["0", "1", "2"].map(|name| cluster.member(name, &["0"], &store)));
    let leaving = async {
        sleep(MINUTE / 2).await;
        a.owned.node().leave(MINUTE).await;
    };
    let (strangers, ()) = with_leases(&[&z], async { tokio::join!(strangers, leaving) }).await;
    for why in strangers.into_iter().map(|it| it.unwrap_err().to_string()) {
        assert!(why.contains("no link with a node that leads") && why.contains("z does"), "{why}");
    }
    z.counts(2).await;
}

#[tokio::test(start_paused = true)]
async fn strangers_take_over_when_the_last_member_has_left() {
    let store = MemoryStore::new();
    let (cluster, a) = production(&store).await;
    let (green, _) = tokio::join!(cluster.member("green", &[], &store), async {
        sleep(MINUTE / 2).await;
        a.owned.node().leave(MINUTE).await
    });
    green.unwrap().counts(2).await;
}
