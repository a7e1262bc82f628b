//! The processes of the trial of the stop, on loopback addresses and in one working directory.

use std::collections::BTreeMap;
use std::mem::take;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use clap::ValueEnum;
use tokio::process::Command;

use super::record::{Progress, Record};
use super::require;
use crate::Result;
use crate::event::{Host, now};
use crate::nodes::{Nodes, private_address};
use crate::post::{GATE, NAME, Order, RELEASE};

const HOSTS: &[Host] = &[Host(1), Host(2), Host(3)];
/// The host of a node that starts beside the others.
pub(super) const STRANGER: Host = Host(4);
/// The time for each step of the trial. It has room for a busy machine.
const STEP_WITHIN: Duration = Duration::from_secs(90);
const VOTERS: &str = "UMBEL_RUNTIME_CLUSTER__VOTERS";
const LISTEN: &str = "UMBEL_RUNTIME_CLUSTER__LISTEN";

#[derive(Clone, Copy, PartialEq, ValueEnum)]
pub(super) enum Deployment {
    /// Three nodes on PostgreSQL, with the shared log
    SharedLog,
    /// Three voters on PostgreSQL
    Voters,
    /// Three development nodes on one file of SQLite
    Sqlite,
    /// One production process on SQLite
    Alone,
}

/// A build of the nodes' program.
#[derive(Clone, Copy)]
pub(super) enum Build {
    Old,
    New,
}

impl Build {
    pub(super) fn release(self) -> &'static str {
        match self {
            Self::Old => "0.1.2",
            Self::New => RELEASE,
        }
    }
}

pub(super) struct Site {
    pub(super) deployment: Deployment,
    /// The URL of the database.
    pub(super) url: String,
    /// The program of the old build.
    old: PathBuf,
    /// The number of each host's last process.
    numbers: BTreeMap<Host, u32>,
    /// The number of the lists of orders so far, by which the nodes take turns.
    lists: usize,
    nodes: Nodes<Record>,
}

impl Site {
    /// Creates the certificates, and starts no node yet.
    pub(super) fn create(
        deployment: Deployment,
        old: &Path,
        postgres: Option<&str>,
    ) -> Result<Self> {
        let old = old.canonicalize().map_err(|why| format!("{}: {why}", old.display()))?;
        let nodes: Nodes<Record> =
            Nodes::create(&std::env::temp_dir(), HOSTS.iter().copied().chain([STRANGER]))?;
        let url = match deployment {
            Deployment::SharedLog | Deployment::Voters => {
                postgres.ok_or("this deployment needs --postgres")?.to_owned()
            }
            Deployment::Sqlite | Deployment::Alone => {
                format!("sqlite:{}", nodes.folder().join("post.db").display())
            }
        };
        Ok(Self { deployment, url, old, numbers: BTreeMap::new(), lists: 0, nodes })
    }

