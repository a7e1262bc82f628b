//! Many topics, many subscribers and bursts.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use tokio::time::sleep;
use umbel_cluster::{ClusterForwarding, ClusterSubscription, TopicError};
use umbel_testkit::log::Warnings;

use super::*;
use crate::echo::{Echo, EchoRef};

#[derive(Clone, Debug, PartialEq, Message, Serialize, Deserialize)]
#[message(remote)]
struct Post(u64);

/// Counts the posts that arrive in order. It pauses now and then, as a thread of a busy machine does.
struct Reader(u64, Arc<AtomicU64>);

#[umbel::actor]
impl Reader {
    pub async fn read(&mut self, number: u64) {
        if number == self.0 {
            self.0 += 1;
            self.1.fetch_add(1, Ordering::Relaxed);
        }
        if number % 2000 == 1999 {
            sleep(Duration::from_millis(50)).await;
        }
    }
}

async fn readers(
    node: &Node,
    count: usize,
) -> (Vec<(ReaderRef, ClusterForwarding)>, Arc<AtomicU64>) {
    let (topic, read, mut all) =
        (node.topic("posts").unwrap(), Arc::<AtomicU64>::default(), Vec::new());
    for _ in 0..count {
        let reader = ReaderRef::start(node.system(), Reader(0, read.clone())).await.unwrap();
        let to = reader.clone();
        let forwarding = topic
            .forward(reader.as_ref().address().unwrap(), move |Post(it)| to.read(it).message());
        all.push((reader, forwarding.unwrap()));
    }
    assert!(all[0].1.wait_until_known(SOON).await);
    (all, read)
}

async fn post(node: &Node, count: u64) {
    let topic = node.topic("posts").unwrap();
    for number in 0..count {
        assert_eq!(topic.publish(Post(number)).await.unwrap().nodes, 1);
    }
}

fn rooms(node: &Node, count: usize) -> Vec<ClusterSubscription<Line>> {
    (0..count)
        .map(|room| node.topic(&format!("room/{room}")).unwrap().subscribe().unwrap())
        .collect()
}

#[tokio::test(start_paused = true)]
async fn local_and_remote_actors_lose_nothing_of_a_burst_beside_a_stuck_subscriber() {
    let (a, b) = two_nodes(&MemoryNetwork::new()).await;
    let stuck = b.topic::<Post>("posts").unwrap().subscribe().unwrap();
    let both = [readers(&a, 1).await, readers(&b, 1).await];
    tokio::time::timeout(Duration::from_secs(1), post(&a, 8000)).await.unwrap();
    sleep(Duration::from_secs(1)).await;
    assert_eq!(both.map(|(_, read)| read.load(Ordering::Relaxed)), [8000; 2]);
    assert_eq!(stuck.lost(), 8000 - 1024);
}

#[tokio::test(start_paused = true)]
async fn an_ask_overtakes_a_wide_fan_out_which_a_leaving_node_completes() {
    let (a, b) = two_nodes(&MemoryNetwork::new()).await;
    let echo = b.system().start(Echo).await.unwrap();
    b.register("echo", &echo).await.unwrap();
    let echo = EchoRef::resolve(&a, "echo").await.unwrap();
    let (_readers, read) = readers(&b, 1000).await;
    post(&a, 100).await;
    assert_eq!(echo.say(7).await, Ok(7));
    assert!(read.load(Ordering::Relaxed) < 50_000, "{read:?}");
    let mut late = b.topic::<Post>("posts").unwrap().subscribe().unwrap();
    b.leave(SOON).await;
    assert_eq!((read.load(Ordering::Relaxed), late.recv().await), (100_000, None));
}

#[tokio::test(start_paused = true)]
async fn a_burst_of_subscriptions_floods_no_lane_and_no_message_overtakes_it() {
    let (a, b) = two_nodes(&MemoryNetwork::new()).await;
    let publisher = a.system().start(Publisher(a.clone())).await.unwrap();
    a.register("publisher", &publisher).await.unwrap();
    let publisher = PublisherRef::resolve(&b, "publisher").await.unwrap();
    let mut rooms = rooms(&b, 20_000);
    assert!(b.unsent()[&a.id()].control_bytes < 256 << 10);
    assert_eq!(publisher.publish("room/19999".to_owned()).await, Ok(1));
    assert_eq!(a.topics_view().topics.len(), 20_000);
    rooms.truncate(1);
    assert!(rooms[0].wait_until_known(SOON).await);
    assert_eq!(a.topics_view().topics.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn the_limits_that_errors_name_can_be_set() {
    let node = builder(&MemoryNetwork::new(), "a", None)
        .topics_max(2)
        .entries_max(1)
        .start()
        .await
        .unwrap();
    let _rooms = [rooms(&node, 2), rooms(&node, 2)];
    let why = node.topic::<Line>("third").unwrap().subscribe().unwrap_err();
    assert!(matches!(why, TopicError::TooMany(_)) && why.to_string().contains("topics_max"));
    let echo = node.system().start(Echo).await.unwrap();
    node.register("first", &echo).await.unwrap();
    assert!(node.register("second", &echo).await.unwrap_err().to_string().contains("entries_max"));
}

#[tokio::test(start_paused = true)]
async fn a_lost_link_logs_one_loss_for_all_its_topics() {
    let (network, warnings) = (MemoryNetwork::new(), Warnings::record());
    let (a, b) = two_nodes(&network).await;
    let rooms = rooms(&b, 50);
    assert!(rooms[49].wait_until_known(SOON).await);
    assert!(network.sever("a") > 0);
    for room in 0..50 {
        a.topic(&format!("room/{room}")).unwrap().try_publish(line("")).unwrap();
    }
    sleep(Duration::from_secs(10)).await;
    assert_eq!(warnings.text().matches("publications were lost").count(), 1);
}
