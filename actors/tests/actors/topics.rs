//! Publish and subscribe on one node.

use std::time::Duration;

use tokio::time::{Instant, sleep};
use umbel_actors::{Overflow, System, Topic};

#[tokio::test]
async fn all_current_subscribers_get_each_message_in_order() {
    let system = System::new("test");
    let topic = system.topic::<u32>("news").unwrap();
    let mut first = topic.subscribe();
    let mut second = system.topic::<u32>("news").unwrap().subscribe();
    for number in 0..100 {
        assert_eq!(topic.publish(number), 2);
    }
    let mut late = topic.subscribe();
    for number in 0..100 {
        assert_eq!(first.recv().await, Some(number));
        assert_eq!(second.recv().await, Some(number));
    }
    assert_eq!(late.try_recv(), None);
}

#[tokio::test]
async fn a_full_queue_drops_the_oldest_and_counts_it() {
    let topic = Topic::new("news");
    let mut slow = topic.subscribe_with(3, Overflow::DropOldest);
    for number in 0..5 {
        topic.publish(number);
    }
    assert_eq!(slow.lost(), 2);
    assert_eq!((slow.try_recv(), slow.try_recv(), slow.try_recv()), (Some(2), Some(3), Some(4)));
}

#[tokio::test]
async fn with_drop_newest_a_full_queue_drops_the_new_message() {
    let topic = Topic::new("news");
    let mut slow = topic.subscribe_with(2, Overflow::DropNewest);
    for number in 0..5 {
        topic.publish(number);
    }
    assert_eq!((slow.lost(), slow.try_recv(), slow.try_recv()), (3, Some(0), Some(1)));
}

#[tokio::test]
async fn a_disconnected_subscriber_gets_its_queued_messages_and_then_the_end() {
    let topic = Topic::new("news");
    let mut slow = topic.subscribe_with(1, Overflow::Disconnect);
    assert_eq!((topic.publish(1), topic.publish(2), topic.publish(3)), (1, 0, 0));
    assert_eq!(topic.subscribers(), 0);
    assert_eq!((slow.recv().await, slow.recv().await), (Some(1), None));
}

#[tokio::test]
async fn after_unsubscribing_no_message_arrives() {
    let topic = Topic::new("news");
    let subscription = topic.subscribe();
    assert_eq!(topic.publish(1), 1);
    drop(subscription);
    assert_eq!((topic.publish(2), topic.subscribers()), (0, 0));
}

#[tokio::test]
async fn a_topic_carries_one_type_of_message() {
    let system = System::new("test");
    let _numbers = system.topic::<u32>("news").unwrap();
    let texts = system.topic::<String>("news");
    assert_eq!(texts.unwrap_err().topic, "news");
}

#[test]
fn try_publish_reports_the_subscribers_that_had_no_room() {
    let topic = Topic::new("news");
    let policies =
        [Overflow::DropOldest, Overflow::DropNewest, Overflow::Disconnect, Overflow::Wait];
    let mut subscriptions = policies.map(|overflow| topic.subscribe_with(1, overflow));
    let outcomes = [1, 2].map(|number| topic.try_publish(number));
    assert_eq!(outcomes.map(|one| (one.subscribers, one.subscribers_lost)), [(4, 0), (1, 3)]);
    assert_eq!(subscriptions.each_mut().map(|one| one.try_recv().unwrap()), [2, 1, 1, 1]);
}

#[tokio::test(start_paused = true)]
async fn publish_within_waits_for_room_until_its_deadline() {
    let (topic, second) = (Topic::new("news"), Duration::from_secs(1));
    let [mut slow, stalled] = [(); 2].map(|()| topic.subscribe_with(1, Overflow::Wait));
    topic.publish(1);
    let begun = Instant::now();
    let reading = async {
        sleep(second).await;
        [slow.recv().await, slow.recv().await]
    };
    let (delivered, read) = tokio::join!(topic.publish_within(2 * second, 2), reading);
    assert_eq!((delivered.subscribers, delivered.subscribers_lost), (1, 1));
    assert_eq!((read, begun.elapsed()), ([Some(1), Some(2)], 2 * second));
    assert_eq!((slow.lost(), stalled.lost()), (0, 1));
}
