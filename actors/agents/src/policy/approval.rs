//! Questions to people.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use serde_json::Value;

/// A question about one tool call. It survives restarts.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ApprovalRequest {
    /// The id, as `kind/key/token`.
    pub id: String,
    /// The name of the tool.
    pub tool: String,
    /// The arguments of the call.
    pub arguments: Value,
    /// The reason for the question.
    pub reason: String,
    /// The roles that the approver must have.
    pub roles: BTreeSet<String>,
    /// The end of the wait, since 1970.
    pub expires_ms: u64,
    /// The version of the policy.
    pub policy: String,
    /// True if the call may have run already. A grant then states that it took effect, and a refusal that it did
    /// not. Neither runs it again.
    pub is_about_outcome: bool,
}

/// A person who decides. The application authenticates the person. A name converts into one without roles.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Approver {
    /// The name, which stays in the trail.
    pub name: String,
    /// The roles.
    #[serde(default)]
    pub roles: BTreeSet<String>,
}

/// The decision of a person.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Verdict {
    /// The call may run.
    Grant(Approver),
    /// The call must not run. The model is notified, and the turn continues.
    Refuse(Approver),
}

impl Approver {
    /// Adds a role.
    #[must_use]
    pub fn role(mut self, role: &str) -> Self {
        self.roles.insert(role.into());
        self
    }
}

impl From<&str> for Approver {
    fn from(name: &str) -> Self {
        Self { name: name.into(), roles: BTreeSet::new() }
    }
}
