//! Errors of agents. A failure of a tool or a model is none: it is part of a turn.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use thiserror::Error;
use umbel_derive::DebugAsDisplay;

use crate::{Outcome, StoreError, ToolError};

/// The reason why a request to an agent has failed.
#[derive(Clone, DebugAsDisplay, PartialEq, Error, Serialize, Deserialize)]
#[non_exhaustive]
pub enum AgentError {
    /// The kind is not defined. Nothing was changed.
    #[error("there is no agent kind {kind:?}; the kinds are {known:?}")]
    NoSuchKind {
        /// The requested kind.
        kind: String,
        /// The defined kinds.
        known: Vec<String>,
    },
    /// The key is invalid. Nothing was changed.
    #[error("invalid key: use 1 to 128 bytes without `/`, `~` and control characters")]
    BadKey,
    /// The message was not accepted.
    #[error(
        "the message is too large: its text may have 1 MiB (64 KiB on a topic), its id 128 bytes, and its attachments and earlier messages 8 MiB each"
    )]
    TooLarge,
    /// Too many messages wait for the agent, or too many agents work. The message was not accepted.
    #[error("the message was not accepted, because {waiting} others are waiting; try again later")]
    Busy {
        /// Number of waiting messages.
        waiting: usize,
    },
    /// The policy does not allow the message or the approver. Nothing was changed.
    #[error("denied: {0}")]
    Denied(String),
    /// The agent has sent too many messages. This one was not sent.
    #[error("the agent sends too many messages; wait for {wait:.0?}")]
    RateLimited {
        /// Time after which one more is accepted.
        wait: Duration,
    },
    /// No kind publishes to the topic. Nothing was changed.
    #[error("there is no topic {0:?}; declare it by `Agent::publishes`")]
    NoSuchTopic(String),
    /// The approval is not open. Nothing was changed.
    #[error("the approval is not open: it was decided, has expired, or never existed")]
    NoSuchApproval,
    /// The reason of a refusal is too long. The approval stays open.
    #[error("nothing was decided: shorten the reason to 2 KiB")]
    ReasonTooLong,
    /// No turn is in progress. Nothing was changed.
    #[error("no turn is in progress; begin one")]
    NoTurn,
    /// The agent no longer knows the turn. The prompt was not repeated.
    #[error("the turn is unknown: its agent was forgotten, or 32 later turns have ended")]
    Forgotten,
    /// The system is shutting down. The request was not accepted.
    #[error("the agents have stopped")]
    Stopped,
    /// The storage or the node has failed. If the request was stored, the agent continues it later.
    #[error(
        "the agent was interrupted: {0}; its turn may continue, so repeat the prompt only with the same id"
    )]
    Interrupted(String),
    /// The turn has ended without an answer of the requested type.
    #[error("the turn ended as {:?} without the requested answer: {why}", outcome.end)]
    Unfit {
        /// The error of the parser or of the check.
        why: String,
        /// The outcome of the turn.
        outcome: Box<Outcome>,
    },
    /// This node defines the kind, but the agent's node does not. That node has changed nothing.
    #[error(
        "the agent's node lacks the kind {0:?}, as during a rolling deployment; try again when all nodes define it"
    )]
    KindUnavailable(String),
}

impl AgentError {
    pub(crate) fn interrupted(why: impl ToString) -> Self {
        Self::Interrupted(why.to_string())
    }
}

/// The reason why the agents were not started.
#[derive(DebugAsDisplay, Error)]
#[non_exhaustive]
pub enum StartError {
    /// The definitions are incomplete, or contradict each other.
    #[error("cannot start the agents: {0}")]
    Invalid(String),
    /// The audit trail cannot be opened.
    #[error(transparent)]
    Trail(#[from] crate::trail::TrailError),
    /// The sessions cannot be opened.
    #[error(transparent)]
    Store(#[from] StoreError),
}

impl From<AgentError> for ToolError {
    fn from(why: AgentError) -> Self {
        match why {
            AgentError::Interrupted(why) => Self::Unknown(why),
            other => Self::NotExecuted(other.to_string()),
        }
    }
}
