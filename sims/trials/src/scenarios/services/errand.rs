//! Requests to services.

use serde::{Deserialize, Serialize};
use umbel_services::Method;

/// A request to return its own name, with a certain behaviour.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Errand {
    /// The name of the request.
    pub(super) request: String,
    /// The duration of the execution.
    pub(super) millis: u64,
    pub(super) how: How,
}

/// The behaviour of an execution.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum How {
    Well,
    /// The answer is an error.
    Fails,
    /// The answer is that nothing was done, and that the request may be repeated.
    Declines,
    Panics,
    Hangs,
    /// The answer is right, but the service is unhealthy afterwards.
    Sickens,
}

/// A request that must be executed at most once.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Once(pub(super) Errand);

impl Method for Once {
    const NAME: &'static str = "once";
    type Answer = String;
}

/// An idempotent request.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Often(pub(super) Errand);

impl Method for Often {
    const NAME: &'static str = "often";
    const IDEMPOTENT: bool = true;
    type Answer = String;
}
