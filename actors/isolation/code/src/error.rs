//! Errors of runs, and errors in code.

use serde::{Deserialize, Serialize};
use thiserror::Error;
use umbel_derive::DebugAsDisplay;
use umbel_isolation::IsolationError;
use umbel_services::Executed;

/// A failure that the code did not cause. The code's own outcome is a [`Done`](crate::Done).
#[derive(Clone, DebugAsDisplay, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum RunError {
    /// The code is empty.
    #[error("the code is empty")]
    Empty,
    /// The named part of the request exceeds [`CODE_BYTES_MAX`](crate::CODE_BYTES_MAX).
    #[error("the {0} is longer than 1 MiB; nothing was executed")]
    TooLong(&'static str),
    /// No language has this name.
    #[error("{}: use js, javascript, ts, typescript, py or python", match .0.as_str() { "" => "the language is missing".into(), name => format!("unknown language {name:?}") })]
    UnknownLanguage(String),
    /// The host has no Python that works.
    #[error("{0}: apt-get install python3, or set UMBEL_PYTHON or UMBEL_PYTHON_FAAS_URL")]
    NoPython(String),
    /// No isolated worker could be started.
    #[error(transparent)]
    NoIsolation(#[from] IsolationError),
    /// The queue is full, or the run has waited too long in it.
    #[error("too many runs are waiting; nothing was executed; try again later")]
    Busy,
    /// The FaaS server gave no usable answer.
    #[error("the FaaS server failed: {reason}; {}", match executed { Executed::No => "nothing was executed", _ => "the code may have been executed" })]
    Unreachable {
        /// The cause, without the server's URL.
        reason: String,
        /// Whether the server executed the code.
        executed: Executed,
    },
    /// An option is invalid.
    #[error("{0}")]
    Invalid(String),
    /// The [`Code`](crate::Code) was closed, or its system has stopped.
    #[error("code execution is closed; nothing was executed")]
    Closed,
}

impl RunError {
    /// Returns whether the code was executed.
    #[must_use]
    pub fn executed(&self) -> Executed {
        match self {
            Self::Unreachable { executed, .. } => *executed,
            _ => Executed::No,
        }
    }

    /// Returns the name of the variant in snake case. It is also the code of a service's failure.
    #[must_use]
    pub fn code(&self) -> &'static str {
        match self {
            Self::Empty => "empty",
            Self::TooLong(_) => "too_long",
            Self::UnknownLanguage(_) => "unknown_language",
            Self::NoPython(_) => "no_python",
            Self::NoIsolation(_) => "no_isolation",
            Self::Busy => "busy",
            Self::Unreachable { .. } => "unreachable",
            Self::Invalid(_) => "invalid",
            Self::Closed => "closed",
        }
    }
}

/// The first error in the syntax of some code.
#[derive(Clone, DebugAsDisplay, PartialEq, Eq, Error, Serialize, Deserialize)]
#[error("line {line}, column {column}: {message}")]
pub struct SyntaxError {
    /// The line, counted from 1.
    pub line: u32,
    /// The character in that line, counted from 1.
    pub column: u32,
    /// The parser's description.
    pub message: String,
}

impl SyntaxError {
    /// Creates an error whose position is unknown.
    pub(crate) fn at_start(message: impl Into<String>) -> Self {
        Self { line: 1, column: 1, message: message.into() }
    }

    /// Returns the line of the standard error that reports this error in the file `name`.
    pub(crate) fn line_for(&self, name: &str) -> String {
        format!("{name}:{}:{}: SyntaxError: {}\n", self.line, self.column, self.message)
    }
}
