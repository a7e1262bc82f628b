//! The five processes of a trial, on their network.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{sleep, timeout};

use crate::Result;
use crate::event::{Event, Host, Order, Time, now};
use crate::history::History;
use crate::homes::Homes;
use crate::network::{Network, output};
use crate::process::{LEASE_LOST, POLL, Processes};

const COMMAND_WITHIN: Duration = Duration::from_secs(20);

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
    processes: Processes,
    started: u32,
    pub(crate) network: Network,
    homes: Homes,
}

impl Cluster {
    /// Creates the network and the certificates, and starts no node yet.
    pub(crate) async fn create(programs: &Programs) -> Result<Self> {
        // The voters write to memory, because a slow disk would be a second fault.
        let homes = Homes::create(Path::new("/dev/shm"), programs, Host::ALL).await?;
        Ok(Self {
            history: Arc::default(),
            pause: crate::node::PAUSE,
            processes: Processes::default(),
            started: 0,
            network: Network::create().await?,
            homes,
        })
    }

    /// Starts the node of a host, which advertises `ip`.
    pub(crate) fn start(&mut self, host: Host, ip: &str, programs: &Programs) -> Result<()> {
        self.started += 1;
        let process = self.started;
        let mut command = self.network.command(host, programs.directory.join("umbel-hosts"));
        command.args(["node", &host.0.to_string(), ip, &process.to_string()]);
        command.arg(self.homes.of(host));
        command.args([programs.version, &self.pause.as_millis().to_string()]);
        let history = self.history.clone();
        let on_event = move |line: String| match serde_json::from_str(&line) {
            Ok((at, event)) => history.lock().add((host, process), at, event),
            Err(why) => history.lock().disorder.push(format!("{host} printed `{line}`: {why}")),
        };
        let history = self.history.clone();
        let on_log = move |line: String| {
            if line.contains(LEASE_LOST) {
                history.lock().add((host, process), now(), Event::LeaseLost);
            }
            history.lock().timeline.push((now(), host, line.trim().to_owned()));
        };
        let command = self.homes.enter(host, &mut command);
        self.processes.start(host, command, on_event, on_log)
    }

    pub(crate) async fn order(&mut self, host: Host, order: Order) -> Result<()> {
        self.processes.order(host, order).await
    }

    pub(crate) async fn kill(&mut self, host: Host) -> Result<()> {
        self.history.lock().stop(host, now());
        self.processes.kill(host).await
    }

    /// Orders a node to leave, and waits for the end of its process.
    pub(crate) async fn leave(&mut self, host: Host) -> Result<()> {
        self.history.lock().stop(host, now());
        self.order(host, Order::Leave).await?;
        self.processes.left(host, COMMAND_WITHIN).await
    }

    /// Kills all nodes, and returns all that they have reported.
    pub(crate) async fn end(self) -> History {
        self.processes.end().await;
        std::mem::take(&mut self.history.lock())
    }

    /// Runs `umbel` on a host, and prints and returns its output.
    pub(crate) async fn look(&self, host: Host, tools: &Programs, words: &str) -> Result<String> {
        let mut command = self.network.command(host, tools.directory.join("umbel"));
        self.homes.enter(host, &mut command).args(words.split(' '));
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
            self.processes.check()?;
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
}
