//! The state of one node at one moment.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use umbel_cluster::protocol::{EntryName, InterestView, MemberEvent, NodeId, RegistryView};
use umbel_cluster::{Node, Unsent};

/// The state of one node at one moment, as the node itself sees it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Standing {
    /// The machine.
    pub machine: usize,
    /// The incarnation of the node.
    pub node: NodeId,
    /// The time since which the node runs without a pause.
    pub awake_since: Duration,
    /// True if the node is paused at the moment.
    pub is_paused: bool,
    /// The silence after which the node declares a peer down.
    pub silence_max: Duration,
    /// The linked peers.
    pub linked: Vec<NodeId>,
    /// The known members that have not left and are not down, without the node itself.
    pub members: Vec<MemberEvent>,
    /// The node's view of the registry.
    pub registry: RegistryView,
    /// The node's view of the topics.
    pub topics: InterestView,
    /// The number of open asks over its links, in both directions.
    pub open_asks: usize,
    /// The number of messages that wait for each registered actor, with the actor's names.
    pub unread: Vec<(EntryName, u64)>,
    /// The data that waits to be written to each link.
    pub unsent: Vec<(NodeId, Unsent)>,
    /// The number of actors directly under the root of its system.
    pub top_level_actors: usize,
    /// The number of tasks of its runtime, if the node has one of its own.
    pub tasks: Option<usize>,
}

impl Standing {
    /// Returns the current state of `node` on `machine`.
    #[must_use]
    pub fn of(node: &Node, machine: usize) -> Self {
        Self {
            machine,
            node: node.id(),
            awake_since: Duration::ZERO,
            is_paused: false,
            silence_max: node.config().peers.silence_max,
            linked: node.linked(),
            members: node.members(),
            registry: node.registry_view(),
            topics: node.topics_view(),
            open_asks: node.open_asks().values().map(|open| open.ours + open.theirs).sum(),
            unread: node.unread(),
            unsent: node.unsent().into_iter().collect(),
            top_level_actors: node.system().top_level_actors(),
            tasks: None,
        }
    }
}
