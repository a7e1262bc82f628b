//! The progress of a turn, as its actor reports it.

use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use crate::{ApprovalRequest, Outcome, ToolCall, Usage};

/// Number of events of a turn after which only its questions and its end are reported. The outcome has the whole answer.
const EVENTS_MAX: usize = 1 << 17;

/// All events of a turn so far. A slow reader never holds up the agent.
#[derive(Clone, Default)]
pub(crate) struct Feed(watch::Sender<Vec<Progress>>);

/// An [`Event`](crate::Event) as plain data. Other nodes read it, so a variant never changes.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) enum Progress {
    Text(String),
    Retry,
    Reasoning(String),
    Usage(Usage),
    ModelUnavailable(String, Duration),
    ToolCalled(ToolCall),
    ToolStarted(String),
    /// The id of a call, and its result.
    ToolFinished(String, Result<String, String>),
    /// A question of the agent with this name, which may be a delegate.
    ApprovalRequested(Arc<str>, Box<ApprovalRequest>),
    Ended(Outcome),
    Interrupted(String),
}

impl Progress {
    pub(crate) fn is_detail(&self) -> bool {
        matches!(
            self,
            Self::Reasoning(_)
                | Self::Usage(_)
                | Self::ModelUnavailable(..)
                | Self::ToolCalled(_)
                | Self::ToolFinished(..)
        )
    }
}

impl Feed {
    pub(crate) fn push(&self, event: Progress) {
        self.0.send_modify(|events| {
            let is_vital = matches!(
                event,
                Progress::ApprovalRequested(..) | Progress::Ended(_) | Progress::Interrupted(_)
            );
            if (is_vital || events.len() < EVENTS_MAX) && !is_closed(events) {
                events.push(event);
            }
        });
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<Vec<Progress>> {
        self.0.subscribe()
    }
}

/// Returns whether no further event follows.
pub(crate) fn is_closed(events: &[Progress]) -> bool {
    matches!(events.last(), Some(Progress::Ended(_) | Progress::Interrupted(_)))
}
