//! Nodes and clients that do not belong to the cluster are refused with a reason, and do not affect
//! others.

use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use umbel_actors::codec;
use umbel_actors::{Clock, WallClock};
use umbel_cluster::protocol::{
    CodecId, Held, Hello, Incarnation, Lane, LinkId, NodeId, Refusal, VersionRange, Welcome,
};
use umbel_cluster::{
    Authority, Connection, Credentials, IssueOptions, Node, NodeConfig, TcpTransport, Transport,
};
use umbel_testkit::clock;

use crate::greeting::{self, Answer, VERSIONS, greet};

const SOON: Duration = Duration::from_secs(20);

fn authority(cluster: &str) -> Authority {
    Authority::create(cluster.parse().unwrap()).unwrap()
}

fn issue(authority: &Authority, name: &str) -> Credentials {
    authority.issue(&name.parse().unwrap(), &IssueOptions::new()).unwrap()
}

async fn start(credentials: Credentials, seeds: &[&Node]) -> Node {
    Node::builder()
        .credentials(credentials)
        .listen("127.0.0.1:0")
        .join(seeds.iter().map(|seed| seed.address().unwrap()))
        .start()
        .await
        .unwrap()
}

async fn wait_until(what: &str, holds: impl AsyncFnMut() -> bool) {
    umbel_testkit::until(3 * SOON, what, holds).await;
}

/// Returns the error that a node's view shows for its only seed or peer.
async fn told(node: &Node) -> Option<String> {
    let view = node.peers().await.unwrap();
    let seed = view.seeds.first().and_then(|seed| seed.last_error.clone());
    let peer = view.peers.first().and_then(|peer| peer.last_error.clone());
    seed.or(peer).map(|why| why.to_string())
}

/// Lets `stranger` dial `node`. The node must count `cause`, and the stranger must get an error
/// that contains all of `text`.
async fn refused(node: &Node, stranger: Credentials, cause: &str, text: &[&str]) {
    let stranger = start(stranger, &[node]).await;
    wait_until("the stranger gets a reason", async || told(&stranger).await.is_some()).await;
    let why = told(&stranger).await.unwrap();
    for text in text {
        assert!(why.contains(text), "{why:?} does not contain {text:?}");
    }
    wait_until("the refusal is counted", async || node.refusals().contains_key(cause)).await;
    assert!(node.linked().is_empty());
    assert!(stranger.linked().is_empty());
}

#[tokio::test]
async fn a_certificate_from_another_authority_is_refused_at_both_ends() {
    let node = start(issue(&authority("shop"), "a"), &[]).await;
    let stranger = issue(&authority("shop"), "b");
    // The dialling node itself notices that the other node's authority is not its own.
    let stranger = start(stranger, &[&node]).await;
    wait_until("the dialling node has a reason", async || told(&stranger).await.is_some()).await;
    let why = told(&stranger).await.unwrap();
    assert!(why.contains("authority"), "{why}");
    wait_until("the accepting node counts the refusal", async || !node.refusals().is_empty()).await;
    wait_until("the dialling node counts the refusal", async || !stranger.refusals().is_empty())
        .await;
}

#[tokio::test]
async fn an_expired_certificate_is_refused_with_the_reason() {
    let shop = authority("shop");
    let node = start(issue(&shop, "a"), &[]).await;
    let long_ago = rustls_time(Duration::from_secs(1_700_000_000));
    let options = IssueOptions::new().issued_at(long_ago).valid_for(Duration::from_secs(3600));
    let expired = shop.issue(&"b".parse().unwrap(), &options).unwrap();
    refused(&node, expired, "certificate", &["refused our certificate"]).await;
}

fn rustls_time(since_epoch: Duration) -> rustls::pki_types::UnixTime {
    rustls::pki_types::UnixTime::since_unix_epoch(since_epoch)
}

#[tokio::test]
async fn a_second_node_with_the_same_name_is_refused_while_the_first_one_runs() {
    let shop = authority("shop");
    let node = start(issue(&shop, "a"), &[]).await;
    refused(&node, issue(&shop, "a"), "name-taken", &["same name", "stop one"]).await;
}

/// A client that sends the greeting by hand, over real TLS with real credentials.
struct ManualClient {
    transport: TcpTransport,
    node: String,
}

