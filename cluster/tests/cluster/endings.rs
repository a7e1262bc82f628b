//! How a node stops, and what its peers observe.

use std::time::Duration;

use futures_util::future::BoxFuture;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::mpsc;
use tokio::time::Instant;
use umbel_actors::simple::ActorResult;
use umbel_actors::{Actor, ActorProcessingErr, ActorRef, Address, AskError, Exit, Message, Reply};
use umbel_cluster::protocol::{Identity, PeerState};
use umbel_cluster::{
    Authority, Change, Connection, IssueOptions, Listener, MemoryNetwork, MemoryTransport, Node,
    NodeConfig, RegisterError, TcpTransport, Transport, TransportError,
};
use umbel_testkit::either::Either;

/// A short time, far below the maximum silence after which every failure is noticed.
const SOON: Duration = Duration::from_millis(100);
const LONG: Duration = Duration::from_secs(20);

#[derive(Message, Serialize, Deserialize)]
#[message(remote)]
enum Hold {
    /// An ask that is answered with this number of bytes when `Answer` arrives.
    Question(usize, Reply<Vec<u8>>),
    /// Sends this number of messages to the address.
    Tell(u64, Address<Hold>, Reply<()>),
    Told(Vec<u8>),
    Answer(Reply<()>),
    Count(Reply<u64>),
}

#[derive(Default)]
struct Held {
    questions: Vec<(usize, Reply<Vec<u8>>)>,
    told: u64,
}

/// An actor that answers asks only when it is told to.
struct Holder;

impl Actor for Holder {
    type Msg = Hold;
    type State = Held;
    type Arguments = ();

    async fn pre_start(&self, _: ActorRef<Hold>, (): ()) -> Result<Held, ActorProcessingErr> {
        Ok(Held::default())
    }

    async fn handle(&self, _: ActorRef<Hold>, message: Hold, held: &mut Held) -> ActorResult {
        match message {
            Hold::Question(bytes, reply) => held.questions.push((bytes, reply)),
            Hold::Tell(count, to, reply) => {
                for _ in 0..count {
                    to.tell(Hold::Told(vec![7; TOLD_BYTES])).await?;
                }
                reply.send(());
            }
            Hold::Told(_) => held.told += 1,
            Hold::Answer(done) => {
                for (bytes, reply) in held.questions.drain(..) {
                    reply.send(vec![7; bytes]);
                }
                done.send(());
            }
            Hold::Count(reply) => reply.send(held.questions.len() as u64 + held.told),
        }
        Ok(())
    }
}

/// Two nodes with a holder each, and the address of each holder on both nodes.
struct Pair {
    a: Node,
    b: Node,
    on_a: Address<Hold>,
    on_b: Address<Hold>,
    a_from_b: Address<Hold>,
    b_from_a: Address<Hold>,
}

impl Pair {
    async fn new(a: Node, b: Node) -> Self {
        let on_a = a.system().spawn_either(Holder, ()).await.unwrap();
        let on_b = b.system().spawn_either(Holder, ()).await.unwrap();
        a.register("on a", &on_a).await.unwrap();
        b.register("on b", &on_b).await.unwrap();
        let a_from_b = b.resolve("on a").await.unwrap();
        let b_from_a = a.resolve("on b").await.unwrap();
        Self { a, b, on_a, on_b, a_from_b, b_from_a }
    }

    async fn in_memory() -> Self {
        let network = MemoryNetwork::new();
        let a = start(&network, "a", &[]).await;
        let b = start(&network, "b", &["a"]).await;
        Self::new(a, b).await
    }

    async fn over_tls() -> Self {
        let authority = Authority::create("house".parse().unwrap()).unwrap();
        let node = |name: &str| {
            let credentials = authority.issue(&name.parse().unwrap(), &IssueOptions::new());
            let transport = TcpTransport::new(&credentials.unwrap());
            crate::builder().transport(transport).listen("127.0.0.1:0")
        };
        let a = node("a").start().await.unwrap();
        let b = node("b").join(a.address()).start().await.unwrap();
        Self::new(a, b).await
    }
}

async fn count(holder: &Address<Hold>) -> u64 {
    holder.ask(Hold::Count).await.unwrap()
}

