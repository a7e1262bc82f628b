//! The interface by which a cluster connects the agents of its nodes.

use std::sync::Arc;

use futures_util::stream::BoxStream;
use serde_json::Value;
use umbel_actors::{Overflow, SupervisorRef};

use crate::tool::peers::Peers;
use crate::{AgentError, BoxFuture, Prompt, Publication, Status, Verdict};

/// The way to agents on other nodes.
pub trait Router: Peers {
    /// Returns whether it carries requests after this node's agents have stopped.
    fn outlasts_agents(&self) -> bool {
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

    /// Returns the status of an agent, and repeats the request while the agent moves.
    fn status<'a>(&'a self, agent: &'a str) -> BoxFuture<'a, Result<Status, AgentError>>;

    /// Adds an actor to the tree that passes the requests of other nodes to `serve`, unless it has done so before.
    fn offer_sandboxes<'a>(
        &'a self,
        tree: &'a SupervisorRef,
        serve: ServeNode,
    ) -> BoxFuture<'a, Result<(), String>>;

    /// Calls [`AgentRef::expire`](crate::AgentRef::expire) on the agent's node.
    fn expire<'a>(&'a self, agent: &'a str) -> BoxFuture<'a, Result<(), AgentError>>;
}

/// The function that answers a request of [`Peers::ask_node`].
pub type ServeNode =
    Arc<dyn Fn(Value) -> BoxFuture<'static, Result<Value, AgentError>> + Send + Sync>;

/// The messages of a topic, each with the number of those lost so far.
pub type Publications = BoxStream<'static, (Publication, u64)>;
