//! The two runtimes of a node.

use tokio::runtime::Handle;

use crate::node::Node;

/// The two runtimes of a node. They may be the same one.
#[derive(Clone, Debug)]
pub struct Runtimes {
    /// The runtime of heartbeats, leases and votes. No code of the user may run on it.
    pub control: Handle,
    /// The runtime on which the node was started.
    pub application: Handle,
}

impl Runtimes {
    /// Returns the current runtime in both roles.
    pub(crate) fn current() -> Self {
        Self { control: Handle::current(), application: Handle::current() }
    }
}

impl Node {
    /// Returns the node's runtimes.
    #[doc(hidden)]
    #[must_use]
    pub fn runtimes(&self) -> &Runtimes {
        &self.context().runtimes
    }
}
