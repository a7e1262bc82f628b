//! Nodes with the lane: one in the test's own process, others in child processes.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use umbel_cluster::{Authority, Credentials, IssueOptions, Node, NodeConfig, Overwrite};
use umbel_ractor_cluster::RactorCluster;

/// A deadline that no step reaches, not even on a busy machine.
pub(crate) const LONG: Duration = Duration::from_secs(60);

const CHILD: &str = "UMBEL_TEST_CHILD";

/// Returns a configuration in which a silent peer stays linked for longer than any test waits.
fn patient() -> NodeConfig {
    let mut config = NodeConfig::default();
    config.peers.silence_max = 10 * LONG;
    config
}

/// The node of this process, and what its peers need to join.
pub(crate) struct Shop {
    directory: tempfile::TempDir,
    pub(crate) authority: Authority,
    pub(crate) node: Node,
    pub(crate) lane: RactorCluster,
}

impl Shop {
    pub(crate) async fn open() -> Self {
        Self::open_with(patient()).await
    }

    pub(crate) async fn open_with(config: NodeConfig) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let authority = Authority::create("shop".parse().unwrap()).unwrap();
        for name in ["a", "b"] {
            issue(&authority, name).save(directory.path(), Overwrite::Replace).unwrap();
        }
        let lane = RactorCluster::new();
        let node = start(load(directory.path(), "a"), None, config, &lane).await;
        Self { directory, authority, node, lane }
    }

    /// Starts a process with node `b`.
    pub(crate) fn process(&self) -> Process {
        let (directory, seed) = (self.directory.path().display(), self.node.address().unwrap());
        Process::start(&format!("umbel|{directory}|{seed}"))
    }

    /// Waits until `count` peers are ready.
    pub(crate) async fn until_ready(&self, count: usize) {
        self.until("ready", || self.lane.ready().len() == count).await;
    }

    pub(crate) async fn until(&self, what: &str, holds: impl FnMut() -> bool) {
        assert!(
            umbel_testkit::holds_within(LONG, holds).await,
            "timed out waiting until: {what}; ready {:?}, refusals {:?}, {:?}",
            self.lane.ready(),
            self.node.refusals(),
            self.node.peers().await
        );
    }
}

pub(crate) fn issue(authority: &Authority, name: &str) -> Credentials {
    authority.issue(&name.parse().unwrap(), &IssueOptions::new()).unwrap()
}

async fn start(
    credentials: Credentials,
    seed: Option<&str>,
    config: NodeConfig,
    lane: &RactorCluster,
) -> Node {
    Node::builder()
        .credentials(credentials)
        .listen("127.0.0.1:0")
        .join(seed)
        .config(config)
        .rider(lane.clone())
        .start()
        .await
        .unwrap()
}

fn load(directory: &Path, name: &str) -> Credentials {
    Credentials::load(
        directory.join(format!("{name}.pem")),
        directory.join(format!("{name}-key.pem")),
        directory.join("ca.pem"),
    )
    .unwrap()
}

/// A child process that is killed at the end of its test.
pub(crate) struct Process(Child);

impl Process {
    /// Starts this test program again, with `what` in its environment.
    pub(crate) fn start(what: &str) -> Self {
        let child = Command::new(std::env::current_exe().unwrap())
            .args(["--exact", "processes::child", "--nocapture"])
            .env(CHILD, what)
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .spawn()
            .unwrap();
        Self(child)
    }

    pub(crate) fn id(&self) -> u32 {
        self.0.id()
    }

    pub(crate) fn signal(&self, signal: rustix::process::Signal) {
        let id = rustix::process::Pid::from_child(&self.0);
        rustix::process::kill_process(id, signal).unwrap();
    }

    /// Asks the process to leave the cluster, and waits until it has exited.
    pub(crate) fn leave(&mut self) {
        drop(self.0.stdin.take());
        assert!(self.0.wait().unwrap().success());
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Returns the role of this process from the environment, if it is a child.
pub(crate) fn child() -> Option<Vec<String>> {
    let what = std::env::var(CHILD).ok()?;
    Some(what.split('|').map(str::to_owned).collect())
}

/// Runs node `b` and a program until the parent exits or closes the pipe.
pub(crate) async fn run_node<P>(directory: PathBuf, seed: &str, program: impl Future<Output = P>) {
    let lane = RactorCluster::new();
    let node = start(load(&directory, "b"), Some(seed), patient(), &lane).await;
    let _program = program.await;
    parent_exits().await;
    node.leave(Duration::from_secs(5)).await;
}

/// Waits until the parent exits or closes the pipe.
pub(crate) async fn parent_exits() {
    let closed = tokio::task::spawn_blocking(|| {
        let mut line = String::new();
        std::io::stdin().read_line(&mut line)
    });
    let _ = closed.await;
}

/// The resources of a process that a test may leak.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Resources {
    pub(crate) tasks: usize,
    pub(crate) actors: usize,
    pub(crate) files: usize,
    pub(crate) sockets: usize,
    /// The process groups with their number of members.
    pub(crate) groups: BTreeMap<String, usize>,
}

impl Resources {
    /// Waits until the process has no more resources than these.
    pub(crate) async fn restored(&self) {
        let held = umbel_testkit::holds_within(LONG, || Self::now().is_within(self)).await;
        assert!(held, "had {self:?}, has {:?}", Self::now());
    }

    fn is_within(&self, other: &Self) -> bool {
        let members = |group| other.groups.get(group).copied().unwrap_or(0);
        self.tasks <= other.tasks
            && self.actors <= other.actors
            && self.files <= other.files
            && self.sockets <= other.sockets
            && self.groups.iter().all(|(group, count)| *count <= members(group))
    }

    pub(crate) fn now() -> Self {
        let groups = ractor::pg::which_groups();
        let members = |group: String| {
            let members = ractor::pg::get_members(&group).len();
            (group, members)
        };
        let files = std::fs::read_dir("/proc/self/fd").unwrap().flatten();
        let files: Vec<_> = files.filter_map(|file| std::fs::read_link(file.path()).ok()).collect();
        let sockets = files.iter().filter(|file| file.to_string_lossy().starts_with("socket"));
        Self {
            tasks: tokio::runtime::Handle::current().metrics().num_alive_tasks(),
            actors: ractor::registry::pid_registry::get_all_pids().len(),
            sockets: sockets.count(),
            files: files.len(),
            groups: groups.into_iter().map(members).collect(),
        }
    }
}
