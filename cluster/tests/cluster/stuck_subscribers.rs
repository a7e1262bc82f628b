//! A subscriber or node that takes nothing does not stop the others. A slow one loses nothing.

use std::time::Duration;

use futures_util::future::{BoxFuture, join_all};
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::{Instant, sleep, timeout};
use umbel_actors::{Message, Overflow};
use umbel_cluster::protocol::{Identity, Lane};
use umbel_cluster::{
    ClusterSubscription, ClusterTopic, Connection, Listener, MemoryNetwork, MemoryTransport, Node,
    NodeConfig, Transport, TransportError,
};
use umbel_testkit::log::Warnings;

use crate::valve::Valve;

const SECOND: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_secs(60);

/// A size of which a link's credit holds about 125 publications.
const SMALL: usize = 32 << 10;

/// A size that takes the bulk lane.
const LARGE: usize = 2 << 20;

/// The number of publications in a test: more than a link's credit holds.
const COUNT: u64 = 300;

/// The number of the publication that ends a test.
const LAST: u64 = 1 << 32;

#[derive(Clone, Message, Serialize, Deserialize)]
#[message(remote)]
struct Tick(u64, String);

fn tick(number: u64, bytes: usize) -> Tick {
    Tick(number, "x".repeat(bytes))
}

/// Returns settings with which no link ends during a test.
fn lasting_links() -> NodeConfig {
    let mut config = NodeConfig::default();
    config.peers.silence_max = 10 * MINUTE;
    config
}

fn transport(network: &MemoryNetwork, name: &str) -> MemoryTransport {
    network.transport(Identity::new("house".parse().unwrap(), name.parse().unwrap()))
}

/// A publisher, and two other nodes with subscribers. The link of the first one can fail.
struct Feed {
    nodes: [Node; 3],
    topic: ClusterTopic<Tick>,
    stuck: ClusterSubscription<Tick>,
    healthy: ClusterSubscription<Tick>,
}

impl Feed {
    async fn new(overflow: Overflow, config: NodeConfig) -> (Self, Valve) {
        let network = MemoryNetwork::new();
        let valve = Valve::new(transport(&network, "b"));
        (Self::over(&network, valve.clone(), overflow, config).await, valve)
    }

    async fn over(
        network: &MemoryNetwork,
        b: impl Transport,
        overflow: Overflow,
        config: NodeConfig,
    ) -> Self {
        let node = || Node::builder().config(config.clone());
        let a = node().transport(transport(network, "a")).listen("a").start().await.unwrap();
        let b = node().transport(b).join(["a"]).start().await.unwrap();
        let c = node().transport(transport(network, "c")).join(["a"]).start().await.unwrap();
        let stuck = b.topic("ticks").unwrap().subscribe_with(1024, overflow).unwrap();
        let healthy = c.topic("ticks").unwrap().subscribe().unwrap();
        let topic = a.topic("ticks").unwrap();
        assert!(topic.wait_for_subscribers(2, MINUTE).await);
        Self { nodes: [a, b, c], topic, stuck, healthy }
    }

    /// Publishes until the first node has no room, and returns the number of the next publication.
    async fn fill(&self) -> u64 {
        for number in 0.. {
            let Ok(_) = timeout(SECOND / 100, self.topic.publish(tick(number, SMALL))).await else {
                return number + 1;
            };
        }
        unreachable!()
    }

    /// Publishes one more message, and returns the numbers of earlier ones that the first node has
    /// received and missed.
    async fn received_and_missed(&mut self) -> (u64, u64) {
        let publishing = async {
            assert!(self.topic.wait_for_subscribers(2, MINUTE).await);
            // The node's credit returns meanwhile.
            sleep(SECOND).await;
            assert_eq!(self.topic.publish(tick(LAST, 0)).await.unwrap().nodes, 2);
        };
        timeout(MINUTE, publishing).await.unwrap();
        let mut numbers = Vec::new();
        while let Tick(number @ ..LAST, _) = self.stuck.recv().await.unwrap() {
            numbers.push(number);
        }
        assert!(numbers.is_sorted_by(|earlier, later| earlier < later), "{numbers:?}");
        (numbers.len() as u64, self.stuck.missed())
    }
}

/// Publishes `count` messages, and returns the sum of `nodes_lost`.
async fn publish(topic: &ClusterTopic<Tick>, count: u64, bytes: usize) -> u64 {
    let publishing = async {
        let mut lost = 0;
        for number in 0..count {
            lost += topic.publish(tick(number, bytes)).await.unwrap().nodes_lost as u64;
        }
        lost
    };
    timeout(8 * MINUTE, publishing).await.expect("the publisher waits for ever")
}

async fn receives_all(subscription: &mut ClusterSubscription<Tick>, count: u64) {
    for number in 0..count {
        let next = timeout(MINUTE, subscription.recv()).await.expect("a publication is missing");
        assert_eq!(next.unwrap().0, number);
    }
    assert_eq!((subscription.lost(), subscription.missed()), (0, 0));
}

