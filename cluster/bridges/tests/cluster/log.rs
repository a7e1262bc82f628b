//! An ownership without voters.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use serde_json::Value;
use tokio::time::{Instant, sleep};
use umbel::cluster::{Identity, MemoryNetwork, Observe, Permission};
use umbel::durable::store::{Commit, Fence, State, Tables};
use umbel::durable::{MemoryStore, StoreLog};
use umbel::ownership::{Ownership, OwnershipBuilder, SharedLog, StartError};
use umbel::{Context, Node};
use umbel_ownership::__private::Write;

const SECOND: Duration = Duration::from_secs(1);
const KIND: &str = "$umbel/ownership";

/// The records of version 1, after one node has declared the singleton `where`. Never change this file.
const FIXTURE: &str = include_str!("log-1.json");

/// The same log, after a pause of the balancing and a raise to version 2. Never change this file.
const FIXTURE_2: &str = include_str!("log-2.json");

/// The log of a new cluster in version 3, with the singleton and a pause. Never change this file.
const FIXTURE_3: &str = include_str!("log-3.json");

/// The batch with the raise of a table to format 2.
const RAISE: [&str; 1] = ["0200"];

struct Where;

#[umbel::actor(remote)]
impl Where {
    pub fn get(&self, context: &Context<Self>) -> (String, u64) {
        (context.system().name().to_owned(), context.epoch().unwrap())
    }
}

#[derive(Default)]
struct Cluster {
    network: MemoryNetwork,
    store: MemoryStore,
}

struct Member {
    node: Node,
    owned: Ownership,
    singleton: WhereRef,
}

impl Cluster {
    /// Returns a cluster whose database has these records.
    fn with(records: BTreeMap<Arc<str>, Value>) -> Self {
        let state = |json: Value| State { format: 1, json: json.to_string().into() };
        let commit = Commit {
            kind: KIND,
            stamp: 2,
            shards: vec![Fence { shard: 0, stamp: 1, version: 1, events: 0 }],
            states: records.into_iter().map(|(key, json)| (key, state(json))).collect(),
            ..Commit::default()
        };
        let cluster = Self::default();
        cluster.store.tables().claim(KIND, &[0], 1);
        cluster.store.tables().commit(&commit).unwrap();
        cluster
    }

    fn records(&self) -> BTreeMap<Arc<str>, Value> {
        let states = self.store.tables().states(KIND, None, usize::MAX).into_iter();
        states.map(|(key, state)| (key, serde_json::from_str(&state.json).unwrap())).collect()
    }

    fn leader(&self) -> Value {
        self.records()["head"]["leader"].clone()
    }

    async fn node(&self, name: &str, seed: Option<&str>) -> Node {
        let identity = Identity::new("shop".parse().unwrap(), name.parse().unwrap());
        let node = Node::builder().transport(self.network.transport(identity));
        node.listen(name).join(seed).start().await.unwrap()
    }

    fn builder(&self, node: &Node) -> OwnershipBuilder {
        Ownership::builder(node).shared_log(StoreLog::new(self.store.clone()))
    }

    async fn member(&self, name: &str, seed: Option<&str>) -> Member {
        let node = self.node(name, seed).await;
        let owned = self.builder(&node).start().await.unwrap();
        let singleton = WhereRef::of(owned.singleton("where", || Where).await.unwrap());
        Member { node, owned, singleton }
    }

    /// Starts `a`, which leads and holds the singleton, and then `b` and `c`.
    async fn of_three() -> (Self, [Member; 3]) {
        let cluster = Self::default();
        let first = cluster.member("a", None).await;
        assert_eq!(first.ask().await.0, "a");
        let (b, c) = tokio::join!(cluster.member("b", Some("a")), cluster.member("c", Some("a")));
        sleep(3 * SECOND).await;
        (cluster, [first, b, c])
    }

    /// Writes the head again and again, as its leader would. Fails if another node claims the log.
    async fn keep_lead(&self, time: Duration) {
        let (log, keys) = (StoreLog::new(self.store.clone()), [Arc::from("head")]);
        let mut old = log.read(&keys).await.unwrap().stamp.unwrap();
        let (mut head, since) = (self.records()["head"].clone(), Instant::now());
        while since.elapsed() < time {
            let new = old + 1;
            head["stamp"] = new.into();
            let records = vec![("head".into(), head.to_string().into())];
            log.write(&Write { old, new, records }).await.unwrap();
            old = new;
            sleep(SECOND / 4).await;
        }
    }

