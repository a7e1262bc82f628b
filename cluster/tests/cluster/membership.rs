//! Ten nodes in separate processes, linked by mutual TLS: they find each other, and all learn
//! of a node that dies, hangs or is cut off.
//!
//! Each child process runs this test binary again. An environment variable makes it start a node.
//! With `UMBEL_MEASURE`, some tests run longer and print measurements; see each test.

use std::io;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::future::BoxFuture;
use rustix::process::Signal;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::Instant;
use umbel_cluster::protocol::{Identity, MemberState};
use umbel_cluster::{
    Authority, ByteStream, Connection, Credentials, Incoming, IssueOptions, Listener, MemberChange,
    Node, NodeConfig, Overwrite, TcpTransport, Transport, TransportError,
};

const CHILD: &str = "UMBEL_TEST_MEMBER";

/// Timeout for all waits, long enough for a busy machine.
const SOON: Duration = Duration::from_secs(60);

/// Returns whether the tests run longer and print measurements.
fn measures() -> bool {
    std::env::var_os("UMBEL_MEASURE").is_some()
}

/// A member as another node sees it: its name, incarnation and state.
type Seen = (String, u64, MemberState);

struct Witness {
    node: Node,
    suspicions: Arc<AtomicU64>,
}

#[umbel::actor(remote)]
impl Witness {
    fn started(&mut self) {
        let (mut members, suspicions) = (self.node.watch_members(), self.suspicions.clone());
        tokio::spawn(async move {
            loop {
                if let MemberChange::Is(event) = members.changed().await
                    && event.state == MemberState::Suspect
                {
                    suspicions.fetch_add(1, Ordering::Relaxed);
                }
            }
        });
    }

    /// Returns the node's own incarnation, and all members.
    pub async fn members(&self) -> (u64, Vec<Seen>) {
        let members = self.node.peers().await.unwrap().members.into_iter();
        let members = members.map(|it| {
            let node = it.member.node;
            (node.name.to_string(), node.incarnation.0, it.state)
        });
        (self.node.id().incarnation.0, members.collect())
    }

    /// Returns how often a member was suspected since the start.
    pub fn suspicions(&self) -> u64 {
        self.suspicions.load(Ordering::Relaxed)
    }

    /// Returns the CPU time that the process has used, in microseconds.
    pub fn cpu(&self) -> u64 {
        let used = rustix::time::clock_gettime(rustix::time::ClockId::ProcessCPUTime);
        (used.tv_sec * 1_000_000 + used.tv_nsec / 1000).cast_unsigned()
    }

    pub fn echo(&self, bytes: Vec<u8>) -> Vec<u8> {
        bytes
    }
}

/// The child process. As a test of its own, it does nothing, because the environment variable is
/// not set.
#[test]
fn child() {
    let Ok(child) = std::env::var(CHILD) else { return };
    let [name, directory, seed] = child.split('|').collect::<Vec<_>>()[..] else { panic!() };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        let (node, _) = start(Path::new(directory), name, Some(seed)).await;
        let closed = tokio::task::spawn_blocking(|| {
            let mut line = String::new();
            io::stdin().read_line(&mut line)
        });
        // Runs until its parent ends, which closes the pipe.
        let _ = closed.await;
        node.leave(Duration::from_secs(2)).await;
    });
}

async fn start(directory: &Path, name: &str, seed: Option<&str>) -> (Node, WitnessRef) {
    let credentials = Credentials::load(
        directory.join(format!("{name}.pem")),
        directory.join(format!("{name}-key.pem")),
        directory.join("ca.pem"),
    );
    let transport =
        Severed { tcp: TcpTransport::new(&credentials.unwrap()), cut: Cut::new(directory, name) };
    let node = Node::builder().transport(transport).listen("127.0.0.1:0").join(seed);
    let node = node.role("witness").version("1").start().await.unwrap();
    let witness = Witness { node: node.clone(), suspicions: Arc::default() };
    let witness = node.system().start(witness).await.unwrap();
    node.register(name, &witness).await.unwrap();
    (node, WitnessRef::of(witness))
}

