//! Agents: actors with a language model, tools, a budget, a policy and an audit trail.
//!
//! An [`Agent`] describes a kind of agent. Add it with [`AppBuilder::agents`](crate::app::AppBuilder::agents), and talk to one
//! through its [`AgentRef`]. A tool is a method under [`#[actor(tools)]`](crate::actor), and runs only if the [`Rules`] allow it.
//! A [`Script`] replaces the model in a test. Each module below needs the feature of its name.
//!
//! The guide is `docs/guides/agents/first-agent.md` in the repository.

#[doc(no_inline)]
pub use umbel_agents::BoxFuture;
pub use umbel_agents::{
    About, Action, Agent, AgentError, AgentRef, Agents, AgentsBuilder, AgentsConfig, Allocation,
    Answer, Approval, ApprovalRequest, Approver, Attachment, Budget, CachedTokens, ChatMessage,
    Condition, Decision, Embedder, End, Event, FileSessions, Finish, Grant, Health, Labels, Limit,
    Listener, Model, ModelError, ModelRequest, Note, OWN_SPACE, OnUnknown, OpenSession, Outcome,
    PRIVATE, Permit, Policy, PolicyError, PolicyRequest, Prompt, Publication, Publisher, Recall,
    Recalled, Resources, Rules, Script, Sealing, SealingStage, SessionLog, SessionStore, Spent,
    StartError, State, Status, StoreError, Subject, TextSink, Tool, ToolCall, ToolChoice,
    ToolError, ToolOutput, ToolResult, ToolSource, Transcript, TransitionError, Turn, TypedTurn,
    UNTRUSTED, Usage, Verdict, schemars,
};
#[cfg(all(feature = "sandboxes", target_os = "linux"))]
pub use umbel_agents::{Commands, Risk};

#[cfg(feature = "cedar")]
pub mod cedar {
    //! Policies for agents in the language Cedar.
    //!
    //! [`Cedar`] is such a policy. [The overview](umbel_connectors::cedar) lists what its rules can name.

    pub use umbel_connectors::cedar::Cedar;
}

#[cfg(feature = "cluster-agents")]
pub mod cluster_agents {
    //! Agents in a cluster.
    //!
    //! With [`ClusterAgents`], each agent lives on one node at a time, and another node continues its turn after a crash. With
    //! [`NodeAnchors`], nodes keep the checkpoints of each other's audit trails.

    pub use umbel_bridges::agents::{ClusterAgent, ClusterAgents, ClusterError, NodeAnchors};
}

#[cfg(feature = "mcp")]
pub mod mcp {
    //! The tools of MCP servers, for agents.
    //!
    //! Describe each server by [`McpServer`], and pass it to `AppBuilder::mcp`. With the feature `mcp-server`, `McpEndpoint` serves
    //! your own tools to MCP clients.

    pub use umbel_connectors::mcp::{
        ClientCredentials, Mcp, McpError, McpServer, Pins, Secret, Signatures, Withheld,
    };
    #[cfg(feature = "mcp-server")]
    pub use umbel_connectors::mcp::{McpEndpoint, McpEndpointBuilder};
}

#[cfg(feature = "memory")]
pub mod memory {
    //! The data of agents in SQLite or PostgreSQL.
    //!
    //! [`Memory`] stores notes, and finds them by their words or their meaning. [`DatabaseSessions`] stores conversations.

    pub use umbel_agents::memory::{
        DatabaseSessions, IndexEntry, IndexQuery, Memory, Partition, VectorIndex,
    };
}

#[cfg(feature = "models")]
pub mod models {
    //! Models for agents: [`OpenAi`] is a client for every server with OpenAI's `/chat/completions` and `/embeddings`.
    //!
    //! Its settings are those of [`Client`]. With the feature `model-server`, `ModelServer` serves a script to a test.

    pub use umbel_agents::models::{Chat, Client, EndpointError, OpenAi, Protocol, Secret};
    #[cfg(feature = "model-server")]
    pub use umbel_agents::models::{Fault, ModelServer};
}

#[cfg(feature = "providers")]
pub mod providers {
    //! Models for agents, by the own APIs of Anthropic, Gemini and OpenAI.
    //!
    //! [`Anthropic`], [`Gemini`] and [`OpenAiResponses`] have the settings of [`Client`](crate::agents::models::Client).
    //! [The overview](umbel_connectors::providers) has more.

    pub use umbel_connectors::providers::{
        Anthropic, Gemini, GenerateContent, Messages, OpenAiResponses, Responses,
    };
}

#[cfg(feature = "qdrant")]
pub mod qdrant {
    //! The vectors of agents' notes in Qdrant.
    //!
    //! [`Qdrant`] is an index for a memory. The notes stay in the memory's database.

    pub use umbel_connectors::qdrant::{Qdrant, SetupError};
}

pub mod trail {
    //! An audit trail: a hash chain of records, signed in batches and anchored elsewhere.
    //!
    //! A [`Trail`] writes the records, a [`Reader`] verifies and searches them, and an [`Anchor`] keeps their checkpoints.

    #[cfg(feature = "http")]
    pub use umbel_agents::trail::UrlAnchor;
    pub use umbel_agents::trail::{
        Anchor, Checkpoint, Entry, FolderAnchor, Query, Reader, Record, Trail, TrailError,
        TrailOptions, TrailStatus, Verified, Witness,
    };
}
