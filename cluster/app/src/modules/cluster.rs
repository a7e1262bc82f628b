//! Modules on the nodes of a cluster: connects the services and events of [`crate::modules`] through
//! a [`Node`].
//!
//! This is a separate crate, so that `umbel_app::modules` does not depend on clusters, and programs that
//! use only nodes do not compile modules.
//!
//! ```no_run
//! # use umbel::modules::Module;
//! # struct Catalog;
//! # impl Module for Catalog { fn name(&self) -> &str { "catalog" } }
//! # struct Ordering;
//! # impl Module for Ordering { fn name(&self) -> &str { "ordering" } }
//! # async fn two() -> Result<(), Box<dyn std::error::Error>> {
//! use std::time::Duration;
//! use umbel::cluster::OnNode;
//! use umbel::modules::Runtime;
//! use umbel::Node;
//!
//! let node = Node::dev("a").listen("127.0.0.1:7401").start().await?;         // one process
//! let runtime = Runtime::builder("shop").node(&node).module(|| Catalog).start().await?;
//!
//! let node = Node::dev("b").join(["127.0.0.1:7401"]).start().await?;         // another
//! let runtime = Runtime::builder("shop")
//!     .node(&node)
//!     .module(|| Ordering)
//!     .elsewhere("catalog")          // runs on node `a`; `ordering` may require it
//!     .start()
//!     .await?;
//!
//! runtime.shutdown(Duration::from_secs(5)).await;
//! node.leave(Duration::from_secs(5)).await;
//! # Ok(())
//! # }
//! ```
//!
//! The same modules can run in one process or in several. Their services are found in the cluster's
//! registry (see [`ClusterDirectory`]). Their events are published to its topics (see
//! [`ClusterEvents`]), once to each node that has a subscriber.
//!
//! # Invariants
//! - Module events hold no credit of a link. A publisher instead asks each subscribing node for room, at least once
//!   in 512 events.

mod events;

pub use events::ClusterEvents;
use umbel_bridges::services::ClusterDirectory;
use umbel_cluster::Node;

use crate::modules::RuntimeBuilder;

/// Runs a runtime on a node.
pub trait OnNode {
    /// Uses the node's system, and the services and events of all nodes that are linked with it.
    ///
    /// Shutting the runtime down does not stop the node: let the node [leave](Node::leave)
    /// afterwards.
    #[must_use]
    fn node(self, node: &Node) -> Self;
}

impl OnNode for RuntimeBuilder {
    fn node(self, node: &Node) -> Self {
        self.system(node.system())
            .directory(ClusterDirectory::new(node))
            .events(ClusterEvents::new(node))
    }
}