fn transport(network: &MemoryNetwork, name: &str) -> MemoryTransport {
    network.transport(Identity::new("house".parse().unwrap(), name.parse().unwrap()))
}

async fn start(network: &MemoryNetwork, name: &str, seeds: &[&str]) -> Node {
    crate::builder()
        .transport(transport(network, name))
        .listen(name)
        .join(seeds.iter().copied())
        .start()
        .await
        .unwrap()
}

async fn wait_until(what: &str, mut holds: impl FnMut() -> bool) {
    umbel_testkit::until(SOON, what, async || holds()).await;
}

/// Stops a node without giving its actors, including the coordinator, any time to stop by
/// themselves.
async fn kill(node: &Node) {
    let report = node.system().shutdown(Duration::ZERO).await;
    assert!(!report.is_clean(), "{report:?}");
}

#[tokio::test(start_paused = true)]
async fn peers_notice_a_killed_node_when_its_connections_close() {
    let network = MemoryNetwork::new();
    let a = start(&network, "a", &[]).await;
    let b = start(&network, "b", &["a"]).await;
    assert!(a.wait_for_peers(1, NodeConfig::default().peers.silence_max).await);
    assert!(b.wait_for_peers(1, SOON).await);
    let linked = b.linked();
    let since = Instant::now();
    kill(&a).await;
    assert!(b.links_changed(&linked).await.is_empty());
    let took = since.elapsed();
    assert!(took < SOON, "noticed after {took:?}");
}

#[tokio::test(start_paused = true)]
async fn a_killed_node_has_no_peers_and_its_watches_complete() {
    let network = MemoryNetwork::new();
    let a = start(&network, "a", &[]).await;
    let b = start(&network, "b", &["a"]).await;
    let idle = b.system().spawn_either(Holder, ()).await.unwrap();
    b.register("idle", &idle).await.unwrap();
    let remote = a.resolve::<Hold>("idle").await.unwrap();
    let end = remote.watch();
    kill(&a).await;
    assert_eq!(tokio::time::timeout(SOON, end).await, Ok(Exit::NodeDown));
    assert!(a.linked().is_empty());
}

/// The answers are far larger than a socket's buffer, so most of them are not written yet when the
/// goodbye is sent. Each is too small for the bulk lane, whose thread may wait longer than a
/// goodbye on a busy machine.
const ANSWERS: usize = 60;
const ANSWER_BYTES: usize = 100 * 1024;
const TOLD_BYTES: usize = 8 * 1024;

async fn answers_arrive(pair: Pair) {
    let Pair { a, b, on_a, a_from_b, .. } = pair;
    let asking: Vec<_> = (0..ANSWERS)
        .map(|_| {
            let holder = a_from_b.clone();
            tokio::spawn(async move {
                holder.ask_within(LONG, |reply| Hold::Question(ANSWER_BYTES, reply)).await
            })
        })
        .collect();
    while count(&on_a).await < ANSWERS as u64 {}
    on_a.ask(Hold::Answer).await.unwrap();
    a.leave(LONG).await;
    for asked in asking {
        assert_eq!(asked.await.unwrap().map(|answer| answer.len()), Ok(ANSWER_BYTES));
    }
    let peers = b.peers().await.unwrap().peers;
    assert!(matches!(peers[0].state, PeerState::Left { .. }), "{peers:?}");
}

#[tokio::test(start_paused = true)]
async fn answers_sent_before_a_node_leaves_arrive() {
    answers_arrive(Pair::in_memory().await).await;
}

#[tokio::test]
async fn answers_sent_before_a_node_leaves_arrive_over_tls() {
    answers_arrive(Pair::over_tls().await).await;
}

async fn tells_arrive(pair: Pair) {
    let Pair { a, b: _b, on_a, on_b, b_from_a, .. } = pair;
    let told = 500;
    on_a.ask_within(LONG, |reply| Hold::Tell(told, b_from_a, reply)).await.unwrap();
    a.leave(LONG).await;
    umbel_testkit::until(LONG, "all messages arrive", async || count(&on_b).await >= told).await;
}

#[tokio::test(start_paused = true)]
async fn messages_sent_before_a_node_leaves_arrive() {
    tells_arrive(Pair::in_memory().await).await;
}

#[tokio::test]
async fn messages_sent_before_a_node_leaves_arrive_over_tls() {
    tells_arrive(Pair::over_tls().await).await;
}

