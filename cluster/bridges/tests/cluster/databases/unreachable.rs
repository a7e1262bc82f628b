//! New nodes beside a running one that cannot look for their marks.

use super::*;

/// Starts a node whose database can be disconnected.
async fn switched(cluster: &Cluster, name: &str, store: &MemoryStore) -> (Member, Switch) {
    let switch = Switch::default();
    switch.connect(store);
    (cluster.member(name, &["a"], &switch).await.unwrap(), switch)
}

impl Member {
    /// Returns the evidence of the finding that this node waits for another one.
    fn wait(&self) -> Option<String> {
        let views = self.owned.node().system().views().into_iter();
        let mut troubles = views.flat_map(|(_, it)| it.troubles());
        troubles.find(|it| it.rule == "database_unchecked").map(|it| it.evidence)
    }

    async fn serves_nothing(&self) {
        let why = self.counters.get("0").add().within(MINUTE).await.unwrap_err();
        assert!(why.was_not_handled(), "{why}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_last_node_with_the_database_can_be_replaced_beside_one_that_gives_way() {
    for (is_killed, pause) in [(true, Duration::ZERO), (false, Duration::ZERO), (true, 10 * MINUTE)]
    {
        let (cluster, store) = (Cluster::new(Log), MemoryStore::new());
        let a = cluster.member("a", &[], &store).await.unwrap();
        let (b, switch) = switched(&cluster, "b", &store).await;
        a.counts(1).await;
        switch.disconnect();
        sleep(MINUTE / 4).await;
        if is_killed {
            a.owned.node().system().shutdown(Duration::ZERO).await;
        } else {
            a.owned.node().leave(MINUTE).await;
        }
        sleep(pause).await;
        let c = cluster.member("c", &["b"], &store).await.unwrap();
        c.counts(2).await;
        switch.connect(&store);
        sleep(MINUTE).await;
        c.owned.node().leave(MINUTE).await;
        b.counts(3).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_whose_database_has_returned_keeps_a_copy_out_during_a_later_outage() {
    let (cluster, store) = (Cluster::new(Log), MemoryStore::new());
    let a = cluster.member("a", &[], &store).await.unwrap();
    let (b, switch) = switched(&cluster, "b", &store).await;
    switch.disconnect();
    sleep(MINUTE / 4).await;
    a.owned.node().leave(MINUTE).await;
    switch.connect(&store);
    sleep(MINUTE / 4).await;
    b.counts(1).await;
    switch.disconnect();
    sleep(MINUTE / 4).await;
    cluster.member("c", &["b"], &copy(&store)).await.unwrap().serves_nothing().await;
}

#[tokio::test(start_paused = true)]
async fn if_all_nodes_have_lost_the_database_together_a_new_one_names_them_and_serves_after_them() {
    let (cluster, store) = (Cluster::new(Log), MemoryStore::new());
    let (a, switch) = switched(&cluster, "a", &store).await;
    a.counts(1).await;
    switch.disconnect();
    sleep(MINUTE / 4).await;
    let b = cluster.member("b", &["a"], &store).await.unwrap();
    b.serves_nothing().await;
    assert_eq!(b.wait().unwrap(), "The database does not answer a.");
    // A rolling deploy stops the old nodes only after this.
    assert!(b.owned.is_ready());
    a.owned.node().leave(MINUTE).await;
    b.counts(2).await;
    assert_eq!(b.wait(), None);
}

#[tokio::test(start_paused = true)]
async fn a_new_node_names_one_that_has_given_way_and_keeps_its_session() {
    let (cluster, store) = (Cluster::new(Voters), MemoryStore::new());
    let a = cluster.member("a", &[], &store).await.unwrap();
    let (_b, switch) = switched(&cluster, "b", &store).await;
    a.counts(1).await;
    switch.disconnect();
    sleep(MINUTE / 4).await;
    a.owned.node().leave(MINUTE).await;
    let c = cluster.member("c", &["b"], &store).await.unwrap();
    assert_eq!(c.wait().unwrap(), "The database does not answer b.");
    switch.connect(&store);
    c.counts(2).await;
    sleep(MINUTE / 60).await;
    assert_eq!(c.wait(), None);
}
