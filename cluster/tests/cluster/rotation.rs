//! Certificates are replaced and revoked, certificates expire, and connections reach their maximum
//! age while nodes work.

mod age;
mod secret;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use tempfile::TempDir;
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use umbel_actors::Reply;
use umbel_cluster::protocol::{Identity, LinkId, PeerState};
use umbel_cluster::{
    Authority, CertificateView, CertsError, Credentials, IssueOptions, ListDates, MemoryNetwork,
    Node, NodeConfig, StartError,
};
use umbel_testkit::cluster::patient;
use umbel_testkit::size;

const SOON: Duration = Duration::from_secs(60);
const HOUR: Duration = Duration::from_secs(60 * 60);

/// Counts numbers that arrive in order. Fails if a number is missing or repeated.
struct Counter(u64);

#[umbel::actor(remote)]
impl Counter {
    pub fn next(&mut self, number: u64) {
        assert_eq!(number, self.0, "a message is lost, repeated or out of order");
        self.0 += 1;
    }

    pub fn total(&self) -> u64 {
        self.0
    }

    pub fn echo(&self, bytes: Vec<u8>) -> Vec<u8> {
        bytes
    }

    pub fn slow(&self, wait: Duration, reply: Reply<u64>) {
        tokio::spawn(async move {
            tokio::time::sleep(wait).await;
            reply.send(7);
        });
    }
}

fn authority() -> Authority {
    Authority::create("shop".parse().unwrap()).unwrap()
}

fn issue(authority: &Authority, name: &str) -> Credentials {
    authority.issue(&name.parse().unwrap(), &IssueOptions::new()).unwrap()
}

async fn start(credentials: Credentials, seeds: &[&Node], config: NodeConfig) -> Node {
    Node::builder()
        .credentials(credentials)
        .listen("127.0.0.1:0")
        .join(seeds.iter().map(|seed| seed.address().unwrap()))
        .config(config)
        .start()
        .await
        .unwrap()
}

async fn until(what: &str, holds: impl AsyncFnMut() -> bool) {
    umbel_testkit::until(SOON, what, holds).await;
}

/// Returns the id of the link to `peer` as `node` sees it.
async fn link(node: &Node, peer: &Node) -> Option<LinkId> {
    let view = node.peers().await.unwrap();
    let peer = view.peers.into_iter().find(|one| one.name == peer.id().name)?;
    match peer.state {
        PeerState::Linked { link, .. } => Some(link),
        _ => None,
    }
}

/// Returns the reason that `node` reports for the end of its last link to `peer`.
async fn last_error(node: &Node, peer: &Node) -> String {
    let view = node.peers().await.unwrap();
    let peer = view.peers.into_iter().find(|one| one.name == peer.id().name);
    peer.and_then(|peer| peer.last_error).map(|why| why.to_string()).unwrap_or_default()
}

/// Sends consecutive numbers and asks without a pause until it is stopped. The asks outlast a jump of the clock.
struct Traffic {
    stop: Arc<AtomicBool>,
    sent: Arc<AtomicU64>,
    tasks: Vec<tokio::task::JoinHandle<()>>,
}

impl Traffic {
    fn start(counter: &CounterRef) -> Self {
        let (stop, sent) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicU64::new(0)));
        let teller = tokio::spawn({
            let (stop, sent, counter) = (stop.clone(), sent.clone(), counter.clone());
            async move {
                while !stop.load(Ordering::Relaxed) {
                    let number = sent.fetch_add(1, Ordering::Relaxed);
                    counter.next(number).tell().await.unwrap();
                    tokio::task::yield_now().await;
                }
            }
        });
        let asker = tokio::spawn({
            let (stop, counter) = (stop.clone(), counter.clone());
            async move {
                while !stop.load(Ordering::Relaxed) {
                    counter.total().within(HOUR).await.unwrap();
                }
            }
        });
        // Large messages need many TLS records, so connections are replaced in the middle of one.
        let echoing = (0..2_u8).map(|number| {
            let (stop, counter) = (stop.clone(), counter.clone());
            tokio::spawn(async move {
                let bytes = vec![number; 100 * 1024];
                while !stop.load(Ordering::Relaxed) {
                    let echo = counter.echo(bytes.clone()).within(HOUR).await;
                    assert!(echo.unwrap() == bytes);
                }
            })
        });
        let tasks = echoing.chain([teller, asker]).collect();
        Self { stop, sent, tasks }
    }

    fn sent(&self) -> u64 {
        self.sent.load(Ordering::Relaxed)
    }

    /// Stops the traffic. Checks that every number has arrived once and in order, and returns their
    /// count.
    async fn end(self, counter: &CounterRef) -> u64 {
        self.stop.store(true, Ordering::Relaxed);
        for task in self.tasks {
            let ended = tokio::time::timeout(SOON, task).await.expect("each ask is answered");
            ended.expect("no tell and no ask has failed");
        }
        let sent = self.sent.load(Ordering::Relaxed);
        assert_eq!(counter.total().within(SOON).await.unwrap(), sent);
        sent
    }
}

