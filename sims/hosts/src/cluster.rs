//! The five processes of a trial, on their network.

use std::path::Path;
use std::time::Duration;

use tokio::time::timeout;

use crate::Result;
use crate::event::{Host, Order, Time, now};
use crate::history::History;
use crate::network::{Network, output};
use crate::nodes::{Nodes, Version};

const COMMAND_WITHIN: Duration = Duration::from_secs(20);

pub(crate) struct Cluster {
    pub(crate) nodes: Nodes<History>,
    /// The pause between two asks of one peer, for the nodes that start from now on.
    pub(crate) pause: Duration,
    pub(crate) network: Network,
}

impl Cluster {
    /// Creates the network and the certificates, and starts no node yet.
    pub(crate) async fn create() -> Result<Self> {
        // The voters write to memory, because a slow disk would be a second fault.
        let nodes = Nodes::create(Path::new("/dev/shm"), Host::ALL)?;
        Ok(Self { nodes, pause: crate::node::PAUSE, network: Network::create().await? })
    }

    /// Starts the node of a host, which advertises `ip`.
    pub(crate) fn start(&mut self, host: Host, ip: &str, version: Version) -> Result<()> {
        let mut command = self.network.command(host, std::env::current_exe()?);
        command.args(["node", ip, version, &self.pause.as_millis().to_string()]);
        self.nodes.start(host, &mut command).map(drop)
    }

    pub(crate) async fn order(&mut self, host: Host, order: Order) -> Result<()> {
        self.nodes.order(host, order).await
    }

    pub(crate) async fn kill(&mut self, host: Host) -> Result<()> {
        self.nodes.reports().stop(host, now());
        self.nodes.kill(host).await
    }

    /// Orders a node to leave, and waits for the end of its process.
    pub(crate) async fn leave(&mut self, host: Host) -> Result<()> {
        self.nodes.reports().stop(host, now());
        self.order(host, Order::Leave).await?;
        self.nodes.left(host, COMMAND_WITHIN).await
    }

    /// Runs `umbel` on a host, and prints and returns its output.
    pub(crate) async fn look(&self, host: Host, umbel: &Path, words: &str) -> Result<String> {
        let mut command = self.network.command(host, umbel);
        self.nodes.enter(host, &mut command).args(words.split(' '));
        let text = timeout(COMMAND_WITHIN, output(&mut command)).await??;
        println!("  {host}$ umbel {words}");
        text.lines().for_each(|line| println!("    {line}"));
        Ok(text)
    }

    /// Waits until all probes work, and returns how long after `since` they began to.
    pub(crate) async fn all_work(&mut self, since: Time, limit: Duration) -> Result<Duration> {
        let again = self.nodes.until(limit, async |nodes| {
            let again = nodes.reports().all_work(since);
            again.map_err(|broken| format!("these do not work: {}", broken.join(", ")).into())
        });
        Ok(again.await?.saturating_sub(since))
    }
}
