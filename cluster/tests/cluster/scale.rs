//! Time until many registry entries are known on all nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::Instant;
use umbel_cluster::protocol::{Identity, RegistryView};
use umbel_cluster::{Authority, IssueOptions, MemoryNetwork, Node, NodeBuilder, Offer, Query};
use umbel_testkit::cluster::patient;
use umbel_testkit::size;

use crate::echo::{Echo, EchoMessage};

const LONG: Duration = Duration::from_secs(120);

/// Returns all entries that a node knows.
fn known(node: &Node) -> BTreeMap<(String, String, u64), String> {
    let RegistryView { entries } = node.registry_view();
    let entries = entries.into_iter().map(|it| {
        ((it.name.to_string(), it.node.to_string(), it.actor), format!("{:?}", it.entry))
    });
    entries.collect()
}

async fn until(what: &str, mut holds: impl FnMut() -> bool) {
    umbel_testkit::until(LONG, what, async || holds()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn many_entries_reach_all_nodes_over_tls() {
    let authority = Authority::create("house".parse().unwrap()).unwrap();
    spread(&|name| {
        let credentials = authority.issue(&name.parse().unwrap(), &IssueOptions::new()).unwrap();
        Node::builder().credentials(credentials).listen("127.0.0.1:0").config(patient())
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn on_a_paused_clock_many_entries_reach_all_nodes_within_two_seconds() {
    let network = MemoryNetwork::new();
    let took = spread(&|name| {
        let identity = Identity::new("house".parse().unwrap(), name.parse().unwrap());
        Node::builder().transport(network.transport(identity)).listen(name)
    })
    .await;
    assert!(took < Duration::from_secs(2), "{took:?}");
}

/// Registers actors on three nodes, and then starts a fourth. Returns the longer wait for all entries.
async fn spread(builder: &dyn Fn(&str) -> NodeBuilder) -> Duration {
    let entries = size(1_200, 10_000);
    let a = builder("a").start().await.unwrap();
    let b = builder("b").join(a.address()).start().await.unwrap();
    let c = builder("c").join(a.address()).start().await.unwrap();
    let nodes = [a, b, c];
    for node in &nodes {
        assert!(node.wait_for_peers(2, LONG).await);
    }
    let mut workers = Vec::new();
    for number in 0..entries {
        workers.push(nodes[number % 3].system().start(Echo).await.unwrap());
    }
    let begun = Instant::now();
    for (number, worker) in workers.iter().enumerate() {
        let offer = Offer {
            tags: BTreeSet::from([format!("shard-{}", number % 16), "all".to_owned()]),
            metadata: BTreeMap::from([("zone".to_owned(), "north".to_owned())]),
            ..Offer::default()
        };
        let name = format!("orders-{}", number % 100);
        nodes[number % 3].register_with(&name, worker, offer).await.unwrap();
    }
    let registered = Instant::now();
    // Counting all entries is slow, so the last ones are checked first.
    let knows_last = |node: &Node| node.discover::<EchoMessage>("orders-99").len() == entries / 100;
    let knows_all = |node| {
        knows_last(node) && node.discover::<EchoMessage>(Query::tagged("all")).len() == entries
    };
    until("all know all", || nodes.iter().all(knows_all)).await;
    let converged = registered.elapsed();
    println!("registered in {:?}, known everywhere {converged:?} later", registered - begun);

    let begun = Instant::now();
    let joining = builder("late").join(nodes[0].address()).start().await.unwrap();
    // A snapshot is applied as a whole.
    until("the joining node knows all", || knows_last(&joining)).await;
    let joined = begun.elapsed();
    println!("a joining node knows all {joined:?} after its start");
    assert_eq!(known(&joining), known(&nodes[2]));
    let of_both = joining.discover::<EchoMessage>(Query::name("orders-7").tag("shard-7"));
    assert_eq!(of_both.len(), entries / 400);
    converged.max(joined)
}
