//! Errors of sandboxes.

use serde::{Deserialize, Serialize};
use thiserror::Error;
use umbel_derive::DebugAsDisplay;

use crate::confine::StartError;
use crate::sandboxes::State;

/// Error returned by operations on sandboxes. Nothing has changed, unless the variant says so.
#[derive(Clone, DebugAsDisplay, PartialEq, Eq, Error, Serialize, Deserialize)]
#[non_exhaustive]
pub enum SandboxError {
    /// An argument, an option or a template is invalid.
    #[error("{0}")]
    Invalid(String),
    /// No template has this name.
    #[error("there is no template {name:?}: use one of {}", known.join(", "))]
    UnknownTemplate {
        /// The requested name.
        name: String,
        /// The names of all templates.
        known: Vec<String>,
    },
    /// Another template has this name.
    #[error("the template {0:?} exists already: choose another name")]
    NameTaken(String),
    /// The host lacks a level or a tool, or cannot enforce a feature. The text says how to get it.
    #[error("{0}")]
    Unsupported(String),
    /// A limit is reached.
    #[error("the limit of {limit} {what} is reached")]
    Full {
        /// The things that are limited.
        what: String,
        /// Their maximum number.
        limit: usize,
    },
    /// The sandbox cannot get from its state to the wanted one.
    #[error("the sandbox is {state}{}", match wanted { State::Running if matches!(state, State::Paused | State::Hibernated) => ": resume it first".into(), State::Running => " and cannot run anything".into(), wanted => format!(" and cannot be {wanted}") })]
    WrongState {
        /// Its state.
        state: State,
        /// The requested state.
        wanted: State,
    },
    /// The sandbox cannot hibernate during a command, a job, a transfer or a connection.
    #[error("a command is running, or a stream is open: hibernate the sandbox after its end")]
    InUse,
    /// The operation cannot be recorded.
    #[error("refused, because the audit log fails: {0}")]
    Audit(String),
    /// The operation began and failed. The sandbox's view has its state.
    #[error("{0}")]
    Failed(String),
    /// The sandbox's actor did not answer. The text says whether it got the request.
    #[error("the sandbox did not answer: {0}")]
    Unreachable(String),
    /// The sandbox has no such file or job, or nothing listens on the port.
    #[error("{0}")]
    NotFound(String),
}

impl SandboxError {
    pub(crate) fn full(what: &str, limit: usize) -> Self {
        Self::Full { what: what.into(), limit }
    }

    pub(crate) fn unexpected() -> Self {
        Self::failed("the sandbox gave no valid answer")
    }

    pub(crate) fn no_such_job() -> Self {
        Self::NotFound("the sandbox has no such job".into())
    }

    pub(crate) fn failed(why: impl ToString) -> Self {
        Self::Failed(why.to_string())
    }
}

impl From<StartError> for SandboxError {
    fn from(why: StartError) -> Self {
        match why {
            StartError::Invalid(why) => Self::Invalid(why),
            StartError::NoIsolation(_) => Self::Unsupported(why.to_string()),
            why => Self::failed(why),
        }
    }
}

impl From<std::io::Error> for SandboxError {
    fn from(why: std::io::Error) -> Self {
        Self::failed(why)
    }
}

/// Returns [`SandboxError::Invalid`] with the rule, unless it holds.
pub(crate) fn require(holds: bool, rule: impl ToString) -> Result<(), SandboxError> {
    if holds { Ok(()) } else { Err(SandboxError::Invalid(rule.to_string())) }
}
