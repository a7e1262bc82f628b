//! The time of `umbel status`, and of the dashboard's largest page.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::process::{Command, Stdio};

use tempfile::TempDir;
use tokio::runtime::Runtime;
use tokio::time::{Instant, sleep};
use umbel_cluster::{MemoryNetwork, Node, NodeConfig, Observe};
use umbel_protocol::Identity;

use crate::cost::{SECOND, median, runtime};

pub(crate) fn status() {
    for count in [3, 100] {
        // The last node has a runtime of its own, and hangs whenever that is not run.
        let (most, last, network, sockets) =
            (Runtime::new().unwrap(), runtime(), MemoryNetwork::new(), TempDir::new().unwrap());
        let start = |number: usize| {
            let mut config =
                NodeConfig { handshake_deadline: SECOND * 100, ..NodeConfig::default() };
            // All nodes share one machine, so they ping rarely.
            (config.peers.ping_interval, config.peers.silence_max) = (SECOND * 30, SECOND * 3000);
            let identity =
                Identity::new("bench".parse().unwrap(), format!("n{number:02}").parse().unwrap());
            let node = Node::builder()
                .transport(network.transport(identity))
                .listen(format!("n{number}:1"))
                .join(["n0:1"]);
            let observe = if number == 0 {
                Observe::new().socket_in(sockets.path())
            } else {
                Observe::new().without_socket()
            };
            let node = node.config(config).role(format!("role-{}", number / 25)).observe(observe);
            let runtime = if number == 99 { &last } else { &most };
            let node = runtime.block_on(node.start()).unwrap();
            assert!(runtime.block_on(node.wait_for_members(number, SECOND * 100)));
            node
        };
        let _nodes: Vec<_> = (0..count).map(start).collect();
        last.block_on(async { sleep(SECOND * 3).await });
        let umbel = |arguments: &[&str]| {
            let mut command = Command::new(env!("CARGO_BIN_EXE_umbel"));
            command.args(arguments).env("UMBEL_RUN_DIR", sockets.path());
            command
        };
        let run = |_| {
            most.block_on(async { sleep(SECOND).await });
            let began = Instant::now();
            let text = String::from_utf8(umbel(&["status"]).output().unwrap().stdout).unwrap();
            assert!(
                text.contains(if count == 3 { "All 3 nodes" } else { "n99 is linked, but" }),
                "{text}"
            );
            began.elapsed().as_secs_f64() * 1e3
        };
        println!("umbel status, {count} nodes, ms: {}", median((0..7).map(run).collect()));
        page(umbel(&["dashboard", "--listen", "127.0.0.1:0"]));
    }
}

fn page(mut dashboard: Command) {
    let mut process = dashboard.stdout(Stdio::piped()).spawn().unwrap();
    let url = BufReader::new(process.stdout.take().unwrap()).lines().nth(1).unwrap().unwrap();
    let (address, token) = url["http://".len()..].split_once("/?token=").unwrap();
    let cpu_ms = || -> f64 {
        let threads = std::fs::read_dir(format!("/proc/{}/task", process.id())).unwrap().flatten();
        let times =
            threads.map(|thread| std::fs::read_to_string(thread.path().join("schedstat")).unwrap());
        times.map(|times| times.split(' ').next().unwrap().parse::<f64>().unwrap() / 1e6).sum()
    };
    let mut page = String::new();
    let load = |_| {
        let (before, mut stream) = (cpu_ms(), TcpStream::connect(address).unwrap());
        let request = format!(
            "GET /cluster HTTP/1.0\r\nhost: {address}\r\nauthorization: Bearer {token}\r\n\r\n"
        );
        stream.write_all(request.as_bytes()).unwrap();
        page.clear();
        stream.read_to_string(&mut page).unwrap();
        cpu_ms() - before
    };
    let times = median((0..7).map(load).collect());
    println!(
        "its first page: {} bytes, processor time of the dashboard in ms: {times}",
        page.len()
    );
    process.kill().unwrap();
    process.wait().unwrap();
}
