//! A program written for ractor_cluster, in real processes that are killed or suspended.

use std::time::Duration;

use ractor::{Actor, ActorRef};
use ractor_cluster::{NetworkStream, NodeServer, NodeServerMessage};
use rustix::process::Signal;
use tokio::net::{TcpListener, TcpStream};
use tokio::time::Instant;
use umbel_cluster::NodeConfig;
use umbel_testkit::clock;

use crate::program;
use crate::support::{self, LONG, Process, Resources, Shop};

/// Runs the child process. As a test it does nothing, unless the environment variable for children
/// is set.
#[test]
fn child() {
    let Some(what) = support::child() else { return };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        match &what.iter().map(String::as_str).collect::<Vec<_>>()[..] {
            ["umbel", directory, seed] => {
                support::run_node(directory.into(), seed, program::open()).await;
            }
            ["plain", address] => {
                let _till = program::open().await;
                let server = plain_server("b").await;
                let stream = TcpStream::connect(address).await.unwrap();
                plain_connection(&server, stream, false);
                support::parent_exits().await;
            }
            other => panic!("{other:?}"),
        }
    });
}

async fn plain_server(name: &str) -> ActorRef<NodeServerMessage> {
    let (cookie, host) = ("a cookie".to_owned(), format!("{name}.host"));
    let server = NodeServer::new(0, cookie, name.to_owned(), host, None, None)
        .with_listen_addr(std::net::Ipv4Addr::LOCALHOST.into());
    Actor::spawn(None, server, ()).await.unwrap().0
}

fn plain_connection(server: &ActorRef<NodeServerMessage>, stream: TcpStream, is_server: bool) {
    let (peer_addr, local_addr) = (stream.peer_addr().unwrap(), stream.local_addr().unwrap());
    let stream = Box::new(NetworkStream::Raw { peer_addr, local_addr, stream });
    server.cast(NodeServerMessage::ConnectionOpened { stream, is_server }).unwrap();
}

#[tokio::test]
async fn the_program_runs_on_the_sockets_of_ractor_cluster() {
    if umbel_testkit::ran_in_own_process() {
        return;
    }
    let shop = Shop::open().await;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let process = Process::start(&format!("plain|{}", listener.local_addr().unwrap()));
    let server = plain_server("a").await;
    plain_connection(&server, listener.accept().await.unwrap().0, true);
    shop.until("a till", || !program::remote().is_empty()).await;
    assert_eq!(program::trade(&program::remote()[0]).await.unwrap(), process.id());
    drop(process);
    shop.until("the till has left its group", || program::remote().is_empty()).await;
    server.stop_and_wait(None, None).await.unwrap();
    shop.node.leave(LONG).await;
}

#[tokio::test]
async fn the_program_runs_on_umbel_links_while_its_peer_is_killed_and_restarted() {
    if umbel_testkit::ran_in_own_process() {
        return;
    }
    let shop = Shop::open().await;
    let first = shop.process();
    shop.until_ready(1).await;
    // "Ready" includes the peer's actors and groups, so no further wait is needed.
    let till = program::remote().pop().unwrap();
    assert_eq!(program::trade(&till).await.unwrap(), first.id());
    let asked = tokio::spawn({
        let till = till.clone();
        async move { program::never_answered(&till).await }
    });
    let first_incarnation = shop.lane.ready();
    assert_eq!(program::trade(&till).await.unwrap(), first.id());

    first.signal(Signal::KILL);
    assert!(asked.await.unwrap().is_err(), "the pending call ends");
    shop.until_ready(0).await;
    shop.until("its actors have left their groups", || program::remote().is_empty()).await;
    assert!(program::trade(&till).await.is_err());

    let second = shop.process();
    // The new session must not wait for a timeout of the old one.
    clock::frozen(shop.lane.ready_changed(&[])).await;
    assert!(shop.lane.ready()[0].incarnation > first_incarnation[0].incarnation);
    assert_eq!(program::trade(&program::remote()[0]).await.unwrap(), second.id());
    assert!(program::trade(&till).await.is_err(), "the old reference stays invalid");
    shop.node.leave(LONG).await;
}

