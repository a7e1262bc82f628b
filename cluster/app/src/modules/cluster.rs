//! Modules on the nodes of a cluster.
//!
//! The same modules can run in one process or in several. Their services are found in the cluster's
//! registry (see [`ClusterDirectory`]). Their events are published to its topics (see
//! [`ClusterEvents`]), once to each node that has a subscriber.
//!
//! # Invariants
//! - Module events hold no credit of a link. A publisher instead asks each subscribing node for room, at least once
//!   in 512 events.

mod events;

use std::sync::Arc;

pub use events::ClusterEvents;
use umbel_bridges::services::ClusterDirectory;
use umbel_cluster::Node;

use crate::modules::runtime::Parts;

impl Parts {
    /// Lets the modules use the services and events of all nodes that are linked with this one.
    pub fn connect(&mut self, node: &Node) {
        self.directory = Some(Arc::new(ClusterDirectory::new(node)));
        self.bus = Some(Arc::new(ClusterEvents::new(node)));
    }
}