/// Starts two nodes and a counter on the first. Returns the counter's address as the second node
/// resolves it.
async fn pair(authority: &Authority, config: &NodeConfig) -> (Node, Node, CounterRef) {
    let a = start(issue(authority, "a"), &[], config.clone()).await;
    let counter = a.system().start(Counter(0)).await.unwrap();
    a.register("counter", &counter).await.unwrap();
    let b = start(issue(authority, "b"), &[&a], config.clone()).await;
    let counter = CounterRef::of(b.resolve_within(SOON, "counter").await.unwrap());
    (a, b, counter)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rotating_certificates_under_traffic_loses_no_message() {
    let shop = authority();
    let (a, b, counter) = pair(&shop, &patient()).await;
    let first = link(&b, &a).await;
    let traffic = Traffic::start(&counter);
    for round in 1..=size(1, 3) {
        let (before, of_b) = (b.renewals(), issue(&shop, "b"));
        b.rotate(of_b.clone()).await.unwrap();
        a.rotate(issue(&shop, "a")).await.unwrap();
        assert_eq!(b.credentials().unwrap().certificate_pem(), of_b.certificate_pem());
        until("both lanes are replaced", async || b.renewals() >= before + 2).await;
        let sent = traffic.sent();
        until("the traffic continues", async || traffic.sent() > sent + 10 * round).await;
    }
    traffic.end(&counter).await;
    assert_eq!(link(&b, &a).await, first, "the link survives its certificates");
    assert_eq!((a.refusals().len(), b.refusals().len()), (0, 0), "{:?}", b.refusals());
}

#[tokio::test]
async fn a_connection_whose_handshake_spans_a_rotation_is_replaced() {
    let shop = authority();
    let a = start(issue(&shop, "a"), &[], patient()).await;
    let relay = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let b = Node::builder().credentials(issue(&shop, "b")).listen("127.0.0.1:0").config(patient());
    let b = b.join([relay.local_addr().unwrap().to_string()]).start().await.unwrap();
    let (mut from, _) = relay.accept().await.unwrap();
    from.peek(&mut [0]).await.unwrap();
    b.rotate(issue(&shop, "b")).await.unwrap();

    let target = a.address().unwrap().to_string();
    tokio::spawn(async move {
        loop {
            let mut to = TcpStream::connect(&target).await.unwrap();
            tokio::spawn(async move { copy_bidirectional(&mut from, &mut to).await });
            from = relay.accept().await.unwrap().0;
        }
    });
    until("the first connection is replaced", async || b.renewals() > 0).await;
}

#[tokio::test]
async fn rotate_refuses_credentials_of_another_node_or_a_transport_without_certificates() {
    let shop = authority();
    let a = start(issue(&shop, "a"), &[], NodeConfig::default()).await;
    let before = a.credentials().unwrap();
    let another = a.rotate(issue(&shop, "c")).await.unwrap_err();
    assert!(matches!(another, CertsError::OtherIdentity { .. }), "{another}");
    let bank = Authority::create("bank".parse().unwrap()).unwrap();
    let elsewhere = a.rotate(issue(&bank, "a")).await.unwrap_err();
    assert!(matches!(elsewhere, CertsError::OtherIdentity { .. }), "{elsewhere}");
    assert_eq!(a.credentials().unwrap().certificate_pem(), before.certificate_pem());

    let identity = Identity::new("shop".parse().unwrap(), "m".parse().unwrap());
    let memory = Node::builder().transport(MemoryNetwork::new().transport(identity));
    let memory = memory.start().await.unwrap();
    assert!(memory.credentials().is_none());
    let unused = memory.rotate(issue(&shop, "m")).await.unwrap_err();
    assert!(matches!(unused, CertsError::NotUsed), "{unused}");
    assert!(matches!(memory.revoke("x.pem").await, Err(CertsError::NotUsed)));
}

fn serial(directory: &TempDir, credentials: &Credentials) -> String {
    let file = directory.path().join("shown.pem");
    std::fs::write(&file, credentials.certificate_pem()).unwrap();
    CertificateView::read(file).unwrap().remove(0).serial
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn revoking_a_node_closes_its_links_and_both_ends_report_the_reason() {
    let (shop, directory) = (authority(), TempDir::new().unwrap());
    let (a, b, counter) = pair(&shop, &patient()).await;
    let of_c = issue(&shop, "c");
    let c = start(of_c.clone(), &[&a], NodeConfig::default()).await;
    assert!(a.wait_for_peers(2, SOON).await && b.wait_for_peers(2, SOON).await);
    let (first, traffic) = (link(&b, &a).await, Traffic::start(&counter));

    let list = shop.revocation_list([serial(&directory, &of_c)], &IssueOptions::new()).unwrap();
    let file = directory.path().join("revoked.pem");
    std::fs::write(&file, list).unwrap();
    a.revoke(&file).await.unwrap();
    assert_eq!(a.linked(), [b.id().clone()], "the link is closed before `revoke` returns");
    b.revoke(&file).await.unwrap();
    until("c has lost all its links", async || c.linked().is_empty()).await;
    until("c is refused", async || last_error(&c, &a).await.contains("refused our certificate"))
        .await;
    assert!(last_error(&c, &a).await.contains("revoked"), "{}", last_error(&c, &a).await);
    assert!(last_error(&a, &c).await.contains("revoked"), "{}", last_error(&a, &c).await);
    assert!(a.refusals().contains_key("untrusted"), "{:?}", a.refusals());
    let refused = async || a.refusals().contains_key("certificate");
    until("the refusal of the revoked node is counted", refused).await;
    traffic.end(&counter).await;
    assert_eq!(link(&b, &a).await, first, "other links are not affected");

    let broken = directory.path().join("broken.pem");
    std::fs::write(&broken, "nothing").unwrap();
    assert!(matches!(a.revoke(&broken).await, Err(CertsError::Unusable { .. })));
    let empty = shop.revocation_list([""; 0], &IssueOptions::new()).unwrap();
    std::fs::write(&file, empty).unwrap();
    a.revoke(&file).await.unwrap();
    until("c is accepted again", async || a.linked().len() == 2).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_link_is_closed_when_the_peers_certificate_expires_unless_it_was_replaced() {
    let shop = authority();
    let short = |name: &str| {
        let options = IssueOptions::new().valid_for(Duration::from_secs(10));
        shop.issue(&name.parse().unwrap(), &options).unwrap()
    };
    let a = start(issue(&shop, "a"), &[], NodeConfig::default()).await;
    let (expiring, rotated) = (
        start(short("b"), &[&a], NodeConfig::default()).await,
        start(short("c"), &[&a], NodeConfig::default()).await,
    );
    assert!(a.wait_for_peers(2, SOON).await);
    let first = link(&a, &rotated).await;
    rotated.rotate(issue(&shop, "c")).await.unwrap();
    let lost = async || !a.linked().contains(&expiring.id());
    until("the link with the expired one ends", lost).await;
    assert!(
        last_error(&a, &expiring).await.contains("expired"),
        "{}",
        last_error(&a, &expiring).await
    );
    until("the expired node knows the reason", async || {
        last_error(&expiring, &a).await.contains("expired")
    })
    .await;
    assert_eq!(link(&a, &rotated).await, first);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn list_dates_decide_whether_an_expired_revocation_list_is_enforced() {
    let (shop, directory) = (authority(), TempDir::new().unwrap());
    let file = directory.path().join("revoked.pem");
    let list = |lasts| {
        let options = IssueOptions::new().valid_for(lasts);
        std::fs::write(&file, shop.revocation_list([""; 0], &options).unwrap()).unwrap();
    };
    list(Duration::from_secs(10));
    let lenient = issue(&shop, "a").with_revocation_lists(&file).unwrap();
    let strict = issue(&shop, "b").with_list_dates(ListDates::Enforced);
    let a = start(lenient, &[], NodeConfig::default()).await;
    let b = start(strict.with_revocation_lists(&file).unwrap(), &[], NodeConfig::default()).await;
    let c = start(issue(&shop, "c"), &[&a, &b], NodeConfig::default()).await;
    assert!(c.wait_for_peers(2, SOON).await);
    let with_c = |node: &Node| node.linked().contains(&c.id());
    until("all are linked", async || with_c(&a) && with_c(&b)).await;
    until("b closes links that it cannot check", async || !with_c(&b)).await;
    assert!(last_error(&b, &c).await.contains("revocation list"), "{}", last_error(&b, &c).await);
    assert!(with_c(&a), "a ignores the expiry date of the list");
    // Changing how dates are treated keeps the lists, and new lists keep how dates are treated.
    list(HOUR);
    b.revoke(&file).await.unwrap();
    until("b accepts c again with a newer list", async || with_c(&b)).await;
}

#[tokio::test]
async fn a_maximum_age_out_of_range_is_refused() {
    for age in [Duration::from_millis(999), Duration::from_secs(366 * 24 * 3600 + 1)] {
        let config = NodeConfig { link_age_max: age, ..NodeConfig::default() };
        let started = Node::builder().credentials(issue(&authority(), "a")).config(config).start();
        assert!(matches!(started.await, Err(StartError::LinkAge(found)) if found == age));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn large_messages_continue_while_their_connections_are_replaced() {
    let shop = authority();
    let (a, b, counter) = pair(&shop, &patient()).await;
    let first = link(&b, &a).await;
    let bytes = vec![7; 1 << 20];
    let echo = async || {
        let echo = counter.echo(bytes.clone()).within(SOON).await;
        assert!(echo.unwrap() == bytes);
    };
    // The first message opens the bulk lane.
    echo().await;
    for _ in 0..size(1, 3) {
        let before = b.renewals();
        b.rotate(issue(&shop, "b")).await.unwrap();
        a.rotate(issue(&shop, "a")).await.unwrap();
        until("three connections are replaced", async || {
            echo().await;
            b.renewals() >= before + 3
        })
        .await;
    }
    assert!(first.is_some() && link(&b, &a).await == first, "{}", last_error(&b, &a).await);
    assert_eq!((a.refusals().len(), b.refusals().len()), (0, 0), "{:?}", b.refusals());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn revoking_a_node_aborts_its_large_messages() {
    let (shop, directory) = (authority(), TempDir::new().unwrap());
    let (a, b, counter) = pair(&shop, &patient()).await;
    let asking = |bytes: usize| {
        let counter = counter.clone();
        async move { counter.echo(vec![7; bytes]).within(SOON).await }
    };
    let bytes = size(256 << 10, 2 << 20);
    // Twice, because the first message has to open the bulk lane.
    for _ in 0..2 {
        assert!(asking(bytes).await.unwrap().len() == bytes);
    }
    let pending = tokio::spawn(asking(size(8, 32) << 20));
    let of_b = serial(&directory, &b.credentials().unwrap());
    let list = shop.revocation_list([of_b], &IssueOptions::new()).unwrap();
    let file = directory.path().join("revoked.pem");
    std::fs::write(&file, list).unwrap();
    a.revoke(&file).await.unwrap();
    let asked = pending.await.unwrap();
    assert!(asked.is_err(), "a revoked peer got an answer");
    assert!(a.linked().is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_link_survives_many_replaced_connections() {
    let network = MemoryNetwork::new();
    let config = NodeConfig { link_age_max: SOON, ..NodeConfig::default() };
    let start = |name: &str, seeds: &[&str]| {
        let identity = Identity::new("shop".parse().unwrap(), name.parse().unwrap());
        let node = Node::builder().transport(network.transport(identity)).listen(name);
        node.join(seeds.iter().copied()).config(config.clone()).start()
    };
    let a = start("a", &[]).await.unwrap();
    let counter = a.system().start(Counter(0)).await.unwrap();
    a.register("counter", &counter).await.unwrap();
    let b = start("b", &["a"]).await.unwrap();
    let counter = CounterRef::resolve(&b, "counter").await.unwrap();
    let (first, mut watch) = (link(&b, &a).await, counter.watch());
    let rounds: u64 = size(72, 240);
    for number in 0..rounds {
        counter.next(number).tell().await.unwrap();
        assert!(tokio::time::timeout(Duration::from_secs(10), &mut watch).await.is_err());
    }
    assert_eq!(counter.total().await.unwrap(), rounds);
    assert_eq!(link(&b, &a).await, first);
    // Two lanes, whose connections are replaced after about 40 to 51 s.
    let of_two = b.renewals();
    assert!(size(24..42, 80..140).contains(&of_two), "{of_two}");
    // Large messages open a third lane, in both directions. Its connections are replaced as well.
    let bytes = vec![7; 200 << 10];
    for number in rounds..2 * rounds {
        counter.next(number).tell().await.unwrap();
        if number % 8 == 0 {
            let echo = counter.echo(bytes.clone()).await.unwrap();
            assert!(echo == bytes);
        }
        assert!(tokio::time::timeout(Duration::from_secs(10), &mut watch).await.is_err());
    }
    assert_eq!(counter.total().await.unwrap(), 2 * rounds);
    assert_eq!(link(&b, &a).await, first);
    // Two lanes alone would cause at most one replacement in two rounds.
    let of_three = b.renewals() - of_two;
    assert!(size(39..60, 130..200).contains(&of_three), "{of_three}");
    assert_eq!((a.refusals().len(), b.refusals().len()), (0, 0));
}
