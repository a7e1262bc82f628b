//! A node whose store refuses its calls, while its shared log and the stores of the other nodes work.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use tokio::time::sleep;
use umbel::Node;
use umbel::cluster::{ClusterDirectory, Identity, MemoryNetwork};
use umbel::durable::{Actors, Durables, MemoryStore, Options, StoreLog, Turn};
use umbel::ownership::Ownership;
use umbel::services::{ServiceHost, ServiceManager};

use crate::switch::Switch;

const SECOND: Duration = Duration::from_secs(1);
const HOUR: Duration = Duration::from_secs(3600);

#[derive(Default, Serialize, Deserialize)]
struct Report;

#[umbel::actor(durable)]
impl Report {
    pub async fn write(&mut self) {
        sleep(HOUR).await;
    }

    pub fn holder(&self, turn: &mut Turn<Self>) -> String {
        turn.system().name().into()
    }
}

struct Member {
    owned: Ownership,
    switch: Switch,
    reports: Actors<Report>,
}

impl Member {
    /// Starts `a`, `b` and `c`, and waits until each has shards.
    async fn three(store: &MemoryStore) -> Vec<Self> {
        let network = MemoryNetwork::new();
        let start = async |name: &'static str| {
            let identity = Identity::new("dev".parse().unwrap(), name.parse().unwrap());
            let node = Node::builder().transport(network.transport(identity)).listen(name);
            let node = node.join((name != "a").then_some("a")).start().await.unwrap();
            let owned = Ownership::builder(&node).shared_log(StoreLog::new(store.clone()));
            let (owned, switch) = (owned.start().await.unwrap(), Switch::default());
            switch.connect(store);
            let durables = Durables::start(&owned, switch.clone()).await.unwrap();
            let reports = durables.run_with(Options::new().turn_within(2 * HOUR)).await.unwrap();
            Self { owned, switch, reports }
        };
        let members = join_all(["a", "b", "c"].map(start)).await;
        sleep(12 * SECOND).await;
        assert_eq!(members[0].holders().await, "abc");
        members
    }

    /// Returns the nodes that answer for 200 keys, and `?` if a call fails.
    async fn holders(&self) -> String {
        let ask = async |key: u32| {
            let answer = self.reports.get(key.to_string()).holder().within(SECOND).await;
            answer.unwrap_or_else(|_| "?".into())
        };
        BTreeSet::from_iter(join_all((0..200).map(ask)).await).into_iter().collect()
    }

    /// Returns the evidence of the finding that this node gives way.
    fn finding(&self) -> Option<String> {
        let views = self.owned.node().system().views();
        let mut troubles = views.into_iter().flat_map(|(_, view)| view.troubles());
        troubles.find(|it| it.rule == "cannot_serve").map(|it| it.evidence)
    }
}

#[tokio::test(start_paused = true)]
async fn an_idle_node_without_its_store_gives_way_says_why_and_takes_part_after_the_repair() {
    for (sick, name, others) in [(0, "a", "bc"), (2, "c", "ab")] {
        let store = MemoryStore::new();
        let members = Member::three(&store).await;
        let (sick, healthy) = (&members[sick], &members[1]);
        sick.switch.disconnect();
        sleep(10 * SECOND).await;
        assert!(!sick.owned.is_ready() && healthy.owned.is_ready());
        assert_eq!(healthy.holders().await, others);
        let why = "only other nodes can write to the database of durable/Report";
        assert_eq!(sick.finding(), Some(format!("{name} cannot serve: {why}.")));
        assert!(sick.owned.node().owner().unwrap().gives_way().unwrap().contains("database"));
        sick.switch.connect(&store);
        sleep(8 * SECOND).await;
        assert!(!sick.owned.is_ready());
        // Two leases after the repair, the balancing waits for another 10 s.
        sleep(18 * SECOND).await;
        assert_eq!(healthy.holders().await, "abc");
        assert_eq!((sick.owned.is_ready(), sick.finding()), (true, None));
    }
}

/// A service that knows the name of its node.
struct Desk(&'static str);

#[umbel::actor(service)]
impl Desk {
    pub fn node_name(&self) -> String {
        self.0.into()
    }
}

#[tokio::test(start_paused = true)]
async fn a_service_on_a_node_that_gives_way_is_called_only_if_no_other_node_has_it() {
    let store = MemoryStore::new();
    let members = Member::three(&store).await;
    let mut managers = Vec::new();
    for (member, name) in members.iter().zip(["a", "b", "c"]) {
        let node = member.owned.node();
        let services = ServiceManager::builder(node.system());
        let services = services.directory(ClusterDirectory::new(node)).build();
        services.start(ServiceHost::new("all", move || Desk(name))).await.unwrap();
        managers.push(services);
    }
    managers[2].start(ServiceHost::new("single", || Desk("c"))).await.unwrap();
    let called = async |service| -> String {
        let calls = (0..6).map(|_| managers[0].call(service, desk::NodeName {}));
        let names = join_all(calls).await.into_iter().map(Result::unwrap);
        BTreeSet::from_iter(names).into_iter().collect()
    };
    members[2].switch.disconnect();
    sleep(15 * SECOND).await;
    assert_eq!([called("all").await, called("single").await], ["ab", "c"]);
    members[2].switch.connect(&store);
    sleep(20 * SECOND).await;
    assert_eq!(called("all").await, "abc");
}

#[tokio::test(start_paused = true)]
async fn long_jobs_do_not_keep_shards_on_a_node_without_its_store() {
    let members = Member::three(&MemoryStore::new()).await;
    for key in 0..20 {
        members[0].reports.get(format!("job {key}")).write().tell().await.unwrap();
    }
    sleep(5 * SECOND).await;
    members[2].switch.disconnect();
    sleep(12 * SECOND).await;
    assert_eq!(members[0].holders().await, "ab");
}

#[tokio::test(start_paused = true)]
async fn no_node_gives_way_while_the_store_fails_for_all() {
    let store = MemoryStore::new();
    let members = Member::three(&store).await;
    let all_stay_ready = async |seconds| {
        for _ in 0..seconds {
            sleep(SECOND).await;
            assert!(members.iter().all(|it| it.owned.is_ready()));
        }
    };
    for member in &members {
        member.switch.disconnect();
        all_stay_ready(1).await;
    }
    all_stay_ready(20).await;
    for member in &members {
        member.switch.connect(&store);
        all_stay_ready(1).await;
    }
    all_stay_ready(8).await;
    assert_eq!(members[0].holders().await, "abc");
}
