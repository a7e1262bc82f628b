//! A sender waits for a receiver that does not read, and the memory of both processes stays
//! bounded. One receiver is a stopped process, another a blocked actor. The senders send as fast as
//! they can.
//!
//! The child process runs this test binary again. An environment variable makes it start a node.

use std::fmt;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use rustix::process::Signal;
use serde::de::Visitor;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use tokio::sync::Notify;
use tokio::time::Instant;
use umbel_actors::simple::{Actor, ActorResult, Context};
use umbel_actors::{Address, Message, Reply, TellError};
use umbel_cluster::{Authority, Credentials, IssueOptions, Node, Overwrite};
use umbel_testkit::cluster::patient;
use umbel_testkit::size;

/// More senders than large messages that can be in transit at the same time.
const SENDERS: u64 = 18;
const SOON: Duration = Duration::from_secs(60);
const CHILD: &str = "UMBEL_PRESSURE_CHILD";
/// Maximum growth of a process's memory, as documented.
const GROWTH_BYTES_MAX: u64 = 64 << 20;

#[derive(Message, Serialize, Deserialize)]
#[message(remote)]
enum Load {
    Take(Bytes),
    Taken(Reply<u64>),
    /// Blocks until `GoOn` is sent to the other actor.
    Stall,
}

/// Bytes that serde encodes as a block. Encoded one by one, they would keep the senders busy.
struct Bytes(Vec<u8>);

impl Serialize for Bytes {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(&self.0)
    }
}

impl<'de> Deserialize<'de> for Bytes {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Visit;
        impl Visitor<'_> for Visit {
            type Value = Bytes;
            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("bytes")
            }
            fn visit_bytes<E>(self, bytes: &[u8]) -> Result<Bytes, E> {
                Ok(Bytes(bytes.to_vec()))
            }
        }
        deserializer.deserialize_byte_buf(Visit)
    }
}

#[derive(Message, Serialize, Deserialize)]
#[message(remote)]
struct GoOn;

struct Taker {
    go_on: Arc<Notify>,
    taken: u64,
}

impl Actor for Taker {
    type Message = Load;

    async fn handle(&mut self, load: Load, _: &mut Context<Self>) -> ActorResult {
        match load {
            Load::Take(_) => self.taken += 1,
            Load::Taken(reply) => reply.send(std::mem::take(&mut self.taken)),
            Load::Stall => self.go_on.notified().await,
        }
        Ok(())
    }
}

struct Waker(Arc<Notify>);

impl Actor for Waker {
    type Message = GoOn;

    async fn handle(&mut self, GoOn: GoOn, _: &mut Context<Self>) -> ActorResult {
        self.0.notify_one();
        Ok(())
    }
}

async fn start(directory: &Path, name: &str, seeds: &[&str]) -> Node {
    let file = |name: String| directory.join(name);
    let credentials = Credentials::load(
        file(format!("{name}.pem")),
        file(format!("{name}-key.pem")),
        file("ca.pem".to_owned()),
    );
    let builder = Node::builder().credentials(credentials.unwrap()).listen("127.0.0.1:0");
    builder.join(seeds.iter().copied()).config(patient()).start().await.unwrap()
}

/// The child process. As a test of its own, it does nothing, because the environment variable is
/// not set.
#[test]
fn child() {
    let Ok(child) = std::env::var(CHILD) else { return };
    let (directory, seed) = child.split_once('|').unwrap();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    runtime.block_on(async {
        let node = start(Path::new(directory), "receiver", &[seed]).await;
        let go_on = Arc::new(Notify::new());
        let taker = node.system().start(Taker { go_on: go_on.clone(), taken: 0 }).await.unwrap();
        let waker = node.system().start(Waker(go_on)).await.unwrap();
        node.register("taker", &taker).await.unwrap();
        node.register("waker", &waker).await.unwrap();
        // Runs until its parent ends, which closes the pipe.
        let closed = tokio::task::spawn_blocking(|| {
            let mut line = String::new();
            std::io::stdin().read_line(&mut line)
        });
        let _ = closed.await;
    });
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

/// Returns the resident memory of a process, in bytes.
fn resident(process: u32) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{process}/status")).unwrap();
    let line = status.lines().find(|line| line.starts_with("VmRSS:")).unwrap();
    let kilobytes: u64 = line.split_whitespace().nth(1).unwrap().parse().unwrap();
    kilobytes * 1024
}

struct Fixture {
    _directory: tempfile::TempDir,
    _node: Node,
    process: Process,
    taker: Address<Load>,
    waker: Address<GoOn>,
}

