//! Nodes that issue their own certificates from a secret, while their wall clock jumps.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use rustls::pki_types::UnixTime;
use rustls::time_provider::TimeProvider;
use umbel_actors::{Clock, System};
use umbel_cluster::__private::SecretRoots;
use umbel_cluster::{Node, TcpTransport};
use umbel_testkit::clock;
use umbel_testkit::cluster::patient;

use super::{SOON, link, until};
use crate::echo::{Echo, EchoRef};

const OLD: &str = "0123456789abcdef0123456789abcdef";
const NEW: &str = "fedcba9876543210fedcba9876543210";

/// The date of all nodes, in days since 1970.
#[derive(Clone, Debug)]
struct Calendar(Arc<AtomicU64>);

impl Clock for Calendar {
    fn now(&self) -> Duration {
        Duration::from_secs(self.0.load(Ordering::Relaxed) * 24 * 60 * 60)
    }
}

impl TimeProvider for Calendar {
    fn current_time(&self) -> Option<UnixTime> {
        Some(UnixTime::since_unix_epoch(self.now()))
    }
}

async fn start(name: &str, secrets: &str, calendar: &Calendar, seed: Option<String>) -> Node {
    let roots = SecretRoots::derive("shop".parse().unwrap(), secrets).unwrap();
    let credentials = roots.issue(&name.parse().unwrap(), calendar.now()).unwrap();
    let node = Node::builder()
        .system(System::builder(name).clock(calendar.clone()).start())
        .transport(TcpTransport::with_clock(&credentials, Arc::new(calendar.clone())));
    let node = node.listen("127.0.0.1:0").join(seed).config(patient()).start().await.unwrap();
    roots.keep_renewing(node.clone());
    node
}

/// Lets the node check its certificate until it has one for the calendar's date.
async fn renew(node: &Node, calendar: &Calendar) {
    clock::jump(Duration::from_secs(61)).await;
    until("the certificate is renewed", async || {
        let from = node.credentials().unwrap().validity().not_before.as_secs();
        (1..2 * 24 * 60 * 60).contains(&calendar.now().as_secs().saturating_sub(from))
    })
    .await;
}

#[tokio::test]
async fn a_link_outlasts_the_first_certificates_of_its_nodes() {
    let calendar = Calendar(Arc::new(21_000.into()));
    let a = start("a", OLD, &calendar, None).await;
    let b = start("b", &format!("{NEW},{OLD}"), &calendar, a.address()).await;
    a.register("echo", &a.system().start(Echo).await.unwrap()).await.unwrap();
    let echo = EchoRef::of(b.resolve_within(SOON, "echo").await.unwrap());
    let (first, expiry) = (link(&b, &a).await, a.credentials().unwrap().validity().not_after);
    for round in 1..=2 {
        let before = b.renewals();
        calendar.0.fetch_add(20, Ordering::Relaxed);
        clock::jump(Duration::from_secs(61)).await;
        until("both lanes are replaced", async || b.renewals() >= before + 2).await;
        echo.say(round).within(SOON).await.unwrap();
    }
    assert!(calendar.current_time() > Some(expiry));
    assert_eq!(link(&b, &a).await, first);
}

#[tokio::test]
async fn a_node_keeps_its_certificate_for_a_day_and_renews_it_after_any_jump_of_its_clock() {
    let calendar = Calendar(Arc::new(21_000.into()));
    let node = start("a", OLD, &calendar, None).await;
    let first = node.credentials();
    clock::jump(Duration::from_secs(600)).await;
    node.peers().await.unwrap();
    assert_eq!(node.credentials(), first);
    for day in [21_001, 22_000, 20_000] {
        calendar.0.store(day, Ordering::Relaxed);
        renew(&node, &calendar).await;
    }
}