#[tokio::test(start_paused = true)]
async fn a_node_with_a_dead_lane_or_a_frozen_one_is_skipped_after_one_wait_and_sees_the_gap() {
    for lanes in [&[Lane::Data][..], &[Lane::Control, Lane::Data]] {
        let warnings = Warnings::record();
        let (mut feed, valve) = Feed::new(Overflow::DropOldest, lasting_links()).await;
        valve.hold_all(lanes);
        let begun = Instant::now();
        let lost = publish(&feed.topic, COUNT, SMALL).await;
        assert_eq!(begun.elapsed().as_secs(), 2);
        receives_all(&mut feed.healthy, COUNT).await;
        assert_eq!(warnings.text().matches("the node has no room").count(), 1);

        valve.release();
        assert!(lost > COUNT / 2, "{lost}");
        assert_eq!(feed.received_and_missed().await, (COUNT - lost, lost));
    }
}

#[tokio::test(start_paused = true)]
async fn skipped_publications_and_those_that_are_lost_with_the_link_are_each_missed_once() {
    let (mut feed, valve) = Feed::new(Overflow::DropOldest, NodeConfig::default()).await;
    publish(&feed.topic, 1, 0).await;
    receives_all(&mut feed.stuck, 1).await;
    let linked = feed.nodes[0].linked();
    valve.hold(Lane::Data);
    assert!(publish(&feed.topic, COUNT, SMALL).await > 0);
    feed.nodes[0].links_changed(&linked).await;
    assert_eq!(feed.received_and_missed().await, (0, COUNT));
}

#[tokio::test(start_paused = true)]
async fn nodes_with_room_get_a_publication_while_the_publisher_waits_for_another_node() {
    let (mut feed, valve) = Feed::new(Overflow::DropOldest, lasting_links()).await;
    let mut here = feed.topic.subscribe().unwrap();
    valve.hold(Lane::Data);
    let count = feed.fill().await;
    receives_all(&mut feed.healthy, count).await;
    receives_all(&mut here, count).await;
    valve.release();
    assert_eq!(feed.received_and_missed().await, (count - 1, 1), "the last one was cancelled");
}

#[tokio::test(start_paused = true)]
async fn try_publish_and_publish_within_report_the_nodes_and_subscribers_without_room() {
    let (mut feed, valve) = Feed::new(Overflow::Wait, lasting_links()).await;
    valve.hold(Lane::Data);
    let count = feed.fill().await;
    let here = feed.topic.subscribe_with(1, Overflow::Wait).unwrap();
    let begun = Instant::now();
    let outcomes = [
        feed.topic.try_publish(tick(count, 0)).unwrap(),
        feed.topic.try_publish(tick(count + 1, 0)).unwrap(),
        feed.topic.publish_within(SECOND, tick(count + 2, 0)).await.unwrap(),
    ];
    assert_eq!(outcomes.map(|one| (one.nodes, one.nodes_lost)), [(1, 1); 3]);
    let outcomes = outcomes.map(|one| (one.subscribers_here, one.subscribers_lost_here));
    assert_eq!((outcomes, here.lost(), begun.elapsed()), ([(1, 0), (0, 1), (0, 1)], 2, SECOND));
    drop(here);

    let in_time = feed.topic.publish_within(SECOND, tick(count + 3, 0));
    assert_eq!(tokio::join!(biased; in_time, async { valve.release() }).0.unwrap().nodes, 2);
    receives_all(&mut feed.healthy, count + 4).await;
    assert_eq!(feed.received_and_missed().await, (count, 4));
}

