//! Kinds that are spread over two databases.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use umbel::System;
use umbel::durable::{Durables, Keys, MemoryStore, Turn};
use umbel_testkit::clock::Paused;
use umbel_testkit::until;

use crate::nodes::Cluster;

const MINUTE: Duration = Duration::from_secs(60);

#[derive(Default, Serialize, Deserialize)]
struct Order(u64);

#[umbel::actor(durable)]
impl Order {
    pub fn place(&mut self, turn: &mut Turn<Self>) {
        self.0 += 1;
        turn.send(turn.to::<Stock>("tea").reserve());
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Stock(u64);

#[umbel::actor(durable)]
impl Stock {
    pub fn reserve(&mut self) -> u64 {
        self.0 += 1;
        self.0
    }
}

async fn reports_misplaced_mail(system: &System) {
    let is_reported = async || {
        let views = system.views().into_iter().filter_map(|(_, view)| view.durable());
        views.flat_map(|it| it.read().kinds).any(|it| it.name == "Stock (wrong database)")
    };
    until(MINUTE, "the mail is reported", is_reported).await;
}

#[tokio::test(start_paused = true)]
async fn a_turn_that_sends_to_another_database_fails_and_a_call_reaches_it() {
    for is_on_one_node in [true, false] {
        let cluster = Cluster::new();
        let (a, b) = tokio::join!(cluster.member("a"), cluster.member("b"));
        let host = if is_on_one_node { &a } else { &b };
        let second = Durables::start(&host.owned, MemoryStore::new()).await.unwrap();
        second.run::<Stock>().await.unwrap();
        let orders = a.durables.run::<Order>().await.unwrap();
        let why = orders.get("1").place().await.unwrap_err();
        assert!(why.to_string().contains("runs on another database"), "{why}");
        assert_eq!(cluster.1.tables().states("Order", None, 1), []);

        let stock = a.durables.actors::<Stock>();
        stock.get("tea").reserve().tell().await.unwrap();
        assert_eq!(stock.get("tea").reserve().await, Ok(2));
        let why = stock.pause(Keys::All).await.unwrap_err();
        assert!(why.to_string().contains("another database"), "{why}");
        orders.pause(Keys::All).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_kind_runs_on_a_second_store_only_if_that_has_the_same_database() {
    let cluster = Cluster::new();
    let a = cluster.member("a").await;
    a.durables.run::<Stock>().await.unwrap();
    let other = Durables::start(&a.owned, MemoryStore::new()).await.unwrap();
    let why = other.run::<Stock>().await.unwrap_err();
    assert!(why.to_string().contains("another database"), "{why}");

    let same = Durables::start(&a.owned, cluster.1.clone()).await.unwrap();
    same.run::<Order>().await.unwrap().get("1").place().await.unwrap();
    same.run::<Stock>().await.unwrap().get("tea").reserve().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn mail_is_reported_if_its_kind_starts_later_on_another_database() {
    let cluster = Cluster::new();
    let (a, b) = tokio::join!(cluster.member("a"), cluster.member("b"));
    a.durables.run::<Order>().await.unwrap().get("1").place().await.unwrap();
    Durables::start(&b.owned, MemoryStore::new()).await.unwrap().run::<Stock>().await.unwrap();
    reports_misplaced_mail(a.node.system()).await;
}

#[tokio::test(start_paused = true)]
async fn without_a_cluster_mail_for_the_other_store_of_the_process_is_reported() {
    let system = System::builder("shop").clock(Paused::new()).start();
    let start = async || Durables::start(&system, MemoryStore::new()).await.unwrap();
    start().await.run::<Stock>().await.unwrap();
    start().await.run::<Order>().await.unwrap().get("1").place().await.unwrap();
    reports_misplaced_mail(&system).await;
}