/// A child process that is killed when it is dropped.
struct Process(Child);

impl Process {
    fn signal(&self, signal: Signal) {
        let id = rustix::process::Pid::from_child(&self.0);
        rustix::process::kill_process(id, signal).unwrap();
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// A cluster whose first node runs in this process, and every other in a process of its own.
struct Cluster {
    directory: tempfile::TempDir,
    node: Node,
    _witness: WitnessRef,
    processes: Vec<Option<Process>>,
}

fn name(number: usize) -> String {
    format!("n{number}")
}

impl Cluster {
    async fn new(nodes: usize) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let authority = Authority::create("ten".parse().unwrap()).unwrap();
        for number in 0..nodes {
            let name = name(number).parse().unwrap();
            let credentials = authority.issue(&name, &IssueOptions::new()).unwrap();
            credentials.save(directory.path(), Overwrite::Replace).unwrap();
        }
        let (node, witness) = start(directory.path(), "n0", None).await;
        Self { directory, node, _witness: witness, processes: vec![None] }
    }

    fn start(&mut self, number: usize) {
        let (directory, seed) = (self.directory.path().display(), self.node.address().unwrap());
        let child = Command::new(std::env::current_exe().unwrap())
            .args(["--exact", "membership::child", "--nocapture"])
            .env(CHILD, format!("{}|{directory}|{seed}", name(number)))
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .spawn()
            .unwrap();
        while self.processes.len() <= number {
            self.processes.push(None);
        }
        self.processes[number] = Some(Process(child));
    }

    /// Returns the members that a node sees, together with its own incarnation.
    async fn members(&self, number: usize, within: Duration) -> Option<(u64, Vec<Seen>)> {
        let witness = self.node.discover(name(number)).into_iter().next()?;
        WitnessRef::of(witness.address).members().within(within).await.ok()
    }

    /// Waits until the members that each witness sees fulfil `holds`. Returns how long that took.
    async fn until(
        &self,
        what: &str,
        witnesses: &[usize],
        holds: impl Fn(&[Seen]) -> bool,
    ) -> Duration {
        let since = Instant::now();
        for number in witnesses {
            loop {
                let members = self.members(*number, Duration::from_secs(2)).await;
                if members.as_ref().is_some_and(|(_, members)| holds(members)) {
                    break;
                }
                assert!(since.elapsed() < SOON, "{what}, as n{number} sees it: {members:?}");
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        }
        since.elapsed()
    }

    /// Cuts nodes with even numbers off from those with odd numbers, or ends that partition.
    fn cut(&self, cut: bool) {
        let file = self.directory.path().join(CUT);
        if cut { std::fs::write(file, "").unwrap() } else { std::fs::remove_file(file).unwrap() }
    }
}

fn alive(members: &[Seen]) -> usize {
    members.iter().filter(|(_, _, state)| *state == MemberState::Alive).count()
}

fn is(members: &[Seen], number: usize, state: MemberState) -> bool {
    members.iter().any(|(known, _, how)| *known == name(number) && *how == state)
}

fn incarnation(members: &[Seen], number: usize) -> Option<u64> {
    members
        .iter()
        .find(|(known, _, _)| *known == name(number))
        .map(|(_, incarnation, _)| *incarnation)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ten_processes_find_each_other_and_agree_on_the_members_that_are_down() {
    const ALL: [usize; 10] = [0, 1, 2, 3, 4, 5, 6, 7, 8, 9];
    let mut cluster = Cluster::new(10).await;
    for number in 1..3 {
        cluster.start(number);
    }
    cluster.until("three meet", &ALL[..3], |members| alive(members) == 2).await;
    if measures() {
        println!("idle, among 3: {:.2} ms of CPU time a second", idle(&cluster, 1).await);
    }
    for number in 3..10 {
        cluster.start(number);
    }
    let took = cluster.until("all see all", &ALL, |members| alive(members) == 9).await;
    println!("seven join three, and all see all, within {took:?}");
    if measures() {
        println!("idle, among 10: {:.2} ms of CPU time a second", idle(&cluster, 1).await);
    }

    cluster.processes[9].as_ref().unwrap().signal(Signal::KILL);
    let down = |members: &[_]| is(members, 9, MemberState::Down);
    let took = cluster.until("a killed one is down", &ALL[..9], down).await;
    println!("SIGKILL is known everywhere after {took:?}");

    let before = incarnation(&cluster.members(0, SOON).await.unwrap().1, 8).unwrap();
    cluster.processes[8].as_ref().unwrap().signal(Signal::STOP);
    let down = |members: &[_]| is(members, 8, MemberState::Down);
    let took = cluster.until("a stopped one is down", &ALL[..8], down).await;
    println!("SIGSTOP is known everywhere after {took:?}");
    cluster.processes[8].as_ref().unwrap().signal(Signal::CONT);
    let back = |members: &[_]| {
        is(members, 8, MemberState::Alive)
            && incarnation(members, 8).is_some_and(|incarnation| incarnation > before)
    };
    let took = cluster.until("it comes back as a new incarnation", &ALL[..8], back).await;
    println!("SIGCONT brings it back as a new incarnation after {took:?}");

    cluster.start(9);
    let took = cluster.until("all see all again", &ALL, |members| alive(members) == 9).await;
    println!("a restarted one is seen by all after {took:?}");
    let mut incarnations = Vec::new();
    for number in ALL {
        incarnations.push(cluster.members(number, SOON).await.unwrap().0);
    }
    cluster.cut(true);
    // The two halves cannot communicate, so the other half finds out independently within the same
    // time.
    let healed_at = Instant::now() + 2 * NodeConfig::default().peers.silence_max;
    let even = |members: &[_]| {
        alive(members) == 4 && (1..10).step_by(2).all(|odd| is(members, odd, MemberState::Down))
    };
    let took = cluster.until("one half takes the other for down", &[0, 2, 4, 6, 8], even).await;
    println!("a partition of 5/5 is known after {took:?}");
    tokio::time::sleep_until(healed_at).await;
    cluster.cut(false);
    let took = cluster.until("the partition heals", &ALL, |members| alive(members) == 9).await;
    println!("and heals after {took:?}");
    let mut renewed = 0;
    for number in ALL {
        renewed +=
            usize::from(cluster.members(number, SOON).await.unwrap().0 != incarnations[number]);
    }
    assert_eq!(renewed, 5, "exactly one half continues with new incarnations");
    for number in ALL {
        let (_, members) = cluster.members(number, SOON).await.unwrap();
        assert_eq!(members.len(), 9, "a former member is left at n{number}: {members:?}");
    }
}

/// Returns the CPU time of an idle node, in milliseconds per second.
async fn idle(cluster: &Cluster, number: usize) -> f64 {
    let witness = WitnessRef::resolve(&cluster.node, &name(number)).await.unwrap();
    let (since, before) = (Instant::now(), witness.cpu().await.unwrap());
    tokio::time::sleep(Duration::from_secs(10)).await;
    let used = witness.cpu().await.unwrap() - before;
    used as f64 / 1000.0 / since.elapsed().as_secs_f64()
}

/// Takes three seconds, or sixty with `UMBEL_MEASURE`.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_node_is_suspected_while_the_data_lane_is_saturated() {
    let mut cluster = Cluster::new(2).await;
    cluster.start(1);
    cluster.until("two meet", &[0, 1], |members| alive(members) == 1).await;
    let there = WitnessRef::of(cluster.node.resolve_within(SOON, "n1").await.unwrap());
    let time = Duration::from_secs(if measures() { 60 } else { 3 });
    let until = Instant::now() + time;
    let callers = (0..64).map(|_| {
        let there = there.clone();
        tokio::spawn(async move {
            let mut answered = 0_u64;
            while Instant::now() < until {
                assert_eq!(there.echo(vec![0; 1024]).within(SOON).await.unwrap().len(), 1024);
                answered += 1;
            }
            answered
        })
    });
    let answered = futures_util::future::join_all(callers.collect::<Vec<_>>()).await;
    let answered: u64 = answered.into_iter().map(Result::unwrap).sum();
    println!("{answered} times 1 KiB there and back in {time:?}");
    for number in [0, 1] {
        let witness = WitnessRef::resolve(&cluster.node, &name(number)).await.unwrap();
        assert_eq!(
            witness.suspicions().within(SOON).await,
            Ok(0),
            "n{number} has suspected a member"
        );
    }
}

const CUT: &str = "cut";

/// Tells whether two nodes are cut off from each other. While a file exists, nodes with even
/// numbers are cut off from those with odd numbers.
#[derive(Clone)]
struct Cut {
    file: PathBuf,
    me: usize,
}

impl Cut {
    fn new(directory: &Path, name: &str) -> Self {
        Self { file: directory.join(CUT), me: number(name) }
    }

    fn is_cut(&self, other: usize) -> bool {
        self.me % 2 != other % 2 && self.file.exists()
    }
}

fn number(name: &str) -> usize {
    name[1..].parse().unwrap()
}

/// TCP with TLS that transmits nothing while two nodes are cut off from each other: neither data
/// nor the end of a connection.
struct Severed {
    tcp: TcpTransport,
    cut: Cut,
}

impl Transport for Severed {
    fn identity(&self) -> &Identity {
        self.tcp.identity()
    }

    fn listen(
        &self,
        address: &str,
    ) -> BoxFuture<'static, Result<Box<dyn Listener>, TransportError>> {
        let (listening, cut) = (self.tcp.listen(address), self.cut.clone());
        Box::pin(async move {
            let listener: Box<dyn Listener> =
                Box::new(SeveredListener { inner: listening.await?, cut });
            Ok(listener)
        })
    }

    fn dial(&self, address: &str) -> BoxFuture<'static, Result<Connection, TransportError>> {
        let (dialling, cut) = (self.tcp.dial(address), self.cut.clone());
        Box::pin(async move { severed(dialling.await?, cut).await })
    }
}

