//! Tools: their sources, their descriptions and their results.

// `enforcer` applies the policy, and permits each call. `sandboxing` finds the sandbox for a command. Descriptions and
// results are defined in `model`, because requests to models contain them.

pub(crate) mod builtin;
#[cfg(all(feature = "sandboxes", target_os = "linux"))]
mod commands;
pub(crate) mod enforcer;
mod function;
mod method;
pub(crate) mod peers;
#[cfg(all(feature = "sandboxes", target_os = "linux"))]
pub(crate) mod sandboxing;

use std::sync::Arc;
use std::time::Duration;

use serde_json::Value;
use umbel_services::RequestId;

#[cfg(all(feature = "sandboxes", target_os = "linux"))]
pub use self::commands::{Commands, Risk};
pub use self::enforcer::Permit;
pub(crate) use self::function::FunctionTool;
pub(crate) use self::method::MethodTool;
use crate::BoxFuture;
pub use crate::model::description::Tool;
pub use crate::model::output::{ToolError, ToolOutput, ToolResult};

/// A provider of tools, such as a service or an MCP server.
pub trait ToolSource: Send + Sync + 'static {
    /// Returns the current tools.
    fn tools(&self) -> Vec<Arc<Tool>>;

    /// Checks arguments, and returns them as the tool will understand them. The policy sees that form.
    ///
    /// # Errors
    /// Returns the reason why the arguments are invalid. The model reads it, and the tool does not run.
    fn check(&self, _tool: &str, arguments: Value) -> Result<Value, String> {
        any_object(arguments)
    }

    /// Executes the call that the permit describes.
    ///
    /// # Errors
    /// Returns the [`ToolError`] that states whether the tool has run. After [`ToolError::unavailable`], the agent
    /// repeats the call.
    fn call(&self, permit: Permit) -> BoxFuture<'_, ToolResult>;

    /// Returns the error with which a call would certainly end now.
    ///
    /// Before the first attempt, `patience` is the time for which the agent would wait.
    #[doc(hidden)]
    fn outage(&self, _tool: &str, _patience: Option<Duration>) -> Option<ToolError> {
        None
    }

    /// Returns the prefixes of the tools that a remote server may add or drop, such as `files.`.
    ///
    /// If a kind's configuration lists such a tool and it is missing, the health reports that, and the start succeeds.
    fn remote_prefixes(&self) -> Vec<String> {
        Vec::new()
    }

    /// Returns the full names of the tools that a remote server has had, such as `files.read`, even if it has dropped them.
    ///
    /// If a kind selects and labels such a tool, the start succeeds even while the tool is missing.
    fn pinned_tools(&self) -> Vec<String> {
        Vec::new()
    }

    /// Returns the result of an interrupted call if it is known. Never executes the call.
    fn outcome_of(&self, _id: RequestId) -> BoxFuture<'_, Option<ToolResult>> {
        Box::pin(async { None })
    }

    /// Removes all that the source keeps for an agent, given by [`Permit::agent_id`].
    ///
    /// # Errors
    /// Returns the reason why some data remains. The agent then keeps its session, so that the removal can be
    /// repeated.
    fn forget<'a>(&'a self, _agent_id: &'a str) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(async { Ok(()) })
    }

    /// Returns the conditions that need an operator.
    fn problems(&self) -> Vec<String> {
        Vec::new()
    }
}

/// Accepts all arguments that are an object.
pub(crate) fn any_object(arguments: Value) -> Result<Value, String> {
    if arguments.is_object() { Ok(arguments) } else { Err("expected an object".into()) }
}
