//! Extensions: packets arrive in order, and only between nodes that know them.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};
use umbel_cluster::protocol::{Identity, NodeId};
use umbel_cluster::{ExtendError, Extension, ExtensionHandle, MemoryNetwork, Node, PacketError};

const LONG: Duration = Duration::from_secs(60);

#[derive(Debug, PartialEq)]
enum Event {
    Up(NodeId),
    Down(NodeId),
    Heard(NodeId, Vec<u8>),
}

/// An extension that passes on its events, and panics on an empty packet.
struct Recorder {
    name: &'static str,
    events: tokio::sync::mpsc::UnboundedSender<Event>,
}

impl Extension for Recorder {
    fn name(&self) -> &str {
        self.name
    }

    fn peer_up(&self, peer: &NodeId) {
        let _ = self.events.send(Event::Up(peer.clone()));
    }

    fn peer_down(&self, peer: &NodeId) {
        let _ = self.events.send(Event::Down(peer.clone()));
    }

    fn heard(&self, from: &NodeId, packet: Vec<u8>) {
        assert!(!packet.is_empty(), "the extension panics");
        let _ = self.events.send(Event::Heard(from.clone(), packet));
    }
}

async fn start(network: &MemoryNetwork, name: &str, seed: &str) -> Node {
    let identity = Identity::new("shop".parse().unwrap(), name.parse().unwrap());
    let builder = crate::builder().transport(network.transport(identity)).listen(name);
    builder.join([seed]).start().await.unwrap()
}

async fn extend(node: &Node, name: &'static str) -> (ExtensionHandle, UnboundedReceiver<Event>) {
    let (events, received) = unbounded_channel();
    (node.extend(Arc::new(Recorder { name, events })).await.unwrap(), received)
}

/// Returns two nodes that will be linked.
async fn pair() -> (MemoryNetwork, Node, Node) {
    let network = MemoryNetwork::new();
    let a = start(&network, "a", "b").await;
    let b = start(&network, "b", "a").await;
    (network, a, b)
}

#[tokio::test(start_paused = true)]
async fn packets_arrive_in_order_between_linked_nodes() {
    let (_network, a, b) = pair().await;
    let (to_b, mut at_a) = extend(&a, "votes").await;
    let (to_a, mut at_b) = extend(&b, "votes").await;
    assert_eq!(at_a.recv().await, Some(Event::Up(b.id())));
    assert_eq!(at_b.recv().await, Some(Event::Up(a.id())));
    let most = ExtensionHandle::PACKET_BYTES_MAX;
    for number in 1..=20 {
        to_b.send(&b.id(), vec![number; most]).unwrap();
    }
    for number in 1..=20 {
        assert_eq!(at_b.recv().await, Some(Event::Heard(a.id(), vec![number; most])));
    }
    to_a.send(&a.id(), b"yes".to_vec()).unwrap();
    assert_eq!(at_a.recv().await, Some(Event::Heard(b.id(), b"yes".to_vec())));
    let refused = to_b.send(&b.id(), vec![0; most + 1]);
    assert_eq!(refused, Err(PacketError::TooLarge(most + 1)));
}

#[tokio::test(start_paused = true)]
async fn an_extension_that_is_added_late_learns_of_earlier_peers_and_of_each_new_link() {
    let (network, a, b) = pair().await;
    assert!(a.wait_for_peers(1, LONG).await);
    let (to_b, mut at_a) = extend(&a, "votes").await;
    assert_eq!(at_a.recv().await, Some(Event::Up(b.id())));
    network.sever("a");
    network.sever("b");
    assert_eq!(at_a.recv().await, Some(Event::Down(b.id())));
    assert_eq!(at_a.recv().await, Some(Event::Up(b.id())));
    b.system().shutdown(Duration::ZERO).await;
    assert_eq!(at_a.recv().await, Some(Event::Down(b.id())));
    assert_eq!(to_b.send(&b.id(), vec![1]), Err(PacketError::NotLinked));
}

#[tokio::test(start_paused = true)]
async fn unknown_and_failed_extensions_do_not_affect_the_link() {
    let (_network, a, b) = pair().await;
    let (unknown, _) = extend(&a, "unknown").await;
    let (to_b, mut at_a) = extend(&a, "votes").await;
    let (_kept, mut at_b) = extend(&b, "votes").await;
    assert_eq!(at_a.recv().await, Some(Event::Up(b.id())));
    assert_eq!(at_b.recv().await, Some(Event::Up(a.id())));
    unknown.send(&b.id(), vec![1]).unwrap();
    to_b.send(&b.id(), vec![]).unwrap();
    to_b.send(&b.id(), vec![2]).unwrap();
    assert_eq!(at_b.recv().await, Some(Event::Heard(a.id(), vec![2])));
    assert!(at_a.try_recv().is_err(), "the link is still up");
}

#[tokio::test(start_paused = true)]
async fn a_name_is_free_again_when_the_last_handle_is_dropped() {
    let (_network, a, _b) = pair().await;
    let (first, mut events) = extend(&a, "votes").await;
    let second = Recorder { name: "votes", events: unbounded_channel().0 };
    let refused = a.extend(Arc::new(second)).await.unwrap_err();
    assert_eq!(refused, ExtendError::NameTaken("votes".to_owned()));
    drop(first);
    while events.recv().await.is_some() {}
    extend(&a, "votes").await;
    a.system().shutdown(Duration::ZERO).await;
    let late = Recorder { name: "late", events: unbounded_channel().0 };
    assert_eq!(a.extend(Arc::new(late)).await.unwrap_err(), ExtendError::Stopping);
}
