use std::{fmt, time::Duration};

use ractor::{SpawnErr, SupervisionEvent};
use serde::{Deserialize, Serialize};

use crate::contained;

/// The way in which a supervisor's child ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename = "Exit")]
pub enum ChildExit {
    /// The actor stopped without a reason.
    Normal,
    /// The actor stopped with a reason: by `stop(Some(..))`, or because it was drained.
    Stopped(String),
    /// The actor panicked, or one of its hooks returned an error.
    Failed(String),
    /// The actor was killed, directly or together with an actor above it.
    Killed,
    /// The actor was killed because it had not answered its supervisor for this time, see
    /// [`ChildSpec::probe`](crate::ChildSpec::probe).
    Unresponsive(Duration),
    /// The task of the actor was cancelled, for example by the shutdown of the runtime.
    Cancelled,
}

impl ChildExit {
    /// Returns whether a transient child is restarted after this end. That is so after a failure, a
    /// kill or a cancelled task. A stop is normal, with or without a reason, like `normal` and
    /// `shutdown` in OTP.
    pub fn is_abnormal(&self) -> bool {
        match self {
            Self::Normal | Self::Stopped(_) => false,
            Self::Failed(_) | Self::Killed | Self::Unresponsive(_) | Self::Cancelled => true,
        }
    }

    /// Converts an event of ractor. Returns `None` if the event does not report the end of an
    /// actor.
    ///
    /// ractor reports a kill and a cancelled task only through the text of the reason. An actor
    /// that stops itself with the reason `"killed"` therefore counts as killed.
    pub(crate) fn from_event(event: &SupervisionEvent) -> Option<Self> {
        match event {
            SupervisionEvent::ActorTerminated(_, _, reason) => Some(match reason.as_deref() {
                None => Self::Normal,
                Some("killed") => Self::Killed,
                Some("actor_task_cancelled") => Self::Cancelled,
                Some(reason) => Self::Stopped(reason.to_owned()),
            }),
            SupervisionEvent::ActorFailed(_, error) => Some(Self::Failed(chain(error.as_ref()))),
            _ => None,
        }
    }
}

impl fmt::Display for ChildExit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Normal => f.write_str("stopped"),
            Self::Stopped(reason) => write!(f, "stopped: {reason}"),
            Self::Failed(reason) => write!(f, "failed: {reason}"),
            Self::Killed => f.write_str("killed"),
            Self::Unresponsive(within) => write!(f, "killed: it had not answered for {within:?}"),
            Self::Cancelled => f.write_str("its task was cancelled"),
        }
    }
}

/// Maximum number of errors in a chain, whose sources may form a circle.
pub const CAUSES_MAX: usize = 64;

/// Returns an error and its sources, at most [`CAUSES_MAX`] in all.
pub fn causes<'a>(
    first: Option<&'a (dyn std::error::Error + 'static)>,
) -> impl Iterator<Item = &'a (dyn std::error::Error + 'static)> {
    std::iter::successors(first, |&error| error.source()).take(CAUSES_MAX)
}

/// Formats an error and its sources in one line. A source whose text is already part of the line is
/// skipped, and so is ractor's text for a failed start, which calls each error a panic.
#[must_use]
pub fn chain(error: &(dyn std::error::Error + 'static)) -> String {
    contained::text(|| with_causes(String::new(), Some(error)))
}

/// Appends an error and its sources to a text, as [`chain`] formats them.
#[must_use]
pub fn with_causes(mut text: String, first: Option<&(dyn std::error::Error + 'static)>) -> String {
    for error in causes(first) {
        if matches!(error.downcast_ref(), Some(SpawnErr::StartupFailed(_))) {
            continue;
        }
        let part = error.to_string();
        if !text.contains(&part) {
            text.push_str(if text.is_empty() { "" } else { ": " });
            text.push_str(&part);
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kills_and_cancelled_tasks_are_abnormal_but_stops_are_normal() {
        assert!(ChildExit::Killed.is_abnormal());
        assert!(ChildExit::Unresponsive(Duration::from_secs(1)).is_abnormal());
        assert!(ChildExit::Cancelled.is_abnormal());
        assert!(ChildExit::Failed("boom".into()).is_abnormal());
        assert!(!ChildExit::Normal.is_abnormal());
        assert!(!ChildExit::Stopped("drained".into()).is_abnormal());
    }

    #[test]
    fn a_chain_names_each_cause_once() {
        #[derive(Debug, thiserror::Error)]
        #[error("outer")]
        struct Outer(#[source] Inner);
        #[derive(Debug, thiserror::Error)]
        #[error("inner")]
        struct Inner;
        assert_eq!(chain(&Outer(Inner)), "outer: inner");
        let spawn = ractor::SpawnErr::StartupFailed("no disk".into());
        assert_eq!(chain(&spawn), "no disk");
    }
}
