//! Nodes that do not share their database.

mod outsiders;
mod unreachable;

use std::time::Duration;

use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use tokio::time::sleep;
use umbel::Node;
use umbel::cluster::{Identity, MemoryNetwork};
use umbel::database::sqlx::{AssertSqlSafe, Executor};
use umbel::durable::store::Tables;
use umbel::durable::{Actors, Durables, Failure, MemoryStore, SqlStore, Store, StoreLog};
use umbel::ownership::{Ownership, StartError};
use umbel_testkit::postgres::Server;

use self::Table::{Log, Voters};
use crate::switch::Switch;

/// A time in which a cluster settles.
const MINUTE: Duration = Duration::from_secs(60);

#[derive(Default, Serialize, Deserialize)]
struct Counter(u64);

#[umbel::actor(durable)]
impl Counter {
    pub fn add(&mut self) -> u64 {
        self.0 += 1;
        self.0
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Bell;

#[umbel::actor(durable)]
impl Bell {
    pub fn ring(&self) {}
}

/// The place of the ownership's table.
#[derive(Clone, Copy, PartialEq)]
enum Table {
    Log,
    Voters,
}

struct Cluster(MemoryNetwork, Table);

#[derive(Debug)]
struct Member {
    owned: Ownership,
    counters: Actors<Counter>,
}

impl Cluster {
    fn new(table: Table) -> Self {
        Self(MemoryNetwork::new(), table)
    }

    async fn node(&self, name: &str, seeds: &[&str]) -> Node {
        let identity = Identity::new("dev".parse().unwrap(), name.parse().unwrap());
        let node = Node::builder().transport(self.0.transport(identity));
        node.listen(name).join(seeds.iter().copied()).start().await.unwrap()
    }

    async fn member(
        &self,
        name: &str,
        seeds: &[&str],
        store: &(impl Store + Clone),
    ) -> Result<Member, Failure> {
        let builder = Ownership::builder(&self.node(name, seeds).await);
        let owned = match self.1 {
            Log => builder.shared_log(StoreLog::new(store.clone())).start().await?,
            Voters => builder.start().await?,
        };
        let counters = Durables::start(&owned, store.clone()).await?.run().await?;
        Ok(Member { owned, counters })
    }

    async fn refuses(&self, name: &str, store: &(impl Store + Clone)) {
        let why = self.member(name, &["a"], store).await.unwrap_err().to_string();
        assert!(why.contains("node a") && why.contains("another database"), "{why}");
    }
}

impl Member {
    fn reports_another_database(&self) -> bool {
        let views = self.owned.node().system().views().into_iter();
        views.flat_map(|(_, it)| it.troubles()).any(|it| it.evidence.contains("another database"))
    }

    /// Raises counters in many shards, and expects this count of each.
    async fn counts(&self, count: u64) {
        for key in 0..40 {
            assert_eq!(
                self.counters.get(key.to_string()).add().once(count.to_string()).await,
                Ok(count)
            );
        }
    }
}

pub(crate) fn copy(store: &MemoryStore) -> MemoryStore {
    let copy = MemoryStore::new();
    *copy.tables() = store.tables().clone();
    copy
}

async fn execute(store: &SqlStore, sql: &str) {
    store.database().pool().execute(AssertSqlSafe(sql)).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_node_with_an_empty_database_or_a_copy_is_refused_and_harms_no_other() {
    for cluster in [Log, Voters].map(Cluster::new) {
        let store = MemoryStore::new();
        let a = cluster.member("a", &[], &store).await.unwrap();
        a.counts(1).await;
        cluster.refuses("b", &MemoryStore::new()).await;
        cluster.refuses("0", &copy(&store)).await;
        let c = cluster.member("c", &["a"], &store).await.unwrap();
        for count in 2..20 {
            sleep(MINUTE / 60).await;
            assert!(a.owned.has_lease());
            c.counts(count).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn of_nodes_that_start_at_once_only_those_with_one_database_run() {
    for cluster in [Log, Voters].map(Cluster::new) {
        let stores = [MemoryStore::new(), MemoryStore::new()];
        let nodes = ["a", "b", "c", "d"].into_iter().zip(stores.iter().cycle());
        let members =
            join_all(nodes.map(|(name, store)| cluster.member(name, &["a"], store))).await;
        let runs = Vec::from_iter(members.iter().map(Result::is_ok));
        assert!(
            runs == [true, false, true, false] || runs == [false, true, false, true],
            "{members:?}"
        );
        for (member, count) in members.iter().flatten().zip(1..) {
            member.counts(count).await;
            sleep(MINUTE).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn when_all_nodes_of_a_kind_restart_an_empty_database_yields_to_the_used_one() {
    for cluster in [Log, Voters].map(Cluster::new) {
        let (store, empty) = (MemoryStore::new(), MemoryStore::new());
        let first = cluster.member("f", &[], &store).await.unwrap();
        first.counts(1).await;
        let other = cluster.node("z", &["f"]).await;
        if cluster.1 == Voters {
            // This node keeps the table, as a disk would.
            Ownership::start(&other).await.unwrap();
            sleep(MINUTE).await;
            first.owned.node().leave(MINUTE).await;
        } else {
            first.owned.node().system().shutdown(Duration::ZERO).await;
        }
        let (wrong, right) = tokio::join!(
            cluster.member("0", &["z", "a"], &empty),
            cluster.member("a", &["z", "0"], &store)
        );
        assert!(wrong.unwrap_err().to_string().contains("another database"));
        right.unwrap().counts(2).await;
    }
}

#[tokio::test(start_paused = true)]
async fn an_empty_database_that_is_down_at_first_also_yields_to_the_used_one() {
    let seconds = umbel_testkit::size(vec![8], vec![1, 8, 20]);
    for outage in seconds.into_iter().map(Duration::from_secs) {
        let (cluster, store, empty) = (Cluster::new(Voters), MemoryStore::new(), Switch::default());
        let first = cluster.member("f", &[], &store).await.unwrap();
        first.counts(1).await;
        Ownership::start(&cluster.node("z", &["f"]).await).await.unwrap();
        sleep(MINUTE).await;
        first.owned.node().leave(MINUTE).await;
        let (wrong, right) = tokio::join!(cluster.member("0", &["z"], &empty), async {
            sleep(outage).await;
            empty.connect(&MemoryStore::new());
            sleep(MINUTE / 60).await;
            cluster.member("a", &["z"], &store).await
        });
        right.unwrap().counts(2).await;
        sleep(MINUTE).await;
        match wrong {
            Ok(wrong) => assert!(wrong.reports_another_database()),
            Err(why) => assert!(why.to_string().contains("another database"), "{why}"),
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_whose_log_has_just_differed_does_not_succeed_a_leader_that_leaves() {
    let (cluster, store, switch) = (Cluster::new(Log), MemoryStore::new(), Switch::default());
    let leader = cluster.member("l", &[], &store).await.unwrap();
    let a = cluster.member("a", &["l"], &store).await.unwrap();
    a.counts(1).await;
    let wrong = cluster.member("0", &["l"], &switch).await.unwrap();
    switch.connect(&copy(&store));
    sleep(MINUTE / 20).await;
    leader.owned.node().leave(MINUTE).await;
    sleep(MINUTE).await;
    assert!(!wrong.owned.has_lease() && wrong.reports_another_database());
    a.counts(2).await;
}

#[tokio::test(start_paused = true)]
async fn a_start_on_another_database_fails_also_if_the_only_other_node_leaves_meanwhile() {
    let (cluster, store, empty) = (Cluster::new(Log), MemoryStore::new(), MemoryStore::new());
    let a = cluster.member("a", &[], &store).await.unwrap();
    a.counts(1).await;
    tokio::join!(cluster.refuses("0", &empty), async {
        sleep(MINUTE / 20).await;
        a.owned.node().leave(MINUTE).await;
    });
}

#[tokio::test(start_paused = true)]
async fn a_refused_node_does_not_take_over_while_the_others_restart() {
    let (cluster, store) = (Cluster::new(Voters), MemoryStore::new());
    let a = cluster.member("a", &[], &store).await.unwrap();
    a.counts(1).await;
    let wrong = cluster.member("0", &[], &copy(&store)).await.unwrap();
    let _bridge = cluster.node("x", &["a", "0"]).await;
    sleep(MINUTE).await;
    a.counts(2).await;
    assert!(wrong.reports_another_database());
    a.owned.node().leave(MINUTE).await;
    let why = wrong.counters.get("0").add().within(MINUTE).await.unwrap_err();
    assert!(why.was_not_handled() && wrong.owned.has_lease(), "{why}");
    cluster.member("b", &["x"], &store).await.unwrap().counts(3).await;
    wrong.counts(4).await;
    assert!(wrong.reports_another_database());
}

#[tokio::test(start_paused = true)]
async fn a_refused_node_takes_shards_when_its_url_leads_to_the_right_database() {
    let (cluster, store, switch) = (Cluster::new(Voters), MemoryStore::new(), Switch::default());
    let a = cluster.member("a", &[], &store).await.unwrap();
    a.counts(1).await;
    let b = cluster.member("b", &["a"], &switch).await.unwrap();
    switch.connect(&copy(&store));
    sleep(MINUTE).await;
    assert!(b.reports_another_database());
    switch.connect(&store);
    sleep(MINUTE).await;
    assert!(!b.reports_another_database());
    a.owned.node().leave(MINUTE).await;
    b.counts(2).await;
}

#[tokio::test(start_paused = true)]
async fn a_node_whose_url_leads_to_the_former_primary_for_some_seconds_keeps_its_log() {
    let (cluster, store, switch) = (Cluster::new(Log), MemoryStore::new(), Switch::default());
    let a = cluster.member("a", &[], &store).await.unwrap();
    a.counts(1).await;
    let b = cluster.member("b", &["a"], &switch).await.unwrap();
    switch.connect(&copy(&store));
    sleep(MINUTE / 12).await;
    switch.connect(&store);
    sleep(MINUTE).await;
    assert!(b.owned.has_lease() && !b.reports_another_database());
    a.owned.node().leave(MINUTE).await;
    b.counts(2).await;
}

#[tokio::test(start_paused = true)]
async fn a_start_outlasts_the_former_primary_its_end_and_a_change_of_the_leader() {
    let (cluster, store, switch) = (Cluster::new(Log), MemoryStore::new(), Switch::default());
    let a = cluster.member("a", &[], &store).await.unwrap();
    let _b = cluster.member("b", &["a"], &store).await.unwrap();
    switch.connect(&copy(&store));
    let (c, ()) = tokio::join!(cluster.member("c", &["a", "b"], &switch), async {
        sleep(MINUTE / 20).await;
        switch.disconnect();
        sleep(MINUTE / 6).await;
        a.owned.node().leave(MINUTE).await;
        sleep(MINUTE / 30).await;
        switch.connect(&store);
    });
    c.unwrap().counts(1).await;
}

#[tokio::test(start_paused = true)]
async fn a_start_outlasts_a_failover_that_leaves_the_cluster_without_a_leader() {
    let (cluster, store) = (Cluster::new(Log), MemoryStore::new());
    let (running, starting) = (Switch::default(), Switch::default());
    running.connect(&store);
    cluster.member("a", &[], &running).await.unwrap().counts(1).await;
    let promoted = copy(&store);
    starting.connect(&promoted);
    let (b, ()) = tokio::join!(cluster.member("b", &["a"], &starting), async {
        sleep(MINUTE / 30).await;
        running.disconnect();
        sleep(MINUTE / 3).await;
        running.connect(&promoted);
    });
    b.unwrap().counts(2).await;
}

#[tokio::test(start_paused = true)]
async fn nodes_that_have_led_a_copy_during_an_outage_stop_when_the_database_returns() {
    let (cluster, store, switch) = (Cluster::new(Log), MemoryStore::new(), Switch::default());
    switch.connect(&store);
    let a = cluster.member("a", &[], &switch).await.unwrap();
    a.counts(1).await;
    sleep(MINUTE).await;
    switch.disconnect();
    sleep(MINUTE / 6).await;
    let copy = copy(&store);
    let wrong = join_all(["0", "z"].map(|name| cluster.member(name, &["a"], &copy))).await;
    switch.connect(&store);
    sleep(MINUTE).await;
    for count in 2..20 {
        sleep(MINUTE / 60).await;
        for wrong in wrong.iter().map(|it| it.as_ref().unwrap()) {
            assert!(!wrong.owned.has_lease() && wrong.reports_another_database());
        }
        assert!(a.owned.has_lease());
        a.counts(count).await;
    }
}

#[tokio::test]
async fn during_an_outage_a_node_with_a_copy_takes_no_shards() {
    let (cluster, folder) = (Cluster::new(Log), tempfile::tempdir().unwrap());
    let folder = folder.path().display();
    let open = async |name| SqlStore::open(&format!("sqlite:{folder}/{name}")).await.unwrap();
    let store = open("a.db").await;
    let a = cluster.member("a", &[], &store).await.unwrap();
    a.counts(1).await;
    let _ = store.database().close().await;
    while a.owned.has_lease() {
        sleep(MINUTE / 600).await;
    }
    execute(&open("a.db").await, &format!("VACUUM INTO '{folder}/b.db'")).await;
    let b = cluster.member("b", &["a"], &open("b.db").await).await.unwrap();
    let why = b.counters.get("0").add().within(MINUTE / 6).await.unwrap_err();
    assert!(why.was_not_handled(), "{why}");
}

#[tokio::test(start_paused = true)]
async fn when_nodes_with_two_databases_meet_later_one_side_gives_up_its_shards() {
    for cluster in [Log, Voters].map(Cluster::new) {
        let (store, other) = (MemoryStore::new(), MemoryStore::new());
        let a = cluster.member("a", &[], &store).await.unwrap();
        let b = cluster.member("b", &[], &other).await.unwrap();
        a.counts(1).await;
        let _bridge = cluster.node("x", &["a", "b"]).await;
        sleep(MINUTE).await;
        a.counts(2).await;
        let count = b.counters.get("0").add().await;
        assert_eq!(count.ok(), (cluster.1 == Voters).then_some(3));
        assert_eq!(other.tables().states("Counter", None, 1), []);
        assert!(b.reports_another_database() && !a.reports_another_database());
    }
}

#[tokio::test(start_paused = true)]
async fn one_node_with_an_older_log_does_not_stop_two_and_reports_why_it_has_stopped() {
    let (cluster, store) = (Cluster::new(Log), MemoryStore::new());
    let stray = cluster.member("s", &[], &MemoryStore::new()).await.unwrap();
    let a = cluster.member("a", &[], &store).await.unwrap();
    let b = cluster.member("b", &["a"], &store).await.unwrap();
    a.counts(1).await;
    let _bridge = cluster.node("x", &["a", "s"]).await;
    sleep(MINUTE).await;
    b.counts(2).await;
    assert!(!stray.owned.has_lease());
    assert!(stray.reports_another_database());
}

#[tokio::test(start_paused = true)]
async fn a_node_with_another_log_does_not_succeed_a_leader_that_has_just_died() {
    let (cluster, store) = (Cluster::new(Log), MemoryStore::new());
    let leader = cluster.member("l", &[], &store).await.unwrap();
    let a = cluster.member("a", &["l"], &store).await.unwrap();
    a.counts(1).await;
    sleep(MINUTE).await;
    leader.owned.node().system().shutdown(Duration::ZERO).await;
    cluster.refuses("0", &MemoryStore::new()).await;
    a.counts(2).await;
}

#[tokio::test(start_paused = true)]
async fn a_node_joins_right_after_a_restore_of_a_backup_that_no_cluster_has_used() {
    for cluster in [Log, Voters].map(Cluster::new) {
        let store = MemoryStore::new();
        let a = cluster.member("a", &[], &store).await.unwrap();
        a.counts(1).await;
        *store.tables() = Tables::default();
        let b = cluster.member("b", &["a"], &store).await.unwrap();
        sleep(MINUTE).await;
        b.counts(1).await;
        a.counts(2).await;
    }
}

#[tokio::test(start_paused = true)]
async fn two_kinds_may_have_two_databases_and_a_kind_may_move_while_no_node_runs_it() {
    let (cluster, store) = (Cluster::new(Voters), MemoryStore::new());
    let owned = Ownership::start(&cluster.node("z", &[]).await).await.unwrap();
    let a = cluster.member("a", &["z"], &store).await.unwrap();
    let durables = Durables::start(&owned, MemoryStore::new()).await.unwrap();
    assert_eq!(durables.run::<Bell>().await.unwrap().get("door").ring().await, Ok(()));
    a.counts(1).await;
    a.owned.node().leave(MINUTE).await;
    cluster.member("b", &["z"], &copy(&store)).await.unwrap().counts(2).await;
}

#[tokio::test]
async fn a_copy_of_a_sqlite_file_is_refused_and_another_path_to_the_file_is_not() {
    for cluster in [Log, Voters].map(Cluster::new) {
        let folder = tempfile::tempdir().unwrap();
        let folder = folder.path().display();
        let open = async |name| SqlStore::open(&format!("sqlite:{folder}/{name}")).await.unwrap();
        let store = open("a.db").await;
        let a = cluster.member("a", &[], &store).await.unwrap();
        a.counts(1).await;
        execute(&store, &format!("VACUUM INTO '{folder}/b.db'")).await;
        cluster.refuses("b", &open("b.db").await).await;
        cluster.member("c", &["a"], &open("./a.db").await).await.unwrap().counts(2).await;
    }
}

#[tokio::test]
async fn another_database_of_postgres_is_refused_and_a_role_that_cannot_create_tables_is_not() {
    for cluster in [Log, Voters].map(Cluster::new) {
        let Some(server) = Server::start() else { return };
        let store = SqlStore::open(server.url("postgres").as_str()).await.unwrap();
        execute(&store, "CREATE DATABASE other").await;
        let role = "CREATE ROLE app LOGIN; REVOKE CREATE ON SCHEMA public FROM PUBLIC;
            GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA public TO app";
        execute(&store, role).await;
        let a = cluster.member("a", &[], &store).await.unwrap();
        a.counts(1).await;
        cluster.refuses("b", &SqlStore::open(server.url("other").as_str()).await.unwrap()).await;
        let mut url = server.url("postgres");
        url.query_pairs_mut().append_pair("user", "app");
        let limited = SqlStore::open(url.as_str()).await.unwrap();
        assert!(limited.database().pool().execute("CREATE TABLE own (n int)").await.is_err());
        cluster.member("c", &["a"], &limited).await.unwrap().counts(2).await;
    }
}

#[tokio::test]
async fn a_malformed_result_fails_a_call_an_opening_and_the_start_of_a_log_as_no_outage() {
    let Some(server) = Server::start() else { return };
    let (cluster, url) = (Cluster::new(Voters), server.url("postgres"));
    let store = SqlStore::open(url.as_str()).await.unwrap();
    let a = cluster.member("a", &[], &store).await.unwrap();
    let empty_reads = "DO $$ BEGIN EXECUTE format(
        'CREATE OR REPLACE FUNCTION umbel_read_2(%s) RETURNS %s LANGUAGE plpgsql AS ''BEGIN END''',
        pg_get_function_arguments('umbel_read_2'::regproc), pg_get_function_result('umbel_read_2'::regproc)); END $$";
    execute(&store, empty_reads).await;
    let why = SqlStore::open(url.as_str()).await.unwrap_err().to_string();
    assert!(why.contains("malformed"), "{why}");
    let why = a.counters.get("0").add().once("id").await.unwrap_err();
    assert!(why.was_not_handled() && why.to_string().contains("cannot be read"), "{why}");
    let builder = Ownership::builder(&cluster.node("b", &[]).await);
    let why = builder.shared_log(StoreLog::new(store)).start().await.unwrap_err();
    assert!(matches!(&why, StartError::SharedLog(it) if it.contains("malformed")), "{why}");
}
