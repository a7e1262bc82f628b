//! The other nodes of a cluster, as the sandboxes of agents see them.

use serde_json::Value;

use crate::{AgentError, BoxFuture};

/// The way to the sandboxes on other nodes.
pub trait Peers: Send + Sync + 'static {
    /// Returns whether this node is linked with another one.
    fn has_peers(&self) -> bool;

    /// Returns the names of the other nodes that offer sandboxes.
    fn nodes_with_sandboxes(&self) -> Vec<String>;

    /// Sends a request to the sandboxes of such a node, once. It was not sent after [`AgentError::Stopped`].
    fn ask_node<'a>(
        &'a self,
        node: &'a str,
        request: Value,
    ) -> BoxFuture<'a, Result<Value, AgentError>>;
}
