//! The nodes that count words or hold accounts, each in a process of its own.

use std::io;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::process::Stdio;
use std::sync::Arc;

use clap::Args;
use futures_util::future::select_all;
#[cfg(unix)]
use rustix::process::{Pid, Signal, kill_process};
use serde::{Deserialize, Serialize};
use tempfile::TempDir;
use tokio::process::{Child, ChildStdin, Command};
use umbel_actors::simple::{Actor, ActorResult, Context};
use umbel_actors::{Message, Reply, Strategy, Supervisor};
use umbel_cluster::protocol::NodeName;
use umbel_cluster::{Authority, Credentials, IssueOptions, Node, Observe, Overwrite, Permission};

use crate::demo::tally::Tally;
use crate::demo::{DemoArgs, Screen, accounts};
use crate::failure::Failure;

/// The name of the hidden subcommand that runs a node.
pub(crate) const COMMAND: &str = "internal-worker";

/// The name under which counters are registered.
pub(crate) const COUNTERS: &str = "demo.counters";

/// Asks a counter to count the words of a text.
#[derive(Message, Serialize, Deserialize)]
#[message(remote)]
pub(crate) struct Count(pub(crate) Arc<str>, pub(crate) Reply<Tally>);

/// An actor that counts words. It keeps no counts, so only texts that it has not answered need to be
/// counted again if its node fails.
struct Counter;

impl Actor for Counter {
    type Message = Count;

    async fn handle(&mut self, Count(text, reply): Count, _: &mut Context<Self>) -> ActorResult {
        let mut tally = Tally::default();
        tally.add(&text);
        reply.send(tally);
        Ok(())
    }
}

/// The arguments of a node's process.
#[derive(Args, Debug)]
pub(crate) struct WorkerArgs {
    name: NodeName,
    credentials: PathBuf,
    join: String,
    counters: u16,
    /// The folder of the accounts. Without one, the node counts words.
    accounts: Option<PathBuf>,
}

/// Joins the demo's node, starts its actors, and runs until the demo ends or kills the process.
pub(crate) async fn run(args: WorkerArgs) -> Result<(), Failure> {
    let file = |suffix: &str| args.credentials.join(format!("{}{suffix}", args.name));
    let authority = args.credentials.join("ca.pem");
    let credentials = Credentials::load(file(".pem"), file("-key.pem"), authority)?;
    // Remove the key before anything can end this process, so that it never stays on the disk.
    let _ = std::fs::remove_dir_all(&args.credentials);
    // The demo holds the other end of standard input, which therefore closes when the demo ends,
    // even by SIGKILL. A thread of its own notices that even if the runtime is blocked.
    let folder = args.accounts.clone();
    std::thread::spawn(move || {
        let _ = io::copy(&mut io::stdin(), &mut io::sink());
        // A demo that is killed cannot remove its database.
        let _ = folder.map(std::fs::remove_dir_all);
        std::process::exit(0);
    });
    let node = Node::builder().credentials(credentials).listen("127.0.0.1:0").join([args.join]);
    let node = node.observe(Observe::new().allow(Permission::Restart)).start().await?;
    match &args.accounts {
        Some(folder) => accounts::hold(&node, folder).await?,
        None => start_counters(&node, args.counters).await?,
    }
    node.system().stopped().await;
    Ok(())
}

async fn start_counters(node: &Node, counters: u16) -> Result<(), Failure> {
    let tree = node.system().supervise(Supervisor::new("words", Strategy::OneForOne)).await;
    let tree = tree.map_err(Failure::unexpected)?;
    for number in 1..=counters {
        let child = node.system().supervised(format!("counter-{number}"), || Counter);
        let counter = child.handle().clone();
        tree.start_child(child).await.map_err(Failure::unexpected)?;
        node.register(COUNTERS, &counter).await.map_err(Failure::unexpected)?;
    }
    Ok(())
}

/// Creates a folder that is removed when the result is dropped.
pub(super) fn temporary_folder(purpose: &str) -> Result<TempDir, Failure> {
    tempfile::Builder::new().prefix("umbel-demo-").tempdir().map_err(|why| {
        let message = format!("could not make a directory for {purpose}: {why}");
        Failure::new(message, "set TMPDIR to a directory that you may write to")
    })
}

/// The processes of the nodes that do the work, which are killed when this value is dropped, and a node of
/// this process, which they join.
pub(crate) struct Workers<'a> {
    args: &'a DemoArgs,
    screen: &'a Screen,
    /// The folder of the accounts, if those are the subject.
    accounts: Option<&'a Path>,
    pub(crate) node: Node,
    /// Issues the certificates. Its key exists only in the memory of this process.
    authority: Authority,
    started: u32,
    running: Vec<Worker>,
    /// Whether a new node takes the name of the last but one that ended, so that few names stay down.
    pub(crate) reuses_names: bool,
    free_name: Option<NodeName>,
    _socket: Socket,
}

struct Worker {
    name: NodeName,
    process: Child,
    /// Kept open, because the process ends when it closes.
    _input: Option<ChildStdin>,
    /// Removed by the process, or here if the process could not do so.
    _credentials: TempDir,
    _socket: Socket,
}

/// The socket of the node with this process id. A node that is killed cannot remove it.
struct Socket(u32);

