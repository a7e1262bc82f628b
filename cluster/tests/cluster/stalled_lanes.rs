//! A lane that stops passing data ends its link, and the nodes link again. A lane that is idle,
//! slow or without credit does not.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};
use umbel_actors::simple::{Actor, ActorResult, Context};
use umbel_actors::{Address, AskError, Message, Reply, System, TellError, Watch};
use umbel_cluster::protocol::{Identity, Lane};
use umbel_cluster::{MemoryNetwork, Node, NodeConfig, Ride, Rider, RiderError};

use crate::valve::Valve;

const SILENCE_MAX: Duration = Duration::from_secs(5);

/// A size that fits into no frame of the data lane.
const LARGE: usize = 2 << 20;

#[derive(Message, Serialize, Deserialize)]
#[message(remote)]
enum Job {
    Answer(usize, Reply<String>),
    Take(String),
    /// Stops the worker from reading its mailbox until it is notified.
    Rest,
}

struct Worker(Arc<Notify>);

impl Actor for Worker {
    type Message = Job;

    async fn handle(&mut self, job: Job, _: &mut Context<Self>) -> ActorResult {
        match job {
            Job::Answer(bytes, reply) => reply.send("x".repeat(bytes)),
            Job::Take(_) => {}
            Job::Rest => self.0.notified().await,
        }
        Ok(())
    }
}

/// A rider that writes a byte every second.
struct Ticker {
    reads: bool,
}

impl Rider for Ticker {
    fn start(&self, _: System, _: Identity) -> BoxFuture<'_, Result<(), RiderError>> {
        async { Ok(()) }.boxed()
    }

    fn ride(&self, ride: Ride) -> BoxFuture<'static, Result<(), RiderError>> {
        let reads = self.reads;
        let (mut reader, mut writer) = tokio::io::split(ride.stream);
        let reading = async move {
            if !reads {
                std::future::pending::<()>().await;
            }
            while reader.read_u8().await.is_ok() {}
        };
        let writing = async move {
            while writer.write_u8(1).await.is_ok() {
                sleep(Duration::from_secs(1)).await;
            }
        };
        async { tokio::join!(reading, writing) }.map(|_| Ok(())).boxed()
    }
}

/// A worker on node `a`, and its address on node `b`. All lanes of their link are open.
struct Pair {
    a: Node,
    b: Node,
    /// Holds back the bytes from `a` to `b`.
    valve: Valve,
    worker: Address<Job>,
    wake_worker: Arc<Notify>,
    /// Completes when the first link has ended.
    link: Watch,
}

impl Pair {
    async fn new() -> Self {
        Self::with(NodeConfig::default(), Ticker { reads: true }).await
    }

    async fn with(config_of_a: NodeConfig, rider_of_b: Ticker) -> Self {
        let network = MemoryNetwork::new();
        let transport = |name: &str| {
            network.transport(Identity::new("jobs".parse().unwrap(), name.parse().unwrap()))
        };
        let valve = Valve::new(transport("b"));
        let a = Node::builder().transport(transport("a")).config(config_of_a).listen("a");
        let a = a.rider(Ticker { reads: true }).start().await.unwrap();
        let b = Node::builder().transport(valve.clone()).listen("b").join(["a"]);
        let b = b.rider(rider_of_b).start().await.unwrap();
        let wake_worker = Arc::new(Notify::new());
        let local = a.system().start(Worker(wake_worker.clone())).await.unwrap();
        a.register("worker", &local).await.unwrap();
        let worker = b.resolve::<Job>("worker").await.unwrap();
        worker.ask(|reply| Job::Answer(LARGE, reply)).await.unwrap();
        let link = worker.watch();
        Self { a, b, valve, worker, wake_worker, link }
    }

    /// Returns whether the first link is still up after this time on the paused clock.
    async fn stays_linked_for(&mut self, time: Duration) -> bool {
        timeout(time, &mut self.link).await.is_err()
    }

    /// Checks that the same incarnations link again, and that small and large answers arrive.
    async fn works_again(&self) {
        let ids = (self.a.id(), self.b.id());
        self.b.resolve::<Job>("worker").await.unwrap();
        for bytes in [1, LARGE] {
            let answer = self.worker.ask(|reply| Job::Answer(bytes, reply)).await.unwrap();
            assert_eq!(answer.len(), bytes);
        }
        assert_eq!((self.b.linked(), self.a.linked()), (vec![ids.0], vec![ids.1]));
    }
}

