//! Riders: each ride starts and ends with its link, and its failures harm neither the link nor the
//! node.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::mpsc;
use umbel_actors::System;
use umbel_actors::codec;
use umbel_cluster::protocol::{
    CodecId, Held, Hello, Identity, Incarnation, Lane, LinkId, NodeId, Refusal,
};
use umbel_cluster::{
    MemoryNetwork, MemoryTransport, Node, Ride, Rider, RiderError, StartError, Transport,
};

use crate::greeting::{Answer, VERSIONS, greet};

const LONG: Duration = Duration::from_secs(60);

/// One end's view of a ride.
#[derive(Debug)]
struct Seen {
    peer: NodeId,
    link: LinkId,
    dialled_by_us: bool,
    /// The number that the other end's rider has sent.
    received: u8,
}

/// The action of a ride after both ends have received each other's number.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Then {
    Stay,
    EndAfterOne,
    Panic,
}

#[derive(Clone)]
struct TestRider {
    me: u8,
    then: Then,
    rides: Arc<AtomicUsize>,
    running: Arc<AtomicUsize>,
    seen: mpsc::UnboundedSender<Seen>,
}

impl TestRider {
    fn new(me: u8, then: Then) -> (Self, mpsc::UnboundedReceiver<Seen>) {
        let (seen, told) = mpsc::unbounded_channel();
        (Self { me, then, rides: Arc::default(), running: Arc::default(), seen }, told)
    }

    fn running(&self) -> usize {
        self.running.load(Ordering::SeqCst)
    }
}

struct Running(Arc<AtomicUsize>);

impl Drop for Running {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::SeqCst);
    }
}

impl Rider for TestRider {
    fn start(&self, _: System, _: Identity) -> BoxFuture<'_, Result<(), RiderError>> {
        async { Ok(()) }.boxed()
    }

    fn ride(&self, mut ride: Ride) -> BoxFuture<'static, Result<(), RiderError>> {
        let rider = self.clone();
        async move {
            rider.running.fetch_add(1, Ordering::SeqCst);
            let _running = Running(rider.running.clone());
            let nth = rider.rides.fetch_add(1, Ordering::SeqCst);
            ride.stream.write_all(&[rider.me]).await.map_err(RiderError::new)?;
            ride.stream.flush().await.map_err(RiderError::new)?;
            let mut received = [0];
            ride.stream.read_exact(&mut received).await.map_err(RiderError::new)?;
            let Ride { peer, link, dialled_by_us, .. } = ride;
            let _ = rider.seen.send(Seen { peer, link, dialled_by_us, received: received[0] });
            match rider.then {
                Then::EndAfterOne if nth == 0 => return Ok(()),
                Then::Panic if nth == 0 => panic!("the rider panics"),
                _ => {}
            }
            while ride.stream.read(&mut received).await.map_err(RiderError::new)? > 0 {}
            Ok(())
        }
        .boxed()
    }
}

fn transport(network: &MemoryNetwork, name: &str) -> MemoryTransport {
    network.transport(Identity::new("shop".parse().unwrap(), name.parse().unwrap()))
}

async fn start(network: &MemoryNetwork, name: &str, seed: &str, rider: Option<&TestRider>) -> Node {
    let builder = Node::builder().transport(transport(network, name)).listen(name).join([seed]);
    let builder = match rider {
        Some(rider) => builder.rider(rider.clone()),
        None => builder,
    };
    builder.start().await.unwrap()
}

async fn until(what: &str, mut holds: impl FnMut() -> bool) {
    umbel_testkit::until(LONG, what, async || holds()).await;
}

