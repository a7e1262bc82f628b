//! Measures tells and asks between two processes over TLS on loopback.
//!
//! The compared peers are umbel, umbel with an actor that handles several messages per turn,
//! ractor_cluster, and a lower bound: plain frames into a tokio channel.
//!
//! Each round of each case uses its own server process and connection. Starting and connecting them
//! is not measured. All peers use two worker threads per process, and TLS 1.3 with aws-lc-rs. The
//! CPU time is that of both processes.
//!
//! With sequential asks, cores are idle between any two of them. If idle cores are halted, waking
//! them takes longer than everything else. The option `--awake` keeps them awake during asks
//! ([`awake`]). Each result states in its parameter `awake` whether this was the case.

mod awake;
mod floor;
mod ractor_cluster_peer;
mod server;
mod tls;
mod umbel;

use std::fmt;
use std::path::Path;
use std::time::Duration;

use serde::de::Visitor;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::json;
use tokio::runtime::Runtime;
use tokio::time::Instant;
use umbel_testkit::harness::{self, Case, Latencies, Options, Reading, Sample, Stopwatch};

use awake::Awake;
use floor::{Floor, FloorIntoRactor};
use ractor_cluster_peer::RactorCluster;
use server::{Server, Tally, now_ns};
use umbel::Umbel;

/// The interval of timed operations. Reading the clock for every operation would blur the
/// differences.
const TIMED: u64 = 16;

/// The option that keeps the cores awake.
const AWAKE: &str = "--awake";

type UmbelRactorTrait = Umbel<false>;

fn main() {
    let args: Vec<String> = std::env::args().collect();
    if args.get(1).is_some_and(|flag| flag == awake::FLAG) {
        return awake::run();
    }
    if let [_, flag, peer, files] = args.as_slice()
        && flag == server::FLAG
    {
        return match peer.as_str() {
            <Umbel>::NAME => server::run::<Umbel>(Path::new(files)),
            UmbelRactorTrait::NAME => server::run::<UmbelRactorTrait>(Path::new(files)),
            Floor::NAME => server::run::<Floor>(Path::new(files)),
            FloorIntoRactor::NAME => server::run::<FloorIntoRactor>(Path::new(files)),
            RactorCluster::NAME => server::run::<RactorCluster>(Path::new(files)),
            _ => panic!("unknown peer {peer:?}"),
        };
    }
    let options = Options::from_args(
        "Measures actors of two processes over TLS on loopback: umbel, ractor_cluster, and \
         length-prefixed frames into a tokio channel.",
        &[(AWAKE, "keep the cores awake while asks are measured")],
    );
    let directory = tempfile::tempdir().expect("a temporary directory can be created");
    tls::make_files(directory.path());
    umbel::make_files(directory.path());
    harness::run(&options, cases(directory.path(), options.has(AWAKE)));
}

fn cases(files: &Path, awake: bool) -> Vec<Case> {
    let mut cases = Vec::new();
    // Each round lasts about a second. In the first tenth of a second, memory access in a new
    // process costs half as much again.
    for (bytes, ops) in [(16, 4_000_000), (1024, 1_000_000)] {
        for producers in [1, 4] {
            let load = Load { bytes, tasks: producers };
            let (bench, task) = ("remote-tell", "producers");
            let case = Subject { bench, task, files, load, ops, awake: false };
            cases.extend([
                case.with::<Umbel>(tell::<Umbel>),
                case.with::<UmbelRactorTrait>(tell::<UmbelRactorTrait>),
                case.with::<RactorCluster>(tell::<RactorCluster>),
                case.with::<Floor>(tell::<Floor>),
                case.with::<FloorIntoRactor>(tell::<FloorIntoRactor>),
            ]);
        }
    }
    for bytes in [16, 1024] {
        for (callers, ops) in [(1, 20_000), (64, 128_000)] {
            let load = Load { bytes, tasks: callers };
            let case = Subject { bench: "remote-ask", task: "callers", files, load, ops, awake };
            cases.extend([
                case.with::<Umbel>(ask::<Umbel>),
                case.with::<UmbelRactorTrait>(ask::<UmbelRactorTrait>),
                case.with::<RactorCluster>(ask::<RactorCluster>),
                case.with::<Floor>(ask::<Floor>),
                case.with::<FloorIntoRactor>(ask::<FloorIntoRactor>),
            ]);
            if bytes == 16 {
                let beside = json!({ "beside": "64 MiB" });
                cases.push(case.with::<Umbel>(ask_beside_large).variant(beside));
            }
        }
    }
    cases
}

/// A setup in which the peers are compared.
struct Subject<'a> {
    bench: &'static str,
    /// The name of the load's tasks in the results.
    task: &'static str,
    files: &'a Path,
    load: Load,
    ops: u64,
    awake: bool,
}

impl Subject<'_> {
    fn with<P: Peer>(&self, measure: fn(&Path, Load, u64) -> Sample) -> Case {
        let (files, load, awake) = (self.files.to_owned(), self.load, self.awake);
        let params = json!({ "bytes": load.bytes, self.task: load.tasks });
        // A slower peer gets fewer operations, so that its rounds last about as long.
        let ops = self.ops / P::SLOWNESS;
        let round = move |ops| {
            let _awake = awake.then(Awake::keep);
            measure(&files, load, ops)
        };
        Case::new(self.bench, P::NAME, params, ops, round).under(json!({ "awake": awake }))
    }
}

/// The size and concurrency of the load.
#[derive(Clone, Copy)]
struct Load {
    bytes: usize,
    /// The number of concurrent tasks. Each sends sequentially.
    tasks: u64,
}