#[tokio::test(start_paused = true)]
async fn all_publishers_of_a_node_share_one_wait_for_a_stuck_node() {
    let (feed, valve) = Feed::new(Overflow::DropOldest, lasting_links()).await;
    let other = feed.nodes[1].topic::<Tick>("other").unwrap().subscribe().unwrap();
    assert!(other.wait_until_known(MINUTE).await);
    valve.hold(Lane::Data);
    feed.fill().await;
    let begun = Instant::now();
    assert_eq!(join_all((0..50).map(|_| publish(&feed.topic, 2, 0))).await, [2; 50]);
    assert_eq!(publish(&feed.nodes[0].topic("other").unwrap(), 10, 0).await, 10);
    assert!((SECOND..3 * SECOND).contains(&begun.elapsed()), "{:?}", begun.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_node_loses_nothing_in_a_stall_just_below_its_limit_and_is_skipped_above_it() {
    let cases = [
        (Overflow::DropOldest, Lane::Data, SMALL, COUNT, 2),
        (Overflow::Wait, Lane::Data, SMALL, COUNT, 10),
        (Overflow::DropOldest, Lane::Bulk, LARGE, 3, 10),
    ];
    for (overflow, lane, bytes, count, limit) in cases {
        let (mut feed, valve) = Feed::new(overflow, lasting_links()).await;
        publish(&feed.topic, 1, LARGE).await;
        receives_all(&mut feed.stuck, 1).await;
        valve.hold(lane);
        let releasing = async {
            sleep(limit * SECOND - SECOND / 10).await;
            valve.release();
        };
        assert_eq!(tokio::join!(publish(&feed.topic, count, bytes), releasing).0, 0);
        receives_all(&mut feed.stuck, count).await;

        valve.hold(lane);
        let begun = Instant::now();
        let lost = publish(&feed.topic, count, bytes).await;
        assert_eq!((lost > 0, begun.elapsed().as_secs()), (true, limit.into()), "{overflow:?}");
        valve.release();
        assert_eq!(feed.received_and_missed().await, (count - lost, lost));
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_gets_the_short_wait_again_when_its_waiting_subscribers_have_left() {
    let (feed, valve) = Feed::new(Overflow::DropOldest, lasting_links()).await;
    let topic = feed.nodes[1].topic::<Tick>("ticks").unwrap();
    let [first, second] = [1, 2].map(|size| topic.subscribe_with(size, Overflow::Wait).unwrap());
    drop(first);
    assert!(feed.stuck.wait_until_known(MINUTE).await);
    valve.hold(Lane::Data);
    let begun = Instant::now();
    let leaving = async {
        sleep(5 * SECOND).await;
        drop(second);
    };
    let publishing = async { (publish(&feed.topic, COUNT, SMALL).await > 0, begun.elapsed()) };
    let ((has_lost, waited), ()) = tokio::join!(publishing, leaving);
    assert_eq!((has_lost, waited.as_secs()), (true, 5));
}

#[tokio::test(start_paused = true)]
async fn a_waiting_subscriber_that_reads_slowly_loses_nothing_although_no_credit_returns() {
    let (feed, _valve) = Feed::new(Overflow::DropOldest, NodeConfig::default()).await;
    // The first 30 messages hold no credit, so the publisher gets none for 30 s.
    let topic = feed.nodes[1].topic::<Tick>("ticks").unwrap();
    let mut slow = topic.subscribe_with(30, Overflow::Wait).unwrap();
    assert!(slow.wait_until_known(MINUTE).await);
    let reading = async {
        for number in 0..COUNT {
            assert_eq!(slow.recv().await.unwrap().0, number);
            sleep(if number < 30 { SECOND } else { Duration::ZERO }).await;
        }
    };
    let both = async { tokio::join!(publish(&feed.topic, COUNT, SMALL), reading).0 };
    assert_eq!(timeout(MINUTE, both).await, Ok(0));
}

/// The transport of a node that dials, and receives 64 KiB a second on each connection.
struct Narrow(MemoryTransport);

impl Transport for Narrow {
    fn identity(&self) -> &Identity {
        self.0.identity()
    }

    fn listen(&self, at: &str) -> BoxFuture<'static, Result<Box<dyn Listener>, TransportError>> {
        self.0.listen(at)
    }

    fn dial(&self, address: &str) -> BoxFuture<'static, Result<Connection, TransportError>> {
        let dial = self.0.dial(address);
        Box::pin(async move {
            let mut connection = dial.await?;
            let (stream, near) = tokio::io::duplex(16 << 10);
            let far = std::mem::replace(&mut connection.stream, Box::new(stream));
            let (mut from_near, mut to_near) = tokio::io::split(near);
            let (mut from_far, mut to_far) = tokio::io::split(far);
            tokio::spawn(async move { tokio::io::copy(&mut from_near, &mut to_far).await });
            tokio::spawn(async move {
                let mut bytes = vec![0; 16 << 10];
                while let read @ 1.. = from_far.read(&mut bytes).await? {
                    sleep(SECOND * read as u32 / (64 << 10)).await;
                    to_near.write_all(&bytes[..read]).await?;
                }
                to_near.shutdown().await
            });
            Ok(connection)
        })
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_on_a_slow_network_slows_the_publisher_down_and_loses_nothing() {
    for (count, bytes) in [(160, SMALL), (2, LARGE)] {
        let network = MemoryNetwork::new();
        let narrow = Narrow(transport(&network, "b"));
        let mut feed = Feed::over(&network, narrow, Overflow::DropOldest, <_>::default()).await;
        let begun = Instant::now();
        assert_eq!(publish(&feed.topic, count, bytes).await, 0, "{bytes}");
        assert!(begun.elapsed() > 10 * SECOND, "{:?}", begun.elapsed());
        receives_all(&mut feed.stuck, count).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_waiting_subscriber_on_the_publishers_node_is_skipped_until_it_reads_again() {
    let (mut feed, _valve) = Feed::new(Overflow::DropOldest, NodeConfig::default()).await;
    let mut here = feed.topic.subscribe_with(1, Overflow::Wait).unwrap();
    let begun = Instant::now();
    publish(&feed.topic, COUNT, 0).await;
    assert_eq!((begun.elapsed(), here.lost()), (10 * SECOND, COUNT - 1));
    receives_all(&mut feed.healthy, COUNT).await;

    assert_eq!(here.recv().await.unwrap().0, 0);
    let reading = async {
        for number in 0..3 {
            sleep(9 * SECOND).await;
            assert_eq!(here.try_recv().unwrap().0, number);
        }
    };
    tokio::join!(publish(&feed.topic, 3, 0), reading);
}
