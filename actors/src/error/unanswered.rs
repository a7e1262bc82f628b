//! The reasons that an actor or a link gives instead of an answer.

use serde::{Deserialize, Serialize};
use thiserror::Error;
use umbel_derive::DebugAsDisplay;

/// The reason why a request that was sent got no answer.
#[derive(Clone, DebugAsDisplay, PartialEq, Eq, Error, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Unanswered {
    /// The actor dropped the reply: it failed, stopped, or chose not to answer.
    #[error("the reply was dropped without an answer")]
    Dropped,
    /// There is no such actor.
    #[error("there is no such actor")]
    NoSuchActor,
    /// The request or the answer could not be decoded.
    #[error("the request or its answer could not be decoded: {0}")]
    Undecodable(String),
    /// The answer could not be encoded, or exceeds the size limit.
    #[error("the answer could not be encoded: {0}")]
    Unencodable(String),
    /// The actor answered, but too many answers are already waiting for the caller's node.
    #[error("there was no room for the answer on the link")]
    Overloaded,
    /// The link was lost before the answer arrived.
    #[error("the link to node {0} was lost")]
    LinkLost(String),
    /// The actor is between two incarnations.
    #[error("the actor is being restarted")]
    Restarting,
    /// The deadline passed, or the caller stopped waiting, before an actor took the request. It was
    /// not handled.
    #[error("the deadline passed before the request was taken")]
    Expired,
    /// The sender is an owned actor, and the receiving node has heard from a later holder of its
    /// name. The request was not handled.
    #[error("the sender no longer holds its name")]
    Fenced,
    /// The request is a call of a method, which the receiving node lacks or whose arguments it cannot
    /// take. It was not handled. Only a node that has sent such a call gets this reason.
    #[error("the call is not supported: {0}")]
    Unsupported(String),
}

impl Unanswered {
    /// Returns the reason for a caller whose request an actor has taken, if the reply was then passed
    /// on and refused for this reason. The caller must not conclude that its request was not handled.
    pub(crate) fn passed_on(self) -> Self {
        match self {
            Self::NoSuchActor | Self::Restarting | Self::Fenced => Self::Dropped,
            Self::Unsupported(why) => Self::Undecodable(why),
            other => other,
        }
    }

    /// Returns the reason for a message whose decoding panicked.
    #[must_use]
    pub fn panicked() -> Self {
        Self::Undecodable("decoding it panicked".to_owned())
    }
}
