use std::{error::Error, fmt, sync::Arc, time::Duration};

use ractor::SpawnErr;

use crate::engine::Refusal;
use crate::exit::{causes, with_causes};

/// The reason why a supervisor did not start. No part of it is left running.
#[derive(thiserror::Error)]
pub enum StartError {
    /// A child failed to start. The children before it were stopped in reverse order.
    #[error("child `{child}` of supervisor `{supervisor}` did not start")]
    Child {
        /// The supervisor of the child.
        supervisor: Arc<str>,
        /// The child.
        child: Arc<str>,
        /// The cause. If the child is a supervisor, this contains its own `StartError`.
        source: SpawnErr,
    },
    /// The declaration of a child is invalid. Nothing was started.
    #[error("child `{child}` of supervisor `{supervisor}` has an invalid declaration: {why}")]
    Declaration {
        /// The supervisor.
        supervisor: Arc<str>,
        /// The child.
        child: Arc<str>,
        /// The reason.
        why: InvalidChildSpec,
    },
    /// The supervisor was asked to stop while it started its children. Those that ran were stopped
    /// in reverse order.
    #[error("supervisor `{supervisor}` was stopped while it was starting")]
    Cancelled {
        /// The supervisor.
        supervisor: Arc<str>,
    },
    /// ractor did not spawn the supervisor, for example because its parent is stopping.
    #[error("supervisor `{supervisor}` could not be spawned")]
    Spawn {
        /// The supervisor.
        supervisor: Arc<str>,
        /// The error of ractor.
        source: SpawnErr,
    },
}

/// The reason why the declaration of a child is invalid.
#[derive(Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum InvalidChildSpec {
    /// Another child has the same name.
    #[error("another child has the same name")]
    DuplicateName,
    /// The supervisor has more children than its `children_max`.
    #[error("the supervisor has more children than its `children_max` allows")]
    TooMany,
    /// A significant child is permanent, or its supervisor never shuts down automatically.
    #[error("a significant child must be transient or temporary, under an `auto_shutdown`")]
    Significant,
    /// The child has a [`probe`](crate::ChildSpec::probe) but no [`ping`](crate::ChildSpec::ping).
    #[error("a child with a probe needs a `ping` as well")]
    ProbeWithoutPing,
    /// The interval or the timeout of the probe is zero.
    #[error("the interval and the timeout of a probe must be longer than zero")]
    ProbeWithoutTime,
}

/// The reason why a request about a child failed.
#[derive(thiserror::Error)]
pub enum ChildError {
    /// The supervisor has no child of this name.
    #[error("supervisor `{supervisor}` has no child `{child}`")]
    NotFound {
        /// The supervisor.
        supervisor: Arc<str>,
        /// The requested name.
        child: Arc<str>,
    },
    /// `start_child`: a child of this name is already declared, running or not. If it is down,
    /// restart it, or delete it first.
    #[error("supervisor `{supervisor}` already has a child `{child}`")]
    AlreadyPresent {
        /// The supervisor.
        supervisor: Arc<str>,
        /// The requested name.
        child: Arc<str>,
    },
    /// `start_child`: the supervisor has reached its maximum number of children.
    #[error("supervisor `{supervisor}` is full: it has {children_max} children")]
    Full {
        /// The supervisor.
        supervisor: Arc<str>,
        /// The maximum number of children.
        children_max: usize,
    },
    /// `start_child`: the declaration is invalid under this supervisor.
    #[error("child `{child}` of supervisor `{supervisor}` has an invalid declaration: {why}")]
    Declaration {
        /// The supervisor.
        supervisor: Arc<str>,
        /// The child.
        child: Arc<str>,
        /// The reason.
        why: InvalidChildSpec,
    },
    /// `start_child`, `restart_child`: the child failed to start. A new child is removed again, an
    /// existing one stays down. After `stop_and_start_child`, the supervisor tries again.
    #[error("child `{child}` of supervisor `{supervisor}` did not start")]
    NotStarted {
        /// The supervisor.
        supervisor: Arc<str>,
        /// The child.
        child: Arc<str>,
        /// The cause.
        source: SpawnErr,
    },
    /// `restart_child`, `delete_child`: the child is not down. Terminate it first.
    /// `stop_and_start_child`: the child is stopping, or another restart is in progress.
    #[error("child `{child}` of supervisor `{supervisor}` is {state}")]
    NotDown {
        /// The supervisor.
        supervisor: Arc<str>,
        /// The child.
        child: Arc<str>,
        /// The current state: running, being restarted, or stopping.
        state: &'static str,
    },
    /// `start_child`, `restart_child`: the child was asked to stop before it was running.
    #[error("child `{child}` of supervisor `{supervisor}` was stopped while it was starting")]
    Cancelled {
        /// The supervisor.
        supervisor: Arc<str>,
        /// The child.
        child: Arc<str>,
    },
    /// `stop_and_start_child`: the child is temporary. It was left as it is.
    #[error("child `{child}` of supervisor `{supervisor}` is temporary, so it cannot start again")]
    Temporary {
        /// The supervisor.
        supervisor: Arc<str>,
        /// The child.
        child: Arc<str>,
    },
    /// The supervisor is stopping or has stopped. A requested start does not happen.
    #[error("supervisor `{supervisor}` is stopping or has stopped")]
    SupervisorGone {
        /// The supervisor.
        supervisor: Arc<str>,
    },
}

