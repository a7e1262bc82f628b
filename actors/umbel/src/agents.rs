//! Agents: actors with a language model, tools, a budget, a policy and an audit trail.
//!
//! An [`Agent`] describes a kind of agent. Add it with [`AppBuilder::agents`](crate::app::AppBuilder::agents), and talk to one
//! through its [`AgentRef`]. A tool is a method under [`#[actor(tools)]`](crate::actor), and runs only if the [`Rules`] allow it.
//! A [`Script`] replaces the model in a test. Each module below needs the feature of its name.
//!
//! The guide is `docs/guides/agents/first-agent.md` in the repository.
//!
//! [`advanced::agents`](crate::advanced::agents) has all other names for agents.

#[doc(hidden)]
pub use crate::advanced::agents::*;
#[doc(inline)]
pub use crate::advanced::agents::{
    Action, Agent, AgentError, AgentRef, AgentsBuilder, Approver, Attachment, Budget, ChatMessage,
    Condition, Event, Outcome, Prompt, Rules, Script, Turn,
};
#[cfg(feature = "memory")]
#[doc(inline)]
pub use umbel_agents::memory;
#[cfg(feature = "models")]
#[doc(inline)]
pub use umbel_agents::models;
#[cfg(feature = "cluster-agents")]
#[doc(inline)]
pub use umbel_bridges::agents as cluster_agents;
#[cfg(feature = "cedar")]
#[doc(inline)]
pub use umbel_connectors::cedar;
#[cfg(feature = "mcp")]
#[doc(inline)]
pub use umbel_connectors::mcp;
#[cfg(feature = "providers")]
#[doc(inline)]
pub use umbel_connectors::providers;
#[cfg(feature = "qdrant")]
#[doc(inline)]
pub use umbel_connectors::qdrant;
