//! Three voters in processes of their own, and a client in this one.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;

use rustix::process::{Pid, Signal, kill_process};
use serde::{Deserialize, Serialize};
use tempfile::TempDir;
use tokio::signal::unix;
use umbel_actors::storage::DirStorage;
use umbel_actors::{Address, Message};
use umbel_cluster::{Authority, IssueOptions, Node};
use umbel_ownership::{Entities, EntityOptions, Ownership};

use crate::actors::{List, Order, SCOUT, Scout};
use crate::cluster::{SECOND, VOTERS, until};

/// The variable that makes a test a voter: its name, the address to join, and a directory.
const VOTER: &str = "UMBEL_TEST_VOTER";

pub(super) struct Voters {
    pub(super) node: Node,
    pub(super) owned: Ownership,
    pub(super) one: Address<Order>,
    pub(super) lists: Entities<List>,
    processes: BTreeMap<String, Process>,
    /// The test that runs the voters.
    test: String,
    directory: TempDir,
}

struct Process(Child);

/// A publication that each voter repeats on the topic of its name.
#[derive(Clone, Message, Serialize, Deserialize)]
#[message(remote)]
pub(super) struct Beat;

impl Voters {
    /// Starts the voters, each of which runs the calling test up to this call.
    pub(super) async fn start() -> Self {
        if let Ok(settings) = std::env::var(VOTER) {
            let settings: Vec<_> = settings.splitn(3, ' ').collect();
            vote(settings[0], settings[1], settings[2].as_ref()).await;
            std::process::exit(0);
        }
        let test = std::thread::current().name().unwrap().to_owned();
        let directory = TempDir::new().unwrap();
        let node = node("client", None, directory.path()).await;
        let processes = VOTERS
            .map(|name| (name.to_owned(), Process::start(&test, name, &node, directory.path())))
            .into();
        let owned = Ownership::builder(&node).voters(VOTERS).start().await.unwrap();
        until(async || VOTERS.iter().all(|name| is_ready(&node, name))).await;
        let one = owned.find("one").await.unwrap().unwrap();
        let lists = owned.find_entities("lists").await.unwrap().unwrap();
        Self { node, owned, one, lists, processes, test, directory }
    }

    pub(super) fn signal(&self, name: &str, signal: Signal) {
        kill_process(Pid::from_child(&self.processes[name].0), signal).unwrap();
    }

    /// Makes all writes of a voter to files fail, or work again.
    #[cfg(target_os = "linux")]
    pub(super) fn break_disk(&self, name: &str, is_broken: bool) {
        use rustix::process::{Resource, getrlimit, prlimit};
        let mut limit = getrlimit(Resource::Fsize);
        limit.current = if is_broken { Some(0) } else { limit.current };
        prlimit(Some(Pid::from_child(&self.processes[name].0)), Resource::Fsize, limit).unwrap();
    }

    /// Waits for the end of a voter, and starts it again.
    pub(super) async fn restart(&mut self, name: &str) {
        let process = self.processes.get_mut(name).unwrap();
        until(async || process.0.try_wait().unwrap().is_some() && !is_ready(&self.node, name))
            .await;
        *process = Process::start(&self.test, name, &self.node, self.directory.path());
        until(async || is_ready(&self.node, name)).await;
    }
}

fn is_ready(node: &Node, name: &str) -> bool {
    !node.discover::<Order>(name).is_empty()
}

impl Process {
    fn start(test: &str, name: &str, seed: &Node, directory: &Path) -> Self {
        let mut command = Command::new(std::env::current_exe().unwrap());
        command.env(VOTER, format!("{name} {} {}", seed.address().unwrap(), directory.display()));
        Self(
            command
                .args(["--exact", test])
                .stdin(Stdio::piped())
                .stdout(Stdio::null())
                .spawn()
                .unwrap(),
        )
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

async fn node(name: &str, seed: Option<&str>, directory: &Path) -> Node {
    let authority =
        Authority::load_or_create(directory.join("ca"), "test".parse().unwrap()).unwrap();
    let credentials = authority.issue(&name.parse().unwrap(), &IssueOptions::new()).unwrap();
    Node::builder().credentials(credentials).listen("127.0.0.1:0").join(seed).start().await.unwrap()
}

/// Runs a voter until SIGTERM, or until the end of its parent.
async fn vote(name: &str, seed: &str, directory: &Path) {
    std::thread::spawn(|| {
        let _ = std::io::stdin().read_line(&mut String::new());
        std::process::exit(1);
    });
    // Without a handler, a write beyond the limit of a file would end the process.
    let _handler = unix::signal(Signal::XFSZ.as_raw().into()).unwrap();
    let signal = tokio::spawn(umbel_actors::Signal::next());
    let node = node(name, Some(seed), directory).await;
    std::fs::create_dir_all(directory.join(name)).unwrap();
    let storage = Arc::new(DirStorage::open(directory.join(name)).await.unwrap());
    let owned = Ownership::builder(&node).voters(VOTERS).storage(storage).start().await.unwrap();
    owned.singleton("one", Scout::default).await.unwrap();
    owned.offer(&SCOUT, Scout).await.unwrap();
    owned
        .entities_with("lists", EntityOptions::<List>::new().shards(16).move_states())
        .await
        .unwrap();
    node.wait_for_peers(3, 30 * SECOND).await;
    node.register(name, &node.system().start(Scout(false)).await.unwrap()).await.unwrap();
    let topic = node.topic(name).unwrap();
    tokio::spawn(async move {
        while topic.publish(Beat).await.is_ok() {
            tokio::time::sleep(SECOND / 10).await;
        }
    });
    signal.await.unwrap().unwrap();
    node.leave(30 * SECOND).await;
}
