//! The topics to which each node subscribes.

use serde::{Deserialize, Serialize};

use crate::protocol::{NodeId, Text};

/// The name of a topic, of at most 255 bytes.
pub type Topic = Text<255>;

/// A snapshot of all topics that one node knows, for the command line, the dashboard and metrics.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InterestView {
    /// The topics, in order.
    pub topics: Vec<TopicView>,
}

/// A topic in an [`InterestView`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicView {
    /// The topic.
    pub topic: Topic,
    /// Number of subscribers on this node.
    pub subscribers_here: u64,
    /// The peers with subscribers.
    pub interested: Vec<NodeId>,
}
