//! The interface of tools.

use std::sync::Arc;
use std::time::Duration;

use serde_json::Value;
use thiserror::Error;
use umbel_derive::DebugAsDisplay;
use umbel_services::RequestId;

use crate::{Action, BoxFuture, Labels, Permit};

/// Maximum length of a stored result.
pub(crate) const RESULT_BYTES_MAX: usize = 1 << 20;

/// A provider of tools, such as a service or an MCP server.
pub trait ToolSource: Send + Sync + 'static {
    /// Returns the current tools.
    fn tools(&self) -> Vec<Arc<Tool>>;

    /// Checks arguments, and returns them as the tool will understand them. The policy sees that form.
    fn check(&self, _tool: &str, arguments: Value) -> Result<Value, String> {
        if arguments.is_object() { Ok(arguments) } else { Err("expected an object".into()) }
    }

    /// Executes the call that the permit describes.
    fn call(&self, permit: Permit) -> BoxFuture<'_, ToolResult>;

    /// Returns the result of an interrupted call if it is known. Never executes the call.
    fn outcome_of(&self, _id: RequestId) -> BoxFuture<'_, Option<ToolResult>> {
        Box::pin(async { None })
    }

    /// Removes all that the source keeps for an agent, given by [`Permit::agent_id`].
    fn forget<'a>(&'a self, _agent_id: &'a str) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(async { Ok(()) })
    }

    /// Returns the conditions that need an operator.
    fn problems(&self) -> Vec<String> {
        Vec::new()
    }
}

/// The description of a tool.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Tool {
    /// The name that the model calls.
    pub name: String,
    /// The explanation for the model.
    pub description: String,
    /// The JSON schema of the arguments.
    pub schema: Value,
    /// True if a call may be repeated with the same id.
    pub is_idempotent: bool,
    /// True if the tool can carry data to outsiders.
    pub sends: bool,
    /// The labels of its results.
    pub labels: Labels,
    /// Maximum time for a call. Default: 60 s.
    pub deadline: Duration,
    /// The action for the policy. Default: [`Action::Call`].
    pub action: Action,
    /// The resource for the policy. Default: the name.
    pub resource: String,
    /// The strongest sandbox tier in which the tool can run. Default: 0, for none.
    pub tier_max: u8,
    schema_bytes: usize,
}

impl Tool {
    /// Describes a tool that is not idempotent.
    pub fn new(name: &str, description: &str, schema: Value) -> Self {
        Self {
            name: name.into(),
            description: description.into(),
            schema_bytes: schema.to_string().len(),
            schema,
            is_idempotent: false,
            sends: false,
            labels: Labels::new(),
            deadline: Duration::from_secs(60),
            action: Action::Call,
            resource: name.into(),
            tier_max: 0,
        }
    }

    pub(crate) fn bytes(&self) -> usize {
        self.name.len() + self.description.len() + self.schema_bytes
    }
}

/// The result of a tool call.
pub type ToolResult = Result<ToolOutput, ToolError>;

/// The answer of a tool. It is made from a text, and keeps both ends of one above 1 MiB.
#[derive(Clone, Debug, Default)]
pub struct ToolOutput {
    pub(crate) text: String,
    pub(crate) labels: Labels,
    pub(crate) warnings: Vec<String>,
}

impl<T: AsRef<str>> From<T> for ToolOutput {
    fn from(text: T) -> Self {
        Self { text: crate::window::clip(text.as_ref(), RESULT_BYTES_MAX), ..Self::default() }
    }
}

/// The reason why a tool gave no answer. The model reads it, and the turn continues.
#[derive(Clone, DebugAsDisplay, PartialEq, Eq, Error)]
pub enum ToolError {
    /// The tool did not run.
    #[error("not executed: {0}")]
    NotExecuted(String),
    /// The tool ran, and reported a failure.
    #[error("failed: {0}")]
    Failed(String),
    /// The tool may have run.
    #[error("outcome unknown, the call may have taken effect: {0}")]
    Unknown(String),
}
