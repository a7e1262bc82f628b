//! Owned actors on real processes.
//!
//! All processes write their events into one named pipe. Short writes are atomic, so the order in the
//! pipe is the order in time, which a judge of linearizability needs.

use std::fs::File;
use std::io::{self, Write};
use std::path::Path;
use std::sync::{Arc, OnceLock};

use serde::Serialize;
use tokio::io::{AsyncBufReadExt, BufReader, Lines};
use tokio::net::unix::pipe::Receiver;
use tokio::process::Command;
use umbel_actors::storage::DirStorage;
use umbel_cluster::Node;
use umbel_harness::json_line;
use umbel_ownership::grants::Command as Decision;

use crate::scenarios::ownership::{Application, Event, History, Process, Stage};

/// The name of the pipe in the directory of a run.
const PIPE: &str = "events";

/// The judge of the events of all processes.
pub(super) struct Listener {
    lines: Lines<BufReader<Receiver>>,
    history: History,
    pub(super) counts: Counts,
}

/// The numbers of judged events.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub(super) struct Counts {
    /// Messages that owned actors and entities have handled.
    pub(super) handled: u64,
    /// Reads and releases of the contended name that have returned.
    pub(super) operations: u64,
    pub(super) commands: u64,
    pub(super) elections: u64,
    pub(super) expiries: u64,
}

impl Listener {
    pub(super) async fn open(directory: &Path) -> io::Result<Self> {
        let path = directory.join(PIPE);
        // The program is on every Unix, while the system call of rustix is not.
        Command::new("mkfifo").arg("--").arg(&path).status().await?;
        // Also open for writing, so that the pipe does not end while no node runs.
        let pipe = Receiver::from_file(File::options().read(true).write(true).open(path)?)?;
        let (history, counts) = (History::of_processes(), Counts::default());
        Ok(Self { lines: BufReader::new(pipe).lines(), history, counts })
    }

    /// Judges events until one violates an invariant. Cancelling this loses no event.
    pub(super) async fn violation(&mut self) -> io::Result<(&'static str, String)> {
        loop {
            let line = self.lines.next_line().await?.ok_or(io::ErrorKind::UnexpectedEof)?;
            let (process, event): (Process, Event) = serde_json::from_str(&line)?;
            self.counts.add(&event);
            self.history.hear(process, event);
            if let Some(violation) = self.history.violations.pop_first() {
                return Ok(violation);
            }
        }
    }
}

impl Counts {
    fn add(&mut self, event: &Event) {
        match event {
            Event::Acts { .. } | Event::Counts { .. } => self.handled += 1,
            Event::Returned(_) => self.operations += 1,
            Event::Applied { index, command, .. } if *index > self.commands => {
                self.commands = *index;
                self.elections += u64::from(matches!(command, Some(Decision::Lead { .. })));
                self.expiries += u64::from(matches!(command, Some(Decision::Expire { .. })));
            }
            _ => {}
        }
    }
}

/// The owned actors of one process.
pub(super) struct Owned {
    stage: Stage,
    storage: Arc<DirStorage>,
    application: OnceLock<Application>,
}

impl Owned {
    /// Opens the pipe and the machine's disk in the directory of the run.
    pub(super) async fn open(directory: &Path, process: Process) -> io::Result<Arc<Self>> {
        let pipe = File::options().write(true).open(directory.join(PIPE))?;
        let stage = Stage::new(process, move |event| match event {
            Event::Note(note) => eprintln!("{note}"),
            // A write fails only after the end of the run, which ends this process.
            event => drop((&pipe).write_all(&json_line(&(process, event)))),
        });
        let disk = directory.join(format!("disk-{}", process.0));
        std::fs::create_dir_all(&disk)?;
        let storage = Arc::new(DirStorage::open(disk).await.map_err(io::Error::other)?);
        Ok(Arc::new(Self { stage, storage, application: OnceLock::new() }))
    }

    pub(super) async fn run(self: Arc<Self>, node: Node) {
        let application = Application::start(&self.stage, &node, self.storage.clone()).await;
        self.application.get_or_init(|| application).run(|| true).await;
    }

    /// Returns the reason why not all owned actors answer.
    pub(super) async fn trouble(&self) -> Option<String> {
        match self.application.get() {
            Some(application) => application.ask_all().await.err().map(|why| why.to_string()),
            None => Some("the ownership has not started".to_owned()),
        }
    }
}