/// An actor in another process that receives tells and asks through one of the compared systems.
trait Peer: Clone + Send + Sync + 'static {
    const NAME: &'static str;
    /// The approximate factor by which this peer is slower than the others.
    const SLOWNESS: u64 = 1;

    /// Starts the actor in the server process. Returns the address to connect to.
    fn serve(files: &Path, tally: Tally) -> impl Future<Output = String> + Send;

    /// Connects to the actor. Everything that this starts stops with the runtime at the latest.
    fn connect(files: &Path, address: String) -> impl Future<Output = Self> + Send;

    fn tell(&self, payload: Payload) -> impl Future<Output = ()> + Send;

    /// Sends an ask. The actor answers with the same payload.
    fn ask(&self, payload: Payload) -> impl Future<Output = Payload> + Send;

    /// Waits until the actor has received this number of tells.
    fn counted(&self, tells: u64) -> impl Future<Output = ()> + Send;

    /// Closes the connection in order.
    fn end(self) -> impl Future<Output = ()> + Send;
}

/// The content of a message. Its first eight bytes may hold the time of sending.
///
/// serde treats a `Vec<u8>` as a sequence of numbers. This type serializes it as bytes, as users
/// who send large payloads would do.
#[derive(Debug, PartialEq, Eq)]
struct Payload(Vec<u8>);

impl Payload {
    fn new(bytes: usize, timed: bool) -> Self {
        let mut payload = vec![0; bytes];
        if timed {
            payload[..8].copy_from_slice(&now_ns().to_le_bytes());
        }
        Self(payload)
    }
}

impl Serialize for Payload {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(&self.0)
    }
}

impl<'de> Deserialize<'de> for Payload {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Bytes;

        impl Visitor<'_> for Bytes {
            type Value = Payload;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("bytes")
            }

            fn visit_bytes<E>(self, bytes: &[u8]) -> Result<Payload, E> {
                Ok(Payload(bytes.to_vec()))
            }

            fn visit_byte_buf<E>(self, bytes: Vec<u8>) -> Result<Payload, E> {
                Ok(Payload(bytes))
            }
        }

        deserializer.deserialize_byte_buf(Bytes)
    }
}

fn runtime() -> Runtime {
    tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .expect("the runtime can be created")
}

/// The result of a measurement.
struct Worked {
    ops: u64,
    latencies: Latencies,
    reading: Reading,
}

impl Worked {
    fn new(ops: u64, latencies: Latencies, watch: Stopwatch) -> Self {
        Self { ops, latencies, reading: watch.stop() }
    }
}

/// Runs `work` as a task against a server that is started for it.
fn measure<P: Peer, F>(files: &Path, work: impl FnOnce(P) -> F) -> Sample
where
    F: Future<Output = Worked> + Send + 'static,
{
    let mut server = Server::start(P::NAME, files);
    let runtime = runtime();
    let peer = runtime.block_on(async {
        let connecting = P::connect(files, server.address().to_owned());
        let peer = tokio::time::timeout(Duration::from_secs(30), connecting)
            .await
            .expect("the peer connects in time");
        // Ask once before the measurement, so that both ends know the route.
        peer.ask(Payload::new(16, false)).await;
        peer
    });
    let work = work(peer.clone());
    let before = server.cpu();
    let mut worked = runtime.block_on(async { tokio::spawn(work).await.expect("no bench panics") });
    let cpu = server.cpu().zip(before).map(|(after, before)| after.saturating_sub(before));
    for took in server.took() {
        worked.latencies.record(took);
    }
    runtime.block_on(peer.end());
    let mut sample = worked.reading.sample(worked.ops, worked.latencies);
    sample.add_cpu(cpu);
    sample
}

fn tell<P: Peer>(files: &Path, load: Load, ops: u64) -> Sample {
    measure(files, |peer: P| async move {
        let watch = Stopwatch::start();
        let share = ops / load.tasks;
        let tasks: Vec<_> = (0..load.tasks)
            .map(|_| {
                let peer = peer.clone();
                tokio::spawn(async move {
                    for number in 0..share {
                        peer.tell(Payload::new(load.bytes, number.is_multiple_of(TIMED))).await;
                    }
                })
            })
            .collect();
        for task in tasks {
            task.await.expect("no producer panics");
        }
        peer.counted(share * load.tasks).await;
        // The receiver measures the latencies of tells.
        Worked::new(share * load.tasks, Latencies::new(), watch)
    })
}

fn ask<P: Peer>(files: &Path, load: Load, ops: u64) -> Sample {
    measure(files, |peer: P| asking(peer, load, ops))
}

/// Measures asks like `ask`, while another actor of the server receives large messages one after
/// the other.
fn ask_beside_large(files: &Path, load: Load, ops: u64) -> Sample {
    measure(files, |peer: Umbel| async move {
        peer.tell_large().await;
        let large = {
            let peer = peer.clone();
            tokio::spawn(async move {
                loop {
                    peer.tell_large().await;
                }
            })
        };
        let worked = asking(peer, load, ops).await;
        large.abort();
        // Wait until the task has stopped using the peer before closing the connection.
        let _ = large.await;
        worked
    })
}

async fn asking<P: Peer>(peer: P, load: Load, ops: u64) -> Worked {
    let watch = Stopwatch::start();
    let share = ops / load.tasks;
    let latencies = Latencies::of_tasks(load.tasks, || {
        let peer = peer.clone();
        async move {
            let mut latencies = Latencies::new();
            for number in 0..share {
                let asked = number.is_multiple_of(TIMED).then(Instant::now);
                let answer = peer.ask(Payload::new(load.bytes, false)).await;
                assert_eq!(answer.0.len(), load.bytes);
                if let Some(asked) = asked {
                    latencies.record(asked.elapsed());
                }
            }
            latencies
        }
    });
    let latencies = latencies.await;
    Worked::new(share * load.tasks, latencies, watch)
}