#[tokio::test(start_paused = true)]
async fn an_idle_lane_that_passes_nothing_ends_its_link_within_silence_max() {
    for lane in [Lane::Data, Lane::Bulk] {
        for millis in umbel_testkit::size(vec![1, 999, 1_001], vec![1, 10, 500, 999, 1_001, 7_250])
        {
            let mut pair = Pair::new().await;
            assert!(pair.stays_linked_for(Duration::from_millis(millis)).await);
            pair.valve.hold(lane);
            let is_up = pair.stays_linked_for(SILENCE_MAX + Duration::from_millis(10)).await;
            assert!(!is_up, "the {lane} lane was held after {millis} ms");
            pair.works_again().await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_ask_on_a_stalled_lane_fails_as_lost_before_its_deadline() {
    for (lane, bytes) in [(Lane::Data, 1), (Lane::Bulk, LARGE)] {
        let pair = Pair::new().await;
        pair.valve.hold(lane);
        let began = Instant::now();
        let asked = pair.worker.ask_within(10 * SILENCE_MAX, |reply| Job::Answer(bytes, reply));
        assert!(matches!(asked.await, Err(AskError::LinkLost { .. })), "{lane}");
        assert!(began.elapsed() < SILENCE_MAX + Duration::from_millis(100), "{lane}");
        pair.works_again().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_stalled_lane_of_a_rider_ends_its_link() {
    let mut pair = Pair::new().await;
    assert!(pair.stays_linked_for(SILENCE_MAX).await);
    pair.valve.hold(Lane::Rider);
    // The time counts from the rider's next write.
    assert!(!pair.stays_linked_for(SILENCE_MAX + Duration::from_secs(1)).await);
    pair.works_again().await;
}

#[tokio::test(start_paused = true)]
async fn a_rider_that_does_not_read_keeps_its_link() {
    let mut pair = Pair::with(NodeConfig::default(), Ticker { reads: false }).await;
    assert!(pair.stays_linked_for(12 * SILENCE_MAX).await);
}

#[tokio::test(start_paused = true)]
async fn a_lane_without_credit_keeps_its_link() {
    for bytes in [1000, LARGE] {
        let mut pair = Pair::new().await;
        pair.worker.tell(Job::Rest).await.unwrap();
        let take = || Job::Take("x".repeat(bytes));
        while timeout(SILENCE_MAX, pair.worker.tell(take())).await.is_ok() {}
        assert!(pair.stays_linked_for(12 * SILENCE_MAX).await, "{bytes} bytes");
        assert!(matches!(pair.worker.try_tell(take()), Err(TellError::Full(_))));
        pair.wake_worker.notify_one();
        pair.works_again().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_lane_that_pauses_again_and_again_keeps_its_link() {
    let mut pair = Pair::new().await;
    for _ in 0..20 {
        pair.valve.hold(Lane::Data);
        assert!(pair.stays_linked_for(Duration::from_millis(3_900)).await);
        pair.valve.release();
        assert!(pair.stays_linked_for(Duration::from_millis(170)).await);
    }
}

#[tokio::test(start_paused = true)]
async fn a_lane_that_returns_later_than_the_control_lane_keeps_its_link() {
    let mut pair = Pair::new().await;
    // After a cut, each connection waits for a retransmission timer of its own.
    pair.valve.hold_all(&[Lane::Control, Lane::Data]);
    assert!(pair.stays_linked_for(Duration::from_millis(2_500)).await);
    pair.valve.hold(Lane::Data);
    assert!(pair.stays_linked_for(Duration::from_millis(2_900)).await);
    pair.valve.release();
    assert!(pair.stays_linked_for(4 * SILENCE_MAX).await);
}

#[tokio::test(start_paused = true)]
async fn a_peer_that_pings_rarely_keeps_its_link() {
    let mut config = NodeConfig::default();
    config.peers.ping_interval = 4 * SILENCE_MAX;
    config.peers.silence_max = 20 * SILENCE_MAX;
    let mut pair = Pair::with(config, Ticker { reads: true }).await;
    assert!(pair.stays_linked_for(40 * SILENCE_MAX).await);
}
