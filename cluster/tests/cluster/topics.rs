//! Topics whose subscribers arrive late, expect another message definition, or lose their link.

mod gaps;
mod load;

use std::time::Duration;

use serde::{Deserialize, Serialize};
use umbel_actors::Message;
use umbel_cluster::protocol::Identity;
use umbel_cluster::{MemoryNetwork, Node, NodeBuilder};

const SOON: Duration = Duration::from_secs(60);

#[derive(Clone, Debug, PartialEq, Message, Serialize, Deserialize)]
#[message(remote)]
struct Line {
    text: String,
}

/// The same message in a later version of the program.
mod later {
    use super::*;

    #[derive(Clone, Debug, PartialEq, Message, Serialize, Deserialize)]
    #[message(remote)]
    pub(super) struct Line {
        pub(super) text: String,
        pub(super) at: u64,
    }
}

fn line(text: &str) -> Line {
    Line { text: text.to_owned() }
}

fn builder(network: &MemoryNetwork, name: &str, seed: Option<&str>) -> NodeBuilder {
    let identity = Identity::new("house".parse().unwrap(), name.parse().unwrap());
    crate::builder().transport(network.transport(identity)).listen(name).join(seed)
}

async fn start(network: &MemoryNetwork, name: &str, seed: Option<&str>) -> Node {
    builder(network, name, seed).start().await.unwrap()
}

/// Returns two linked nodes. `b` has dialled `a`.
async fn two_nodes(network: &MemoryNetwork) -> (Node, Node) {
    let (a, b) = (start(network, "a", None).await, start(network, "b", Some("a")).await);
    assert!(a.wait_for_peers(1, SOON).await && b.wait_for_peers(1, SOON).await);
    (a, b)
}

#[tokio::test(start_paused = true)]
async fn a_publisher_sees_how_many_nodes_expect_another_message_definition() {
    let (a, b) = two_nodes(&MemoryNetwork::new()).await;
    let new = b.topic::<later::Line>("room").unwrap();
    let mut lines = new.subscribe().unwrap();
    assert!(lines.wait_until_known(SOON).await);

    let old = a.topic::<Line>("room").unwrap();
    let published = old.publish(line("hello")).await.unwrap();
    assert_eq!((published.nodes, published.nodes_with_other_messages), (0, 1));
    assert!(!old.wait_for_subscribers(1, Duration::from_secs(1)).await);

    // The program on `a` is updated and publishes the new messages.
    drop(old);
    let replaced = a.topic::<later::Line>("room").unwrap();
    let message = later::Line { text: "hello".to_owned(), at: 1 };
    let published = replaced.publish(message.clone()).await.unwrap();
    assert_eq!((published.nodes, published.nodes_with_other_messages), (1, 0));
    assert_eq!(lines.recv().await, Some(message));
}

struct Publisher(Node);

#[umbel::actor(remote)]
impl Publisher {
    pub async fn publish(&self, topic: String) -> usize {
        self.0.topic::<Line>(&topic).unwrap().publish(line(&topic)).await.unwrap().nodes
    }
}

#[tokio::test]
async fn a_subscriber_that_waits_until_known_receives_every_later_message() {
    let (a, b) = two_nodes(&MemoryNetwork::new()).await;
    let publisher = a.system().start(Publisher(a.clone())).await.unwrap();
    a.register("publisher", &publisher).await.unwrap();
    let publisher = PublisherRef::resolve(&b, "publisher").await.unwrap();
    for round in 0..200 {
        let name = format!("news of {round}");
        let mut news = b.topic::<Line>(&name).unwrap().subscribe().unwrap();
        assert!(news.wait_until_known(SOON).await);
        assert_eq!(publisher.publish(name.clone()).await, Ok(1), "{name}");
        assert_eq!(news.recv().await, Some(line(&name)));
    }
}

#[tokio::test(start_paused = true)]
async fn a_publisher_can_wait_for_subscribers_on_other_nodes() {
    let (a, b) = two_nodes(&MemoryNetwork::new()).await;
    let topic = a.topic::<Line>("room").unwrap();
    assert!(topic.wait_for_subscribers(0, SOON).await);
    assert!(!topic.wait_for_subscribers(1, Duration::from_secs(1)).await);
    let subscribing = async {
        tokio::time::sleep(Duration::from_secs(1)).await;
        b.topic::<Line>("room").unwrap().subscribe().unwrap()
    };
    let (waited, mut lines) = tokio::join!(topic.wait_for_subscribers(1, SOON), subscribing);
    assert!(waited);
    assert_eq!(topic.publish(line("hello")).await.unwrap().nodes, 1);
    assert_eq!(lines.recv().await, Some(line("hello")));
}

#[tokio::test(start_paused = true)]
async fn a_subscriber_sees_how_many_messages_were_lost_with_a_link() {
    let network = MemoryNetwork::new();
    let (a, b) = two_nodes(&network).await;
    let mut lines = b.topic::<Line>("room").unwrap().subscribe().unwrap();
    let topic = a.topic::<Line>("room").unwrap();
    assert!(topic.wait_for_subscribers(1, SOON).await);
    topic.publish(line("first")).await.unwrap();
    assert_eq!(lines.recv().await, Some(line("first")));

    // No other task runs before the link is cut, so none of these messages arrives.
    for _ in 0..3 {
        let published = topic.publish(line("lost")).await.unwrap();
        assert_eq!((published.nodes, published.nodes_lost), (1, 0), "it counts as sent");
    }
    assert!(network.sever("a") > 0);
    let linked = a.linked();
    a.links_changed(&linked).await;
    assert_eq!(lines.missed(), 0, "the gap is unknown until the link returns");

    assert!(topic.wait_for_subscribers(1, SOON).await);
    topic.publish(line("last")).await.unwrap();
    assert_eq!(lines.recv().await, Some(line("last")));
    assert_eq!(lines.missed(), 3);
    assert_eq!(b.topic::<Line>("room").unwrap().subscribe().unwrap().missed(), 0);
}