    async fn refusal(&self) -> String {
        let builder = self.builder(&self.node("z", None).await);
        builder.start_within(10 * SECOND).start().await.unwrap_err().to_string()
    }
}

impl Member {
    /// Asks the singleton until it answers.
    async fn ask(&self) -> (String, u64) {
        let since = Instant::now();
        loop {
            match self.singleton.get().await {
                Ok(answer) => return answer,
                Err(why) => assert!(since.elapsed() < 60 * SECOND, "{why}"),
            }
            sleep(SECOND / 10).await;
        }
    }

    async fn crash(&self) {
        self.node.system().shutdown(Duration::ZERO).await;
    }
}

#[tokio::test(start_paused = true)]
async fn the_last_of_three_nodes_keeps_its_lease_and_takes_everything_over() {
    let (cluster, [a, b, c]) = Cluster::of_three().await;
    let (lock, (_, epoch)) = (c.owned.claim("lock", Where).await.unwrap(), a.ask().await);
    tokio::join!(a.crash(), b.crash());
    let since = Instant::now();
    let (holder, next_epoch) = c.ask().await;
    assert!(holder == "c" && next_epoch > epoch && cluster.leader() == "c");
    assert!(since.elapsed() < 9 * SECOND, "{:?}", since.elapsed());
    assert_eq!(WhereRef::of(lock).get().await.unwrap().0, "c");
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_leaves_hands_over_within_a_second_and_fails_no_ask() {
    let (cluster, [a, b, _c]) = Cluster::of_three().await;
    let since = Instant::now();
    let asks = async {
        while b.singleton.get().await.unwrap().0 == "a" {
            sleep(SECOND / 100).await
        }
    };
    let (report, ()) = tokio::join!(a.node.leave(30 * SECOND), asks);
    assert!(since.elapsed() < SECOND, "{:?}, {report}", since.elapsed());
    assert_eq!(cluster.leader(), "b");
}

#[tokio::test(start_paused = true)]
async fn after_many_commands_the_log_is_short_and_nodes_of_other_names_continue_it() {
    let cluster = Cluster::default();
    let first = cluster.member("a", None).await;
    for _ in 0..600 {
        first.owned.claim("lock", Where).await.unwrap();
        first.owned.stop("lock").await.unwrap();
    }
    first.crash().await;
    let index = cluster.records()["head"]["index"].as_u64().unwrap();
    assert!(index > 2000 && cluster.records().len() == 1024 + 2, "{index}");
    let (_, epoch) = cluster.member("x", None).await.ask().await;
    assert!((index..index + 20).contains(&epoch), "{epoch} after {index}");
}

#[tokio::test(start_paused = true)]
async fn when_the_database_is_restored_or_emptied_the_old_holder_stops_first_and_epochs_still_grow()
{
    let (cluster, members) = Cluster::of_three().await;
    let backup = cluster.store.tables().clone();
    for restored in [backup, Tables::default()] {
        let lock = members[1].owned.claim("lock", Where).await.unwrap();
        let (_, epoch) = WhereRef::of(lock.clone()).get().await.unwrap();
        *cluster.store.tables() = restored;
        let second = loop {
            match members[2].owned.claim("lock", Where).await {
                Ok(second) => break WhereRef::of(second),
                Err(_) => sleep(SECOND / 10).await,
            }
        };
        assert!(WhereRef::of(lock).get().await.is_err());
        assert!(second.get().await.unwrap().1 > epoch);
        let answers = join_all(members.iter().map(Member::ask)).await;
        assert!(answers.iter().all(|it| *it == answers[0] && it.1 > epoch), "{answers:?}");
        members[2].owned.stop("lock").await.unwrap();
    }
}

#[derive(Default)]
struct Van;

#[umbel::actor(entity(key = u64))]
impl Van {
    pub fn honk(&self) {}
}

#[tokio::test(start_paused = true)]
async fn when_all_leases_have_ended_the_nodes_share_the_shards_at_once() {
    let (cluster, members) = Cluster::of_three().await;
    let vans = join_all(members.iter().map(|it| it.owned.entities::<Van>("vans"))).await;
    let vans = vans[0].as_ref().unwrap();
    sleep(20 * SECOND).await;
    let epoch = vans.holders().into_iter().flatten().map(|it| it.epoch).max().unwrap();
    *cluster.store.tables() = Tables::default();
    let holders = loop {
        let holders = vans.holders().into_iter().map(|it| it.filter(|it| it.epoch > epoch));
        match holders.collect::<Option<Vec<_>>>() {
            Some(holders) => break holders,
            None => sleep(SECOND / 10).await,
        }
    };
    let loads = members
        .each_ref()
        .map(|member| holders.iter().filter(|it| it.node == member.node.id()).count());
    assert!(loads.iter().all(|load| (85..=86).contains(load)), "{loads:?}");
}

#[tokio::test(start_paused = true)]
async fn a_log_that_has_gone_back_is_reported_for_a_quarter_of_an_hour() {
    let (cluster, members) = Cluster::of_three().await;
    let rules = || {
        let views = members.iter().flat_map(|it| it.node.system().views());
        Vec::from_iter(views.flat_map(|(_, view)| view.troubles()).map(|it| it.rule))
    };
    assert_eq!(rules(), [""; 0]);
    *cluster.store.tables() = Tables::default();
    sleep(60 * SECOND).await;
    assert_eq!(rules(), ["log_went_back"]);
    sleep(15 * 60 * SECOND).await;
    assert_eq!(rules(), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn a_log_of_version_1_opens_with_its_rows_and_its_epochs() {
    let cluster = Cluster::with(serde_json::from_str(FIXTURE).unwrap());
    let index = cluster.records()["head"]["index"].as_u64().unwrap();
    let owned = cluster.builder(&cluster.node("x", None).await).start().await.unwrap();
    assert_eq!(owned.holder("where").await.unwrap().unwrap().node.name.as_str(), "a");
    let lock = WhereRef::of(owned.claim("lock", Where).await.unwrap());
    assert!((index..index + 20).contains(&lock.get().await.unwrap().1));
}

#[tokio::test(start_paused = true)]
async fn a_log_of_version_1_is_raised_by_the_first_command_and_stays_raised_when_it_is_restored() {
    let cluster = Cluster::with(serde_json::from_str(FIXTURE).unwrap());
    let backup = cluster.store.tables().clone();
    let old = cluster.records();
    let version = || cluster.records()["head"]["format"].clone();
    let x = cluster.member("x", None).await;
    // No release 0.1 uses a log of version 3.
    assert_eq!(version(), 3);
    assert_eq!(cluster.records()["6"], Value::from(RAISE));
    assert!(["table", "0", "5"].into_iter().all(|key| cluster.records()[key] == old[key]));

    x.owned.pause_balancing().await.unwrap();
    let (_, epoch) = x.ask().await;
    *cluster.store.tables() = backup;
    sleep(20 * SECOND).await;
    assert!(x.ask().await.1 > epoch && x.owned.is_balancing_paused());
    assert_eq!(version(), 3);
}

#[tokio::test(start_paused = true)]
async fn wherever_a_leader_has_ended_in_the_raise_nodes_that_start_at_once_complete_it() {
    // The leader has claimed the log, has also written the head, or has also written the raise.
    for (version, raises) in [(1_u8, 0_u64), (3, 0), (3, 1)] {
        let mut records: BTreeMap<Arc<str>, Value> = serde_json::from_str(FIXTURE).unwrap();
        let (head, index) = (records.get_mut("head").unwrap(), 1030 + raises);
        head["format"] = Value::from(version);
        head["index"] = Value::from(index);
        head["batches"] = Value::from(6 + raises);
        if raises == 1 {
            records.insert("6".into(), Value::from(RAISE));
        }
        let cluster = Cluster::with(records);
        let nodes = [("x", None), ("y", Some("x")), ("z", Some("x"))];
        let members = join_all(nodes.map(|(name, seed)| cluster.member(name, seed))).await;
        let answers = join_all(members.iter().map(Member::ask)).await;
        assert!(answers.iter().all(|it| *it == answers[0] && it.1 > index), "{answers:?}");
        let raises = cluster.records().into_values().filter(|it| *it == Value::from(RAISE));
        assert_eq!(raises.count(), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn while_an_old_node_leads_by_the_log_a_new_one_waits_and_says_what_to_do() {
    let cluster = Cluster::with(serde_json::from_str(FIXTURE_2).unwrap());
    let (why, ()) = tokio::join!(cluster.refusal(), cluster.keep_lead(12 * SECOND));
    assert!(why.contains("node x leads by it") && why.contains("stop all old nodes"), "{why}");
    assert_eq!(cluster.records()["head"]["format"], 2);

    let builder = cluster.builder(&cluster.node("y", None).await);
    let (owned, ()) = tokio::join!(builder.start(), cluster.keep_lead(20 * SECOND));
    let owned = owned.unwrap();
    // The old node may still run its singleton, until its lease has ended.
    sleep(4 * SECOND).await;
    assert_eq!(owned.holder("where").await.unwrap().unwrap().node.name.as_str(), "x");
    sleep(4 * SECOND).await;
    assert!(owned.holder("where").await.unwrap().is_none());
    assert_eq!(cluster.records()["head"]["format"], 3);
}

#[tokio::test(start_paused = true)]
async fn a_log_of_version_2_or_3_opens_with_its_rows_and_its_settings() {
    for fixture in [FIXTURE_2, FIXTURE_3] {
        let cluster = Cluster::with(serde_json::from_str(fixture).unwrap());
        let owned = cluster.builder(&cluster.node("b", None).await).start().await.unwrap();
        assert_eq!(owned.holder("where").await.unwrap().unwrap().node.name.as_str(), "x");
        assert!(owned.is_balancing_paused());
        assert_eq!(cluster.records()["head"]["format"], 3);
    }
}

#[tokio::test(start_paused = true)]
async fn the_log_of_a_new_cluster_begins_with_the_raise() {
    let cluster = Cluster::default();
    cluster.member("a", None).await;
    let records = cluster.records();
    assert_eq!(records["0"], Value::from(RAISE));
    assert!(records["head"]["format"] == 3 && records["head"]["epoch"] == 2);
}

#[tokio::test(start_paused = true)]
async fn a_new_node_that_takes_a_log_over_records_its_epoch_and_the_nodes_that_it_replaces() {
    let cluster = Cluster::with(serde_json::from_str(FIXTURE).unwrap());
    let index = cluster.records()["head"]["index"].as_u64().unwrap();
    let x = cluster.member("x", None).await;
    // The raise comes first.
    assert_eq!(cluster.records()["head"]["epoch"], index + 2);
    let replaced = cluster.records()["head"]["replaced"].clone();
    assert!(matches!(&replaced.as_array().unwrap()[..], [Value::String(a)] if a.starts_with("a#")));
    // A follower that succeeds its leader replaces no node.
    let _y = cluster.member("y", Some("x")).await;
    x.node.leave(30 * SECOND).await;
    assert!(cluster.leader() == "y" && cluster.records()["head"]["replaced"] == replaced);
}

#[tokio::test(start_paused = true)]
async fn a_node_that_renews_its_lease_is_not_listed_as_replaced() {
    let cluster = Cluster::default();
    let a = cluster.member("a", None).await;
    // The head of a claimer that has taken the running node for dead.
    let mut records = cluster.records();
    let listed = [a.node.id().to_string(), "dead#1".to_owned()];
    records.get_mut("head").unwrap()["replaced"] = listed.to_vec().into();
    *cluster.store.tables() = Cluster::with(records).store.tables().clone();
    sleep(20 * SECOND).await;
    assert_eq!(cluster.records()["head"]["replaced"], Value::from(["dead#1"]));
}

#[tokio::test(start_paused = true)]
async fn an_operator_pauses_balancing_without_voters() {
    let cluster = Cluster::default();
    let identity = Identity::new("shop".parse().unwrap(), "a".parse().unwrap());
    let observe = Observe::new().without_socket().allow(Permission::Balancing);
    let node = Node::builder().transport(cluster.network.transport(identity)).observe(observe);
    let node = node.listen("a").start().await.unwrap();
    let owned = cluster.builder(&node).start().await.unwrap();
    let (change, name) = ("pause_balancing", "balancing");
    let request = serde_json::json!({"v": 1, "change": change, "name": name, "confirm": name});
    node.observer().unwrap().ask(&request.to_string()).await;
    assert!(owned.is_balancing_paused());
}

#[tokio::test(start_paused = true)]
async fn a_log_that_is_newer_foreign_or_damaged_is_refused_with_that_reason_and_not_changed() {
    for (field, value, reason) in [
        ("format", Value::from(4), "the log has format 4"),
        ("cluster", Value::from("bank"), "the log belongs to cluster bank"),
        ("batches", Value::from(1000), "a batch is missing"),
        ("batches", Value::from(u32::MAX), "too many batches"),
    ] {
        let mut records: BTreeMap<Arc<str>, Value> = serde_json::from_str(FIXTURE).unwrap();
        records.get_mut("head").unwrap()[field] = value;
        let cluster = Cluster::with(records.clone());
        let why = cluster.refusal().await;
        assert!(why.contains(reason), "{why}");
        assert_eq!(cluster.records(), records);
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_cannot_have_both_voters_and_a_log() {
    let cluster = Cluster::default();
    let builder = cluster.builder(&cluster.node("a", None).await).voters(["a"]);
    assert!(matches!(builder.start().await, Err(StartError::SharedLog(_))));
}