    pub(super) fn hosts(&self) -> &'static [Host] {
        if self.deployment == Deployment::Alone { &HOSTS[..1] } else { HOSTS }
    }

    /// Starts a node, and does not wait for it.
    pub(super) fn spawn(&mut self, host: Host, build: Build) -> Result<()> {
        let command = self.command(host, build)?;
        self.run(host, command)
    }

    /// Starts an old voter without a database, so that only its file can refuse it.
    pub(super) fn spawn_old_voter(&mut self, host: Host) -> Result<()> {
        let mut command = self.command(host, Build::Old)?;
        command.env_remove("DATABASE_URL").env(VOTERS, format!("[{host}]"));
        self.run(host, command)
    }

    /// Starts all nodes at once, and waits for them.
    pub(super) async fn start_all(&mut self, build: Build) -> Result<()> {
        for &host in self.hosts() {
            self.spawn(host, build)?;
        }
        self.until_ready(build).await
    }

    pub(super) async fn until_ready(&mut self, build: Build) -> Result<()> {
        for &host in self.hosts() {
            let release = self.until_node(host, "start", |it| it.release.clone()).await?;
            if release != build.release() {
                return Err(format!("{host} has {release}, and not {}", build.release()).into());
            }
        }
        Ok(())
    }

    /// Waits until a node has failed to start, with an error that contains `text`.
    pub(super) async fn until_refused(&mut self, host: Host, text: &str) -> Result<()> {
        let ended = self.nodes.ended(host, STEP_WITHIN).await;
        let status = ended.map_err(|why| format!("a start was not refused: {why}"))?;
        let why = self.until_node(host, "report an error", |it| it.refusal.clone()).await?;
        println!("  {host} is refused: {why}");
        require(!status.success(), "a refused node has exited with success")?;
        require(why.contains(text), &format!("the error of {host} lacks `{text}`"))
    }

    /// Lets the next node carry out orders.
    pub(super) async fn order(&mut self, orders: impl IntoIterator<Item = Order>) -> Result<()> {
        let host = self.hosts()[self.lists % self.hosts().len()];
        self.lists += 1;
        let orders = Vec::from_iter(orders);
        for order in &orders {
            self.nodes.order(host, order).await?;
        }
        let all =
            |it: &mut Progress| (it.outcomes.len() == orders.len()).then(|| take(&mut it.outcomes));
        let outcomes = self.until_node(host, "carry out its orders", all).await?;
        for (order, outcome) in orders.iter().zip(outcomes) {
            outcome.map_err(|why| format!("on {host}, {order:?} failed: {why}"))?;
        }
        Ok(())
    }

    /// Shuts all nodes down at once.
    pub(super) async fn stop_all(&mut self) -> Result<()> {
        for &host in self.hosts() {
            self.note(host, "is ordered to stop");
            self.nodes.order(host, Order::Stop).await?;
        }
        for &host in self.hosts() {
            self.nodes.left(host, STEP_WITHIN).await?;
        }
        Ok(())
    }

    pub(super) async fn kill(&mut self, host: Host) -> Result<()> {
        self.note(host, "is killed");
        self.nodes.kill(host).await
    }

    /// Kills all old nodes, and starts them again.
    pub(super) async fn crash_all(&mut self) -> Result<()> {
        for &host in self.hosts() {
            self.kill(host).await?;
        }
        self.start_all(Build::Old).await
    }

    /// Stops a process, and waits until the signal has taken effect.
    pub(super) async fn pause(&mut self, host: Host) -> Result<()> {
        let process = self.nodes.process(host)?;
        process.pause();
        let status = format!("/proc/{}/status", process.id().ok_or("the process has ended")?);
        self.until(async || {
            require(fs::read_to_string(&status)?.contains("\nState:\tT"), "a node does not pause")
        })
        .await
    }

    pub(super) fn resume(&mut self, host: Host) -> Result<()> {
        self.nodes.process(host)?.resume();
        Ok(())
    }

    /// Lets all waiting work continue.
    pub(super) fn open_gate(&self) -> io::Result<()> {
        fs::write(self.nodes.folder().join(GATE), "")
    }

    /// Returns the files of all nodes, apart from their locks and addresses.
    pub(super) fn files(&self) -> io::Result<BTreeMap<PathBuf, Vec<u8>>> {
        let mut files = BTreeMap::new();
        let mut folders = vec![self.nodes.folder().join("post.data")];
        while let Some(folder) = folders.pop() {
            for entry in fs::read_dir(folder)? {
                let path = entry?.path();
                if path.is_dir() {
                    folders.push(path);
                } else if !path.ends_with("address") {
                    let content = fs::read(&path)?;
                    files.insert(path, content);
                }
            }
        }
        files.retain(|_, content| !content.is_empty());
        Ok(files)
    }

    /// Waits until `condition` returns a value, or fails with its last error.
    pub(super) async fn until<T>(&mut self, condition: impl AsyncFn() -> Result<T>) -> Result<T> {
        self.nodes.until(STEP_WITHIN, async |_| condition().await).await
    }

    pub(super) async fn until_reported(
        &mut self,
        otherwise: &str,
        holds: impl Fn(&Record) -> bool,
    ) -> Result<()> {
        let found = self.nodes.until(STEP_WITHIN, async |nodes| {
            let record = nodes.reports();
            require(holds(&record), otherwise)
        });
        found.await
    }

    pub(super) async fn until_node<T>(
        &mut self,
        host: Host,
        step: &str,
        done: impl Fn(&mut Progress) -> Option<T>,
    ) -> Result<T> {
        let number = self.numbers[&host];
        let found = self.nodes.until(STEP_WITHIN, async |nodes| {
            let mut record = nodes.reports();
            let progress = record.progress.get_mut(&number);
            progress.and_then(&done).ok_or_else(|| format!("{host} did not {step}").into())
        });
        found.await
    }

    /// Kills all nodes, and returns all that they have reported.
    pub(super) async fn end(self) -> Record {
        self.nodes.end().await
    }

    fn command(&self, host: Host, build: Build) -> Result<Command> {
        let mut command = Command::new(match build {
            Build::Old => self.old.clone(),
            Build::New => std::env::current_exe()?,
        });
        let folder = self.nodes.folder();
        // An application also reads `PORT`, `RUST_LOG` and the variables of a collector.
        command.arg("post").current_dir(folder).env_clear();
        command.env("UMBEL_RUN_DIR", folder.join("run"));
        command.env("UMBEL_STATE_DIR", folder.join("state"));
        command.env("DATABASE_URL", &self.url).env(NAME, host.to_string());
        match self.deployment {
            Deployment::SharedLog | Deployment::Voters => {
                command.env("UMBEL_RUNTIME_CLUSTER__CERTIFICATES", self.nodes.home(host));
                command.env(LISTEN, private_address(host));
            }
            Deployment::Sqlite => {
                command.env("UMBEL_RUNTIME_APP__MODE", "development");
                command.env(LISTEN, private_address(host));
            }
            Deployment::Alone => {}
        }
        if self.deployment == Deployment::Voters {
            let voters: Vec<_> = HOSTS.iter().map(Host::to_string).collect();
            command.env(VOTERS, format!("[{}]", voters.join(", ")));
        }
        Ok(command)
    }

    fn run(&mut self, host: Host, mut command: Command) -> Result<()> {
        self.note(host, "is started");
        let number = self.nodes.spawn(host, &mut command)?;
        self.numbers.insert(host, number);
        Ok(())
    }

    fn note(&self, host: Host, text: &str) {
        self.nodes.reports().timeline.push((now(), host, text.to_owned()));
    }
}
