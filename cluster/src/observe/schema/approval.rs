use serde::{Deserialize, Serialize};

/// A call of an agent that waits for a person. Invisible characters in its texts are escaped.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, expecting = "an object")]
#[non_exhaustive]
pub struct OpenApproval {
    /// The id, as `kind/key/token`.
    pub id: String,
    /// The node of the agent.
    pub node: String,
    /// The name of the tool.
    pub tool: String,
    /// The JSON that the model has written. Only a request for the whole id gets more than its beginning.
    pub arguments: String,
    /// Whether the end of the arguments is missing.
    pub is_cut: bool,
    /// The reason for the question.
    pub reason: String,
    /// The roles that the approver must have.
    pub roles: Vec<String>,
    /// The roles among these that the node does not give to the console.
    pub missing_roles: Vec<String>,
    /// The time until the call is refused.
    pub expires_in_ms: u64,
    /// Whether the call may have run already. A grant then states that it took effect.
    pub is_about_outcome: bool,
}
