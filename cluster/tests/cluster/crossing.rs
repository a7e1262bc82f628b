//! Nodes that dial each other at the same moment.

use std::time::Duration;

use umbel_actors::System;
use umbel_cluster::protocol::Identity;
use umbel_cluster::{MemoryNetwork, Node};
use umbel_testkit::log::Warnings;

const SOON: Duration = Duration::from_secs(60);
const NAMES: [&str; 3] = ["a", "b", "c"];

async fn start(network: &MemoryNetwork, name: &str, seed: u64) -> Node {
    let identity = Identity::new("house".parse().unwrap(), name.parse().unwrap());
    let seeds = NAMES.into_iter().filter(|seed| *seed != name);
    // Random seeds must differ, because the links of two nodes would otherwise get the same ids.
    let system = System::builder(name).seed(seed << 8 | u64::from(name.as_bytes()[0])).start();
    let node = Node::builder().transport(network.transport(identity)).system(system).listen(name);
    node.join(seeds).start().await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn nodes_that_dial_each_other_at_the_same_time_keep_every_link_and_do_not_warn() {
    for round in 0..umbel_testkit::size(5, 20) {
        let warnings = Warnings::record();
        let network = MemoryNetwork::new();
        let starting = NAMES.map(|name| start(&network, name, round));
        let nodes = futures_util::future::join_all(starting).await;
        let links = nodes.iter().map(|node| async move {
            let mut linked = node.linked();
            while linked.len() < NAMES.len() - 1 {
                let now = node.links_changed(&linked).await;
                let is_kept = linked.iter().all(|peer| now.contains(peer));
                assert!(is_kept, "round {round}: {} had {linked:?}, has {now:?}", node.id());
                linked = now;
            }
        });
        let linked = tokio::time::timeout(SOON, futures_util::future::join_all(links)).await;
        linked.expect("the nodes link");
        let linked: Vec<_> = nodes.iter().map(Node::linked).collect();
        tokio::time::sleep(Duration::from_secs(3)).await;
        for (node, linked) in nodes.iter().zip(linked) {
            assert_eq!(node.linked(), linked, "round {round}");
            assert!(node.refusals().is_empty(), "round {round}: {:?}", node.refusals());
        }
        // A node may dial before its seed listens.
        let log = warnings.text();
        assert!(log.lines().all(|line| line.contains("could not reach")), "round {round}: {log}");
    }
}
