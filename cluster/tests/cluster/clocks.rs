//! Nodes whose clocks are wrong.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use umbel_actors::{Clock, Message, System, WallClock};
use umbel_cluster::protocol::Identity;
use umbel_cluster::{MemoryNetwork, Node};

const SOON: Duration = Duration::from_secs(60);
const HOUR: Duration = Duration::from_secs(3600);

/// A clock that is ahead of the real time.
#[derive(Debug)]
struct Ahead(Duration);

impl Clock for Ahead {
    fn now(&self) -> Duration {
        WallClock.now() + self.0
    }
}

async fn start(network: &MemoryNetwork, name: &str, seed: Option<&str>, ahead: Duration) -> Node {
    let identity = Identity::new("house".parse().unwrap(), name.parse().unwrap());
    let system = System::builder(name).clock(Ahead(ahead)).start();
    let node = Node::builder().transport(network.transport(identity)).system(system).listen(name);
    node.join(seed).start().await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_node_that_ran_with_a_fast_clock_links_again_after_the_clock_is_corrected() {
    for joins in [true, false] {
        let network = MemoryNetwork::new();
        // Test with either node dialling, independent of which name is smaller.
        let other = start(&network, "m", (!joins).then_some("z"), Duration::ZERO).await;
        let seed = joins.then_some("m");
        let early = start(&network, "z", seed, 2 * HOUR).await;
        assert!(other.wait_for_peers(1, SOON).await);
        let ahead = early.id();
        early.leave(Duration::from_secs(5)).await;

        let right = start(&network, "z", seed, Duration::ZERO).await;
        assert!(right.id().incarnation < ahead.incarnation);
        let linked = async {
            while other.linked().first().is_none_or(|peer| peer.incarnation <= ahead.incarnation) {
                other.links_changed(&other.linked()).await;
            }
        };
        let linked = tokio::time::timeout(SOON, linked).await;
        assert!(linked.is_ok(), "joins: {joins}; {:?}", right.peers().await);
        assert_eq!(other.linked(), [right.id()]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_whose_clock_is_days_ahead_is_refused_with_the_reason() {
    let network = MemoryNetwork::new();
    let other = start(&network, "m", None, Duration::ZERO).await;
    let early = start(&network, "z", Some("m"), 48 * HOUR + HOUR / 2).await;
    assert!(!early.wait_for_peers(1, Duration::from_secs(10)).await);
    let why = early.peers().await.unwrap().seeds[0].last_error.clone().unwrap().to_string();
    assert!(why.contains("the clock of z was 48 hours ahead of the clock of m"), "{why}");
    assert!(other.refusals().contains_key("clock"), "{:?}", other.refusals());
    early.leave(Duration::from_secs(5)).await;

    let right = start(&network, "z", Some("m"), Duration::ZERO).await;
    assert!(right.wait_for_peers(1, SOON).await);
}

#[tokio::test(start_paused = true)]
async fn a_node_whose_clock_is_days_behind_reports_the_clock_difference() {
    let network = MemoryNetwork::new();
    let _other = start(&network, "m", None, 49 * HOUR).await;
    let late = start(&network, "z", Some("m"), Duration::ZERO).await;
    let told = async {
        loop {
            let view = late.peers().await.unwrap();
            let errors = view.peers.into_iter().filter_map(|peer| peer.last_error);
            if errors.map(|why| why.to_string()).any(|why| why.contains("the clock of m was")) {
                break;
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    assert!(tokio::time::timeout(SOON, told).await.is_ok());
    assert!(late.linked().is_empty());
}

/// A clock that is set back by three days when the flag becomes true.
#[derive(Clone, Debug, Default)]
struct SetBack(Arc<AtomicBool>);

impl Clock for SetBack {
    fn now(&self) -> Duration {
        let days = if self.0.load(Ordering::Relaxed) { 3 } else { 0 };
        WallClock.now() - days * 24 * HOUR
    }
}

#[derive(Clone, Message, Serialize, Deserialize)]
#[message(remote)]
struct Large(String);

#[tokio::test(start_paused = true)]
async fn an_existing_link_accepts_more_connections_after_a_clock_was_set_back() {
    let (network, clock) = (MemoryNetwork::new(), SetBack::default());
    let identity = Identity::new("house".parse().unwrap(), "m".parse().unwrap());
    let system = System::builder("m").clock(clock.clone()).start();
    let node = Node::builder().transport(network.transport(identity)).system(system).listen("m");
    let node = node.start().await.unwrap();
    let other = start(&network, "z", Some("m"), Duration::ZERO).await;
    let mut subscription = node.topic::<Large>("large").unwrap().subscribe().unwrap();
    let topic = other.topic::<Large>("large").unwrap();
    assert!(topic.wait_for_subscribers(1, SOON).await);

    clock.0.store(true, Ordering::Relaxed);
    // A large message needs a connection of its own, which is opened now.
    let text = "x".repeat(3 << 20);
    let exchanged = async { tokio::join!(topic.publish(Large(text.clone())), subscription.recv()) };
    let (published, received) = tokio::time::timeout(SOON, exchanged).await.unwrap();
    assert_eq!(published.unwrap().nodes, 1);
    assert!(received.is_some_and(|Large(received)| received == text));
}
