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
        views.flat_map(|it| it.read().kinds).any(|it| it.name == "Stock (other database)")
    };
    until(MINUTE, "the mail is reported", is_reported).await;
}

#[tokio::test(start_paused = true)]
async fn mail_for_another_database_is_reported_and_a_call_reaches_that_database() {
    for is_on_one_node in [true, false] {
        let cluster = Cluster::new();
        let (a, b) = tokio::join!(cluster.member("a"), cluster.member("b"));
        let host = if is_on_one_node { &a } else { &b };
        let second = Durables::start(&host.owned, MemoryStore::new()).await.unwrap();
        second.run::<Stock>().await.unwrap();
        let orders = a.durables.run::<Order>().await.unwrap();
        orders.get("1").place().await.unwrap();
        reports_misplaced_mail(a.node.system()).await;

        let stock = a.durables.actors::<Stock>();
        stock.get("tea").reserve().tell().await.unwrap();
        assert_eq!(stock.get("tea").reserve().await, Ok(2));
        let why = stock.pause(Keys::All).await.unwrap_err();
        assert!(why.to_string().contains("another database"), "{why}");
        orders.pause(Keys::All).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_second_store_cannot_run_the_same_kind_but_can_pause_it_in_the_same_database() {
    let cluster = Cluster::new();
    let a = cluster.member("a").await;
    a.durables.run::<Stock>().await.unwrap();
    let other = Durables::start(&a.owned, MemoryStore::new()).await.unwrap();
    other.run::<Stock>().await.unwrap_err();
    let same = Durables::start(&a.owned, cluster.1.clone()).await.unwrap();
    same.actors::<Stock>().pause(Keys::All).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_new_node_reports_misplaced_mail_and_the_right_database_delivers_it() {
    let cluster = Cluster::new();
    let (a, b) = tokio::join!(cluster.member("a"), cluster.member("b"));
    a.durables.run::<Order>().await.unwrap().get("1").place().await.unwrap();
    Durables::start(&b.owned, MemoryStore::new()).await.unwrap().run::<Stock>().await.unwrap();
    reports_misplaced_mail(cluster.member("c").await.node.system()).await;
    b.node.leave(MINUTE).await;
    a.durables.run::<Stock>().await.unwrap();
    let is_delivered = async || cluster.1.tables().states("Stock", None, 1).len() == 1;
    until(MINUTE, "the mail is delivered", is_delivered).await;
}

#[tokio::test(start_paused = true)]
async fn without_a_cluster_mail_for_the_other_store_of_the_process_is_reported() {
    let system = System::builder("shop").clock(Paused::new()).start();
    let start = async || Durables::start(&system, MemoryStore::new()).await.unwrap();
    start().await.run::<Stock>().await.unwrap();
    start().await.run::<Order>().await.unwrap().get("1").place().await.unwrap();
    reports_misplaced_mail(&system).await;
}

#[tokio::test(start_paused = true)]
async fn without_a_cluster_a_tell_through_the_other_store_of_the_process_fails() {
    let system = System::builder("shop").clock(Paused::new()).start();
    let start = async || Durables::start(&system, MemoryStore::new()).await.unwrap();
    start().await.run::<Stock>().await.unwrap();
    let why = start().await.actors::<Stock>().get("tea").reserve().tell().await.unwrap_err();
    assert!(why.to_string().contains("another `Durables`"), "{why}");
}