impl ManualClient {
    fn new(credentials: &Credentials, node: &Node) -> Self {
        Self { transport: TcpTransport::new(credentials), node: node.address().unwrap() }
    }

    async fn dial(&self) -> Connection {
        self.transport.dial(&self.node).await.unwrap()
    }

    async fn say(&self, hello: &Hello) -> (Connection, Answer) {
        let mut connection = self.dial().await;
        let answer = greet(&mut connection, hello).await;
        (connection, answer)
    }
}

fn hello(cluster: &str, name: &str) -> Hello {
    Hello {
        protocol: VERSIONS,
        codec: CodecId(codec::CODEC_ID),
        cluster: cluster.parse().unwrap(),
        node: NodeId { name: name.parse().unwrap(), incarnation: Incarnation(1) },
        listen: None,
        lane: Lane::Control,
        link: LinkId(77),
        held: Held::default(),
    }
}

#[tokio::test]
async fn a_hello_that_does_not_match_the_certificate_is_refused() {
    let shop = authority("shop");
    let node = start(issue(&shop, "a"), &[]).await;
    let client = ManualClient::new(&issue(&shop, "b"), &node);
    let (_, answer) = client.say(&hello("shop", "c")).await;
    assert!(matches!(answer, Answer::Refused(Refusal::NotYourCertificate { .. })), "{answer:?}");
    let (_, answer) = client.say(&hello("bank", "b")).await;
    assert!(matches!(answer, Answer::Refused(Refusal::NotYourCertificate { .. })), "{answer:?}");
    assert_eq!(node.refusals().get("not-your-certificate"), Some(&2));
    let (_, answer) = client.say(&hello("shop", "b")).await;
    assert!(matches!(answer, Answer::Welcome(_)), "{answer:?}");
}

#[tokio::test]
async fn a_node_without_a_common_version_or_codec_is_refused() {
    let shop = authority("shop");
    let node = start(issue(&shop, "a"), &[]).await;
    let client = ManualClient::new(&issue(&shop, "b"), &node);
    let future = Hello { protocol: VersionRange { min: 9, max: 9 }, ..hello("shop", "b") };
    let (_, answer) = client.say(&future).await;
    assert!(matches!(answer, Answer::Refused(Refusal::Protocol { .. })), "{answer:?}");
    let foreign = Hello { codec: CodecId(99), ..hello("shop", "b") };
    let (_, answer) = client.say(&foreign).await;
    assert!(matches!(answer, Answer::Refused(Refusal::Codec { .. })), "{answer:?}");
}

#[tokio::test]
async fn a_newer_node_links_with_the_highest_common_version() {
    let shop = authority("shop");
    let node = start(issue(&shop, "a"), &[]).await;
    let later = ManualClient::new(&issue(&shop, "b"), &node);
    let mut lanes = Vec::new();
    let id = NodeId { name: "b".parse().unwrap(), incarnation: now() };
    for lane in [Lane::Control, Lane::Data] {
        let hello = Hello {
            protocol: VersionRange { min: 1, max: 9 },
            lane,
            node: id.clone(),
            ..hello("shop", "b")
        };
        let mut connection = later.dial().await;
        greeting::send(&mut connection, &hello).await;
        let answer = greeting::receive(&mut connection).await;
        assert!(matches!(answer, Answer::Welcome(Welcome { protocol: 5, .. })), "{answer:?}");
        // The second part of the greeting, with one field that the node does not know.
        connection.stream.write_all(b"umbl\x05\0\0\0\x55\x03new").await.unwrap();
        connection.stream.flush().await.unwrap();
        let mut theirs = [0; 8];
        connection.stream.read_exact(&mut theirs).await.unwrap();
        assert_eq!(&theirs, b"umbl\0\0\0\0");
        lanes.push(connection);
    }
    wait_until("the nodes are linked", async || node.linked().len() == 1).await;
}

/// Returns the incarnation of a node that starts now.
fn now() -> Incarnation {
    Incarnation(WallClock.now().as_micros() as u64)
}

