//! The answers of the probes while nodes start, lose their quorum and stop.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use tempfile::TempDir;
use umbel::actors::storage::DirStorage;
use umbel::cluster::Authority;
use umbel::hosting::{Host, HostError, Probes};
use umbel::ownership::Ownership;

use crate::volume::{authority, issue};
use crate::{DEADLINE, get, node, until_response};

async fn host(authority: &Authority, name: &str, seed: Option<String>) -> Host {
    let node = node().credentials(issue(authority, name)).join(seed);
    Host::builder(node).probes("127.0.0.1:0").metrics(|| "ours 1".into()).start().await.unwrap()
}

#[tokio::test]
async fn a_linked_node_is_alive_but_not_ready_before_its_program_runs_the_host() {
    let authority = authority();
    let a = host(&authority, "a", None).await;
    let b = host(&authority, "b", a.node().address()).await;
    let (node, probes) = (b.node().clone(), b.probes_address().unwrap());
    assert!(node.wait_for_peers(1, DEADLINE).await);
    assert!(get(probes, "/healthz").await.contains("200 OK"));
    assert!(get(probes, "/metrics").await.ends_with("ours 1\n"));
    let response = get(probes, "/readyz").await;
    assert!(response.contains("503") && response.contains("is starting"), "{response}");

    let running = tokio::spawn(b.run());
    until_response(probes, "/readyz", "200 OK").await;
    node.system().shutdown(DEADLINE).await;
    assert!(matches!(running.await.unwrap(), Err(HostError::Stopped)));
}

#[tokio::test]
async fn a_voter_with_a_link_but_without_a_lease_is_alive_and_not_ready() {
    let (authority, disks) = (authority(), TempDir::new().unwrap());
    let mut hosts = vec![host(&authority, "a", None).await];
    for name in ["b", "c", "plain"] {
        hosts.push(host(&authority, name, hosts[0].node().address()).await);
    }
    let start = async |host: &Host| {
        let disk = DirStorage::open(disks.path().join(host.node().id().name.as_str()));
        let owned = Ownership::builder(host.node()).voters(["a", "b", "c"]);
        let owned = owned.storage(Arc::new(disk.await.unwrap())).lease(Duration::from_secs(2));
        owned.start_within(DEADLINE).start().await.unwrap()
    };
    let _owned = join_all(hosts[..3].iter().map(start)).await;
    let a = hosts.remove(0);
    let (node, probes) = (a.node().clone(), a.probes_address().unwrap());
    tokio::spawn(a.run());
    until_response(probes, "/readyz", "200 OK").await;

    join_all(hosts[..2].iter().map(|host| host.node().system().shutdown(DEADLINE))).await;
    until_response(probes, "/readyz", "no lease").await;
    assert!(node.wait_for_peers(1, DEADLINE).await);
    assert!(get(probes, "/healthz").await.contains("200 OK"));
}

/// This is the only test that installs a recorder.
#[tokio::test]
async fn the_probes_serve_the_histograms_of_the_program_and_refuse_a_second_recorder() {
    let probes = Probes::listen("127.0.0.1:0").await.unwrap();
    metrics::histogram!("order_seconds").record(0.2);
    let text = get(probes.address().unwrap(), "/metrics").await;
    for line in ["order_seconds_bucket{le=\"0.1\"} 0", "order_seconds_bucket{le=\"0.25\"} 1"] {
        assert!(text.contains(line), "{text}");
    }
    assert!(matches!(Probes::listen("127.0.0.1:0").await, Err(HostError::RecorderTaken)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn the_probes_answer_while_the_only_worker_is_blocked() {
    use std::io::{Read, Write};

    let probes = Probes::with_metrics("127.0.0.1:0", String::new).await.unwrap();
    let address = probes.address().unwrap();
    let blocking = tokio::spawn(async move {
        let (mut stream, mut response) = (std::net::TcpStream::connect(address)?, String::new());
        stream.set_read_timeout(Some(DEADLINE))?;
        stream.write_all(b"GET /healthz HTTP/1.0\r\n\r\n")?;
        stream.read_to_string(&mut response).map(|_| response)
    });
    assert!(blocking.await.unwrap().unwrap().contains("200 OK"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn the_probes_answer_while_the_metrics_wait_for_a_lock() {
    let lock = Arc::new(tokio::sync::Mutex::new(()));
    let locked = lock.clone().lock_owned().await;
    let (begins, mut begun) = tokio::sync::mpsc::channel(1);
    let render = move || {
        begins.try_send(()).unwrap();
        let _locked = lock.blocking_lock();
        "ours 1".to_owned()
    };
    let probes = Probes::with_metrics("127.0.0.1:0", render).await.unwrap();
    let address = probes.address().unwrap();
    let metrics = tokio::spawn(get(address, "/metrics"));
    begun.recv().await.unwrap();
    until_response(address, "/healthz", "200 OK").await;
    drop(locked);
    assert!(metrics.await.unwrap().contains("ours 1"));
}

#[tokio::test]
async fn the_node_of_an_application_is_unready_without_its_ownership() {
    let host = host(&authority(), "a", None).await;
    assert!(umbel_cluster::hosting::__private::check_node(host.node()).is_err());
}
