//! The interface by which a cluster connects the agents of its nodes.

use futures_util::stream::BoxStream;
use serde_json::Value;
use umbel_actors::Overflow;

use crate::{AgentError, BoxFuture, Prompt, Publication, Verdict};

/// The way to agents on other nodes.
pub trait Router: Send + Sync + 'static {
    /// Returns whether it carries requests after this node's agents have stopped.
    fn outlasts_agents(&self) -> bool {
        false
    }

    /// Returns whether this node is linked with another one.
    fn has_peers(&self) -> bool {
        false
    }

    /// Returns when the agent has stored the prompt.
    fn deliver<'a>(
        &'a self,
        agent: &'a str,
        prompt: Prompt,
    ) -> BoxFuture<'a, Result<(), AgentError>>;

    /// Passes a message to the listeners on all nodes.
    fn publish<'a>(
        &'a self,
        topic: &'a str,
        publication: Publication,
    ) -> BoxFuture<'a, Result<(), AgentError>>;

    /// Listens to the publishers on all nodes.
    fn listen<'a>(
        &'a self,
        topic: &'a str,
        overflow: Overflow,
    ) -> BoxFuture<'a, Result<Publications, AgentError>>;

    /// Decides an approval on its agent's node. Only a refusal has a reason.
    fn decide<'a>(
        &'a self,
        id: &'a str,
        verdict: Verdict,
        reason: &'a str,
    ) -> BoxFuture<'a, Result<(), AgentError>>;

    /// Calls [`AgentRef::serve_relayed`](crate::AgentRef::serve_relayed) on the agent's node, once.
    fn relay<'a>(
        &'a self,
        agent: &'a str,
        request: Value,
    ) -> BoxFuture<'a, Result<Value, AgentError>>;

    /// Does the same as [`Self::relay`], and repeats the request while the agent moves.
    fn relay_repeatedly<'a>(
        &'a self,
        agent: &'a str,
        request: Value,
    ) -> BoxFuture<'a, Result<Value, AgentError>>;

    /// Starts the actor of an agent on its node.
    fn wake<'a>(&'a self, agent: &'a str) -> BoxFuture<'a, ()>;

    /// Calls [`AgentRef::expire`](crate::AgentRef::expire) on the agent's node.
    fn expire<'a>(&'a self, agent: &'a str) -> BoxFuture<'a, Result<(), AgentError>>;
}

/// The messages of a topic, each with the number of those lost so far.
pub type Publications = BoxStream<'static, (Publication, u64)>;
