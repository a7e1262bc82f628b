//! The findings that the observers of real nodes make on their ownership.

use std::sync::Arc;

use serde::{Deserialize, Serialize, Serializer};
use tempfile::TempDir;
use tokio::time::sleep;
use umbel_actors::storage::DirStorage;
use umbel_actors::{Message, Reply};
use umbel_cluster::observe::schema::{Answer, Data, Finding, Request};
use umbel_cluster::protocol::Identity;
use umbel_cluster::{MemoryNetwork, Node, Observe};
use umbel_ownership::{Entity, EntityContext, EntityOptions, Ownership};

use crate::actors::{List, Note};
use crate::cluster::{SECOND, until};

#[derive(Message, Serialize, Deserialize)]
#[message(remote)]
struct Touch(Reply<()>);

/// An entity whose state no move can carry.
#[derive(Default, Deserialize)]
struct Rooted;

impl Serialize for Rooted {
    fn serialize<S: Serializer>(&self, _: S) -> Result<S::Ok, S::Error> {
        Err(serde::ser::Error::custom("rooted"))
    }
}

impl Entity for Rooted {
    type Key = u64;
    type Message = Touch;

    fn handle(&mut self, Touch(reply): Touch, _: &mut EntityContext<'_, Self>) {
        reply.send(());
    }
}

async fn node(network: &MemoryNetwork, name: &str, seeds: &[&str]) -> Node {
    let identity = Identity::new("shop".parse().unwrap(), name.parse().unwrap());
    let node = Node::builder().transport(network.transport(identity)).listen(name);
    node.join(seeds.to_vec()).observe(Observe::new().without_socket()).start().await.unwrap()
}

/// Starts the ownership of a node that names itself as the only voter.
async fn sole_voter(node: &Node) -> (Ownership, TempDir) {
    let directory = TempDir::new().unwrap();
    let disk = Arc::new(DirStorage::open(directory.path()).await.unwrap());
    let owned = Ownership::builder(node).voters([node.id().name.as_str()]).storage(disk);
    (owned.start().await.unwrap(), directory)
}

async fn ask(node: &Node, kind: &str) -> Data {
    Answer::parse(&node.observer().unwrap().ask(&Request::get(kind).to_line()).await).unwrap().data
}

/// Waits for a finding that `is_it` accepts.
async fn finding(node: &Node, is_it: impl Fn(&Finding) -> bool) -> Finding {
    for _ in 0..60 {
        if let Some(found) = ask(node, "status").await.attention.into_iter().find(&is_it) {
            return found;
        }
        sleep(SECOND).await;
    }
    panic!("not among {:?}", ask(node, "status").await.attention);
}

#[tokio::test(start_paused = true)]
async fn a_node_that_has_yielded_to_another_quorum_stays_a_finding() {
    let network = MemoryNetwork::new();
    let (a, b) = (node(&network, "a", &[]).await, node(&network, "b", &[]).await);
    let _quorums = (sole_voter(&a).await, sole_voter(&b).await);
    let bridge = node(&network, "c", &["a", "b"]).await;

    sleep(60 * SECOND).await;
    let found = finding(&bridge, |it| it.rule == "second_quorum" && it.nodes == ["b"]).await;
    assert_eq!(found.evidence[0], "b belongs to the younger quorum, and a leads the older one.");
}

#[tokio::test(start_paused = true)]
async fn two_quorums_that_cannot_dial_each_other_take_no_change() {
    let network = MemoryNetwork::new();
    let bridge = node(&network, "c", &[]).await;
    let mut quorums = Vec::new();
    for name in ["a", "b"] {
        let identity = Identity::new("shop".parse().unwrap(), name.parse().unwrap());
        let node = Node::builder().transport(network.transport(identity)).join(["c"]);
        let node = node.observe(Observe::new().without_socket()).start().await.unwrap();
        quorums.push(sole_voter(&node).await);
    }
    sleep(5 * SECOND).await;
    let change = Request::change("pause_balancing", "balancing").to_line();
    let answer = bridge.observer().unwrap().ask(&change).await;
    assert!(answer.contains("a and b each take themselves for the leader"), "{answer}");
}

#[tokio::test(start_paused = true)]
async fn evictions_and_states_that_a_move_has_lost_are_findings() {
    let network = MemoryNetwork::new();
    let (a, b) = (node(&network, "a", &[]).await, node(&network, "b", &["a"]).await);
    let (owned, _disk) = sole_voter(&a).await;
    let options = || EntityOptions::<Rooted>::new().shards(2).workers(1);
    let crowded = owned.entities_with("crowded", options().entities_max(10)).await.unwrap();
    let rooted = owned.entities_with("rooted", options().move_states()).await.unwrap();
    for key in 0..100 {
        crowded.ask(key, Touch).await.unwrap();
        rooted.ask(key, Touch).await.unwrap();
    }
    assert_eq!(finding(&b, |it| it.rule == "entities_evicted").await.subject, "crowded");

    let other = Ownership::builder(&b).voters(["a"]).start().await.unwrap();
    let _rooted = other.entities_with("rooted", options().move_states()).await.unwrap();
    assert_eq!(finding(&b, |it| it.rule == "move_lost").await.subject, "rooted");
    let rows = ask(&b, "entities").await.entities;
    let rooted = rows.iter().filter(|it| it.name == "rooted");
    assert_eq!(rooted.clone().map(|it| it.shards).collect::<Vec<_>>(), [1, 1]);
    assert_eq!(rooted.map(|it| it.running + it.lost_states).sum::<u64>(), 100);
}