/// The error of a request to a supervisor that is stopping or has stopped.
#[derive(Clone, PartialEq, Eq, thiserror::Error)]
#[error("supervisor `{supervisor}` is stopping or has stopped")]
pub struct SupervisorGone {
    /// The supervisor.
    pub supervisor: Arc<str>,
}

/// The error of a supervisor whose children needed more restarts than its intensity allows. All its
/// children have been stopped.
#[derive(Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "supervisor `{supervisor}` gave up: more than {restarts} restarts within {period:?}, the \
     last one for child `{child}` ({last_failure})"
)]
pub struct GaveUp {
    /// The supervisor.
    pub supervisor: Arc<str>,
    /// The child whose restart exceeded the limit.
    pub child: Arc<str>,
    /// The last failure of that child.
    pub last_failure: String,
    /// The allowed number of restarts.
    pub restarts: u32,
    /// The period to which that number applies.
    pub period: Duration,
}

impl StartError {
    /// Returns the root cause in one line. In nested supervisors, this names the innermost child
    /// that failed to start, and its error.
    ///
    /// ```
    /// use umbel::ractor::SpawnErr;
    /// use umbel::supervision::StartError;
    /// use umbel::{ChildSpec, Strategy, Supervisor};
    ///
    /// # use umbel::tokio;
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() {
    /// let sub = || {
    ///     let disk = ChildSpec::new("disk", |_| async {
    ///         Err(SpawnErr::StartupFailed("it is full".into()))
    ///     });
    ///     Supervisor::new("sub", Strategy::OneForOne).child(disk)
    /// };
    /// let root = Supervisor::new("root", Strategy::OneForOne).child(ChildSpec::supervisor("sub", sub));
    /// let why: StartError = root.start().await.unwrap_err();
    /// assert_eq!(why.to_string(), "child `sub` of supervisor `root` did not start");
    /// assert_eq!(why.reason(), "child `disk` of supervisor `sub` did not start: it is full");
    /// # }
    /// ```
    #[must_use]
    pub fn reason(&self) -> String {
        reason(self)
    }

    pub(crate) fn refused(supervisor: Arc<str>, child: Arc<str>, refusal: Refusal) -> Self {
        let why = match refusal {
            Refusal::AlreadyPresent => InvalidChildSpec::DuplicateName,
            Refusal::Full => InvalidChildSpec::TooMany,
            Refusal::Significant => InvalidChildSpec::Significant,
            other => panic!("a declaration is never refused as {other:?}"),
        };
        Self::Declaration { supervisor, child, why }
    }
}

impl ChildError {
    /// Returns the root cause in one line, see [`StartError::reason`].
    #[must_use]
    pub fn reason(&self) -> String {
        reason(self)
    }

    pub(crate) fn new(
        supervisor: Arc<str>,
        child: Arc<str>,
        children_max: usize,
        refusal: Refusal,
        failure: Option<SpawnErr>,
    ) -> Self {
        match refusal {
            Refusal::NotFound => Self::NotFound { supervisor, child },
            Refusal::AlreadyPresent => Self::AlreadyPresent { supervisor, child },
            Refusal::Full => Self::Full { supervisor, children_max },
            Refusal::Significant => {
                Self::Declaration { supervisor, child, why: InvalidChildSpec::Significant }
            }
            Refusal::Running => Self::NotDown { supervisor, child, state: "running" },
            Refusal::Restarting => Self::NotDown { supervisor, child, state: "being restarted" },
            Refusal::Stopping => Self::NotDown { supervisor, child, state: "stopping" },
            Refusal::StartFailed => {
                // Of several callers that wait for one start, only the first gets its error.
                let shared = || SpawnErr::StartupFailed("its last failure has the cause".into());
                let source = failure.unwrap_or_else(shared);
                Self::NotStarted { supervisor, child, source }
            }
            Refusal::Cancelled => Self::Cancelled { supervisor, child },
            Refusal::Temporary => Self::Temporary { supervisor, child },
            Refusal::Ending => Self::SupervisorGone { supervisor },
        }
    }
}

// `Debug` prints a sentence, because that is what a user sees if `main` returns the error.

impl fmt::Debug for StartError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.reason())
    }
}

impl fmt::Debug for ChildError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.reason())
    }
}

impl fmt::Debug for InvalidChildSpec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl fmt::Debug for SupervisorGone {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl fmt::Debug for GaveUp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// Returns the innermost error of this crate, followed by its causes. ractor's wrapper is skipped:
/// it reports a panic even if the actor returned an error, and repeats the text of the cause.
fn reason(outermost: &(dyn Error + 'static)) -> String {
    let ours =
        |error: &&(dyn Error + 'static)| error.is::<StartError>() || error.is::<ChildError>();
    let innermost = causes(Some(outermost)).filter(ours).last().unwrap_or(outermost);
    with_causes(innermost.to_string(), innermost.source())
}
