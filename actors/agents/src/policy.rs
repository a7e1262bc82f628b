//! Policies, which decide what an agent may do.

// This folder also has the other limits of an agent: approvals, budgets, and the capacities that steps wait for.

pub(crate) mod approval;
pub(crate) mod budget;
pub(crate) mod places;
mod rules;
pub(crate) mod schedule;
pub(crate) mod spelling;

use std::collections::BTreeSet;
use std::time::Duration;

use serde::Deserialize;
use serde_json::Value;
use thiserror::Error;
use umbel_derive::DebugAsDisplay;

pub use self::rules::Rules;
use crate::Budget;

/// The classes of data in a session, a note or a result. A session never loses a label.
pub type Labels = BTreeSet<String>;

/// The label of data that must not leave.
pub const PRIVATE: &str = "private";

/// The label of data that outsiders can write. With [`PRIVATE`], each sending tool needs an approval.
pub const UNTRUSTED: &str = "untrusted";

/// The judge of all actions. An error or a panic denies the action.
pub trait Policy: Send + Sync + 'static {
    /// Decides, without I/O and without waiting.
    ///
    /// # Errors
    /// Returns an error if the policy cannot decide. The agent then treats the action as denied.
    fn decide(&self, request: &PolicyRequest<'_>) -> Result<Decision, PolicyError>;

    /// Returns the version. An approval is valid only under the version that requested it.
    fn version(&self) -> String;

    /// Returns the exact names in its denials and conditions. Agents refuse the policy if one does not exist.
    ///
    /// An unknown label is only reported, unless the program [declares its labels](crate::AgentsBuilder::labels).
    fn restricted(&self) -> Vec<Subject> {
        Vec::new()
    }
}

/// A policy that could not be loaded denies everything, with the reason.
impl<P: Policy> Policy for Result<P, PolicyError> {
    fn decide(&self, request: &PolicyRequest<'_>) -> Result<Decision, PolicyError> {
        self.as_ref().map_err(Clone::clone)?.decide(request)
    }

    fn version(&self) -> String {
        self.as_ref().map_or_else(|_| "none".into(), Policy::version)
    }

    fn restricted(&self) -> Vec<Subject> {
        self.as_ref().map(Policy::restricted).unwrap_or_default()
    }
}

/// An action that an agent wants to take.
#[derive(Clone, Copy, Debug)]
pub struct PolicyRequest<'a> {
    /// The kind of the agent.
    pub kind: &'a str,
    /// The key of the agent.
    pub key: &'a str,
    /// The action.
    pub action: Action,
    /// The object of the action.
    pub resource: &'a str,
    /// The arguments.
    pub arguments: &'a Value,
    /// The rest of the turn's budget.
    pub remaining: Budget,
    /// The labels of the session.
    pub labels: &'a Labels,
}

/// A class of actions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Action {
    /// A call of a tool.
    #[default]
    Call,
    /// A command in a sandbox. The resource is the tool.
    Run,
    /// A task for an agent kind.
    Delegate,
    /// A message to an agent kind.
    Send,
    /// A message from an agent kind.
    Receive,
    /// A message to a topic.
    Publish,
    /// A message from a topic. It needs [`Action::Receive`] for its sender, too.
    Subscribe,
    /// A write to a space of the memory.
    Remember,
    /// A search in a space of the memory.
    Recall,
}

impl Action {
    /// All actions.
    pub const ALL: &[Self] = &[
        Self::Call,
        Self::Run,
        Self::Delegate,
        Self::Send,
        Self::Receive,
        Self::Publish,
        Self::Subscribe,
        Self::Remember,
        Self::Recall,
    ];

    /// Returns the name in policies and in the trail.
    pub fn name(self) -> &'static str {
        match self {
            Self::Call => "call",
            Self::Run => "run",
            Self::Delegate => "delegate",
            Self::Send => "send",
            Self::Receive => "receive",
            Self::Publish => "publish",
            Self::Subscribe => "subscribe",
            Self::Remember => "remember",
            Self::Recall => "recall",
        }
    }
}

/// A name that a denial or a condition depends on: see [`Policy::restricted`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Subject {
    /// An agent kind.
    Kind(String),
    /// The resource of one of these actions.
    Resource(Vec<Action>, String),
    /// A label of the session.
    Label(String),
}

impl Subject {
    /// Returns whether a source of tools could supply it later.
    pub(crate) fn may_be_tool(&self) -> bool {
        let is_of_tools = |it: &Action| matches!(it, Action::Call | Action::Run);
        matches!(self, Self::Resource(actions, _) if actions.iter().any(is_of_tools))
    }
}

/// The answer of a policy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Decision {
    /// The action is allowed.
    Allow,
    /// The action is allowed if all conditions can be met.
    AllowWith(Vec<Condition>),
    /// The action is denied.
    Deny {
        /// The reason. It goes into the trail, so it should name no values.
        reason: String,
    },
}

/// A condition of a [`Decision`].
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
#[non_exhaustive]
pub enum Condition {
    /// A person must agree.
    Approval {
        /// The role that the person must have.
        role: Option<String>,
        /// Time after which the call is refused.
        #[serde(default = "a_day", deserialize_with = "umbel_config::duration")]
        within: Duration,
    },
    /// The tool must run in a sandbox of at least this tier: 1 process or container on `runc` or `crun`,
    /// 2 container on gVisor, 3 virtual machine.
    Sandboxed(u8),
    /// A rate limit for all agents of the kind, on all nodes. [`Rules`] count all resources of a
    /// rule together. Other policies count each resource, unless they call [`Condition::grouped`].
    AtMost {
        /// Number of actions.
        calls: u16,
        /// Length of the sliding window.
        #[serde(deserialize_with = "umbel_config::duration")]
        per: Duration,
    },
    /// A rate limit that all resources of a group share.
    #[serde(skip)]
    AtMostTogether {
        /// The name of the group.
        group: String,
        /// Number of actions.
        calls: u16,
        /// Length of the sliding window.
        per: Duration,
    },
    /// These fields are removed from the result, at any depth. A result that is not JSON is withheld.
    Redact(Vec<String>),
    /// The trail gets the arguments themselves. They cannot be forgotten then.
    RecordInFull,
}

impl Condition {
    /// Returns this condition for a rule that covers a group of resources.
    #[must_use]
    pub fn grouped(&self, group: &str) -> Self {
        match *self {
            Self::AtMost { calls, per } => Self::AtMostTogether { group: group.into(), calls, per },
            _ => self.clone(),
        }
    }

    /// Returns an approval that is open for a day.
    pub fn approval(role: Option<&str>) -> Self {
        Self::Approval { role: role.map(Into::into), within: a_day() }
    }
}

pub(crate) fn a_day() -> Duration {
    Duration::from_secs(24 * 3600)
}

/// The reason why a policy cannot be loaded or cannot decide.
#[derive(Clone, DebugAsDisplay, PartialEq, Eq, Error)]
#[error("{0}")]
pub struct PolicyError(pub String);