#[tokio::test(start_paused = true)]
async fn riders_on_both_nodes_share_one_connection_per_link() {
    let network = MemoryNetwork::new();
    let ((rider_a, mut seen_a), (rider_b, mut seen_b)) =
        (TestRider::new(1, Then::Stay), TestRider::new(2, Then::Stay));
    let a = start(&network, "a", "b", Some(&rider_a)).await;
    let b = start(&network, "b", "a", Some(&rider_b)).await;
    let (at_a, at_b) = (seen_a.recv().await.unwrap(), seen_b.recv().await.unwrap());
    assert_eq!((&at_a.peer, &at_b.peer), (&b.id(), &a.id()));
    assert_eq!((at_a.received, at_b.received), (2, 1));
    assert_eq!(at_a.link, at_b.link);
    assert_ne!(at_a.dialled_by_us, at_b.dialled_by_us);
    tokio::time::sleep(LONG).await;
    assert_eq!((rider_a.running(), rider_b.running()), (1, 1));
    assert!(seen_a.try_recv().is_err(), "there is no second ride");
}

#[tokio::test(start_paused = true)]
async fn rides_end_with_their_link_and_start_with_the_next() {
    let network = MemoryNetwork::new();
    let ((rider_a, mut seen_a), (rider_b, mut seen_b)) =
        (TestRider::new(1, Then::Stay), TestRider::new(2, Then::Stay));
    let a = start(&network, "a", "b", Some(&rider_a)).await;
    let b = start(&network, "b", "a", Some(&rider_b)).await;
    let first = seen_a.recv().await.unwrap();
    seen_b.recv().await.unwrap();
    network.sever("a");
    network.sever("b");
    let next = seen_a.recv().await.unwrap();
    assert_ne!(next.link, first.link);
    until("there is one ride on each node", || (rider_a.running(), rider_b.running()) == (1, 1))
        .await;
    b.leave(LONG).await;
    until("no ride is left", || (rider_a.running(), rider_b.running()) == (0, 0)).await;
    assert!(a.linked().is_empty());
}

#[tokio::test(start_paused = true)]
async fn after_each_crash_and_restart_a_ride_starts_within_two_seconds() {
    let network = MemoryNetwork::new();
    let (rider_a, mut seen) = TestRider::new(1, Then::Stay);
    let (rider_b, _seen) = TestRider::new(2, Then::Stay);
    let _a = start(&network, "a", "b", Some(&rider_a)).await;
    for _ in 0..6 {
        let b = start(&network, "b", "a", Some(&rider_b)).await;
        let ride = tokio::time::timeout(Duration::from_secs(2), seen.recv()).await;
        assert_eq!(ride.unwrap().unwrap().peer, b.id());
        b.system().shutdown(Duration::ZERO).await;
        until("the ride has ended", || (rider_a.running(), rider_b.running()) == (0, 0)).await;
    }
}

/// Checks that a ride that fails once on `a` does not affect the link, and that another ride
/// starts.
async fn assert_recovers_from(then: Then) {
    let network = MemoryNetwork::new();
    let ((rider_a, mut seen_a), (rider_b, _seen_b)) =
        (TestRider::new(1, then), TestRider::new(2, Then::Stay));
    let _a = start(&network, "a", "b", Some(&rider_a)).await;
    let _b = start(&network, "b", "a", Some(&rider_b)).await;
    let (first, second) = (seen_a.recv().await.unwrap(), seen_a.recv().await.unwrap());
    assert_eq!(first.link, second.link);
    until("there is one ride on each node", || (rider_a.running(), rider_b.running()) == (1, 1))
        .await;
}

#[tokio::test(start_paused = true)]
async fn a_ride_that_ends_is_restarted_while_its_link_is_up() {
    assert_recovers_from(Then::EndAfterOne).await;
}

#[tokio::test(start_paused = true)]
async fn a_panic_of_a_rider_ends_only_its_ride() {
    assert_recovers_from(Then::Panic).await;
}

#[tokio::test(start_paused = true)]
async fn a_peer_without_a_rider_is_linked_and_gets_no_further_requests() {
    let network = MemoryNetwork::new();
    let (rider, mut seen) = TestRider::new(1, Then::Stay);
    let a = start(&network, "a", "b", Some(&rider)).await;
    let b = start(&network, "b", "a", None).await;
    assert!(a.wait_for_peers(1, LONG).await && b.wait_for_peers(1, LONG).await);
    tokio::time::sleep(LONG).await;
    assert!(seen.try_recv().is_err());
    assert_eq!((a.refusals().len(), b.refusals().len()), (0, 0));
    assert_eq!((a.linked().len(), b.linked().len()), (1, 1));
}