/// A transport whose dialled connections receive 8 KiB in 10 ms.
struct Slow(MemoryTransport);

impl Transport for Slow {
    fn identity(&self) -> &Identity {
        self.0.identity()
    }

    fn listen(&self, at: &str) -> BoxFuture<'static, Result<Box<dyn Listener>, TransportError>> {
        self.0.listen(at)
    }

    fn dial(&self, address: &str) -> BoxFuture<'static, Result<Connection, TransportError>> {
        let dialling = self.0.dial(address);
        Box::pin(async {
            let mut connection = dialling.await?;
            let (near, far) = tokio::io::duplex(8 << 10);
            let wire = std::mem::replace(&mut connection.stream, Box::new(near));
            let (mut from_peer, mut to_peer) = tokio::io::split(wire);
            let (mut from_node, mut to_node) = tokio::io::split(far);
            tokio::spawn(async move {
                tokio::io::copy(&mut from_node, &mut to_peer).await?;
                to_peer.shutdown().await
            });
            tokio::spawn(async move {
                let mut bytes = vec![0; 8 << 10];
                while let Ok(read @ 1..) = from_peer.read(&mut bytes).await {
                    to_node.write_all(&bytes[..read]).await?;
                    tokio::time::sleep(Duration::from_millis(10)).await;
                }
                to_node.shutdown().await
            });
            Ok(connection)
        })
    }
}

#[tokio::test(start_paused = true)]
async fn messages_sent_before_a_node_leaves_arrive_over_a_slow_network() {
    let network = MemoryNetwork::new();
    let a = start(&network, "a", &[]).await;
    let b = crate::builder().transport(Slow(transport(&network, "b"))).join(["a"]);
    tells_arrive(Pair::new(a, b.start().await.unwrap()).await).await;
}

/// Also tests what the remaining node had sent before it received the goodbye.
#[tokio::test(start_paused = true)]
async fn answers_to_a_leaving_node_arrive() {
    let Pair { a, on_b, b_from_a, .. } = Pair::in_memory().await;
    let asking: Vec<_> = (0..ANSWERS)
        .map(|_| {
            let holder = b_from_a.clone();
            tokio::spawn(async move {
                holder.ask_within(LONG, |reply| Hold::Question(ANSWER_BYTES, reply)).await
            })
        })
        .collect();
    while count(&on_b).await < ANSWERS as u64 {}
    on_b.ask(Hold::Answer).await.unwrap();
    a.leave(LONG).await;
    for asked in asking {
        assert_eq!(asked.await.unwrap().map(|answer| answer.len()), Ok(ANSWER_BYTES));
    }
}

/// Sends the holder an ask that it answers when it is told to.
async fn ask(pair: &Pair) -> tokio::task::JoinHandle<Result<Vec<u8>, AskError>> {
    let asking = pair.a_from_b.clone();
    let asking =
        tokio::spawn(
            async move { asking.ask_within(LONG, |reply| Hold::Question(1, reply)).await },
        );
    while count(&pair.on_a).await < 1 {}
    asking
}

#[tokio::test(start_paused = true)]
async fn an_unanswered_ask_delays_a_leaving_node_for_half_of_its_timeout_and_fails() {
    let pair = Pair::in_memory().await;
    let asking = ask(&pair).await;
    let since = Instant::now();
    let deadline = Duration::from_secs(4);
    pair.a.leave(deadline).await;
    assert_eq!(asking.await.unwrap(), Err(AskError::LinkLost("a".into())));
    assert!((deadline / 2..deadline / 2 + SOON).contains(&since.elapsed()));
}

#[tokio::test(start_paused = true)]
async fn a_leaving_node_first_leaves_discovery_then_answers_pending_asks_then_stops() {
    let pair = Pair::in_memory().await;
    let asking = ask(&pair).await;
    let mut discovery = pair.b.discovery::<Hold>("on a");
    assert_eq!(discovery.instances().len(), 1);
    let leaving = tokio::spawn({
        let a = pair.a.clone();
        async move { a.leave(LONG).await }
    });
    assert!(matches!(discovery.changed().await, Change::Removed(_)));
    let refused = pair.a.register("late", &pair.on_a).await;
    assert!(matches!(refused, Err(RegisterError::Leaving)), "{refused:?}");
    assert_eq!(pair.b.linked().len(), 1);
    assert!(!asking.is_finished() && !leaving.is_finished());
    let since = Instant::now();
    pair.on_a.ask(Hold::Answer).await.unwrap();
    assert_eq!(asking.await.unwrap().map(|answer| answer.len()), Ok(1));
    leaving.await.unwrap();
    assert!(since.elapsed() < SOON, "{:?}", since.elapsed());
}