async fn severed(connection: Connection, cut: Cut) -> Result<Connection, TransportError> {
    let Connection { stream, peer, address, proof } = connection;
    let other = number(peer.node.as_str());
    if cut.is_cut(other) {
        // Wait for ever: the caller has a deadline.
        std::future::pending::<()>().await;
    }
    let stream = Box::new(SeveredStream { inner: stream, cut, other });
    Ok(Connection { stream, peer, address, proof })
}

struct SeveredListener {
    inner: Box<dyn Listener>,
    cut: Cut,
}

impl Listener for SeveredListener {
    fn address(&self) -> String {
        self.inner.address()
    }

    fn accept(&mut self) -> BoxFuture<'_, Result<Incoming, TransportError>> {
        let cut = self.cut.clone();
        let accepting = self.inner.accept();
        Box::pin(async move {
            let incoming = accepting.await?;
            let from = incoming.from().to_owned();
            let handshake = async move { severed(incoming.handshake().await?, cut).await };
            Ok(Incoming::new(from, Box::pin(handshake)))
        })
    }
}

struct SeveredStream {
    inner: Box<dyn ByteStream>,
    cut: Cut,
    other: usize,
}

impl AsyncRead for SeveredStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.cut.is_cut(self.other) {
            return Poll::Pending;
        }
        Pin::new(&mut self.inner).poll_read(cx, buffer)
    }
}

impl AsyncWrite for SeveredStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        if self.cut.is_cut(self.other) {
            return Poll::Pending;
        }
        Pin::new(&mut self.inner).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.cut.is_cut(self.other) {
            return Poll::Pending;
        }
        Pin::new(&mut self.inner).poll_shutdown(cx)
    }
}
