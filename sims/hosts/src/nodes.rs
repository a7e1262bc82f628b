//! The running nodes of a trial, with their directories and all that they report.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::ExitStatus;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::process::Command;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use umbel_harness::{Folder, Process};

use crate::Result;
use crate::event::{Host, Time, now};

/// The version that the nodes' program announces. All versions are one build.
pub(crate) type Version = &'static str;

/// The version with which an upgrade begins, and that of all other nodes.
pub(crate) const OLD: Version = "1.0.0";
pub(crate) const NEW: Version = "2.0.0";
/// The name of the voter's directory in a node's home.
pub(crate) const DISK: &str = "disk";
/// The pause between two checks of a condition.
pub(crate) const POLL: Duration = Duration::from_millis(200);
const NO_PROCESS: &str = "the host has no process";

/// The running nodes of a trial. Dropping it kills them, and removes their directories.
pub(crate) struct Nodes<R> {
    reports: Arc<Mutex<R>>,
    processes: BTreeMap<Host, Process>,
    started: u32,
    readers: JoinSet<()>,
    folder: Folder,
}

/// A collection of the nodes' reports. Each comes from a host and the number of its process.
pub(crate) trait Reports: Default + Send + 'static {
    type Event: DeserializeOwned + Send;

    fn add(&mut self, from: (Host, u32), at: Time, event: Self::Event);
    fn log(&mut self, from: (Host, u32), at: Time, line: &str);
    fn violate(&mut self, at: Time, violation: String);
}

impl<R: Reports> Nodes<R> {
    /// Creates a home with a certificate and a disk for each host, below `parent`. Starts no node yet.
    pub(crate) fn create(parent: &Path, hosts: impl IntoIterator<Item = Host>) -> Result<Self> {
        let nodes = Self {
            reports: Arc::default(),
            processes: BTreeMap::new(),
            started: 0,
            readers: JoinSet::new(),
            folder: Folder::create(parent, "trial")?,
        };
        for host in hosts {
            nodes.folder.issue(&host.to_string(), &nodes.home(host))?;
            std::fs::create_dir(nodes.home(host).join(DISK))?;
        }
        Ok(nodes)
    }

    pub(crate) fn reports(&self) -> MutexGuard<'_, R> {
        self.reports.lock()
    }

    /// Lets a command see the observer of one host, and no other node of this machine.
    pub(crate) fn enter<'a>(&self, host: Host, command: &'a mut Command) -> &'a mut Command {
        let run = self.home(host).join("run");
        command.env("UMBEL_RUN_DIR", &run).env("UMBEL_STATE_DIR", &run)
    }

    /// Starts a node with the arguments of its [`Identity`](crate::reporting::Identity). Returns the number of its process.
    pub(crate) fn start(&mut self, host: Host, command: &mut Command) -> Result<u32> {
        command.args([format!("--host={}", host.0), format!("--process={}", self.started + 1)]);
        command.arg("--home").arg(self.home(host));
        self.enter(host, command);
        self.spawn(host, command)
    }

    /// Starts a node by a complete command. Returns the number of its process.
    pub(crate) fn spawn(&mut self, host: Host, command: &mut Command) -> Result<u32> {
        self.started += 1;
        let number = self.started;
        let (process, mut events, mut log) = Process::start(command)?;
        self.processes.insert(host, process);
        let reports = self.reports.clone();
        self.readers.spawn(async move {
            while let Some(event) = events.event().await {
                match event {
                    Ok((at, event)) => reports.lock().add((host, number), at, event),
                    Err(why) => reports.lock().violate(now(), format!("{host} printed {why}")),
                }
            }
        });
        let reports = self.reports.clone();
        self.readers.spawn(async move {
            while let Some(line) = log.text().await {
                reports.lock().log((host, number), now(), line.trim());
            }
        });
        Ok(number)
    }

    pub(crate) fn process(&mut self, host: Host) -> Result<&mut Process> {
        Ok(self.processes.get_mut(&host).ok_or(NO_PROCESS)?)
    }

    pub(crate) async fn order(&mut self, host: Host, order: impl Serialize) -> Result<()> {
        Ok(self.process(host)?.order(&order).await?)
    }

    pub(crate) async fn kill(&mut self, host: Host) -> Result<()> {
        let mut process = self.processes.remove(&host).ok_or(NO_PROCESS)?;
        process.kill();
        process.wait().await?;
        Ok(())
    }

    /// Waits for the end of a node that was ordered to leave.
    pub(crate) async fn left(&mut self, host: Host, limit: Duration) -> Result<()> {
        match self.ended(host, limit).await? {
            status if status.success() => Ok(()),
            status => Err(format!("{host} did not leave in order: {status}").into()),
        }
    }

    /// Waits for the end of a node, and kills it after `limit`.
    pub(crate) async fn ended(&mut self, host: Host, limit: Duration) -> Result<ExitStatus> {
        let mut process = self.processes.remove(&host).ok_or(NO_PROCESS)?;
        match timeout(limit, process.wait()).await {
            Ok(status) => Ok(status?),
            Err(_) => Err(format!("{host} still runs after {limit:?}").into()),
        }
    }

    /// Waits until `condition` returns a value. Fails with its last error after `limit`, and at once if a node ends.
    pub(crate) async fn until<T>(
        &mut self,
        limit: Duration,
        mut condition: impl AsyncFnMut(&Self) -> Result<T>,
    ) -> Result<T> {
        let deadline = now() + limit;
        loop {
            for (host, process) in &mut self.processes {
                if let Some(status) = process.try_wait()? {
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

    /// Kills all nodes, and returns all that they have reported.
    pub(crate) async fn end(mut self) -> R {
        self.processes.clear();
        self.readers.join_all().await;
        std::mem::take(&mut self.reports.lock())
    }

    /// Returns the directory that has all homes.
    pub(crate) fn folder(&self) -> &Path {
        self.folder.path()
    }

    pub(crate) fn home(&self, host: Host) -> PathBuf {
        self.folder().join(host.to_string())
    }
}

/// Returns a free port on a loopback address that belongs to this run. So no other program takes the port of a node
/// that restarts, and no node connects to another program.
pub(crate) fn private_address(host: Host) -> String {
    let [_, _, high, low] = std::process::id().to_be_bytes();
    format!("127.{}.{low}.{}:0", high.max(1), host.0)
}
