//! Jobs: commands that run in the background, with pipes or with a terminal.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::sandboxes::access::{Call, Control, Outcome};
use crate::sandboxes::error::require;
use crate::sandboxes::link::CHUNK_BYTES;
use crate::sandboxes::{Command, Exit, SandboxError, SandboxRef};

/// A command for [`SandboxRef::start`]. No shell interprets its arguments.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Start {
    pub(crate) command: Command,
    pub(crate) terminal: Option<TerminalSize>,
}

impl Start {
    /// Creates a job's command from a program and its arguments, at most 128 KiB in all.
    pub fn new(arguments: impl IntoIterator<Item: Into<String>>) -> Self {
        Self {
            command: Command::new(arguments).timeout(Duration::from_secs(86_400)),
            terminal: None,
        }
    }

    /// Sets an environment variable.
    #[must_use]
    pub fn env(self, name: impl Into<String>, value: impl Into<String>) -> Self {
        Self { command: self.command.env(name, value), ..self }
    }

    /// Sets the working directory, as [`Command::directory`] does.
    #[must_use]
    pub fn directory(self, path: impl Into<String>) -> Self {
        Self { command: self.command.directory(path), ..self }
    }

    /// Sets the time limit. It also runs during a pause. The default is the maximum, one day.
    #[must_use]
    pub fn timeout(self, timeout: Duration) -> Self {
        Self { command: self.command.timeout(timeout), ..self }
    }

    /// Gives the job a terminal instead of pipes. All its output is then [`Chunk::Stdout`].
    #[must_use]
    pub fn terminal(self, size: TerminalSize) -> Self {
        Self { terminal: Some(size), ..self }
    }

    pub(crate) fn check(&self) -> Result<(), SandboxError> {
        self.command.check()?;
        self.terminal.map_or(Ok(()), TerminalSize::check)
    }
}

impl<S: Into<String>, const N: usize> From<[S; N]> for Start {
    fn from(arguments: [S; N]) -> Self {
        Self::new(arguments)
    }
}

impl<S: Into<String>> From<Vec<S>> for Start {
    fn from(arguments: Vec<S>) -> Self {
        Self::new(arguments)
    }
}

/// The size of a terminal, in characters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "http", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "http", schema(examples(json!({ "rows": 24, "columns": 80 }))))]
#[serde(deny_unknown_fields)]
pub struct TerminalSize {
    /// The height, at least 1.
    pub rows: u16,
    /// The width, at least 1.
    pub columns: u16,
}

impl TerminalSize {
    pub(crate) fn check(self) -> Result<(), SandboxError> {
        require(self.rows > 0 && self.columns > 0, "a terminal needs at least one row and column")
    }
}

/// The status of a job at one moment. It runs while it has neither an exit nor a failure.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "http", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct JobView {
    /// The job's id.
    pub id: String,
    /// Its program and arguments.
    pub command: Vec<String>,
    /// Whether it has a terminal.
    pub has_terminal: bool,
    /// The size of all its output so far. A read from this position returns only newer output.
    pub output_bytes: u64,
    /// The way in which it ended.
    pub exit: Option<Exit>,
    /// The reason why it has ended without an exit, such as the failure of its sandbox.
    pub failure: Option<String>,
}

/// A part of a job's output.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct JobOutput {
    /// The number of bytes before these chunks that were dropped, because the reader came too late.
    pub missed_bytes: u64,
    /// The output, in the order of its arrival.
    pub chunks: Vec<Chunk>,
    /// The position for the next read.
    pub next: u64,
    /// The way in which the job ended. It comes with the last output.
    pub exit: Option<Exit>,
}

/// Some bytes of a job's output. They may end within a line or a character.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Chunk {
    /// Bytes of the standard output, or of the terminal.
    Stdout(Vec<u8>),
    /// Bytes of the standard error.
    Stderr(Vec<u8>),
}

impl Chunk {
    /// Returns the bytes, of either output.
    #[must_use]
    pub fn bytes(&self) -> &[u8] {
        let (Self::Stdout(bytes) | Self::Stderr(bytes)) = self;
        bytes
    }
}

/// A reference to a job. It can be sent to other nodes, and dropping it does not end the job.
///
/// Each method returns [`SandboxError::NotFound`] if the sandbox has no job with this id.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct JobRef {
    sandbox: SandboxRef,
    id: String,
}