#[tokio::test]
async fn a_suspended_process_is_detected_and_is_ready_again_when_it_continues() {
    if umbel_testkit::ran_in_own_process() {
        return;
    }
    let shop = Shop::open_with(NodeConfig::default()).await;
    let process = shop.process();
    shop.until_ready(1).await;
    let till = program::remote().pop().unwrap();
    process.signal(Signal::STOP);
    let asked = tokio::time::timeout(LONG, program::never_answered(&till)).await;
    assert!(asked.expect("ractor_cluster alone would wait forever").is_err());
    shop.until_ready(0).await;
    process.signal(Signal::CONT);
    shop.until_ready(1).await;
    assert_eq!(program::trade(&program::remote()[0]).await.unwrap(), process.id());
    shop.node.leave(LONG).await;
}

#[tokio::test]
async fn a_new_incarnation_gets_the_lane_at_once_while_the_old_one_hangs() {
    if umbel_testkit::ran_in_own_process() {
        return;
    }
    let shop = Shop::open().await;
    let first = shop.process();
    shop.until_ready(1).await;
    let first_incarnation = shop.lane.ready();
    first.signal(Signal::STOP);
    let second = shop.process();
    shop.until("the next incarnation is ready", || {
        let ready = shop.lane.ready();
        ready.len() == 1 && ready != first_incarnation
    })
    .await;
    shop.until("one till", || program::remote().len() == 1).await;
    let tills = program::remote();
    assert_eq!(program::trade(&tills[0]).await.unwrap(), second.id());
    // When the first process continues, it is fenced.
    first.signal(Signal::CONT);
    shop.until("it is refused", || shop.node.refusals().contains_key("fenced")).await;
    assert_eq!(program::trade(&tills[0]).await.unwrap(), second.id());
    shop.node.leave(LONG).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn after_each_crash_and_restart_the_lane_is_ready_without_leaks() {
    if umbel_testkit::ran_in_own_process() {
        return;
    }
    let shop = Shop::open().await;
    let restarts = std::env::var("UMBEL_RESTARTS").map_or(5, |count| count.parse().unwrap());
    let mut process = shop.process();
    shop.until_ready(1).await;
    let settled = Resources::now();
    let (mut from_kill, mut from_start) = (Vec::new(), Vec::new());
    for round in 1..=restarts {
        let (before, killed) = (shop.lane.ready(), Instant::now());
        process.signal(Signal::KILL);
        process = shop.process();
        // The new incarnation may be ready before this test has noticed the end of the old one.
        shop.until("the next incarnation is ready", || {
            let ready = shop.lane.ready();
            ready.len() == 1 && ready != before
        })
        .await;
        from_kill.push(killed.elapsed());
        let started = shop.lane.ready()[0].incarnation.0;
        let now = shop.node.system().clock().now().as_micros() as u64;
        from_start.push(Duration::from_micros(now.saturating_sub(started)));
        shop.until("one till", || program::remote().len() == 1).await;
        let tills = program::remote();
        assert_eq!(program::trade(&tills[0]).await.unwrap(), process.id(), "round {round}");
    }
    println!("of {restarts} restarts, in milliseconds:");
    println!("  kill to ready  {}", figures(&mut from_kill));
    println!("  start to ready {}", figures(&mut from_start));
    settled.restored().await;
    shop.node.leave(LONG).await;
}

fn figures(times: &mut [Duration]) -> String {
    times.sort();
    let millis = |at: usize| times[at].as_secs_f64() * 1e3;
    let (median, last) = (times.len() / 2, times.len() - 1);
    format!("min {:.0}, median {:.0}, max {:.0}", millis(0), millis(median), millis(last))
}
