//! Conformance tests for both transports, and tests that TLS refuses the peers it should.

use std::collections::BTreeMap;
use std::future::Future;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use umbel_cluster::protocol::Identity;
use umbel_cluster::{Authority, IssueOptions, MemoryNetwork, TcpTransport, Transport};
use umbel_testkit::transport::{self as conformance, Subject};

mod company;
mod expiry;
mod refusals;
mod rotation;
mod severing;

/// Awaits a future, and fails the test if it does not complete in time.
async fn soon<T>(awaited: impl Future<Output = T>) -> T {
    let deadline = Duration::from_secs(60);
    tokio::time::timeout(deadline, awaited).await.expect("the future completes in time")
}

struct InMemory(MemoryNetwork);

impl Subject for InMemory {
    fn transport(&self, cluster: &str, node: &str) -> Arc<dyn Transport> {
        let identity = Identity::new(cluster.parse().unwrap(), node.parse().unwrap());
        Arc::new(self.0.transport(identity))
    }

    fn any_address(&self) -> String {
        "memory:0".to_owned()
    }
}

/// TCP with TLS, with one authority for each cluster.
struct OverTcp {
    busy_poll: bool,
    authorities: Mutex<BTreeMap<String, Authority>>,
}

impl OverTcp {
    fn new(busy_poll: bool) -> Self {
        Self { busy_poll, authorities: Mutex::default() }
    }
}

impl Subject for OverTcp {
    fn transport(&self, cluster: &str, node: &str) -> Arc<dyn Transport> {
        let mut authorities = self.authorities.lock().unwrap();
        let authority = authorities
            .entry(cluster.to_owned())
            .or_insert_with(|| Authority::create(cluster.parse().unwrap()).unwrap());
        let credentials = authority.issue(&node.parse().unwrap(), &IssueOptions::new()).unwrap();
        Arc::new(TcpTransport::new(&credentials).busy_poll(self.busy_poll))
    }

    fn any_address(&self) -> String {
        "127.0.0.1:0".to_owned()
    }
}

#[tokio::test(start_paused = true)]
async fn the_memory_transport_conforms() {
    conformance::run(&InMemory(MemoryNetwork::new())).await;
}

#[tokio::test]
async fn the_tcp_transport_conforms() {
    for busy_poll in [true, false] {
        conformance::run(&OverTcp::new(busy_poll)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_tcp_transport_conforms_on_several_threads() {
    conformance::run(&OverTcp::new(true)).await;
}