#[tokio::test]
async fn a_lane_without_a_control_lane_is_refused() {
    let shop = authority("shop");
    let node = start(issue(&shop, "a"), &[]).await;
    let client = ManualClient::new(&issue(&shop, "b"), &node);
    let (_, answer) = client.say(&Hello { lane: Lane::Data, ..hello("shop", "b") }).await;
    assert!(matches!(answer, Answer::Refused(Refusal::UnknownLink)), "{answer:?}");
    let (_, answer) = client.say(&Hello { lane: Lane::Bulk, ..hello("shop", "b") }).await;
    assert!(matches!(answer, Answer::Refused(Refusal::UnknownLink)), "{answer:?}");
    let (_, answer) = client.say(&Hello { lane: Lane::Rider, ..hello("shop", "b") }).await;
    assert!(matches!(answer, Answer::Refused(Refusal::NoRider)), "{answer:?}");
}

#[tokio::test]
async fn a_later_incarnation_fences_the_earlier_one() {
    let shop = authority("shop");
    let node = start(issue(&shop, "a"), &[]).await;
    let client = ManualClient::new(&issue(&shop, "b"), &node);
    let life = |incarnation, link| {
        let mut hello = hello("shop", "b");
        hello.node.incarnation = Incarnation(incarnation);
        hello.link = LinkId(link);
        hello
    };
    let (_first, answer) = client.say(&life(2, 1)).await;
    assert!(matches!(answer, Answer::Welcome(_)), "{answer:?}");
    let (_second, answer) = client.say(&life(3, 2)).await;
    assert!(matches!(answer, Answer::Welcome(_)), "{answer:?}");
    let (_, answer) = client.say(&life(2, 3)).await;
    let fenced = Refusal::Fenced { known: Incarnation(3) };
    assert!(matches!(&answer, Answer::Refused(refusal) if *refusal == fenced), "{answer:?}");
}

/// Opens a link and violates the protocol on one of its lanes.
async fn violate(lane: Lane, bytes: &[u8]) {
    let shop = authority("shop");
    let node = start(issue(&shop, "a"), &[]).await;
    let client = ManualClient::new(&issue(&shop, "b"), &node);
    let (mut control, answer) = client.say(&hello("shop", "b")).await;
    assert!(matches!(answer, Answer::Welcome(_)), "{answer:?}");
    let (mut data, answer) = client.say(&Hello { lane: Lane::Data, ..hello("shop", "b") }).await;
    assert!(matches!(answer, Answer::Welcome(_)), "{answer:?}");
    assert!(node.wait_for_peers(1, 3 * SOON).await);
    let mut bulk = if lane == Lane::Bulk {
        let (bulk, answer) = client.say(&Hello { lane, ..hello("shop", "b") }).await;
        assert!(matches!(answer, Answer::Welcome(_)), "{answer:?}");
        Some(bulk)
    } else {
        None
    };
    let broken = match lane {
        Lane::Control => &mut control.stream,
        Lane::Data => &mut data.stream,
        Lane::Bulk => &mut bulk.as_mut().unwrap().stream,
        Lane::Rider => unreachable!("this node carries no rider"),
    };
    broken.write_all(bytes).await.unwrap();
    broken.flush().await.unwrap();
    wait_until("the link is closed", async || node.linked().is_empty()).await;
    // The node must still accept other peers.
    let honest = start(issue(&shop, "c"), &[&node]).await;
    assert!(honest.wait_for_peers(1, 3 * SOON).await);
}

#[tokio::test]
async fn invalid_data_on_any_lane_only_closes_that_link() {
    violate(Lane::Control, &[0xff; 64]).await;
    violate(Lane::Control, &[3, 0, 0, 0, 0xee, 1, 2]).await;
    violate(Lane::Data, &[0xff; 64]).await;
    violate(Lane::Data, &[1, 0, 0, 0, 99]).await;
    violate(Lane::Bulk, &[0xff; 64]).await;
    violate(Lane::Bulk, &[1, 0, 0, 0, 99]).await;
    // A chunk of a message that was not announced, and a large message with an invalid head.
    violate(Lane::Bulk, &[4, 0, 0, 0, 2, 1, 0, 7]).await;
    violate(Lane::Bulk, &[5, 0, 0, 0, 1, 1, 9, 0, 99]).await;
}