impl Drop for Socket {
    fn drop(&mut self) {
        for directory in umbel_cluster::run_directories() {
            let _ = std::fs::remove_file(directory.join(format!("{}-0.sock", self.0)));
        }
    }
}

#[cfg(unix)]
impl Worker {
    fn signal(&self, signal: Signal) {
        // A child has an id only until it is reaped, so this never reaches another process.
        if let Some(id) = self.process.id().and_then(|id| Pid::from_raw(id.try_into().ok()?)) {
            let _ = kill_process(id, signal);
        }
    }
}

impl<'a> Workers<'a> {
    /// Starts the nodes that count words.
    pub(crate) async fn start(args: &'a DemoArgs, screen: &'a Screen) -> Result<Self, Failure> {
        let mut workers = Self::new(args, screen, None).await?;
        workers.start_all()?;
        Ok(workers)
    }

    /// Starts only the node of this process.
    pub(crate) async fn new(
        args: &'a DemoArgs,
        screen: &'a Screen,
        accounts: Option<&'a Path>,
    ) -> Result<Self, Failure> {
        // Only a cluster of the name `dev` may share SQLite. It still has an authority of its own.
        let cluster = if accounts.is_some() { "dev" } else { "demo" };
        let authority = Authority::create(cluster.parse().map_err(Failure::unexpected)?)?;
        let name = "coordinator".parse().map_err(Failure::unexpected)?;
        let credentials = authority.issue(&name, &IssueOptions::new())?;
        let node = Node::builder().credentials(credentials).listen("127.0.0.1:0").start().await?;
        Ok(Self {
            args,
            screen,
            accounts,
            node,
            authority,
            started: 0,
            running: Vec::new(),
            reuses_names: false,
            free_name: None,
            _socket: Socket(std::process::id()),
        })
    }

    pub(crate) fn start_all(&mut self) -> Result<(), Failure> {
        (0..self.args.nodes).try_for_each(|_| self.start_next())
    }

    fn start_next(&mut self) -> Result<(), Failure> {
        self.started += 1;
        let name = NodeName::new(format!("node-{}", self.started)).map_err(Failure::unexpected)?;
        let name = self.free_name.take().unwrap_or(name);
        let directory = temporary_folder("certificates")?;
        let credentials = self.authority.issue(&name, &IssueOptions::new())?;
        credentials.save(directory.path(), Overwrite::Refuse)?;
        let mut command = Command::new(std::env::current_exe().map_err(Failure::unexpected)?);
        command.args([COMMAND, name.as_str()]).arg(directory.path());
        command.args([self.node.address().unwrap_or_default(), self.args.counters.to_string()]);
        command.args(self.accounts);
        command.stdin(Stdio::piped()).stdout(Stdio::null()).kill_on_drop(true);
        // A process group of its own, so that Ctrl-C in a terminal reaches only the demo, which then
        // ends the nodes.
        #[cfg(unix)]
        command.process_group(0);
        let mut process = command.spawn().map_err(Failure::unexpected)?;
        let id = process.id().unwrap_or_default();
        self.screen.say(format!("{name} was started as process {id}"))?;
        // Take the input out of the child, because `Child::wait` would close it.
        let input = process.stdin.take();
        self.running.push(Worker {
            name,
            process,
            _input: input,
            _credentials: directory,
            _socket: Socket(id),
        });
        Ok(())
    }

    /// Kills a node with SIGKILL.
    pub(crate) fn kill(&mut self, name: &NodeName) {
        for worker in self.running.iter_mut().filter(|worker| worker.name == *name) {
            // An error means that the process has just ended by itself.
            let _ = worker.process.start_kill();
        }
    }

    /// Returns the names of the nodes, the oldest first.
    pub(crate) fn names(&self) -> Vec<NodeName> {
        self.running.iter().map(|worker| worker.name.clone()).collect()
    }

    /// Stops a node with SIGSTOP.
    pub(crate) fn pause(&self, name: &NodeName) {
        #[cfg(unix)]
        self.running.iter().filter(|it| it.name == *name).for_each(|it| it.signal(Signal::STOP));
        #[cfg(not(unix))]
        let _ = name;
    }

    /// Lets all paused nodes continue.
    pub(crate) fn resume(&self) {
        #[cfg(unix)]
        self.running.iter().for_each(|worker| worker.signal(Signal::CONT));
    }

    /// Waits for `work`. In the meantime, replaces nodes whose processes end.
    pub(crate) async fn replace_during<T>(
        &mut self,
        work: impl Future<Output = T>,
    ) -> Result<T, Failure> {
        let mut work = pin!(work);
        loop {
            let waits = self.running.iter_mut().map(|worker| Box::pin(worker.process.wait()));
            let (status, index) = tokio::select! {
                done = &mut work => return Ok(done),
                (status, index, _) = select_all(waits) => (status.map_err(Failure::unexpected)?, index),
            };
            let name = self.running.remove(index).name;
            // A process that exits by itself could not start its node, and has printed the reason.
            if status.code().is_some() {
                return Err(Failure::unexpected(format!("{name} has failed: {status}")));
            }
            self.screen.say(format!("{name} has ended: {status}"))?;
            self.start_next()?;
            self.free_name = self.reuses_names.then_some(name);
        }
    }
}
