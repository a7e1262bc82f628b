//! The descriptions of the tools by which an agent delegates, sends messages and writes notes.

use schemars::JsonSchema;
use serde::Deserialize;

use crate::model::description::describe;
use crate::{Action, OWN_SPACE, Tool};

/// Maximum number of agents through which a request passes, by delegation or by messages.
pub(crate) const HOPS_MAX: u8 = 3;

/// Gives a task to another agent, and returns its answer.
#[derive(Deserialize, JsonSchema)]
pub(crate) struct Delegate {
    pub(crate) task: String,
}

/// Leaves a message for the agent with a key. Returns no answer.
#[derive(Deserialize, JsonSchema)]
pub(crate) struct SendTo {
    pub(crate) key: String,
    pub(crate) text: String,
}

/// Publishes a message to all subscribers of the topic. Returns no answer.
#[derive(Deserialize, JsonSchema)]
pub(crate) struct Publish {
    pub(crate) text: String,
}

/// Stores a note for later conversations.
#[derive(Deserialize, JsonSchema)]
pub(crate) struct Remember {
    pub(crate) text: String,
}

/// Reads on in a shortened result, from a byte offset.
#[derive(Deserialize, JsonSchema)]
pub(crate) struct More {
    pub(crate) id: String,
    pub(crate) from: usize,
}

/// Keeps a working note in view until this task ends. The same name replaces it, and an empty text removes it.
#[derive(Deserialize, JsonSchema)]
pub(crate) struct WorkingNote {
    pub(crate) name: String,
    pub(crate) text: String,
}

pub(crate) const NOTE: &str = "note";
pub(crate) const MORE: &str = "more";

/// Describes the tool for an action on a resource. Each is idempotent by the id of its call.
pub(crate) fn tool(action: Action, resource: &str) -> Tool {
    let mut tool = match action {
        Action::Delegate => describe::<Delegate>(&format!("ask_{resource}")),
        Action::Send => describe::<SendTo>(&format!("send_to_{resource}")),
        Action::Publish => describe::<Publish>(&format!("publish_{resource}")),
        _ => describe::<Remember>(&format!("remember_{resource}")),
    };
    (tool.action, tool.resource, tool.is_idempotent) = (action, resource.into(), true);
    // Other conversations can read messages and shared notes.
    tool.sends = matches!(action, Action::Send | Action::Publish)
        || (action == Action::Remember && resource != OWN_SPACE);
    tool
}