impl Fixture {
    async fn new() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let authority = Authority::create("pressure".parse().unwrap()).unwrap();
        for name in ["sender", "receiver"] {
            let credentials = authority.issue(&name.parse().unwrap(), &IssueOptions::new());
            credentials.unwrap().save(directory.path(), Overwrite::Replace).unwrap();
        }
        let node = start(directory.path(), "sender", &[]).await;
        let (path, seed) = (directory.path().display(), node.address().unwrap());
        let child = Command::new(std::env::current_exe().unwrap())
            .args(["--exact", "backpressure::child", "--nocapture"])
            .env(CHILD, format!("{path}|{seed}"))
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .spawn()
            .unwrap();
        let process = Process(child);
        let taker = node.resolve_within(SOON, "taker").await.unwrap();
        let waker = node.resolve_within(SOON, "waker").await.unwrap();
        Self { _directory: directory, _node: node, process, taker, waker }
    }

    /// Sends messages as fast as possible for a while and checks how much the memory of both
    /// processes grew.
    ///
    /// Several senders wait for room, and one retries without waiting. `stop` blocks the receiver
    /// before that, and `go_on` resumes it afterwards.
    async fn press(&self, bytes: usize, what: &str, stop: impl AsyncFn(), go_on: impl AsyncFn()) {
        let message = move || Load::Take(Bytes(vec![7; bytes]));
        // Warm up: memory for connections, buffers and the heap is allocated once and does not
        // count as growth.
        for _ in 0..4 {
            self.taker.tell(message()).await.unwrap();
        }
        let mut taken = 0;
        while taken < 4 {
            taken += self.taker.ask_within(SOON, Load::Taken).await.unwrap();
        }
        stop().await;
        let processes = [std::process::id(), self.process.0.id()];
        let before = processes.map(resident);
        let mut most = before;
        let (sent, full) = (Arc::new(AtomicU64::new(0)), Arc::new(AtomicU64::new(0)));
        let waiting: Vec<_> = (0..SENDERS)
            .map(|_| {
                let (taker, sent) = (self.taker.clone(), sent.clone());
                tokio::spawn(async move {
                    loop {
                        taker.tell(message()).await.unwrap();
                        sent.fetch_add(1, Ordering::Relaxed);
                    }
                })
            })
            .collect();
        let trying = {
            let (taker, sent, full) = (self.taker.clone(), sent.clone(), full.clone());
            tokio::spawn(async move {
                loop {
                    match taker.try_tell(message()) {
                        Ok(()) => sent.fetch_add(1, Ordering::Relaxed),
                        Err(TellError::Full(_)) => full.fetch_add(1, Ordering::Relaxed),
                        Err(why) => panic!("{why:?}"),
                    };
                    tokio::task::yield_now().await;
                }
            })
        };
        // The senders count as waiting when they have sent nothing for this long.
        let length = match std::env::var("UMBEL_PRESSURE_SECONDS") {
            Ok(seconds) => Duration::from_secs(seconds.parse().unwrap()),
            Err(_) => Duration::from_millis(size(250, 2000)),
        };
        let began = Instant::now();
        let (mut last_sent, mut since) = (0, began);
        while since.elapsed() < length || full.load(Ordering::Relaxed) <= 100 {
            assert!(began.elapsed() < length + SOON, "the senders never wait");
            for (most, process) in most.iter_mut().zip(processes) {
                *most = resident(process).max(*most);
            }
            let is_bounded =
                most.iter().zip(before).all(|(most, before)| most - before < GROWTH_BYTES_MAX);
            assert!(is_bounded, "{what}: from {before:?} to {most:?} bytes");
            let sent = sent.load(Ordering::Relaxed);
            if sent != last_sent {
                (last_sent, since) = (sent, Instant::now());
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        for task in waiting {
            assert!(!task.is_finished(), "a sender only ends when it is aborted");
            task.abort();
            let _ = task.await;
        }
        assert!(!trying.is_finished());
        trying.abort();
        let _ = trying.await;
        let (sent, full) = (sent.load(Ordering::Relaxed), full.load(Ordering::Relaxed));
        let growth = [most[0] - before[0], most[1] - before[1]];
        eprintln!(
            "{what}, {bytes} bytes, {length:?}: {sent} sent, {full} refused as full; growth of the \
             sender {} KiB, of the receiver {} KiB",
            growth[0] >> 10,
            growth[1] >> 10,
        );
        go_on().await;
        // Every accepted message arrives. A sender that was aborted while it waited may have sent
        // one more.
        let (mut taken, since) = (0, Instant::now());
        while taken < sent {
            taken += self.taker.ask_within(SOON, Load::Taken).await.unwrap();
            assert!(since.elapsed() < SOON, "{taken} of {sent}");
        }
        assert!(taken <= sent + SENDERS, "{taken} of {sent}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn senders_to_a_receiver_that_does_not_read_wait_and_memory_stays_bounded() {
    if umbel_testkit::ran_in_own_process() {
        return;
    }
    let fixture = Fixture::new().await;
    for bytes in [16, 1 << 10, 1 << 20] {
        let stop = async || fixture.process.signal(Signal::STOP);
        let go_on = async || fixture.process.signal(Signal::CONT);
        fixture.press(bytes, "a stopped process", stop, go_on).await;
        let stop = async || fixture.taker.tell(Load::Stall).await.unwrap();
        let go_on = async || fixture.waker.tell(GoOn).await.unwrap();
        fixture.press(bytes, "a stalled actor", stop, go_on).await;
    }
}