#[tokio::test]
async fn a_duplicate_or_invalid_correlation_id_closes_the_link() {
    // Two asks to an unknown actor are refused and closed, but the same id must not occur twice in
    // one message.
    violate(Lane::Data, &[11, 0, 0, 0, 1, 1, 1, 0, 0, 0, 0, 2, 5, 5, 0]).await;
    // An id beyond the maximum number of asks.
    violate(Lane::Data, &[12, 0, 0, 0, 1, 1, 1, 0, 0, 0, 0, 1, 0xff, 0xff, 0x7f, 0]).await;
}

#[tokio::test]
async fn a_frame_before_the_handshake_is_refused() {
    let shop = authority("shop");
    let node = start(issue(&shop, "a"), &[]).await;
    let client = ManualClient::new(&issue(&shop, "b"), &node);
    for frame in [&[9, 0, 0, 0, 4, 0, 0, 0, 0, 0, 0, 1, 0][..], &[5, 0, 0, 0, 0, 0, 0, 0, 0]] {
        let mut connection = client.dial().await;
        connection.stream.write_all(frame).await.unwrap();
        connection.stream.flush().await.unwrap();
        let mut rest = Vec::new();
        let _ = connection.stream.read_to_end(&mut rest).await;
        assert!(rest.is_empty());
    }
    assert_eq!(node.refusals().get("greeting"), Some(&2));
    assert!(node.linked().is_empty());
}

#[tokio::test]
async fn answers_refusals_and_cancellations_of_unknown_asks_are_ignored() {
    let shop = authority("shop");
    let node = start(issue(&shop, "a"), &[]).await;
    let client = ManualClient::new(&issue(&shop, "b"), &node);
    let (_control, _) = client.say(&hello("shop", "b")).await;
    let (mut data, _) = client.say(&Hello { lane: Lane::Data, ..hello("shop", "b") }).await;
    assert!(node.wait_for_peers(1, 3 * SOON).await);
    for frame in [&[4, 0, 0, 0, 2, 0, 9, 1][..], &[3, 0, 0, 0, 3, 9, 1], &[2, 0, 0, 0, 5, 9]] {
        data.stream.write_all(&frame.repeat(1000)).await.unwrap();
    }
    // A message to an unknown actor is returned after all of these, so the lane has read them.
    data.stream.write_all(&[8, 0, 0, 0, 1, 0, 99, 0, 0, 0, 0, 7]).await.unwrap();
    data.stream.flush().await.unwrap();
    let (mut kind, mut body) = (0, Vec::new());
    while kind != 7 {
        let length = data.stream.read_u32_le().await.unwrap();
        body.resize(length as usize, 0);
        data.stream.read_exact(&mut body).await.unwrap();
        kind = body[0];
    }
    assert_eq!(body[1], 99);
    assert_eq!(node.linked().len(), 1);
}

#[tokio::test]
async fn a_registry_entry_in_the_name_of_another_node_closes_the_link() {
    use umbel_cluster::protocol::{Control, Entry, EntryKey, ReplicaMessage};
    let entry = Entry::new("Greet#00000000".try_into().unwrap());
    let key = EntryKey { name: "greeter".try_into().unwrap(), actor: 1 };
    let victim = NodeId { name: "victim".parse().unwrap(), incarnation: Incarnation(1) };
    let lie = ReplicaMessage::Snapshot {
        origin: victim,
        version: 1,
        part: 0,
        last: true,
        entries: vec![(key, entry)],
    };
    let mut bytes = vec![0; 4];
    codec::encode(&Control::Registry(lie), &mut bytes, 4096).unwrap();
    let length = (bytes.len() - 4) as u32;
    bytes[..4].copy_from_slice(&length.to_le_bytes());
    violate(Lane::Control, &bytes).await;
}

