//! Nodes in separate processes that are killed and stopped by signals.
//!
//! Each child process runs this test binary again. An environment variable makes it start a node.

use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use umbel_actors::simple::{Actor, ActorResult, Context};
use umbel_actors::{AskError, Exit, Message, Reply, TellError};
use umbel_cluster::{Authority, Credentials, IssueOptions, Node, NodeConfig, Overwrite};
use umbel_testkit::cluster::patient;
use umbel_testkit::size;

#[derive(Message, Serialize, Deserialize)]
#[message(remote)]
enum Probe {
    Pid(Reply<u32>),
    Hang(Reply<()>),
    Idle,
}

struct Prober;

impl Actor for Prober {
    type Message = Probe;

    async fn handle(&mut self, probe: Probe, _: &mut Context<Self>) -> ActorResult {
        match probe {
            Probe::Pid(reply) => reply.send(std::process::id()),
            Probe::Hang(_reply) => std::future::pending().await,
            Probe::Idle => {}
        }
        Ok(())
    }
}

const SOON: Duration = Duration::from_secs(60);
const CHILD: &str = "UMBEL_TEST_CHILD";

/// The child process. As a test of its own, it does nothing, because the environment variable is
/// not set.
#[test]
fn child() {
    let Ok(child) = std::env::var(CHILD) else { return };
    let [name, directory, seed] = child.split('|').collect::<Vec<_>>()[..] else { panic!() };
    let directory = Path::new(directory);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        let credentials = load(directory, name);
        let node = Node::builder()
            .credentials(credentials)
            .listen("127.0.0.1:0")
            .join([seed])
            .config(patient())
            .start()
            .await
            .unwrap();
        let prober = node.system().start(Prober).await.unwrap();
        node.register(name, &prober).await.unwrap();
        // Runs until its parent ends, which closes the pipe.
        let closed = tokio::task::spawn_blocking(|| {
            let mut line = String::new();
            std::io::stdin().read_line(&mut line)
        });
        let _ = closed.await;
        node.leave(Duration::from_secs(2)).await;
    });
}

fn load(directory: &Path, name: &str) -> Credentials {
    Credentials::load(
        directory.join(format!("{name}.pem")),
        directory.join(format!("{name}-key.pem")),
        directory.join("ca.pem"),
    )
    .unwrap()
}

struct Cluster {
    directory: tempfile::TempDir,
    node: Node,
}

impl Cluster {
    async fn new(names: &[&str], config: NodeConfig) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let authority = Authority::create("shop".parse().unwrap()).unwrap();
        let options = IssueOptions::new();
        for name in names.iter().chain(&["watcher"]) {
            let credentials = authority.issue(&name.parse().unwrap(), &options).unwrap();
            credentials.save(directory.path(), Overwrite::Replace).unwrap();
        }
        let node = Node::builder()
            .credentials(load(directory.path(), "watcher"))
            .listen("127.0.0.1:0")
            .config(config)
            .start()
            .await
            .unwrap();
        Self { directory, node }
    }

    fn start(&self, name: &str) -> Process {
        let (directory, seed) = (self.directory.path().display(), self.node.address().unwrap());
        let child = Command::new(std::env::current_exe().unwrap())
            .args(["--exact", "processes::child", "--nocapture"])
            .env(CHILD, format!("{name}|{directory}|{seed}"))
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .spawn()
            .unwrap();
        Process(child)
    }

    async fn until_linked(&self, count: usize) {
        self.until("links", || self.node.linked().len() == count).await;
    }

    async fn until(&self, what: &str, holds: impl FnMut() -> bool) {
        let held = umbel_testkit::holds_within(SOON, holds).await;
        assert!(held, "timed out waiting for {what}; {:?}", self.node.peers().await);
    }
}

/// A child process that is killed when it is dropped.
struct Process(Child);

