//! Clients that open connections without completing the handshake. They must not delay peers or
//! keep new nodes from joining.
//!
//! Most nodes here never time a handshake out. So a peer that waited for one would get no answer.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};
use tracing::field::{Field, Visit};
use tracing::{Event, Level, Metadata, Subscriber, span};
use umbel_cluster::{
    Authority, Credentials, IssueOptions, Node, NodeConfig, TcpTransport, Transport,
};
use umbel_testkit::cluster::patient;
use umbel_testkit::size;

use crate::echo::{Echo, EchoRef};

const SOON: Duration = Duration::from_secs(60);

fn issue(authority: &Authority, name: &str) -> Credentials {
    authority.issue(&name.parse().unwrap(), &IssueOptions::new()).unwrap()
}

/// A node, and a peer that continuously sends it asks.
struct Scene {
    authority: Authority,
    node: Node,
    _peer: Node,
    stop: Arc<AtomicBool>,
    answered: Arc<AtomicU64>,
    asking: tokio::task::JoinHandle<()>,
}

impl Scene {
    async fn new(config: NodeConfig) -> Self {
        let authority = Authority::create("shop".parse().unwrap()).unwrap();
        let start = |name: &str, seed: Option<String>| {
            let node = Node::builder().credentials(issue(&authority, name));
            node.listen("127.0.0.1:0").join(seed).config(config.clone()).start()
        };
        let node = start("a", None).await.unwrap();
        let wall = node.system().start(Echo).await.unwrap();
        node.register("wall", &wall).await.unwrap();
        let peer = start("b", node.address()).await.unwrap();
        let wall = EchoRef::of(peer.resolve_within(SOON, "wall").await.unwrap());
        let (stop, answered) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicU64::new(0)));
        let asking = tokio::spawn({
            let (stop, answered) = (stop.clone(), answered.clone());
            async move {
                while !stop.load(Ordering::Relaxed) {
                    let number = answered.load(Ordering::Relaxed);
                    let said = wall.say(number).within(SOON).await.unwrap();
                    assert_eq!(said, number);
                    answered.store(number + 1, Ordering::Relaxed);
                    tokio::task::yield_now().await;
                }
            }
        });
        Self { authority, node, _peer: peer, stop, answered, asking }
    }

    fn address(&self) -> String {
        self.node.address().unwrap()
    }

    /// Checks, during a flood, that a new node can join and that the peer still gets answers.
    async fn check_service(self) -> Node {
        let before = self.answered.load(Ordering::Relaxed);
        let newcomer = Node::builder().credentials(issue(&self.authority, "newcomer"));
        let newcomer = newcomer.join(self.node.address()).start().await.unwrap();
        let joined = newcomer.wait_for_peers(1, SOON).await;
        assert!(joined, "{:?}", newcomer.peers().await);
        let more = async || self.answered.load(Ordering::Relaxed) >= before + 100;
        umbel_testkit::until(SOON, "the peer gets answers", more).await;
        self.stop.store(true, Ordering::Relaxed);
        self.asking.await.expect("no ask has failed");
        self.node
    }
}

async fn connect(address: &str) -> TcpStream {
    TcpStream::connect(address).await.unwrap()
}

