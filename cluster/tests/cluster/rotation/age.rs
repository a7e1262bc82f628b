//! TLS connections at their maximum age. The clock jumps there, so a replacement has most of a minute to succeed.

use std::time::Duration;

use futures_util::FutureExt;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use umbel_cluster::{Node, NodeConfig};
use umbel_testkit::cluster::patient;
use umbel_testkit::{clock, size};

use super::{SOON, Traffic, authority, issue, last_error, link, pair, start, until};
use crate::echo::{Echo, EchoRef};

const AGE_MAX: Duration = Duration::from_secs(600);
/// The age at which both ends want to replace a connection.
const OLD: Duration = Duration::from_secs(550);

fn aging() -> NodeConfig {
    NodeConfig { link_age_max: AGE_MAX, ..patient() }
}

#[tokio::test]
async fn connections_are_replaced_at_their_maximum_age_without_losing_a_message() {
    let (a, b, counter) = pair(&authority(), &aging()).await;
    let (first, watch) = (link(&b, &a).await, counter.watch());
    assert!(first.is_some());
    let traffic = Traffic::start(&counter);
    for _ in 0..size(2, 3) {
        let sent = traffic.sent();
        until("the traffic flows", async || traffic.sent() > sent + 10).await;
        counter.total().within(SOON).await.unwrap();
        let before = b.renewals();
        clock::jump(AGE_MAX * 85 / 100).await;
        until("both lanes are replaced", async || b.renewals() >= before + 2).await;
    }
    assert_eq!(link(&b, &a).await, first, "{}", last_error(&b, &a).await);
    traffic.end(&counter).await;
    assert_eq!(link(&a, &b).await, first);
    assert_eq!(watch.now_or_never(), None);
    assert_eq!((a.refusals().len(), b.refusals().len()), (0, 0), "{:?}", b.refusals());
}

#[tokio::test]
async fn a_pending_ask_survives_the_replacement_of_its_connection() {
    let (_a, b, counter) = pair(&authority(), &aging()).await;
    let asking = counter.slow(AGE_MAX).within(AGE_MAX + 2 * SOON);
    let replacing = async {
        // This answer proves that the first ask has arrived.
        counter.total().within(SOON).await.unwrap();
        clock::jump(OLD).await;
        until("both lanes are replaced", async || b.renewals() >= 2).await;
        counter.total().within(SOON).await.unwrap();
        clock::jump(AGE_MAX - OLD).await;
    };
    let (answer, ()) = tokio::join!(biased; asking, replacing);
    assert_eq!(answer, Ok(7));
}

#[tokio::test]
async fn connections_are_replaced_at_the_request_of_the_accepting_node() {
    let shop = authority();
    let a = start(issue(&shop, "a"), &[], aging()).await;
    let b = start(issue(&shop, "b"), &[&a], patient()).await;
    assert!(b.wait_for_peers(1, SOON).await && a.wait_for_peers(1, SOON).await);
    let first = link(&b, &a).await;
    a.register("echo", &a.system().start(Echo).await.unwrap()).await.unwrap();
    let echo = EchoRef::of(b.resolve_within(SOON, "echo").await.unwrap());
    for round in 1..=2 {
        clock::jump(OLD).await;
        until("b replaces what a finds old", async || b.renewals() >= 2 * round).await;
        // An ask behind a watch uses both lanes, so `a` has its new connections before the next jump.
        let _watch = echo.watch();
        echo.say(round).within(SOON).await.unwrap();
        assert_eq!(link(&a, &b).await, first);
    }
}

/// Starts a proxy to a node that can be closed. Connections that are already open stay open.
async fn proxy(to: &str) -> (String, tokio::sync::oneshot::Sender<()>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (address, to) = (listener.local_addr().unwrap().to_string(), to.to_owned());
    let (close, mut closed) = tokio::sync::oneshot::channel();
    tokio::spawn(async move {
        let mut passing = JoinSet::new();
        loop {
            let (mut from, _) = tokio::select! {
                accepted = listener.accept() => accepted.unwrap(),
                _ = &mut closed => break,
            };
            let mut on = TcpStream::connect(&to).await.unwrap();
            passing.spawn(async move { tokio::io::copy_bidirectional(&mut from, &mut on).await });
        }
        drop(listener);
        while passing.join_next().await.is_some() {}
    });
    (address, close)
}

#[tokio::test]
async fn a_connection_that_cannot_be_replaced_is_closed_at_its_maximum_age() {
    let shop = authority();
    let a = start(issue(&shop, "a"), &[], aging()).await;
    let (through, close) = proxy(&a.address().unwrap()).await;
    let b = Node::builder().credentials(issue(&shop, "b")).join([through]).config(aging());
    let b = b.start().await.unwrap();
    assert!(b.wait_for_peers(1, SOON).await && a.wait_for_peers(1, SOON).await);
    close.send(()).unwrap();
    clock::jump(OLD).await;
    until("a failed replacement is counted", async || b.refusals().contains_key("renewal")).await;
    clock::jump(AGE_MAX - OLD).await;
    until("the link ends", async || b.linked().is_empty() && a.linked().is_empty()).await;
    let reason = last_error(&a, &b).await;
    assert!(reason.contains("maximum age"), "{reason}");
}