impl Process {
    fn signal(&self, signal: rustix::process::Signal) {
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

#[tokio::test]
async fn when_a_node_is_killed_its_link_and_pending_asks_fail_at_once() {
    let cluster = Cluster::new(&["b"], patient()).await;
    let process = cluster.start("b");
    let prober = cluster.node.resolve_within::<Probe>(SOON, "b").await.unwrap();
    assert_eq!(prober.ask_within(SOON, Probe::Pid).await, Ok(process.0.id()));
    let (asking, end) = (prober.clone(), prober.watch());
    let asking = tokio::spawn(async move { asking.ask_within(SOON, Probe::Hang).await });
    assert!(prober.tell(Probe::Idle).await.is_ok());

    process.signal(rustix::process::Signal::KILL);
    assert_eq!(asking.await.unwrap(), Err(AskError::LinkLost("b".into())));
    assert_eq!(end.await, Exit::NodeDown);
    cluster.until_linked(0).await;
    assert!(cluster.node.discover::<Probe>("b").is_empty());
    let told = prober.tell(Probe::Idle).await;
    assert!(matches!(told, Err(TellError::Unreachable { message: Probe::Idle, .. })));
}

#[tokio::test]
async fn a_restarted_node_is_a_new_incarnation_and_old_addresses_stay_invalid() {
    let cluster = Cluster::new(&["b"], patient()).await;
    let first = cluster.start("b");
    let old = cluster.node.resolve_within::<Probe>(SOON, "b").await.unwrap();
    assert_eq!(old.ask_within(SOON, Probe::Pid).await, Ok(first.0.id()));
    let old_id = cluster.node.linked()[0].clone();
    drop(first);
    cluster.until_linked(0).await;
    let second = cluster.start("b");
    cluster.until_linked(1).await;
    let new_id = cluster.node.linked()[0].clone();
    assert!(new_id.incarnation > old_id.incarnation);
    let new = cluster.node.resolve_within::<Probe>(SOON, "b").await.unwrap();
    assert_eq!(new.ask_within(SOON, Probe::Pid).await, Ok(second.0.id()));
    assert_ne!(new, old);
    assert_eq!(old.ask(Probe::Pid).await, Err(AskError::Unreachable("b".into())));
}

#[tokio::test]
async fn a_stopped_process_is_unlinked_and_linked_again_when_it_continues() {
    let cluster = Cluster::new(&["b"], NodeConfig::default()).await;
    let process = cluster.start("b");
    let prober = cluster.node.resolve_within::<Probe>(SOON, "b").await.unwrap();
    assert_eq!(prober.ask_within(SOON, Probe::Pid).await, Ok(process.0.id()));
    process.signal(rustix::process::Signal::STOP);
    cluster.until_linked(0).await;
    process.signal(rustix::process::Signal::CONT);
    cluster.until_linked(1).await;
    let again = cluster.node.resolve_within::<Probe>(SOON, "b").await.unwrap();
    assert_eq!(again.ask_within(SOON, Probe::Pid).await, Ok(process.0.id()));
}

#[tokio::test]
async fn a_sender_to_a_blocked_actor_waits_and_uses_bounded_memory() {
    let cluster = Cluster::new(&["b"], patient()).await;
    let process = cluster.start("b");
    let prober = cluster.node.resolve_within::<Probe>(SOON, "b").await.unwrap();
    assert_eq!(prober.ask_within(SOON, Probe::Pid).await, Ok(process.0.id()));
    // The actor blocks in a handler. Further messages wait in its mailbox and use up the credit.
    let asking = prober.clone();
    let _asking = tokio::spawn(async move { asking.ask_within(SOON, Probe::Hang).await });
    let mut sent = 0_u64;
    let end = loop {
        match prober.try_tell(Probe::Idle) {
            Ok(()) => sent += 1,
            Err(why) => break why,
        }
        // Far more than the window of 4 MiB: each message uses more than 1 KiB of credit.
        assert!(sent < 1_000_000, "the number of unhandled messages is not limited");
        if sent.is_multiple_of(1024) {
            tokio::task::yield_now().await;
        }
    };
    assert!(matches!(end, TellError::Full(Probe::Idle)), "{end:?}");
    // The receiver may still grant credit after the first refusal. Continue to send until the
    // number of sent messages no longer changes.
    let (teller, sent) = (prober.clone(), Arc::new(AtomicU64::new(sent)));
    let counted = sent.clone();
    let sending = tokio::spawn(async move {
        loop {
            teller.tell(Probe::Idle).await?;
            counted.fetch_add(1, Ordering::Relaxed);
        }
    });
    let (mut before, mut same) = (0, 0);
    let is_waiting = || {
        let now = sent.load(Ordering::Relaxed);
        assert!(now < 1_000_000, "the number of unhandled messages is not limited");
        same = if now == before { same + 1 } else { 0 };
        before = now;
        same == 50
    };
    cluster.until("the sender to wait", is_waiting).await;
    process.signal(rustix::process::Signal::KILL);
    let end: Result<(), TellError<Probe>> = sending.await.unwrap();
    assert!(matches!(end, Err(TellError::Unreachable { .. })), "{end:?}");
}

#[tokio::test]
async fn after_many_restarts_there_is_one_link_and_one_entry() {
    let cluster = Cluster::new(&["b"], patient()).await;
    for round in 0..size(8, 50) {
        let process = cluster.start("b");
        let id = process.0.id();
        let answered = async {
            // The entry of the previous incarnation may still be there.
            loop {
                let prober = cluster.node.resolve_within::<Probe>(SOON, "b").await.unwrap();
                match prober.ask(Probe::Pid).await {
                    Ok(pid) if pid == id => break,
                    _ => tokio::time::sleep(Duration::from_millis(2)).await,
                }
            }
        };
        assert!(tokio::time::timeout(SOON, answered).await.is_ok(), "round {round}");
        assert_eq!(cluster.node.linked().len(), 1);
        assert_eq!(cluster.node.discover::<Probe>("b").len(), 1);
        process.signal(rustix::process::Signal::KILL);
    }
    cluster.until_linked(0).await;
    assert!(cluster.node.registry_view().entries.is_empty());
    let report = cluster.node.leave(SOON).await;
    assert!(report.killed.is_empty(), "{report:?}");
}
