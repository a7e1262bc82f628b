//! A request on its way to the holder of an actor, and the holder's reply. Both cross nodes.

use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::DurableError;

/// An ask or a tell.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Request {
    /// The key of the actor.
    pub key: Arc<str>,
    /// The message, as JSON.
    pub message: Arc<str>,
    /// True if the message is only stored.
    pub is_tell: bool,
    /// The caller's id, and the digest of the message.
    pub once: Option<(Arc<str>, i64)>,
    /// A random number, which is the same in all repetitions of one call.
    pub token: u64,
}

/// The holder's reply. Variants are only ever appended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Outcome {
    /// The request is committed, and this is its answer as JSON.
    Answered(Arc<str>),
    /// No turn has begun, so any request may be sent again.
    Later(String),
    /// The request has failed.
    Failed(DurableError),
}

impl Request {
    pub(crate) fn id(&self) -> Option<&Arc<str>> {
        self.once.as_ref().map(|(id, _)| id)
    }
}

/// Returns the end of a caller's time that is left for the way back. The holder gives up before it, so that
/// the caller learns that its request has not taken effect.
pub(crate) fn margin(within: Duration) -> Duration {
    (within / 8).min(Duration::from_millis(250))
}