impl SandboxRef {
    /// Starts a command in the background. Resumes the sandbox first.
    ///
    /// While the job runs, the sandbox is not idle and does not hibernate.
    ///
    /// # Errors
    /// Returns an error if the command is invalid, or 32 jobs are running. A terminal is
    /// [`SandboxError::Unsupported`] with reduced isolation.
    pub async fn start(&self, start: impl Into<Start>) -> Result<JobRef, SandboxError> {
        let start = start.into();
        start.check()?;
        match self.call(Call::Start(start)).await? {
            Outcome::Started(id) => Ok(self.job(&id)),
            _ => Err(SandboxError::unexpected()),
        }
    }

    /// Returns the status of the last 32 jobs, the oldest first. This resumes nothing.
    ///
    /// # Errors
    /// Returns an error if the sandbox is terminated.
    pub async fn jobs(&self) -> Result<Vec<JobView>, SandboxError> {
        match self.call(Call::Jobs).await? {
            Outcome::Jobs(jobs) => Ok(jobs),
            _ => Err(SandboxError::unexpected()),
        }
    }

    /// Returns a reference to the job with an id.
    #[must_use]
    pub fn job(&self, id: &str) -> JobRef {
        JobRef { sandbox: self.clone(), id: id.into() }
    }

    /// Kills all processes of the sandbox, and keeps its files. This works at the limit of processes.
    ///
    /// # Errors
    /// Returns an error if the sandbox has ended, or cannot be resumed.
    pub async fn kill_processes(&self) -> Result<(), SandboxError> {
        self.call(Call::KillProcesses).await.map(drop)
    }
}

impl JobRef {
    /// Returns the job's id.
    #[must_use]
    pub fn id(&self) -> &str {
        &self.id
    }

    /// Returns the job's status.
    ///
    /// # Errors
    /// Returns an error if the sandbox is terminated.
    pub async fn view(&self) -> Result<JobView, SandboxError> {
        let jobs = self.sandbox.jobs().await?;
        jobs.into_iter().find(|job| job.id == self.id).ok_or_else(SandboxError::no_such_job)
    }

    /// Returns output from a position on, and waits if there is none yet. The first position is 0.
    ///
    /// The sandbox keeps the last 1 MiB of each job. Reading removes nothing, and is cancel safe.
    ///
    /// # Errors
    /// Returns the reason after the last output, if the job has ended by a failure of its sandbox.
    pub async fn read(&self, from: u64) -> Result<JobOutput, SandboxError> {
        match self.sandbox.call(Call::Read { job: self.id.clone(), from }).await? {
            Outcome::Output(output) => Ok(output),
            _ => Err(SandboxError::unexpected()),
        }
    }

    /// Waits for the job's end.
    ///
    /// # Errors
    /// Returns the reason if the job has ended by a failure of its sandbox.
    pub async fn wait(&self) -> Result<Exit, SandboxError> {
        self.read(u64::MAX).await?.exit.ok_or_else(SandboxError::unexpected)
    }

    /// Writes to the job's standard input or terminal, and waits while the job does not read.
    ///
    /// # Errors
    /// Returns [`SandboxError::Invalid`] if the job has ended, or its input is closed. A part of the
    /// bytes may have been written.
    pub async fn write(&self, bytes: impl AsRef<[u8]>) -> Result<(), SandboxError> {
        for chunk in bytes.as_ref().chunks(CHUNK_BYTES) {
            self.control(Control::Input(Some(chunk.into()))).await?;
        }
        Ok(())
    }

    /// Closes the job's standard input. A terminal gets Ctrl-D instead.
    ///
    /// # Errors
    /// Returns [`SandboxError::Invalid`] if the job has ended.
    pub async fn close_input(&self) -> Result<(), SandboxError> {
        self.control(Control::Input(None)).await
    }

    /// Changes the size of the job's terminal.
    ///
    /// # Errors
    /// Returns [`SandboxError::Invalid`] if the job has no terminal, or has ended.
    pub async fn resize(&self, size: TerminalSize) -> Result<(), SandboxError> {
        self.control(Control::Resize(size)).await
    }

    /// Kills the job with the processes that it started. Does nothing if it has ended.
    ///
    /// # Errors
    /// Returns an error if the sandbox is terminated.
    pub async fn kill(&self) -> Result<(), SandboxError> {
        self.control(Control::Kill).await
    }

    async fn control(&self, control: Control) -> Result<(), SandboxError> {
        self.sandbox.call(Call::Control(self.id.clone(), control)).await.map(drop)
    }
}
