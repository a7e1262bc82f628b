use std::sync::Arc;

use ractor::ActorCell;
use tokio::sync::watch;
use tokio_util::task::AbortOnDrop;

use super::{Descendants, probing::Unresponsive};
use crate::{ChildKind, contained::Contained, spec::Spec};

/// The shell's state of a child: its declaration and its current incarnation.
pub(super) struct Member {
    pub(super) spec: Contained<Arc<Spec>>,
    pub(super) actor: Option<ActorCell>,
    /// The running actors below the child, if it is a supervisor.
    pub(super) below: Option<Descendants>,
    pub(super) operation: Option<Operation>,
    pub(super) starts: u64,
    pub(super) last_failure: Option<String>,
    /// True if the last incarnation stopped normally, and no start has failed since.
    pub(super) stopped_normally: bool,
    pub(super) probing: Option<AbortOnDrop>,
    /// Set if the current incarnation did not answer a probe in time.
    pub(super) unresponsive: Option<Unresponsive>,
}

/// An operation on a child that is in progress and will be reported.
pub(super) enum Operation {
    Start { cancel: watch::Sender<bool>, cancelled: bool },
    Stop,
}

impl Member {
    pub(super) fn new(spec: Contained<Arc<Spec>>) -> Self {
        let is_supervisor = spec.start.kind() == ChildKind::Supervisor;
        Self {
            spec,
            below: is_supervisor.then(Descendants::default),
            actor: None,
            operation: None,
            starts: 0,
            last_failure: None,
            stopped_normally: false,
            probing: None,
            unresponsive: None,
        }
    }

    /// Clears the operation after its report. Returns whether it was a start that had been
    /// cancelled.
    pub(super) fn finish_operation(&mut self) -> bool {
        matches!(self.operation.take(), Some(Operation::Start { cancelled: true, .. }))
    }
}

impl Operation {
    pub(super) fn start(cancel: watch::Sender<bool>) -> Self {
        Self::Start { cancel, cancelled: false }
    }

    /// Cancels a start.
    pub(super) fn cancel(&mut self) {
        match self {
            Self::Start { cancel, cancelled } => {
                *cancelled = true;
                cancel.send_replace(true);
            }
            Self::Stop => panic!("a stopping child is not stopped again"),
        }
    }
}
