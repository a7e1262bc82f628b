//! A subscriber learns of each gap, without a next message.

use futures_util::FutureExt;
use tokio::time::{sleep, timeout};
use umbel_actors::Overflow;
use umbel_cluster::{Gap, GapWatch};

use super::*;

/// Returns the gaps that are reported within a minute.
async fn reported(gaps: &mut GapWatch) -> Vec<Gap> {
    let mut all = Vec::new();
    while let Ok(Some(gap)) = timeout(SOON, gaps.recv()).await {
        all.push(gap);
    }
    all
}

/// Publishes through a handle that is dropped at once.
fn say(node: &Node) {
    node.topic("room").unwrap().try_publish(line("hello")).unwrap();
}

#[tokio::test(start_paused = true)]
async fn first_and_last_lines_and_those_of_an_outage_are_each_missed_once() {
    let network = MemoryNetwork::new();
    let (a, b) = two_nodes(&network).await;
    let mut lines = b.topic::<Line>("room").unwrap().subscribe().unwrap();
    let mut gaps = lines.gaps();
    assert!(lines.wait_until_known(SOON).await);
    for round in 1..=3 {
        say(&a);
        network.sever("a");
        network.sever("b");
        a.links_changed(&a.linked()).await;
        say(&a);
        let mut all = reported(&mut gaps).await;
        all.sort_by_key(|gap| *gap == Gap::Interrupted);
        assert_eq!(all, [Gap::Missed(2), Gap::Interrupted, Gap::Interrupted]);
        say(&a);
        assert_eq!((lines.recv().await, lines.missed()), (Some(line("hello")), 2 * round));
    }
    drop(lines);
    assert_eq!(gaps.recv().now_or_never(), Some(None));
}

#[tokio::test(start_paused = true)]
async fn a_subscription_that_begins_in_an_outage_misses_nothing_of_an_earlier_one() {
    let network = MemoryNetwork::new();
    let (a, b) = two_nodes(&network).await;
    let earlier = b.topic::<Line>("room").unwrap().subscribe().unwrap();
    assert!(earlier.wait_until_known(SOON).await);
    say(&a);
    network.sever("a");
    drop(earlier);
    let lines = b.topic::<Line>("room").unwrap().subscribe().unwrap();
    assert_eq!(reported(&mut lines.gaps()).await, [Gap::Interrupted; 2]);
}

#[tokio::test(start_paused = true)]
async fn the_end_of_a_publishers_node_is_an_interruption() {
    let (a, b) = two_nodes(&MemoryNetwork::new()).await;
    let lines = b.topic::<Line>("room").unwrap().subscribe().unwrap();
    a.system().shutdown(SOON).await;
    assert_eq!(reported(&mut lines.gaps()).await, [Gap::Interrupted]);
}

#[tokio::test(start_paused = true)]
async fn lines_without_room_on_the_link_or_in_the_queue_are_reported() {
    let (a, b) = two_nodes(&MemoryNetwork::new()).await;
    let lines = b.topic::<Line>("room").unwrap().subscribe_with(1, Overflow::DropNewest).unwrap();
    assert!(lines.wait_until_known(SOON).await);
    let topic = a.topic("room").unwrap();
    let sent: u64 = (0..4000).map(|_| topic.try_publish(line("")).unwrap().nodes as u64).sum();
    sleep(SOON).await;
    assert_eq!(reported(&mut lines.gaps()).await, [Gap::Missed(4000 - sent), Gap::Lost(sent - 1)]);
}

#[tokio::test(start_paused = true)]
async fn a_line_of_another_definition_is_missed() {
    let (a, b) = two_nodes(&MemoryNetwork::new()).await;
    let lines = b.topic::<later::Line>("room").unwrap().subscribe().unwrap();
    assert!(lines.wait_until_known(SOON).await);
    say(&a);
    assert_eq!(reported(&mut lines.gaps()).await, [Gap::Missed(1)]);
}

#[tokio::test(start_paused = true)]
async fn a_gap_follows_the_lines_that_still_wait_for_their_delivery() {
    let (a, b) = two_nodes(&MemoryNetwork::new()).await;
    let topic = b.topic::<Line>("room").unwrap();
    let mut lines = topic.subscribe_with(4000, Overflow::DropNewest).unwrap();
    // Each of these delays the topic once.
    let _stuck = [1000, 2000, 3000].map(|it| topic.subscribe_with(it, Overflow::DropNewest));
    assert!(lines.wait_until_known(SOON).await);
    (0..4000).for_each(|_| say(&a));
    let gap = timeout(SOON, lines.gaps().recv()).await.unwrap();
    assert_eq!(
        gap,
        Some(Gap::Missed(4000 - std::iter::from_fn(|| lines.try_recv()).count() as u64))
    );
}

#[tokio::test(start_paused = true)]
async fn a_stuck_subscriber_costs_no_lines_of_a_publisher_that_cannot_wait() {
    let (a, b) = two_nodes(&MemoryNetwork::new()).await;
    let stuck = b.topic::<Line>("room").unwrap().subscribe().unwrap();
    assert!(stuck.wait_until_known(SOON).await);
    for _ in 0..60 {
        (0..100).for_each(|_| say(&a));
        sleep(Duration::from_millis(1)).await;
    }
    assert_eq!((stuck.missed(), stuck.lost()), (0, 6000 - 1024));
}