#[tokio::test(start_paused = true)]
async fn two_nodes_that_leave_at_the_same_time_do_not_wait_for_each_other() {
    let Pair { a, b, .. } = Pair::in_memory().await;
    let since = Instant::now();
    tokio::join!(a.leave(LONG), b.leave(LONG));
    assert!(since.elapsed() < SOON, "{:?}", since.elapsed());
}

#[tokio::test(start_paused = true)]
async fn no_task_outlives_its_node() {
    let network = MemoryNetwork::new();
    let tasks = || tokio::runtime::Handle::current().metrics().num_alive_tasks();
    let before = tasks();
    // One peer that never accepts, and one that dials and sends nothing.
    let _deaf = transport(&network, "deaf").listen("deaf").await.unwrap();
    let a = start(&network, "a", &["deaf"]).await;
    let _mute = transport(&network, "mute").dial("a").await.unwrap();
    let b = start(&network, "b", &["a"]).await;
    assert!(b.wait_for_peers(1, NodeConfig::default().peers.silence_max).await);
    kill(&a).await;
    kill(&b).await;
    wait_until("every task has ended", || tasks() <= before).await;

    let a = start(&network, "a", &["deaf"]).await;
    let b = start(&network, "b", &["a"]).await;
    assert!(b.wait_for_peers(1, NodeConfig::default().peers.silence_max).await);
    b.leave(SOON).await;
    a.leave(SOON).await;
    wait_until("every task has ended", || tasks() <= before).await;
}

#[derive(Message, Serialize, Deserialize)]
#[message(remote)]
enum Quit {
    /// Leaves the cluster before it replies.
    Leave(Reply<()>),
    Idle(Reply<()>),
}

/// An actor that makes its own node leave the cluster.
struct Quitter {
    node: Node,
    left_after: mpsc::UnboundedSender<Duration>,
}

impl Actor for Quitter {
    type Msg = Quit;
    type State = ();
    type Arguments = ();

    async fn pre_start(&self, _: ActorRef<Quit>, (): ()) -> ActorResult {
        Ok(())
    }

    async fn handle(&self, _: ActorRef<Quit>, message: Quit, (): &mut ()) -> ActorResult {
        match message {
            Quit::Leave(reply) => {
                let begun = Instant::now();
                self.node.leave(LONG).await;
                self.left_after.send(begun.elapsed())?;
                reply.send(());
            }
            Quit::Idle(reply) => reply.send(()),
        }
        Ok(())
    }
}

#[tokio::test(start_paused = true)]
async fn an_actor_that_makes_its_node_leave_does_not_wait_for_itself() {
    for asked_by_a_peer in [false, true] {
        let network = MemoryNetwork::new();
        let a = start(&network, "a", &[]).await;
        let b = start(&network, "b", &["a"]).await;
        let (left_after, mut left) = mpsc::unbounded_channel();
        let quitter =
            a.system().spawn_either(Quitter { node: a.clone(), left_after }, ()).await.unwrap();
        a.register("quitter", &quitter).await.unwrap();
        let remote = b.resolve::<Quit>("quitter").await.unwrap();
        let caller = if asked_by_a_peer { remote.clone() } else { quitter.clone() };
        let asking = tokio::spawn(async move { caller.ask_within(LONG, Quit::Leave).await });
        let waiting = tokio::spawn(async move { remote.ask_within(LONG, Quit::Idle).await });
        let took = left.recv().await.unwrap();
        assert!(took < Duration::from_secs(2), "by a peer: {asked_by_a_peer}, {took:?}");
        a.system().stopped().await;
        let answers = (asking.await.unwrap(), waiting.await.unwrap());
        assert!(matches!(answers, (Ok(()), Ok(()))), "by a peer: {asked_by_a_peer}, {answers:?}");
    }
}