#[tokio::test(start_paused = true)]
async fn the_queue_of_a_late_entity_is_counted_on_the_node_that_still_has_it() {
    let network = MemoryNetwork::new();
    let (a, b) = (node(&network, "a", &[]).await, node(&network, "b", &["a"]).await);
    let (owned, _disk) = sole_voter(&a).await;
    let other = Ownership::builder(&b).voters(["a"]).start().await.unwrap();
    let options = || EntityOptions::<List>::new().shards(1);
    let lists = other.entities_with("lists", options()).await.unwrap();
    for number in 0..5 {
        lists.tell(0, Note::AddAfter(10 * SECOND, number)).await.unwrap();
    }
    let lists = owned.entities_with("lists", options()).await.unwrap();
    let observe = async {
        until(async || lists.holders()[0].as_ref().unwrap().node == a.id()).await;
        sleep(3 * SECOND).await;
        let rows = ask(&a, "entities").await.entities;
        assert_eq!(rows.iter().map(|it| it.waiting).sum::<u64>(), 4, "{rows:?}");
    };
    tokio::join!(b.leave(60 * SECOND), observe);
}

#[tokio::test(start_paused = true)]
async fn states_that_a_leave_has_lost_are_a_finding_of_a_node_that_stays() {
    let network = MemoryNetwork::new();
    let (a, b) = (node(&network, "a", &[]).await, node(&network, "b", &["a"]).await);
    let (owned, _disk) = sole_voter(&a).await;
    let other = Ownership::builder(&b).voters(["a"]).start().await.unwrap();
    let options = || EntityOptions::<Rooted>::new().shards(1).move_states();
    let rooted = other.entities_with("rooted", options()).await.unwrap();
    let _rooted = owned.entities_with("rooted", options()).await.unwrap();
    for key in 0..7 {
        rooted.ask(key, Touch).await.unwrap();
    }
    b.leave(30 * SECOND).await;
    let found = finding(&a, |it| it.rule == "move_lost").await;
    assert!(found.title.contains("have lost 7 states"), "{found:?}");
}

#[tokio::test(start_paused = true)]
async fn entities_that_end_with_a_lease_are_a_finding() {
    let network = MemoryNetwork::new();
    let (a, b) = (node(&network, "a", &[]).await, node(&network, "b", &["a"]).await);
    let _voter = sole_voter(&a).await;
    let other = Ownership::builder(&b).voters(["a"]).freeze_max(SECOND).start().await.unwrap();
    let rooted = other.entities_with("rooted", EntityOptions::<Rooted>::new()).await.unwrap();
    for key in 0..100 {
        rooted.ask(key, Touch).await.unwrap();
    }
    a.system().shutdown(std::time::Duration::ZERO).await;
    let found = finding(&b, |it| it.title.contains("has dropped 100 states of rooted")).await;
    assert_eq!(found.rule, "entities_dropped");
}

#[tokio::test(start_paused = true)]
async fn entities_that_stand_for_stored_actors_count_no_lost_or_dropped_states() {
    let network = MemoryNetwork::new();
    let (a, b) = (node(&network, "a", &[]).await, node(&network, "b", &["a"]).await);
    let (owned, _disk) = sole_voter(&a).await;
    let other = Ownership::builder(&b).voters(["a"]).freeze_max(SECOND).start().await.unwrap();
    let options = || EntityOptions::<Rooted>::new().shards(2).move_states().end_with_lease();
    let seats = other.entities_with("seats", options()).await.unwrap();
    let rooted = other.entities_with("rooted", EntityOptions::<Rooted>::new()).await.unwrap();
    for key in 0..100 {
        seats.ask(key, Touch).await.unwrap();
    }
    let _seats = owned.entities_with("seats", options()).await.unwrap();
    until(async || seats.holders().iter().flatten().any(|it| it.node == a.id())).await;
    rooted.ask(0, Touch).await.unwrap();
    a.system().shutdown(std::time::Duration::ZERO).await;
    finding(&b, |it| it.rule == "entities_dropped" && it.subject == "rooted").await;
    let rows = ask(&b, "entities").await.entities;
    let row = rows.iter().find(|it| it.name == "seats" && it.node == "b").unwrap();
    assert_eq!((row.lost_states, row.dropped), (0, 0));
}
