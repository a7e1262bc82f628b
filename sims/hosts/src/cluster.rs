//! The five processes of a trial, on their network.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncWriteExt, BufReader};
use tokio::process::{Child, ChildStdin, Command};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::Result;
use crate::event::{Event, Host, Order, Time, now};
use crate::history::History;
use crate::network::{Network, output};

/// The pause between two checks of a condition.
const POLL: Duration = Duration::from_millis(200);
const COMMAND_WITHIN: Duration = Duration::from_secs(20);
/// A part of the warning of a lost lease. Polling `has_lease` could miss a short loss. A trial that
/// cuts a node off fails if this text has changed.
const LEASE_LOST: &str = "lost its lease";

/// A build of this program and of the command `umbel`.
#[derive(Clone)]
pub(crate) struct Programs {
    pub(crate) directory: PathBuf,
    /// The version that its nodes announce.
    pub(crate) version: &'static str,
}

pub(crate) struct Cluster {
    pub(crate) history: Arc<Mutex<History>>,
    /// The pause between two asks of one peer, for the nodes that start from now on.
    pub(crate) pause: Duration,
    processes: BTreeMap<Host, Process>,
    started: u32,
    readers: JoinSet<()>,
    pub(crate) network: Network,
    directory: TempDir,
}

struct Process {
    child: Child,
    orders: ChildStdin,
}

impl Cluster {
    /// Creates the network and the certificates, and starts no node yet.
    pub(crate) async fn create(programs: &Programs) -> Result<Self> {
        // The voters write to memory, because a slow disk would be a second fault.
        let directory = TempDir::with_prefix_in("umbel-hosts-", "/dev/shm")?;
        let authority = directory.path().join("authority");
        let certs = |arguments: &[&str]| {
            let mut command = Command::new(programs.directory.join("umbel"));
            command.arg("certs").args(arguments).arg("--dir").arg(&authority);
            command
        };
        output(&mut certs(&["new-ca", "--cluster", "trial"])).await?;
        for name in Host::ALL.map(|host| host.to_string()) {
            let own = directory.path().join(&name);
            output(certs(&["issue", "--node", &name]).arg("--out").arg(&own)).await?;
            std::fs::create_dir(own.join("disk"))?;
        }
        Ok(Self {
            history: Arc::default(),
            pause: crate::node::PAUSE,
            processes: BTreeMap::new(),
            started: 0,
            readers: JoinSet::new(),
            network: Network::create().await?,
            directory,
        })
    }

    /// Starts the node of a host, which advertises `ip`.
    pub(crate) fn start(&mut self, host: Host, ip: &str, programs: &Programs) -> Result<()> {
        self.started += 1;
        let process = self.started;
        let mut command = self.network.command(host, programs.directory.join("umbel-hosts"));
        command.args(["node", &host.0.to_string(), ip, &process.to_string()]).arg(self.home(host));
        command.args([programs.version, &self.pause.as_millis().to_string()]);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = self.at_home(host, &mut command).kill_on_drop(true).spawn()?;
        self.read(child.stdout.take(), move |history, line| match serde_json::from_str(&line) {
            Ok((at, event)) => history.add((host, process), at, event),
            Err(why) => history.disorder.push(format!("{host} printed `{line}`: {why}")),
        });
        self.read(child.stderr.take(), move |history, line| {
            if line.contains(LEASE_LOST) {
                history.add((host, process), now(), Event::LeaseLost);
            }
            history.timeline.push((now(), host, line.trim().to_owned()));
        });
        let orders = child.stdin.take().expect("it is piped");
        self.processes.insert(host, Process { child, orders });
        Ok(())
    }

    pub(crate) async fn order(&mut self, host: Host, order: Order) -> Result<()> {
        let process = self.processes.get_mut(&host).ok_or("the host has no process")?;
        let line = serde_json::to_string(&order)? + "\n";
        Ok(process.orders.write_all(line.as_bytes()).await?)
    }

    pub(crate) async fn kill(&mut self, host: Host) -> Result<()> {
        self.history.lock().stop(host, now());
        let mut process = self.processes.remove(&host).ok_or("the host has no process")?;
        Ok(process.child.kill().await?)
    }

    /// Orders a node to leave, and waits for the end of its process.
    pub(crate) async fn leave(&mut self, host: Host) -> Result<()> {
        self.history.lock().stop(host, now());
        self.order(host, Order::Leave).await?;
        let mut process = self.processes.remove(&host).ok_or("the host has no process")?;
        match timeout(COMMAND_WITHIN, process.child.wait()).await {
            Ok(Ok(status)) if status.success() => Ok(()),
            ended => Err(format!("{host} did not leave in order: {ended:?}").into()),
        }
    }

    /// Kills all nodes, and returns all that they have reported.
    pub(crate) async fn end(mut self) -> History {
        self.processes.clear();
        self.readers.join_all().await;
        std::mem::take(&mut self.history.lock())
    }

    /// Runs `umbel` on a host, and prints and returns its output.
    pub(crate) async fn look(&self, host: Host, tools: &Programs, words: &str) -> Result<String> {
        let mut command = self.network.command(host, tools.directory.join("umbel"));
        self.at_home(host, &mut command).args(words.split(' '));
        let text = timeout(COMMAND_WITHIN, output(&mut command)).await??;
        println!("  {host}$ umbel {words}");
        text.lines().for_each(|line| println!("    {line}"));
        Ok(text)
    }

    /// Waits until `condition` returns a value, and fails with its last error after `limit`.
    pub(crate) async fn until<T>(
        &mut self,
        limit: Duration,
        mut condition: impl AsyncFnMut(&Self) -> Result<T>,
    ) -> Result<T> {
        let deadline = now() + limit;
        loop {
            for (host, process) in &mut self.processes {
                if let Some(status) = process.child.try_wait()? {
                    return Err(format!("{host} ended by itself, with {status}").into());
                }
            }
            match condition(self).await {
                Ok(value) => return Ok(value),
                Err(why) if now() > deadline => {
                    return Err(format!("after {limit:?}, {why}").into());
                }
                Err(_) => sleep(POLL).await,
            }
        }
    }

    /// Waits until all probes work, and returns how long after `since` they began to.
    pub(crate) async fn all_work(&mut self, since: Time, limit: Duration) -> Result<Duration> {
        let again = self.until(limit, async |cluster| {
            let again = cluster.history.lock().all_work(since);
            again.map_err(|broken| format!("these do not work: {}", broken.join(", ")).into())
        });
        Ok(again.await?.saturating_sub(since))
    }

    fn home(&self, host: Host) -> PathBuf {
        self.directory.path().join(host.to_string())
    }

    /// Lets a command see the observer of one host, and no other node of this machine.
    fn at_home<'a>(&self, host: Host, command: &'a mut Command) -> &'a mut Command {
        let run = self.home(host).join("run");
        command.env("UMBEL_RUN_DIR", &run).env("UMBEL_STATE_DIR", &run)
    }

    fn read(
        &mut self,
        pipe: Option<impl AsyncRead + Send + Unpin + 'static>,
        add: impl Fn(&mut History, String) + Send + 'static,
    ) {
        let mut lines = BufReader::new(pipe.expect("it is piped")).lines();
        let history = self.history.clone();
        self.readers.spawn(async move {
            while let Ok(Some(line)) = lines.next_line().await {
                add(&mut history.lock(), line);
            }
        });
    }
}
