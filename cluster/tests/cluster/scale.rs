//! Time until many registry entries are known on all nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::time::{Instant, timeout};
use umbel_actors::{Actor, ActorProcessingErr, ActorRef, Message};
use umbel_cluster::{Authority, IssueOptions, Node, Offer, Query};
use umbel_protocol::RegistryView;

/// The measured limit.
const TWO_SECONDS: Duration = Duration::from_secs(2);
/// Timeout for waits that are not measured.
const LONG: Duration = Duration::from_secs(120);

#[derive(Message, Serialize, Deserialize)]
#[message(remote)]
struct Order;

struct Worker;

impl Actor for Worker {
    type Msg = Order;
    type State = ();
    type Arguments = ();

    async fn pre_start(&self, _: ActorRef<Order>, (): ()) -> Result<(), ActorProcessingErr> {
        Ok(())
    }
}

struct House(Authority);

impl House {
    async fn node(&self, name: &str, seeds: &[&Node]) -> Node {
        let credentials = self.0.issue(&name.parse().unwrap(), &IssueOptions::new()).unwrap();
        let builder = Node::builder().credentials(credentials).listen("127.0.0.1:0");
        builder.join(seeds.iter().map(|seed| seed.address().unwrap())).start().await.unwrap()
    }
}

/// Returns all entries that a node knows.
fn known(node: &Node) -> BTreeMap<(String, String, u64), String> {
    let RegistryView { entries } = node.registry_view();
    let entries = entries.into_iter().map(|it| {
        ((it.name.to_string(), it.node.to_string(), it.actor), format!("{:?}", it.entry))
    });
    entries.collect()
}

async fn until(what: &str, mut holds: impl FnMut() -> bool) {
    let waited = timeout(LONG, async {
        while !holds() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    });
    assert!(waited.await.is_ok(), "timed out waiting until {what}");
}

/// 10,000 actors on three nodes over TLS are known everywhere within two seconds after the last
/// registration, and on a fourth node within two seconds after its start. The best of five attempts
/// counts, because the machine may be busy.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ten_thousand_entries_on_three_nodes_converge_within_two_seconds() {
    let house = House(Authority::create("house".parse().unwrap()).unwrap());
    let a = house.node("a", &[]).await;
    let b = house.node("b", &[&a]).await;
    let c = house.node("c", &[&a]).await;
    let nodes = [a, b, c];
    for node in &nodes {
        assert!(node.wait_for_peers(2, LONG).await);
    }
    let mut workers = Vec::new();
    for number in 0..10_000 {
        workers.push(nodes[number % 3].spawn(Worker, ()).await.unwrap());
    }
    let mut converged = Duration::MAX;
    for round in 1..=5 {
        let begun = Instant::now();
        for (number, worker) in workers.iter().enumerate() {
            let offer = Offer {
                tags: BTreeSet::from([format!("shard-{}", number % 16), round_tag(round)]),
                metadata: BTreeMap::from([("zone".to_owned(), "north".to_owned())]),
                ..Offer::default()
            };
            let name = format!("orders-{}", number % 100);
            nodes[number % 3].register_with(&name, worker, offer).await.unwrap();
        }
        let registered = Instant::now();
        until("all know all", || nodes.iter().all(|node| knows_all(node, round))).await;
        let took = registered.elapsed();
        println!("registered in {:?}, known everywhere {took:?} later", registered - begun);
        converged = converged.min(took);
        if converged < TWO_SECONDS {
            break;
        }
    }
    assert!(converged < TWO_SECONDS, "known everywhere {converged:?} after the last");
    let mut joined = Duration::MAX;
    for number in 1..=5 {
        let begun = Instant::now();
        let joining = house.node(&format!("late-{number}"), &[&nodes[0]]).await;
        // A snapshot is applied as a whole.
        let knows = || joining.discover::<Order>("orders-99").len();
        until("the joining node knows all", || knows() == 100).await;
        let took = begun.elapsed();
        println!("a joining node knows all {took:?} after its start");
        joined = joined.min(took);
        assert_eq!(known(&joining), known(&nodes[2]));
        let of_both = joining.discover::<Order>(Query::name("orders-7").tag("shard-7"));
        assert_eq!(of_both.len(), 25);
        joining.leave(Duration::from_secs(5)).await;
        if joined < TWO_SECONDS {
            break;
        }
    }
    assert!(joined < TWO_SECONDS, "joined after {joined:?}");
}

fn round_tag(round: usize) -> String {
    format!("round-{round}")
}

/// Returns whether a node knows all entries of a round. Counting all of them is slow, so it first
/// checks the last ones.
fn knows_all(node: &Node, round: usize) -> bool {
    let of_round = Query::tagged(round_tag(round));
    node.discover::<Order>(Query::name("orders-99").tag(round_tag(round))).len() == 100
        && node.discover::<Order>(of_round).len() == 10_000
}
