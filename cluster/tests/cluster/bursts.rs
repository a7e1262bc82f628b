//! Bursts of the application's work on a control lane. The tests count what the peer handles first.

use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::sync::Notify;
use tokio::task::unconstrained;
use tokio::time::sleep;
use umbel_actors::Message;
use umbel_cluster::protocol::{Identity, NodeId};
use umbel_cluster::{ClusterSubscription, Extension, ExtensionHandle, MemoryNetwork, Node};

const SECOND: Duration = Duration::from_secs(1);

#[derive(Clone, Message, Serialize, Deserialize)]
#[message(remote)]
struct Line;

struct Rooms(Node);

#[umbel::actor(remote)]
impl Rooms {
    pub fn known(&self) -> usize {
        self.0.topics_view().topics.len()
    }

    pub fn close(&self, context: &umbel::Context<Self>) {
        context.stop();
    }
}

#[derive(Default)]
struct Votes(Notify);

impl Extension for Votes {
    fn name(&self) -> &'static str {
        "votes"
    }

    fn peer_up(&self, _: &NodeId) {}

    fn peer_down(&self, _: &NodeId) {}

    fn heard(&self, _: &NodeId, _: Vec<u8>) {
        self.0.notify_one();
    }
}

/// Two linked nodes. The bursts go from `b` to `a`.
struct Pair {
    a: Node,
    b: Node,
    votes: Arc<Votes>,
    handles: [ExtensionHandle; 2],
}

impl Pair {
    async fn new() -> Self {
        let (network, votes) = (MemoryNetwork::new(), Arc::new(Votes::default()));
        let start = async |name: &str| {
            let identity = Identity::new("shop".parse().unwrap(), name.parse().unwrap());
            let node = Node::builder().transport(network.transport(identity)).listen(name);
            let node = node.join(["a"]).start().await.unwrap();
            (node.extend(votes.clone()).await.unwrap(), node)
        };
        let ((at_a, a), (at_b, b)) = (start("a").await, start("b").await);
        assert!(b.wait_for_peers(1, 60 * SECOND).await);
        sleep(SECOND).await;
        Self { a, b, votes, handles: [at_a, at_b] }
    }

    fn subscribe(&self, rooms: std::ops::Range<usize>) -> Vec<ClusterSubscription<Line>> {
        rooms.map(|it| self.b.topic(&format!("room/{it}")).unwrap().subscribe().unwrap()).collect()
    }

    /// Sends a vote behind a burst of 3,000, and checks that the peer handles most of the burst after it.
    async fn assert_vote_passes(&self, handled: impl Fn() -> usize) {
        self.handles[1].send(&self.a.id(), vec![1]).unwrap();
        self.votes.0.notified().await;
        assert!(handled() < 600, "the vote has waited for {}", handled());
        sleep(SECOND).await;
        assert!(handled() >= 3000, "only {} have arrived", handled());
    }
}

#[tokio::test(start_paused = true)]
async fn a_vote_passes_a_burst_of_subscriptions() {
    let pair = Pair::new().await;
    let _rooms = pair.subscribe(0..3000);
    assert!(pair.b.unsent()[&pair.a.id()].control_bytes < 3000, "each room has its own frame");
    let votes = pair.votes.0.notified();
    pair.handles[1].send(&pair.a.id(), vec![1]).unwrap();
    votes.await;
    assert!(pair.a.topics_view().topics.len() < 3000);
}

#[tokio::test(start_paused = true)]
async fn a_vote_passes_a_burst_of_registrations() {
    let pair = Pair::new().await;
    let mut actors = Vec::new();
    for _ in 0..3000 {
        actors.push(pair.b.system().start(Rooms(pair.b.clone())).await.unwrap());
    }
    for actor in &actors {
        unconstrained(pair.b.register("rooms", actor)).await.unwrap();
    }
    pair.assert_vote_passes(|| pair.a.registry_view().entries.len()).await;
}

#[tokio::test(start_paused = true)]
async fn a_vote_passes_a_burst_of_watches_and_an_ask_does_not() {
    let pair = Pair::new().await;
    let actor = pair.a.system().start(Rooms(pair.a.clone())).await.unwrap();
    pair.a.register("rooms", &actor).await.unwrap();
    let remote = pair.b.resolve::<RoomsMessage>("rooms").await.unwrap();
    // The peer has a task for each watch.
    let tasks = || tokio::runtime::Handle::current().metrics().num_alive_tasks();
    let before = tasks();
    let burst = || (0..3000).map(|_| remote.watch()).collect::<Vec<_>>();
    let _first = burst();
    pair.assert_vote_passes(|| tasks() - before).await;
    let _second = burst();
    RoomsRef::of(remote.clone()).known().await.unwrap();
    assert!(tasks() - before >= 6000);
}

#[tokio::test(start_paused = true)]
async fn an_ask_waits_for_earlier_subscriptions_and_not_for_later_ones() {
    let pair = Pair::new().await;
    let actor = pair.a.system().start(Rooms(pair.a.clone())).await.unwrap();
    pair.a.register("rooms", &actor).await.unwrap();
    let rooms = RoomsRef::resolve(&pair.b, "rooms").await.unwrap();
    let _earlier = pair.subscribe(0..1000);
    let (known, _later) = tokio::join!(
        biased;
        async { rooms.known().await.unwrap() },
        async { pair.subscribe(1000..15_000) },
    );
    assert!((1000..10_000).contains(&known), "{known}");
}

#[tokio::test(start_paused = true)]
async fn a_tell_behind_a_burst_arrives_although_its_node_leaves_at_once() {
    let pair = Pair::new().await;
    let actor = pair.a.system().start(Rooms(pair.a.clone())).await.unwrap();
    pair.a.register("rooms", &actor).await.unwrap();
    let remote = pair.b.resolve::<RoomsMessage>("rooms").await.unwrap();
    let _watches: Vec<_> = (0..10_000).map(|_| remote.watch()).collect();
    RoomsRef::of(remote).close().tell().await.unwrap();
    assert!(pair.b.leave(20 * SECOND).await.is_clean());
    tokio::time::timeout(60 * SECOND, actor.watch()).await.unwrap();
}