/// Returns the first message of a TLS client.
fn client_hello() -> Vec<u8> {
    use rustls::pki_types::ServerName;
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let config = rustls::ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&rustls::version::TLS13])
        .unwrap()
        .with_root_certificates(rustls::RootCertStore::empty())
        .with_no_client_auth();
    let name = ServerName::try_from("anybody").unwrap();
    let mut client = rustls::ClientConnection::new(Arc::new(config), name).unwrap();
    let mut hello = Vec::new();
    while client.wants_write() {
        client.write_tls(&mut hello).unwrap();
    }
    hello
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn many_silent_clients_affect_neither_peers_nor_new_nodes() {
    if umbel_testkit::ran_in_own_process() {
        return;
    }
    let scene = Scene::new(patient()).await;
    let mut silent = Vec::new();
    let clients = size(200, 1000);
    for _ in 0..clients {
        silent.push(connect(&scene.address()).await);
    }
    let node = scene.check_service().await;
    assert!(node.refusals().get("busy").is_some_and(|refused| *refused >= clients - 100));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn incomplete_handshakes_affect_neither_peers_nor_new_nodes() {
    let scene = Scene::new(patient()).await;
    let hello = client_hello();
    let mut half_open = Vec::new();
    for turn in 0..size(100, 300) {
        let said: &[u8] = match turn % 4 {
            // In turn: a whole hello whose answer is never read, a part of it, the header of a
            // record, and an alert.
            0 => &hello,
            1 => &hello[..hello.len() / 2],
            2 => &[0x16, 3, 1, 0x40, 0],
            _ => &[0x15, 3, 3, 0, 2, 1],
        };
        let mut client = connect(&scene.address()).await;
        // The node may already have closed this connection.
        let _ = client.write_all(said).await;
        half_open.push(client);
    }
    scene.check_service().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_that_send_single_bytes_are_closed_at_the_deadline() {
    let config = NodeConfig { handshake_deadline: Duration::from_secs(2), ..patient() };
    let scene = Scene::new(config).await;
    let mut dripping = JoinSet::new();
    for _ in 0..50 {
        let mut client = connect(&scene.address()).await;
        dripping.spawn(async move {
            // At this pace, a TLS record of 16 KiB takes far longer than the test waits.
            for byte in [0x16, 3, 1, 0x40, 0].iter().chain(std::iter::repeat(&0)) {
                let wrote = client.write_all(&[*byte]).await;
                let mut answer = [0];
                let ended = timeout(Duration::from_millis(30), client.read(&mut answer)).await;
                if wrote.is_err() || matches!(ended, Ok(Ok(0) | Err(_))) {
                    break;
                }
            }
        });
    }
    let node = scene.check_service().await;
    timeout(SOON, dripping.join_all()).await.expect("all connections are closed");
    let refusals = node.refusals();
    assert!(refusals.contains_key("silent") || refusals.contains_key("tls"), "{refusals:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_authenticated_client_with_a_slow_greeting_is_closed_at_the_deadline() {
    let config = NodeConfig { handshake_deadline: Duration::from_secs(2), ..patient() };
    let scene = Scene::new(config).await;
    let transport = TcpTransport::new(&issue(&scene.authority, "slow"));
    let mut stream = transport.dial(&scene.address()).await.unwrap().stream;
    let dripping = async {
        for byte in b"umbl\x00\x04\x00\x00".iter().chain(std::iter::repeat(&0)) {
            let said = async {
                stream.write_all(&[*byte]).await?;
                stream.flush().await
            };
            if said.await.is_err() {
                return;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    timeout(SOON, dripping).await.expect("the node closes the connection");
    let node = scene.check_service().await;
    assert!(node.refusals().contains_key("silent"), "{:?}", node.refusals());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn connections_over_the_handshake_limit_are_closed() {
    let config = NodeConfig { handshakes_max: 8, ..patient() };
    let scene = Scene::new(config).await;
    let mut clients = Vec::new();
    for _ in 0..200 {
        clients.push(connect(&scene.address()).await);
    }
    let mut ended = JoinSet::new();
    for mut client in clients {
        ended.spawn(async move {
            let _ = client.read(&mut [0]).await;
        });
    }
    for _ in 0..192 {
        timeout(SOON, ended.join_next()).await.expect("all but eight connections are closed");
    }
    assert_eq!(ended.len(), 8);
    scene.check_service().await;
}

/// A subscriber that counts the warnings about refusals.
#[derive(Clone, Default)]
struct Warnings(Arc<AtomicU64>);

impl Subscriber for Warnings {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.target() == "umbel" && *metadata.level() <= Level::WARN
    }

    fn event(&self, event: &Event<'_>) {
        struct Refused(bool);
        impl Visit for Refused {
            fn record_debug(&mut self, field: &Field, _: &dyn std::fmt::Debug) {
                self.0 |= field.name() == "cause";
            }
        }
        let mut refused = Refused(false);
        event.record(&mut refused);
        self.0.fetch_add(u64::from(refused.0), Ordering::Relaxed);
    }

    fn new_span(&self, _: &span::Attributes<'_>) -> span::Id {
        span::Id::from_u64(1)
    }

    fn record(&self, _: &span::Id, _: &span::Record<'_>) {}
    fn record_follows_from(&self, _: &span::Id, _: &span::Id) {}
    fn enter(&self, _: &span::Id) {}
    fn exit(&self, _: &span::Id) {}
}

#[tokio::test]
async fn each_refusal_is_counted_and_one_per_cause_and_period_is_logged() {
    if umbel_testkit::ran_in_own_process() {
        return;
    }
    let warnings = Warnings::default();
    // The test uses a single thread, on which the node's tasks run too.
    let _guard = tracing::subscriber::set_default(warnings.clone());
    let authority = Authority::create("shop".parse().unwrap()).unwrap();
    let node = Node::builder().credentials(issue(&authority, "a")).listen("127.0.0.1:0");
    let node = node.start().await.unwrap();
    let began = Instant::now();
    for _ in 0..300 {
        let mut client = connect(&node.address().unwrap()).await;
        client.write_all(b"GET / HTTP/1.1\r\n\r\n").await.unwrap();
        let _ = client.read_to_end(&mut Vec::new()).await;
    }
    let counted = async || node.refusals().values().sum::<u64>() >= 300;
    umbel_testkit::until(SOON, "each refusal is counted", counted).await;
    let causes = node.refusals().len() as u64;
    let periods = began.elapsed().as_secs() / 10 + 1;
    let logged = warnings.0.load(Ordering::Relaxed);
    assert!((1..=causes * periods).contains(&logged), "{logged} for {causes} causes");
}
