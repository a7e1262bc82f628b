//! The options of an observer.

use std::path::PathBuf;

use serde::Deserialize;

/// The options of a node's observer.
#[derive(Clone, Debug, Default)]
#[must_use]
pub struct Observe {
    pub(crate) is_off: bool,
    pub(crate) is_without_socket: bool,
    #[cfg_attr(not(unix), expect(dead_code, reason = "only Unix has the socket"))]
    pub(crate) directory: Option<PathBuf>,
    pub(crate) allowed: Vec<Permission>,
}

/// A change that operators may make to a node, or data that they may read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Permission {
    /// `umbel leave`: the node leaves the cluster and stops its actors.
    Leave,
    /// `umbel restart`: a supervisor stops and starts one of its children.
    Restart,
    /// `umbel reload`: a module is replaced by a new instance.
    Reload,
    /// `umbel voters`: while the node leads the voters, it removes, admits and replaces them, and hands
    /// over the lead.
    Voters,
    /// `umbel balancing`: while the node leads the voters, it pauses and resumes the moves for balance.
    Balancing,
    /// `umbel durable retry` and `discard`: the node retries and deletes dead letters of durable actors.
    DeadLetters,
    /// `umbel durable dead` and `inspect`: the node also shows stored messages. They can hold the
    /// data of users.
    Messages,
    /// `umbel approvals`: the node shows the calls of its agents that wait for a person, with their
    /// arguments, and grants or refuses them.
    Approvals,
    /// `umbel durable inspect`: the node also shows the states of durable actors.
    States,
    /// `umbel durable pause`, `resume`, `cancel` and `purge`: the node stops and deletes the mail and the data of durable actors.
    Durable,
}

impl Observe {
    /// Returns the options of an observer that answers on a local socket and allows no changes.
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns the options of a node without an observer. Other nodes still show it as a member.
    pub fn off() -> Self {
        Self { is_off: true, ..Self::default() }
    }

    /// Allows a change to this node. Operators on any node of the cluster can then make it.
    pub fn allow(mut self, change: Permission) -> Self {
        self.allowed.push(change);
        self
    }

    /// Puts the socket into `directory`. The command `umbel` finds it there by `UMBEL_RUN_DIR`.
    pub fn socket_in(self, directory: impl Into<PathBuf>) -> Self {
        Self { directory: Some(directory.into()), ..self }
    }

    /// Opens no socket and reads no figures of the process, as a simulation requires. The observer
    /// still answers other nodes and [`Observer::ask`](crate::observe::Observer::ask).
    pub fn without_socket(self) -> Self {
        Self { is_without_socket: true, ..self }
    }
}

impl Permission {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Leave => "leave",
            Self::Restart => "restart",
            Self::Reload => "reload",
            Self::Voters => "voters",
            Self::Balancing => "balancing",
            Self::DeadLetters => "dead_letters",
            Self::Messages => "messages",
            Self::Approvals => "approvals",
            Self::States => "states",
            Self::Durable => "durable",
        }
    }
}

/// Returns the directories for sockets, the preferred one first.
#[must_use]
pub(crate) fn run_directories(state: Option<PathBuf>) -> Vec<PathBuf> {
    let set = |name| std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    if let Some(directory) = set("UMBEL_RUN_DIR") {
        return vec![directory];
    }
    let system = Some(PathBuf::from("/run/umbel")).filter(|directory| directory.is_dir());
    let session = set("XDG_RUNTIME_DIR").filter(|it| it.is_absolute()).map(|it| it.join("umbel"));
    [system, session, state.map(|it| it.join("run"))].into_iter().flatten().collect()
}
