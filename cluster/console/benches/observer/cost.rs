//! Rates, latencies, processor time and memory, with and without the observer.

use std::io::{BufRead, BufReader, Write};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};
use serde::{Deserialize, Serialize};
use tempfile::TempDir;
use tokio::runtime::Runtime;
use tokio::time::{Instant, sleep};
use umbel_actors::simple::{Actor, ActorResult, Context};
use umbel_actors::{Address, Message, Reply};
use umbel_cluster::{Authority, IssueOptions, Node, NodeConfig, Observe};
use umbel_observe::schema::Request;

const ROUNDS: usize = 7;
pub(crate) const SECOND: Duration = Duration::from_secs(1);

#[derive(Message, Serialize, Deserialize)]
#[message(remote)]
struct Ping(Option<Reply<()>>);

struct Echo;

impl Actor for Echo {
    type Message = Ping;

    async fn handle(&mut self, Ping(reply): Ping, _: &mut Context<Self>) -> ActorResult {
        reply.into_iter().for_each(|reply| reply.send(()));
        Ok(())
    }
}

pub(crate) fn runtime() -> Runtime {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap()
}

pub(crate) fn median(mut values: Vec<f64>) -> String {
    values.sort_by(f64::total_cmp);
    format!("{:.3} ({:.3} to {:.3})", values[values.len() / 2], values[0], values[values.len() - 1])
}

fn cpu() -> f64 {
    Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).unwrap().as_secs_f64()
}

/// Nodes over TLS. The first has the actors, and the last an address of one.
struct Nodes {
    runtime: Runtime,
    first: Node,
    echo: Address<Ping>,
    _sockets: TempDir,
}

impl Nodes {
    /// Returns the same nodes without and with observers. They run only while they are measured.
    fn both(nodes: usize, actors: usize) -> [Self; 2] {
        [Observe::off(), Observe::new()].map(|observe| Self::start(&observe, nodes, actors))
    }

    fn start(observe: &Observe, nodes: usize, actors: usize) -> Self {
        let (runtime, sockets) = (runtime(), TempDir::new().unwrap());
        let (authority, mut all) =
            (Authority::create("bench".parse().unwrap()).unwrap(), Vec::<Node>::new());
        let echo = runtime.block_on(async {
            for number in 0..nodes {
                let credentials =
                    authority.issue(&format!("n{number}").parse().unwrap(), &IssueOptions::new());
                let node = Node::builder()
                    .credentials(credentials.unwrap())
                    .listen("127.0.0.1:0")
                    .join(all.first().and_then(Node::address));
                let node = node.config(NodeConfig { busy_poll: false, ..NodeConfig::default() });
                all.push(
                    node.observe(observe.clone().socket_in(sockets.path())).start().await.unwrap(),
                );
            }
            for _ in 1..actors {
                all[0].system().start(Echo).await.unwrap();
            }
            all[0].register("echo", &all[0].system().start(Echo).await.unwrap()).await.unwrap();
            sleep(SECOND).await;
            all[nodes - 1].resolve("echo").await.unwrap()
        });
        Self { runtime, first: all.swap_remove(0), echo, _sockets: sockets }
    }

    /// Calls `visit` with the socket once a second, until the result is dropped.
    fn visited(&self, visit: fn(&Path)) -> Option<Sender<()>> {
        let (socket, (keep, dropped)) = (self.first.observer()?.socket()?, channel());
        std::thread::spawn(move || {
            visit(&socket);
            while dropped.recv_timeout(SECOND) == Err(RecvTimeoutError::Timeout) {
                visit(&socket);
            }
        });
        Some(keep)
    }

    async fn ask(&self) {
        self.echo.ask(|reply| Ping(Some(reply))).await.unwrap();
    }
}

fn twenty_viewers(socket: &Path) {
    for kind in ["cluster", "actors"].repeat(10) {
        let Ok(mut stream) = UnixStream::connect(socket) else { return };
        let _ = stream.write_all((Request::get(kind).to_line() + "\n").as_bytes());
        let _ = BufReader::new(stream).skip_until(b'\n');
    }
}

fn careless_clients(socket: &Path) {
    let chunk = vec![b' '; 1 << 20];
    let _ = UnixStream::connect(socket)
        .and_then(|mut stream| (0..1024).try_for_each(|_| stream.write_all(&chunk)));
    let _idle: Vec<_> = (0..10_000).map_while(|_| UnixStream::connect(socket).ok()).collect();
    std::thread::park_timeout(SECOND);
}

pub(crate) fn tell() {
    for (name, nodes) in [("local", 1), ("remote", 2)] {
        let round = |_| {
            let (both, began, mut seconds) = (Nodes::both(nodes, 1), Instant::now(), [0.0; 2]);
            while began.elapsed() < SECOND * 2 {
                for (nodes, seconds) in both.iter().zip(&mut seconds) {
                    let before = cpu();
                    nodes.runtime.block_on(async {
                        for _ in 0..20_000 {
                            assert!(nodes.echo.tell(Ping(None)).await.is_ok());
                        }
                        nodes.ask().await;
                    });
                    *seconds += cpu() - before;
                }
            }
            seconds[0] / seconds[1]
        };
        println!(
            "{name} tell rate, observer on / off: {}",
            median((0..ROUNDS).map(round).collect())
        );
    }
}

pub(crate) fn idle() {
    for (actors, viewers) in [(10_000, 0), (100_000, 20)] {
        let both = Nodes::both(1, actors);
        let ms_a_second = |nodes: &Nodes| {
            let _viewers = (viewers > 0).then(|| nodes.visited(twenty_viewers));
            let before = cpu();
            nodes.runtime.block_on(async { sleep(SECOND * 4).await });
            (cpu() - before) * 250.0
        };
        let added = (0..ROUNDS).map(|_| ms_a_second(&both[1]) - ms_a_second(&both[0])).collect();
        println!("{actors} idle actors, {viewers} viewers, added ms a second: {}", median(added));
    }
}

pub(crate) fn ask() {
    for (name, visit) in [
        ("20 viewers", twenty_viewers as fn(&Path)),
        ("a line of 1 GiB and 10,000 connections", careless_clients),
    ] {
        let both = [(); 2].map(|()| Nodes::start(&Observe::new(), 2, 1000));
        let round = |_| {
            let (_visitors, began, mut times) =
                (both[1].visited(visit), Instant::now(), [Vec::new(), Vec::new()]);
            while began.elapsed() < SECOND * 2 {
                for (nodes, times) in both.iter().zip(&mut times) {
                    nodes.runtime.block_on(async {
                        for _ in 0..1000 {
                            let asked = Instant::now();
                            nodes.ask().await;
                            times.push(asked.elapsed());
                        }
                    });
                }
            }
            let at = times[0].len() * 99 / 100;
            let [without, with] =
                times.map(|mut times| times.select_nth_unstable(at).1.as_secs_f64());
            with / without
        };
        println!(
            "p99 of remote asks, with / without {name}: {}",
            median((0..ROUNDS).map(round).collect())
        );
    }
}
