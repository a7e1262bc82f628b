//! The life cycle of an agent, and its status.

use serde::{Deserialize, Serialize};
use thiserror::Error;
use umbel_derive::DebugAsDisplay;

use crate::ApprovalRequest;

/// The state of an agent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum State {
    /// Its actor is starting.
    #[default]
    Created,
    /// It reads its session.
    Initializing,
    /// It has no work. A passivated agent is ready, too.
    Ready,
    /// It works on a turn.
    Running,
    /// It waits for a person, for the next day's budget, or as a delegate for its parent.
    Suspended,
    /// It has finished the only turn that its kind allows.
    Completed,
    /// Its storage or its actor has failed. It tries again by itself.
    Failed,
    /// Its data is being removed.
    Terminating,
    /// Its data was removed.
    Terminated,
}

/// The current work of one agent.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Status {
    /// The state.
    pub state: State,
    /// The random id that the agent has in the trail.
    pub id: String,
    /// Number of turns that run or wait.
    pub open_turns: usize,
    /// The steps in progress.
    pub waits_for: Vec<String>,
    /// True if the agent waits for the next day's budget.
    pub is_day_spent: bool,
    /// The open approvals.
    pub approvals: Vec<ApprovalRequest>,
    /// The reason for [`State::Failed`] until the session has been read again, or the failure of a delegate.
    pub failure: Option<String>,
}

/// A transition that the life cycle does not have.
#[derive(Clone, Copy, DebugAsDisplay, PartialEq, Eq, Error)]
#[error("an agent cannot go from {from:?} to {to:?}, only to {:?}", from.successors())]
pub struct TransitionError {
    /// The current state.
    pub from: State,
    /// The requested state.
    pub to: State,
}

impl State {
    /// Returns the states that can follow this one.
    pub fn successors(self) -> &'static [Self] {
        use State::*;
        match self {
            Created => &[Initializing],
            Initializing => &[Ready, Running, Suspended, Failed, Terminating],
            // The write of a new message can fail, before any turn runs.
            Ready => &[Running, Suspended, Failed, Terminating],
            Running => &[Ready, Completed, Suspended, Failed, Terminating],
            Suspended => &[Running, Ready, Failed, Terminating],
            Failed => &[Initializing, Terminating],
            Completed => &[Terminating],
            Terminating => &[Terminated],
            Terminated => &[],
        }
    }

    /// Returns `to` if it can follow this state.
    ///
    /// # Errors
    /// Returns an error if `to` is not among the [successors](Self::successors).
    pub fn go(self, to: Self) -> Result<Self, TransitionError> {
        if self.successors().contains(&to) {
            Ok(to)
        } else {
            Err(TransitionError { from: self, to })
        }
    }
}

/// The entry of [`Status::waits_for`] between two attempts at a model call.
pub(crate) const RECOVERY: &str = "the model's server to recover";
