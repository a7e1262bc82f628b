//! Snapshots of the state of [`Peers`](crate::protocol::Peers).

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::protocol::{Endpoint, Incarnation, LinkId, MemberView, NodeId, NodeName, Reason};

/// A snapshot of all peers, seeds and members that one node knows, for the command line, the
/// dashboard and metrics. All times are relative to the node's start.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeersView {
    /// The node that made the snapshot.
    pub me: NodeId,
    /// True if that node has left the cluster.
    pub left: bool,
    /// The peers, ordered by name.
    pub peers: Vec<PeerView>,
    /// The seeds, ordered by endpoint.
    pub seeds: Vec<SeedView>,
    /// The other members, ordered by name.
    pub members: Vec<MemberView>,
}

/// A peer in a [`PeersView`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerView {
    /// The name of the peer.
    pub name: NodeName,
    /// The latest incarnation that was proven by the peer's certificate, if there is one.
    pub incarnation: Option<Incarnation>,
    /// The endpoints at which the peer can be dialled, best first.
    pub endpoints: Vec<Endpoint>,
    /// True if the peer was found through a seed. Such peers are never forgotten.
    pub seed: bool,
    /// The state of the connection to it.
    pub state: PeerState,
    /// Number of failed dials since the last stable link.
    pub attempts: u32,
    /// The most recent error.
    pub last_error: Option<Reason>,
}

/// A seed in a [`PeersView`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SeedView {
    /// The endpoint of the seed.
    pub endpoint: Endpoint,
    /// The node that last answered at this endpoint. If it is set, see the peer of that name for
    /// the current state.
    pub name: Option<NodeName>,
    /// The state of the connection to it.
    pub state: PeerState,
    /// Number of failed dials since a node last answered.
    pub attempts: u32,
    /// The most recent error.
    pub last_error: Option<Reason>,
}

/// The state of the connection to a peer or a seed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PeerState {
    /// The peer is up.
    Linked {
        /// The link.
        link: LinkId,
        /// Start of this state.
        since: Duration,
        /// True if this node dialled the link.
        dialled_by_us: bool,
    },
    /// The peer dialled this node and was accepted. The other lanes of the link are not open yet.
    Accepting {
        /// The link.
        link: LinkId,
        /// Start of this state.
        since: Duration,
    },
    /// This node is dialling.
    Dialling {
        /// The new link.
        link: LinkId,
        /// Start of this state.
        since: Duration,
    },
    /// This node waits before it dials again. The peer may dial in the meantime.
    Waiting {
        /// Start of this state.
        since: Duration,
        /// Earliest time of the next dial.
        until: Duration,
    },
    /// No endpoint of the peer is known, so only the peer can dial.
    Unreachable {
        /// Start of this state.
        since: Duration,
    },
    /// The peer has left the cluster.
    Left {
        /// Time at which it left.
        since: Duration,
    },
    /// The node at the seed is known. See the peer of that name.
    Resolved,
}
