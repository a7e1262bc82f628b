//! Publish and subscribe on one node.

use std::time::Duration;

use futures_util::{FutureExt, StreamExt};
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

#[tokio::test]
async fn beyond_the_first_topics_one_is_freed_with_its_last_handle_or_subscription() {
    let system = System::new("test");
    for room in 0..1024 {
        system.topic::<u32>(&room.to_string()).unwrap();
    }
    let mut subscription = system.topic::<u32>("news").unwrap().subscribe();
    system.topic::<u32>("news").unwrap().publish(1);
    assert_eq!(subscription.try_recv(), Some(1));
    drop(subscription);
    let mut texts = system.topic::<String>("news").expect("it was freed").subscribe();
    assert!(system.topic::<String>("1023").is_err(), "it is kept");
    drop(system);
    assert_eq!(texts.recv().await, None);
}

#[tokio::test(start_paused = true)]
async fn a_subscriber_with_short_pauses_loses_nothing_of_a_burst_beside_stuck_and_slow_ones() {
    let topic = Topic::new("news");
    let (mut quick, stuck) = (topic.subscribe(), topic.subscribe());
    let mut slow = topic.subscribe_with(1, Overflow::DropOldest);
    tokio::spawn(async move {
        while slow.recv().await.is_some() {
            sleep(Duration::from_millis(5)).await;
        }
    });
    let reading = tokio::spawn(async move {
        for number in 0..10_000 {
            assert_eq!(quick.recv().await, Some(number));
            if number % 2000 == 0 {
                sleep(Duration::from_millis(50)).await;
            }
        }
    });
    let begun = Instant::now();
    for number in 0..10_000 {
        topic.publish_wait(number).await;
    }
    assert!(begun.elapsed() < Duration::from_millis(400), "{:?}", begun.elapsed());
    reading.await.unwrap();
    assert_eq!(stuck.lost(), 10_000 - 1024);
}

#[tokio::test(start_paused = true)]
async fn a_subscriber_loses_nothing_of_more_concurrent_publishers_than_its_queue_holds() {
    let topic = Topic::new("news");
    let mut subscription = topic.subscribe();
    for number in 0..3000 {
        let topic = topic.clone();
        tokio::spawn(async move { topic.publish_wait(number).await });
    }
    sleep(Duration::from_millis(20)).await;
    drop(topic);
    assert_eq!(subscription.by_ref().count().await, 3000);
}

#[tokio::test]
async fn a_wide_delivery_yields_and_if_cancelled_reaches_each_earlier_subscriber_once() {
    let topic = Topic::new("news");
    let mut all: Vec<_> = (0..2000).map(|_| topic.subscribe()).collect();
    let mut publishing = Box::pin(topic.publish_wait(1));
    assert_eq!((publishing.as_mut().now_or_never(), all[1999].try_recv()), (None, None));
    let staying: Vec<_> = all.into_iter().step_by(5).collect();
    let mut late = topic.subscribe();
    drop(publishing);
    for mut subscription in staying {
        assert_eq!((subscription.try_recv(), subscription.try_recv()), (Some(1), None));
    }
    assert_eq!((late.try_recv(), topic.subscribers()), (None, 1));
}
