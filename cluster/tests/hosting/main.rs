//! Tests of hosts, their probes and their certificates, on loopback.
//!
//! `cluster/console/tests/pods.py` tests signals and rolling updates, with the processes of an example.

#![cfg(unix)]

mod certificates;
mod hangs;
mod readiness;
mod serving;
mod signals;
mod volume;

use std::net::SocketAddr;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use umbel::Node;
use umbel::cluster::{NodeBuilder, Observe};

/// Maximum time of each wait. It is far longer than any of them needs, even on a busy machine.
const DEADLINE: Duration = Duration::from_secs(120);

fn node() -> NodeBuilder {
    Node::builder().listen("127.0.0.1:0").observe(Observe::off()).control_thread(true)
}

/// Repeats `check` until it holds.
async fn until(what: &str, check: impl AsyncFnMut() -> bool) {
    umbel_testkit::until(DEADLINE, what, check).await;
}

async fn get(address: SocketAddr, path: &str) -> String {
    let (mut stream, mut response) = (TcpStream::connect(address).await.unwrap(), String::new());
    stream.write_all(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes()).await.unwrap();
    stream.read_to_string(&mut response).await.unwrap();
    response
}

async fn until_response(address: SocketAddr, path: &str, part: &str) {
    until(part, async || get(address, path).await.contains(part)).await;
}
