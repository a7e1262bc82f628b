//! The processes of a run, each of which is a node.

use std::io;
use std::path::{Path, PathBuf};

use thiserror::Error;
use tokio::process::{ChildStderr, ChildStdout, Command};
use tokio::sync::mpsc;
use umbel_harness::{Folder, Lines, Process};
use umbel_sims::__private::Chance;

use super::bounds::LINES_WAITING_MAX;
use super::events::NodeEvent;
use super::node::{NODE_COMMAND, NodePlan, name};
use super::proxies::Proxies;

/// All nodes join through the nodes below this number.
const SEEDS: usize = 2;

/// Starts nodes as child processes, and receives their reports.
///
/// No child outlives this process: the kernel kills them when it ends in any way. Dropping a
/// [`Process`] kills it.
pub(super) struct Processes {
    program: PathBuf,
    folder: Folder,
    chance: Chance,
    started: u32,
    heard: mpsc::Sender<Heard>,
}

/// A report from a process.
pub(super) struct Heard {
    pub(super) machine: usize,
    /// The number of the process. Processes are numbered in the order of their start, across all
    /// machines.
    pub(super) process: u32,
    pub(super) what: What,
}

/// The content of a report.
pub(super) enum What {
    Event(NodeEvent),
    /// A line that cannot be parsed.
    Nonsense(String),
    /// A line of the standard error.
    Complained(String),
    /// The process has ended and reports nothing more.
    Ended,
}

/// The reason why the processes could not be started.
#[derive(Debug, Error)]
pub(super) enum ProcessError {
    #[error(
        "could not make a directory in {place}: {why}; set TMPDIR to one that may be written to"
    )]
    Directory { place: String, why: io::Error },
    #[error("could not start a process of our own: {0}")]
    Spawn(#[from] io::Error),
}

impl Processes {
    pub(super) fn new(chance: Chance) -> Result<(Self, mpsc::Receiver<Heard>), ProcessError> {
        let place = std::env::temp_dir();
        let folder = Folder::create(&place, super::NAME)
            .map_err(|why| ProcessError::Directory { place: place.display().to_string(), why })?;
        let (heard, hearing) = mpsc::channel(LINES_WAITING_MAX);
        let program = std::env::current_exe()?;
        Ok((Self { program, folder, chance, started: 0, heard }, hearing))
    }

    pub(super) fn directory(&self) -> &Path {
        self.folder.path()
    }

    /// Starts the node of a machine, and returns its process with its number. `calm` says whether its talker starts
    /// in a quiet period.
    pub(super) fn start(
        &mut self,
        machine: usize,
        proxies: &Proxies,
        calm: bool,
        owned: bool,
    ) -> Result<(u32, Process), ProcessError> {
        self.started += 1;
        let number = self.started;
        let me = name(machine);
        let credentials = self.folder.path().join(format!("{me}-{number}"));
        self.folder.issue(me.as_str(), &credentials)?;
        let plan = NodePlan {
            machine,
            seed: self.chance.next(),
            credentials,
            advertise: proxies.advertised(machine).to_owned(),
            routes: proxies.routes(machine),
            join: (0..SEEDS)
                .filter(|seed| *seed != machine)
                .map(|seed| proxies.advertised(seed).to_owned())
                .collect(),
            calm,
            process: number,
            owned: owned.then(|| self.directory().to_owned()),
        };
        let plan = serde_json::to_string(&plan).expect("a plan is plain data");
        let (process, events, log) =
            Process::start(Command::new(&self.program).arg(NODE_COMMAND).arg(plan))?;
        let reader = Reader { machine, process: number, heard: self.heard.clone() };
        tokio::spawn(reader.clone().read_events(events));
        tokio::spawn(reader.read_log(log));
        Ok((number, process))
    }
}

/// Receives the reports of one process.
#[derive(Clone)]
struct Reader {
    machine: usize,
    process: u32,
    heard: mpsc::Sender<Heard>,
}

impl Reader {
    async fn tell(&self, what: What) {
        let Self { machine, process, .. } = *self;
        // An error means that the run has ended.
        let _ = self.heard.send(Heard { machine, process, what }).await;
    }

    async fn read_events(self, mut events: Lines<ChildStdout>) {
        while let Some(event) = events.event().await {
            self.tell(event.map_or_else(What::Nonsense, What::Event)).await;
        }
        self.tell(What::Ended).await;
    }

    async fn read_log(self, mut log: Lines<ChildStderr>) {
        while let Some(line) = log.text().await {
            self.tell(What::Complained(line)).await;
        }
    }
}
