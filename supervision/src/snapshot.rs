use std::{fmt, sync::Arc, time::Duration};

use serde::{Deserialize, Serialize};

use crate::{ChildKind, Intensity, Restart, Strategy};

/// The state of a supervisor and its children at one moment. `Display` prints it as an indented
/// tree.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SupervisorSnapshot {
    /// The name of the supervisor.
    pub name: Arc<str>,
    /// The restart strategy.
    pub strategy: Strategy,
    /// True if children that have ended for good are removed.
    pub dynamic: bool,
    /// The restart limit.
    pub intensity: Intensity,
    /// True if the supervisor is stopping its children for good.
    pub stopping: bool,
    /// The time since the start of this incarnation.
    pub up_for: Duration,
    /// The children, in start order.
    pub children: Vec<ChildSnapshot>,
}

/// The state of a child at one moment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChildSnapshot {
    /// The name of the child, unique among its siblings.
    pub name: Arc<str>,
    /// The kind of the child.
    pub kind: ChildKind,
    /// The condition under which the child is restarted.
    pub restart: Restart,
    /// The current state.
    pub state: ChildState,
    /// The time for which the child has been in this state.
    pub state_for: Duration,
    /// The number of restarts after the first start.
    pub restarts: u64,
    /// The last failure, if there was one.
    pub last_failure: Option<String>,
    /// The number of messages in the mailbox, if it is known.
    pub mailbox: Option<usize>,
    /// ractor's id of the current incarnation. It is meant for logs, not as a key.
    pub actor: Option<String>,
    /// The snapshot of the child's own tree, if the child is a supervisor and answered in time.
    /// `which_children` leaves it empty.
    pub supervisor: Option<Box<SupervisorSnapshot>>,
}

/// The state of a child.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ChildState {
    /// The child is declared, but it is not running, and the supervisor is not about to start it.
    Down,
    /// The child is starting, or waits until its last incarnation and all its descendants have
    /// ended.
    ///
    /// A child can answer its first messages just before the supervisor records its start. Until
    /// then, a snapshot shows this state and does not count the restart. To wait for that record,
    /// call [`SupervisorRef::events`](crate::SupervisorRef::events) before the child starts. Then
    /// read [`Started`](crate::EventKind::Started) or [`Restarted`](crate::EventKind::Restarted)
    /// from that stream.
    Starting,
    /// The child is running.
    Running,
    /// The child did not answer a probe in time and was killed, but has not ended yet.
    Unresponsive,
    /// The child will start after its back-off, or when it is its turn in a group restart.
    Waiting,
    /// The child is stopping.
    Stopping,
}

/// The number of children of a supervisor, like OTP's `count_children`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChildCount {
    /// The number of declared children, running or not.
    pub specs: usize,
    /// The number of running children.
    pub active: usize,
    /// The number of children that are supervisors, running or not.
    pub supervisors: usize,
    /// The number of children that are actors, running or not (OTP's `workers`).
    pub actors: usize,
}

impl ChildCount {
    pub(crate) fn of(children: &[ChildSnapshot]) -> Self {
        let count = |what: fn(&&ChildSnapshot) -> bool| children.iter().filter(what).count();
        Self {
            specs: children.len(),
            active: count(|child| child.state == ChildState::Running),
            supervisors: count(|child| child.kind == ChildKind::Supervisor),
            actors: count(|child| child.kind == ChildKind::Actor),
        }
    }
}

impl fmt::Display for ChildState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Down => "down",
            Self::Starting => "starting",
            Self::Running => "running",
            Self::Unresponsive => "unresponsive",
            Self::Waiting => "waiting",
            Self::Stopping => "stopping",
        })
    }
}

impl fmt::Display for SupervisorSnapshot {
    /// Formats one line for each supervisor and child, as an indented tree.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ", self.name)?;
        self.fmt_head(f)?;
        self.fmt_children(f, "")
    }
}

impl SupervisorSnapshot {
    fn fmt_head(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let strategy = match (self.dynamic, self.strategy) {
            (true, _) => "dynamic",
            (false, Strategy::OneForOne) => "one-for-one",
            (false, Strategy::OneForAll) => "one-for-all",
            (false, Strategy::RestForOne) => "rest-for-one",
        };
        let Intensity { restarts, period } = self.intensity;
        write!(f, "[{strategy}, {restarts} in {period:?}]")?;
        if self.stopping { f.write_str(" stopping") } else { Ok(()) }
    }

    fn fmt_children(&self, f: &mut fmt::Formatter<'_>, indent: &str) -> fmt::Result {
        for (index, child) in self.children.iter().enumerate() {
            let last = index + 1 == self.children.len();
            let (branch, below) = if last { ("└─ ", "   ") } else { ("├─ ", "│  ") };
            write!(f, "\n{indent}{branch}{child}")?;
            if let Some(supervisor) = &child.supervisor {
                supervisor.fmt_children(f, &format!("{indent}{below}"))?;
            }
        }
        Ok(())
    }
}

impl fmt::Display for ChildSnapshot {
    /// Formats the child in one line, without its own children.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ", self.name)?;
        if let Some(supervisor) = &self.supervisor {
            supervisor.fmt_head(f)?;
            f.write_str(" ")?;
        }
        // Milliseconds are precise enough for a reader.
        let millis = u64::try_from(self.state_for.as_millis()).unwrap_or(u64::MAX);
        write!(f, "{} for {:?}", self.state, Duration::from_millis(millis))?;
        match self.restarts {
            0 => {}
            1 => f.write_str(", restarted once")?,
            restarts => write!(f, ", restarted {restarts} times")?,
        }
        if let Some(mailbox) = self.mailbox {
            write!(f, ", {mailbox} in mailbox")?;
        }
        if let Some(failure) = &self.last_failure {
            write!(f, ", last failure: {failure}")?;
        }
        Ok(())
    }
}
