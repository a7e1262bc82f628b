use serde::{Deserialize, Serialize};

use super::*;
use crate::protocol::Identity;
use crate::transport::MemoryNetwork;

#[derive(Clone, Debug, PartialEq, Message, Serialize, Deserialize)]
#[message(remote)]
struct News(u64);

#[derive(Clone, Message, Serialize, Deserialize)]
#[message(remote)]
struct Weather(u64);

async fn start(network: &MemoryNetwork, name: &str, seeds: &[&str]) -> Node {
    let identity = Identity::new("house".parse().unwrap(), name.parse().unwrap());
    let builder = Node::builder().transport(network.transport(identity)).listen(name);
    builder.join(seeds.iter().copied()).start().await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_topic_is_forgotten_after_its_last_handle_and_subscription_are_dropped() {
    let node = start(&MemoryNetwork::new(), "a", &[]).await;
    let other = || node.topic::<Weather>("news").map(drop);
    let topic = node.topic::<News>("news").unwrap();
    let second = topic.clone();
    let subscription = topic.subscribe().unwrap();
    drop((topic, second));
    assert!(matches!(other(), Err(TopicError::OtherMessages { .. })), "a subscription is left");
    let again = node.topic::<News>("news").unwrap();
    drop(subscription);
    assert!(matches!(other(), Err(TopicError::OtherMessages { .. })), "a handle is left");
    drop(again);
    assert!(other().is_ok());
    for number in 0..10_000 {
        let topic = node.topic::<News>(&format!("news of {number}")).unwrap();
        drop(topic.subscribe().unwrap());
        topic.publish(News(number)).await.unwrap();
    }
    assert_eq!(node.context().sinks.lock().len(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_subscription_receives_messages_after_its_topic_handle_was_dropped() {
    let network = MemoryNetwork::new();
    let a = start(&network, "a", &[]).await;
    let b = start(&network, "b", &["a"]).await;
    let mut subscription = a.topic::<News>("news").unwrap().subscribe().unwrap();
    let topic = b.topic::<News>("news").unwrap();
    while topic.publish(News(1)).await.unwrap().nodes == 0 {
        tokio::time::sleep(std::time::Duration::from_millis(1)).await;
    }
    assert_eq!(subscription.recv().await, Some(News(1)));
}

#[tokio::test(start_paused = true)]
async fn a_system_topic_of_the_same_name_is_reported_once() {
    let node = start(&MemoryNetwork::new(), "a", &[]).await;
    let topic = node.topic::<News>("news").unwrap();
    let has_warned = || topic.sink.has_warned.load(std::sync::atomic::Ordering::Relaxed);
    topic.publish(News(1)).await.unwrap();
    assert!(!has_warned(), "there is no other topic");
    let mut subscription = node.system().topic::<News>("news").unwrap().subscribe();
    topic.publish(News(2)).await.unwrap();
    assert!(has_warned(), "the message reached nobody");
    assert!(subscription.try_recv().is_none(), "the topics are separate");
    let later = node.topic::<News>("weather").unwrap();
    assert!(!later.sink.has_warned.load(std::sync::atomic::Ordering::Relaxed));
}
