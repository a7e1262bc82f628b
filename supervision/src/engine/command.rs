use std::{sync::Arc, time::Duration};

use serde::{Deserialize, Serialize};

use super::ChildRules;
use crate::ChildExit;

/// The id of a child, for all its incarnations. Ids increase in start order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ChildId(pub(super) u64);

/// The id of a request that expects an answer. The driver chooses it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Ticket(pub u64);

/// An input of the engine.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Input {
    /// Declares a child as the last one, and starts it if the supervisor has been started. Answered
    /// when the child is running, or at once before [`Input::Boot`].
    Add {
        /// An id from [`Engine::fresh_id`](super::Engine::fresh_id).
        child: ChildId,
        /// The name, unique among the children.
        name: Arc<str>,
        /// The rules of the child.
        rules: ChildRules,
        /// The request to answer.
        ticket: Ticket,
    },
    /// Starts all declared children, in order.
    Boot,
    /// Reports that a start has succeeded.
    Started(ChildId),
    /// Reports that a start has failed.
    StartFailed(ChildId),
    /// Reports that a running child has ended.
    Exited(ChildId, ChildExit),
    /// Reports that a stop is complete, and nothing of this incarnation is running.
    Stopped(ChildId),
    /// Stops a child. Answered when it has stopped.
    Terminate {
        /// The name of the child.
        name: Arc<str>,
        /// The request to answer.
        ticket: Ticket,
    },
    /// Starts a child that is down. Answered when it is running.
    Restart {
        /// The name of the child.
        name: Arc<str>,
        /// The request to answer.
        ticket: Ticket,
    },
    /// Restarts a child as after a failure, but at once and outside the restart limit. Answered when
    /// it is running. A failed start is answered too, and is then a failure like any other.
    StopAndStart {
        /// The name of the child.
        name: Arc<str>,
        /// The request to answer.
        ticket: Ticket,
    },
    /// Removes a child that is down.
    Delete {
        /// The name of the child.
        name: Arc<str>,
        /// The request to answer.
        ticket: Ticket,
    },
    /// Reports that time has passed, see [`Engine::next_wake`](super::Engine::next_wake).
    Tick,
    /// Stops all children for good.
    End,
}

/// A command from the engine to its driver.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// Start a child, and report `Started` or `StartFailed`.
    Start(ChildId),
    /// Stop a child as its declaration says, and report `Stopped`. If the child is still starting,
    /// cancel the start, and do not report its result.
    Stop(ChildId),
    /// Release everything that belongs to this child, which can never start again.
    Forget(ChildId),
    /// For information only: the child will be restarted after this delay.
    Wait(ChildId, Duration),
    /// For information only: the restart of this child would exceed the restart limit.
    GiveUp(ChildId),
    /// Answer a request. On success, the answer contains the child.
    Answer(Ticket, Result<ChildId, Refusal>),
    /// All declared children have been started.
    Booted,
    /// All children have been stopped and removed. No further command follows.
    Ended(Ending),
}

/// The reason why a request failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Refusal {
    /// The supervisor has no child of this name.
    NotFound,
    /// A child of this name is already declared, running or not.
    AlreadyPresent,
    /// The maximum number of children is reached.
    Full,
    /// The child is significant, but it is permanent, or its supervisor never shuts down
    /// automatically.
    Significant,
    /// The child is running.
    Running,
    /// The child is starting or about to start.
    Restarting,
    /// The child is stopping.
    Stopping,
    /// The child failed to start.
    StartFailed,
    /// The child was asked to stop before it was running.
    Cancelled,
    /// The supervisor is stopping.
    Ending,
    /// The child is temporary, so it never starts a second time.
    Temporary,
}

/// The reason why a supervisor ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Ending {
    /// The supervisor was asked to stop.
    Asked,
    /// A child failed to start during the first start.
    StartFailed(ChildId),
    /// The restart of this child would have exceeded the restart limit.
    GaveUp(ChildId),
    /// Significant children have ended. This is the last of them.
    Automatic(ChildId),
}