struct FailingRider;

#[derive(Debug, thiserror::Error)]
#[error("no licence")]
struct StartFailed;

impl Rider for FailingRider {
    fn start(&self, _: System, _: Identity) -> BoxFuture<'_, Result<(), RiderError>> {
        async { Err(RiderError::new(StartFailed)) }.boxed()
    }

    fn ride(&self, _: Ride) -> BoxFuture<'static, Result<(), RiderError>> {
        unreachable!("the rider failed to start")
    }
}

#[tokio::test(start_paused = true)]
async fn when_a_rider_fails_to_start_the_node_reports_the_error_and_stops() {
    let network = MemoryNetwork::new();
    let system = System::new("a");
    let node = || Node::builder().transport(transport(&network, "a")).system(system.clone());
    let failed = node().listen("a").rider(FailingRider).start().await;
    let why = failed.unwrap_err();
    assert_eq!(why.to_string(), "the rider failed to start: no licence");
    let StartError::Rider(why) = why else { panic!("{why:?}") };
    assert!(why.downcast_ref::<StartFailed>().is_some());
    assert_eq!(system.top_level_actors(), 0);
    node().listen("a").start().await.unwrap();
}

/// Sends a hello to node `a` from node `b`, without using a `Node`.
async fn say(b: &MemoryTransport, hello: &Hello) -> (umbel_cluster::Connection, Answer) {
    let mut connection = b.dial("a").await.unwrap();
    let answer = greet(&mut connection, hello).await;
    (connection, answer)
}

fn hello(lane: Lane, link: u64, incarnation: u64) -> Hello {
    Hello {
        protocol: VERSIONS,
        codec: CodecId(codec::CODEC_ID),
        cluster: "shop".parse().unwrap(),
        node: NodeId { name: "b".parse().unwrap(), incarnation: Incarnation(incarnation) },
        listen: None,
        lane,
        link: LinkId(link),
        held: Held::default(),
    }
}

#[tokio::test(start_paused = true)]
async fn a_riders_lane_is_accepted_only_for_a_link_and_incarnation_that_are_up() {
    let network = MemoryNetwork::new();
    let (rider, mut seen) = TestRider::new(1, Then::Stay);
    let a = start(&network, "a", "a", Some(&rider)).await;
    let b = transport(&network, "b");
    let refused = |answer| matches!(answer, Answer::Refused(Refusal::UnknownLink));
    assert!(refused(say(&b, &hello(Lane::Rider, 7, 2)).await.1), "before the link");
    let (_control, answer) = say(&b, &hello(Lane::Control, 7, 2)).await;
    assert!(matches!(answer, Answer::Welcome(_)), "{answer:?}");
    assert!(refused(say(&b, &hello(Lane::Rider, 7, 2)).await.1), "before the link is up");
    let (_data, answer) = say(&b, &hello(Lane::Data, 7, 2)).await;
    assert!(matches!(answer, Answer::Welcome(_)), "{answer:?}");
    assert!(a.wait_for_peers(1, LONG).await);
    assert!(refused(say(&b, &hello(Lane::Rider, 8, 2)).await.1), "another link");
    assert!(refused(say(&b, &hello(Lane::Rider, 7, 1)).await.1), "an earlier incarnation");

    let (mut first, answer) = say(&b, &hello(Lane::Rider, 7, 2)).await;
    assert!(matches!(answer, Answer::Welcome(_)), "{answer:?}");
    first.stream.write_all(&[9]).await.unwrap();
    assert_eq!(seen.recv().await.unwrap().received, 9);
    // A peer that opens the lane again has lost the first connection.
    let (mut second, answer) = say(&b, &hello(Lane::Rider, 7, 2)).await;
    assert!(matches!(answer, Answer::Welcome(_)), "{answer:?}");
    second.stream.write_all(&[10]).await.unwrap();
    assert_eq!(seen.recv().await.unwrap().received, 10);
    until("the first ride has ended", || rider.running() == 1).await;
}
