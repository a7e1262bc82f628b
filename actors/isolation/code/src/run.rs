//! A request to run code, and its outcome.

use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::sync::mpsc;

use crate::{CODE_BYTES_MAX, Language, RunError};

/// A request to run code. As JSON it is the body of `POST /run_code`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Run {
    pub(crate) language: String,
    pub(crate) code: String,
    /// Milliseconds. Zero is no value, as clients in Go send it.
    pub(crate) timeout: Option<u64>,
    #[serde(with = "json_text")]
    pub(crate) input: Option<String>,
    pub(crate) stdin: String,
    pub(crate) file_name: Option<String>,
    /// The method that gets the run sets this, because only some methods return files.
    #[serde(skip)]
    pub(crate) wants_files: bool,
}

impl Run {
    /// Creates a request. The names of languages are those of [`Language`], in any case.
    pub fn new(language: impl Into<String>, code: impl Into<String>) -> Self {
        Self { language: language.into(), code: code.into(), ..Self::default() }
    }

    /// Lowers the time limit. It cannot exceed [`Limits::time`](crate::Limits::time).
    #[must_use]
    pub fn timeout(self, timeout: Duration) -> Self {
        Self { timeout: Some(timeout.as_millis().max(1).try_into().unwrap_or(u64::MAX)), ..self }
    }

    /// Sets the value of the code's variable `input_data`.
    #[must_use]
    pub fn input(self, input: impl Into<Value>) -> Self {
        Self { input: Some(input.into().to_string()), ..self }
    }

    /// Sets the standard input. Python reads it by `input()`, JavaScript by `readline()` or as in Node.
    #[must_use]
    pub fn stdin(self, text: impl Into<String>) -> Self {
        Self { stdin: text.into(), ..self }
    }

    /// Sets the name of the code in stack traces.
    #[must_use]
    pub fn file_name(self, name: impl Into<String>) -> Self {
        Self { file_name: Some(name.into()), ..self }
    }

    pub(crate) fn check(&self) -> Result<Language, RunError> {
        let language = self.language.parse()?;
        if self.code.trim().is_empty() {
            return Err(RunError::Empty);
        }
        let parts = [
            ("code", Some(&self.code)),
            ("input", self.input.as_ref()),
            ("standard input", Some(&self.stdin)),
        ];
        match parts.iter().find(|(_, text)| text.is_some_and(|text| text.len() > CODE_BYTES_MAX)) {
            Some((part, _)) => Err(RunError::TooLong(part)),
            None => Ok(language),
        }
    }

    pub(crate) fn time(&self, limit: Duration) -> Duration {
        self.timeout.filter(|millis| *millis > 0).map_or(limit, Duration::from_millis).min(limit)
    }
}

/// The outcome of a run. Bytes that are not UTF-8 are replaced with U+FFFD.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Done {
    /// The standard output up to the end, however the run ended.
    pub stdout: String,
    /// The standard error, with the trace of an uncaught exception.
    pub stderr: String,
    /// The argument of the last call of `return_val`: a string unchanged, any other value as JSON.
    pub ret_val: Option<String>,
    /// The way in which the run ended.
    pub ended: Ended,
    /// The exit status as a shell reports it: see [`Ended`].
    pub exit_code: i32,
    /// The time that the code took, without the wait for a worker.
    pub duration: Duration,
    /// The name of the interpreter.
    pub runtime: String,
}

/// The way in which a run ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Ended {
    /// The code ran to its end. The exit status is 0.
    Finished,
    /// The code has a syntax error or an uncaught exception (status 1), or exited with another status than 0.
    Raised,
    /// The code reached its time limit. The exit status is 124.
    TimedOut,
    /// The code reached its memory limit. The exit status is 137.
    OutOfMemory,
    /// The code exceeded its output limit. The exit status is 153.
    OutputCut,
    /// The interpreter died. The exit status is 128 plus the number of the signal.
    Crashed,
}

impl Ended {
    pub(crate) fn exit_code(self) -> i32 {
        match self {
            Self::Finished => 0,
            Self::Raised => 1,
            Self::TimedOut => 124,
            Self::OutOfMemory | Self::Crashed => 137,
            Self::OutputCut => 153,
        }
    }
}

impl fmt::Display for Ended {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}

/// The live input and output of a run, for [`Code::run_with`](crate::Code::run_with).
#[derive(Debug, Default)]
pub struct Streams {
    /// The standard input that follows [`Run::stdin`]. A FaaS server does not get it.
    pub stdin: Option<mpsc::Receiver<Vec<u8>>>,
    /// The receiver of output as it appears. The run's output limit bounds this channel.
    pub output: Option<mpsc::UnboundedSender<Output>>,
}

/// A piece of output.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// Bytes of the standard output.
    Stdout(Vec<u8>),
    /// Bytes of the standard error.
    Stderr(Vec<u8>),
}

/// JSON that is a value in JSON, and a string in the codec of links, which has no untyped values.
mod json_text {
    use serde::ser::Error;
    use serde::{Deserialize, Deserializer, Serialize, Serializer};
    use serde_json::Value;

    pub(super) fn serialize<S: Serializer>(
        text: &Option<String>,
        to: S,
    ) -> Result<S::Ok, S::Error> {
        match text {
            Some(text) if to.is_human_readable() => {
                text.parse::<Value>().map_err(Error::custom)?.serialize(to)
            }
            text => text.serialize(to),
        }
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(
        from: D,
    ) -> Result<Option<String>, D::Error> {
        if from.is_human_readable() {
            return Ok(Some(Value::deserialize(from)?.to_string()));
        }
        Option::deserialize(from)
    }
}
