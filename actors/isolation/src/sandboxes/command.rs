//! A command in a sandbox, and its outcome.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::sandboxes::error::{SandboxError, require};

pub(crate) const OUTPUT_BYTES_MAX: usize = 2 << 20;
const INPUT_BYTES_MAX: usize = 2 << 20;
const TEXT_BYTES_MAX: usize = 128 << 10;
/// The entry of `env` that holds the working directory. No variable can have this name.
pub(crate) const DIRECTORY: &str = "=directory";

/// A program with its arguments. No shell interprets them.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Command {
    pub(crate) arguments: Vec<String>,
    pub(crate) env: BTreeMap<String, String>,
    pub(crate) stdin: Vec<u8>,
    pub(crate) timeout: Duration,
}

impl Command {
    /// Creates a command from a program and its arguments, at most 128 KiB in all.
    pub fn new(arguments: impl IntoIterator<Item: Into<String>>) -> Self {
        let arguments = arguments.into_iter().map(Into::into).collect();
        Self {
            arguments,
            env: BTreeMap::new(),
            stdin: Vec::new(),
            timeout: Duration::from_secs(30),
        }
    }

    /// Sets an environment variable.
    #[must_use]
    pub fn env(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        self.env.insert(name.into(), value.into());
        self
    }

    /// Sets the working directory, relative to the sandbox's. If it is missing, the status is 126.
    #[must_use]
    pub fn directory(self, path: impl Into<String>) -> Self {
        self.env(DIRECTORY, path)
    }

    /// Sets the standard input, at most 2 MiB.
    #[must_use]
    pub fn stdin(self, bytes: impl Into<Vec<u8>>) -> Self {
        Self { stdin: bytes.into(), ..self }
    }

    /// Sets the time limit, at most one day. It also runs during a pause. Default: 30 s.
    #[must_use]
    pub fn timeout(self, timeout: Duration) -> Self {
        Self { timeout, ..self }
    }

    pub(crate) fn check(&self) -> Result<(), SandboxError> {
        require(
            self.arguments.first().is_some_and(|program| !program.is_empty()),
            "the command needs a program",
        )?;
        require(self.stdin.len() <= INPUT_BYTES_MAX, "the standard input must be at most 2 MiB")?;
        require(
            (1..=86_400_000).contains(&self.timeout.as_millis()),
            "the time limit must be from 1 ms to one day",
        )?;
        check_texts("the command", self.arguments.iter())?;
        let mut env = self.env.clone();
        check_texts("the directory", env.remove(DIRECTORY).iter())?;
        check_env(&env)
    }
}

impl<S: Into<String>, const N: usize> From<[S; N]> for Command {
    fn from(arguments: [S; N]) -> Self {
        Self::new(arguments)
    }
}

impl<S: Into<String>> From<Vec<S>> for Command {
    fn from(arguments: Vec<S>) -> Self {
        Self::new(arguments)
    }
}

pub(crate) fn check_env(env: &BTreeMap<String, String>) -> Result<(), SandboxError> {
    require(
        env.keys().all(|name| !name.is_empty() && !name.contains('=')),
        "env: a name must not be empty or contain =",
    )?;
    check_texts("env", env.keys().chain(env.values()))
}

fn check_texts<'a>(
    what: &str,
    mut texts: impl Iterator<Item = &'a String> + Clone,
) -> Result<(), SandboxError> {
    let is_short = texts.clone().map(|text| text.len() + 1).sum::<usize>() <= TEXT_BYTES_MAX;
    require(
        is_short && texts.all(|text| !text.contains('\0')),
        format_args!("{what} must have at most 128 KiB, and no null character"),
    )
}

/// The outcome of a command. Bytes that are not UTF-8 are replaced with U+FFFD.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "http", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct Done {
    /// The standard output up to the end, however the command ended.
    pub stdout: String,
    /// The standard error.
    pub stderr: String,
    /// The way in which the command ended.
    pub exit: Exit,
    /// Whether the output exceeded 2 MiB, and its rest is missing.
    pub cut: bool,
    /// The time that the command took.
    pub duration_ms: u64,
}

/// The way in which a command ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "http", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Exit {
    /// It exited with this status. As in a shell, 127 means not found, and 126 not started.
    Code(i32),
    /// This signal ended it.
    Signal(i32),
    /// It was killed at its time limit, with the processes that it started.
    TimedOut,
    /// It was killed at the output limit, with the processes that it started.
    OutputCut,
    /// It failed after the sandbox had reached its memory limit.
    OutOfMemory {
        /// The limit.
        limit_bytes: u64,
    },
}