#[tokio::test]
async fn a_client_with_an_invalid_or_incomplete_greeting_is_closed() {
    let shop = authority("shop");
    let config = NodeConfig { handshake_deadline: 10 * SOON, ..NodeConfig::default() };
    let node = Node::builder()
        .credentials(issue(&shop, "a"))
        .listen("127.0.0.1:0")
        .config(config)
        .start()
        .await
        .unwrap();
    let client = ManualClient::new(&issue(&shop, "b"), &node);
    for greeting in [&b"GET / HTTP/1.1\r\n"[..], b"umbl\xff\xff\xff\xff", b"umbl\x01\0\0\0\xff"] {
        let mut connection = client.dial().await;
        connection.stream.write_all(greeting).await.unwrap();
        connection.stream.flush().await.unwrap();
        let mut rest = Vec::new();
        let _ = connection.stream.read_to_end(&mut rest).await;
        assert!(rest.is_empty());
    }
    assert_eq!(node.refusals().get("greeting"), Some(&3));
    let mut half = client.dial().await;
    half.stream.write_all(b"umb").await.unwrap();
    half.stream.flush().await.unwrap();
    clock::jump(10 * SOON).await;
    let mut rest = Vec::new();
    let _ = half.stream.read_to_end(&mut rest).await;
    wait_until("the half greeting times out", async || node.refusals().contains_key("silent"))
        .await;
}

/// Returns a node and the two lanes of a link that its peer opened but never uses.
async fn silent_link() -> (Node, Vec<Connection>) {
    use umbel_cluster::MemoryNetwork;
    use umbel_cluster::protocol::Identity;
    let network = MemoryNetwork::new();
    let identity = |name: &str| Identity::new("shop".parse().unwrap(), name.parse().unwrap());
    let node = Node::builder()
        .transport(network.transport(identity("a")))
        .listen("a")
        .start()
        .await
        .unwrap();
    let silent: Arc<dyn Transport> = Arc::new(network.transport(identity("b")));
    let mut lanes = Vec::new();
    for lane in [Lane::Control, Lane::Data] {
        let mut connection = silent.dial("a").await.unwrap();
        greet(&mut connection, &Hello { lane, ..hello("shop", "b") }).await;
        lanes.push(connection);
    }
    assert!(node.wait_for_peers(1, 3 * SOON).await);
    (node, lanes)
}

#[tokio::test(start_paused = true)]
async fn a_leaving_node_waits_at_most_a_second_for_a_peer_that_ignores_the_goodbye() {
    let (node, _lanes) = silent_link().await;
    let since = tokio::time::Instant::now();
    node.leave(SOON).await;
    let took = since.elapsed();
    assert!(took <= Duration::from_millis(1100), "{took:?}");
}

/// Says goodbye, and then sends an empty grant at each interval. Returns the time of the first that fails.
async fn stay_after_goodbye(interval: Duration) -> Duration {
    let (node, mut lanes) = silent_link().await;
    let mut goodbye = vec![0; 4];
    codec::encode(&umbel_cluster::protocol::Control::Goodbye, &mut goodbye, 64).unwrap();
    let length = (goodbye.len() - 4) as u32;
    goodbye[..4].copy_from_slice(&length.to_le_bytes());
    lanes[0].stream.write_all(&goodbye).await.unwrap();
    let since = tokio::time::Instant::now();
    // Read what the node still writes. Its end must come while the peer's own lanes are open.
    for lane in &mut lanes {
        let mut rest = Vec::new();
        let _ = lane.stream.read_to_end(&mut rest).await;
    }
    assert!(node.linked().is_empty());
    let nothing_granted = [9, 0, 0, 0, 4, 0, 0, 0, 0, 0, 0, 0, 0];
    loop {
        tokio::time::sleep(interval).await;
        if lanes[1].stream.write_all(&nothing_granted).await.is_err() {
            return since.elapsed();
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_peer_that_stays_silent_after_its_goodbye_is_closed_after_half_a_minute() {
    let interval = Duration::from_millis(30_100);
    assert_eq!(stay_after_goodbye(interval).await, interval);
}

#[tokio::test(start_paused = true)]
async fn a_peer_that_keeps_sending_after_its_goodbye_is_closed_after_a_minute() {
    let took = stay_after_goodbye(Duration::from_millis(900)).await;
    assert_eq!(took.as_secs(), 60, "{took:?}");
}

#[tokio::test(start_paused = true)]
async fn a_silent_peer_is_declared_down_within_the_maximum_silence() {
    let (node, _lanes) = silent_link().await;
    let since = tokio::time::Instant::now();
    while !node.linked().is_empty() {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    let took = since.elapsed();
    let bound = NodeConfig::default().peers.silence_max;
    assert!(took <= bound + Duration::from_millis(100), "{took:?}");
    assert!(took >= bound - Duration::from_secs(2), "{took:?}");
}
