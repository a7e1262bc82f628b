//! Agents in a cluster.
//!
//! With [`ClusterAgents`], each agent lives on one node at a time, and another node continues its turn after a
//! crash. With [`NodeAnchors`], nodes keep the checkpoints of each other's audit trails.

mod anchors;
mod departure;
mod envelope;
mod handle;
mod inbox;
mod replays;
mod sandboxes;
mod seat;
mod seats;
mod topic;

pub use anchors::NodeAnchors;
pub use handle::{ClusterAgent, ClusterAgents, ClusterError};

/// Items for the other crates of Umbel. They may change in any release.
#[doc(hidden)]
pub mod __private {
    pub use crate::agents::handle::Membership;
}
