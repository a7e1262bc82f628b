//! The processes of a run, each of which is a node.

use std::io;
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};

use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;
use thiserror::Error;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::process::{Child, ChildStdin, Command};
use tokio::sync::mpsc;
use umbel_cluster::{Authority, CertsError, IssueOptions, Overwrite};

use super::bounds::{LINE_BYTES_MAX, LINES_WAITING_MAX};
use super::events::{NodeEvent, Order, line};
use super::node::{NODE_COMMAND, NodePlan, name};
use super::proxies::Proxies;
use crate::chance::Chance;

/// All nodes join through the nodes below this number.
const SEEDS: usize = 2;

/// Starts nodes as child processes, and receives their reports.
///
/// No child outlives this process: the kernel kills them when it ends in any way. Dropping a
/// [`Process`] kills it.
pub(super) struct Processes {
    program: PathBuf,
    authority: Authority,
    /// Accessible to its owner only. Removed when this value is dropped.
    directory: TempDir,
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
    #[error(transparent)]
    Certs(#[from] CertsError),
    #[error("could not start a process of our own: {0}")]
    Spawn(#[from] io::Error),
}

impl Processes {
    pub(super) fn new(chance: Chance) -> Result<(Self, mpsc::Receiver<Heard>), ProcessError> {
        let directory =
            tempfile::Builder::new().prefix("umbel-chaos-").tempdir().map_err(|why| {
                ProcessError::Directory { place: std::env::temp_dir().display().to_string(), why }
            })?;
        let cluster = "chaos".parse().expect("letters are a name");
        let authority = Authority::create(cluster)?;
        let (heard, hearing) = mpsc::channel(LINES_WAITING_MAX);
        let program = std::env::current_exe()?;
        Ok((Self { program, authority, directory, chance, started: 0, heard }, hearing))
    }

    pub(super) fn directory(&self) -> &Path {
        self.directory.path()
    }

    /// Starts the node of a machine. `calm` says whether its talker starts in a quiet period. Call
    /// this on a thread that lives as long as the process: the kernel takes the end of the thread
    /// for the end of the parent.
    pub(super) fn start(
        &mut self,
        machine: usize,
        proxies: &Proxies,
        calm: bool,
        owned: bool,
    ) -> Result<Process, ProcessError> {
        self.started += 1;
        let number = self.started;
        let me = name(machine);
        let credentials = self.directory.path().join(format!("{me}-{number}"));
        let issued = self.authority.issue(&me, &IssueOptions::new())?;
        issued.save(&credentials, Overwrite::Refuse)?;
        let plan = NodePlan {
            machine,
            parent: std::process::id(),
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
        let mut child = Command::new(&self.program)
            .arg(NODE_COMMAND)
            .arg(plan)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            // Ctrl-C in a terminal reaches only this process, which then ends the others.
            .process_group(0)
            .kill_on_drop(true)
            .spawn()?;
        let input = child.stdin.take();
        let reader = Reader { machine, process: number, heard: self.heard.clone() };
        if let Some(output) = child.stdout.take() {
            tokio::spawn(reader.clone().read_events(output));
        }
        if let Some(errors) = child.stderr.take() {
            tokio::spawn(reader.read_errors(errors));
        }
        Ok(Process { number, child, input })
    }
}

/// A child process that was not waited for yet, so that its id is not reused.
pub(super) struct Process {
    pub(super) number: u32,
    child: Child,
    /// Held open, because the process ends when its input is closed.
    input: Option<ChildStdin>,
}

impl Process {
    /// Returns the process id, or `None` if the process was waited for.
    pub(super) fn id(&self) -> Option<u32> {
        self.child.id()
    }

    /// Sends a signal to the process, if it exists.
    pub(super) fn signal(&self, signal: Signal) {
        let id = self.child.id().and_then(|id| Pid::from_raw(id.cast_signed()));
        if let Some(id) = id {
            // The process may have just ended by itself. Then this has no effect.
            let _ = kill_process(id, signal);
        }
    }

    /// Sends an order. It waits in the pipe while the process is stopped.
    pub(super) async fn order(&mut self, order: &Order) {
        if let Some(input) = &mut self.input {
            // An error means that the process has ended, which is about to be reported.
            let _ = input.write_all(&line(order)).await;
        }
    }

    /// Kills the process if it is running, and waits for its end.
    pub(super) async fn end(mut self) {
        // An error means that the process has ended.
        let _ = self.child.start_kill();
        let _ = self.ended().await;
    }

    /// Waits for the end of the process, and returns its exit status.
    pub(super) async fn ended(&mut self) -> io::Result<ExitStatus> {
        self.child.wait().await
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

    async fn read_events(self, output: impl AsyncRead + Unpin) {
        let mut lines = Lines::new(output);
        while let Some(line) = lines.next().await {
            let what = match serde_json::from_slice(&line) {
                Ok(event) => What::Event(event),
                // The last line of a process that was killed while it wrote.
                Err(_) if !line.ends_with(b"\n") && (line.len() as u64) < LINE_BYTES_MAX => break,
                Err(why) => What::Nonsense(why.to_string()),
            };
            self.tell(what).await;
        }
        self.tell(What::Ended).await;
    }

    async fn read_errors(self, errors: impl AsyncRead + Unpin) {
        let mut lines = Lines::new(errors);
        while let Some(line) = lines.next().await {
            let line = String::from_utf8_lossy(&line);
            self.tell(What::Complained(line.trim_end().to_owned())).await;
        }
    }
}

/// Lines of limited length. A longer line is returned in several parts.
struct Lines<R>(BufReader<R>);

impl<R: AsyncRead + Unpin> Lines<R> {
    fn new(input: R) -> Self {
        Self(BufReader::new(input))
    }

    /// Returns the next line with its end, or `None` at the end of the input.
    async fn next(&mut self) -> Option<Vec<u8>> {
        let mut line = Vec::new();
        let read = (&mut self.0).take(LINE_BYTES_MAX).read_until(b'\n', &mut line).await;
        read.is_ok_and(|count| count > 0).then_some(line)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_endless_line_is_returned_in_parts_of_limited_length() {
        let endless = vec![b'x'; LINE_BYTES_MAX as usize + 5];
        let mut lines = Lines::new(endless.as_slice());
        assert_eq!(lines.next().await.map(|line| line.len()), Some(LINE_BYTES_MAX as usize));
        assert_eq!(lines.next().await, Some(b"xxxxx".to_vec()));
        assert_eq!(lines.next().await, None);
    }
}
