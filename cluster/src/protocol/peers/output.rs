//! The outputs of [`Peers`](crate::protocol::Peers).

use std::time::Duration;

use serde::{Deserialize, Serialize};
use thiserror::Error;
use umbel_derive::DebugAsDisplay;

use crate::protocol::{
    Endpoint, Held, Incarnation, Lane, LinkId, MemberEvent, NodeId, NodeName, Reason, Refusal,
};

/// An action for the caller of [`Peers::step`](crate::protocol::Peers::step). Carry out all actions in the
/// given order.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PeersOutput {
    /// Dial a node: connect, perform the handshake and open all lanes. Report the result as
    /// `LinkUp`, `DialFailed` or `DialRefused`, with the same link.
    Dial {
        /// The id of the new link.
        link: LinkId,
        /// The endpoint to dial.
        endpoint: Endpoint,
        /// The name of the node that must answer. `None` for a seed whose name is not known yet.
        expect: Option<NodeName>,
        /// This node's knowledge of the peer, to send in the hello.
        held: Held,
    },
    /// Accept the connection whose hello was passed with this `token`.
    Accept {
        /// The token of the connection.
        token: u64,
        /// The link to which the connection belongs.
        link: LinkId,
    },
    /// Send a refusal on the connection whose hello was passed with this `token`, then close it.
    Refuse {
        /// The token of the connection.
        token: u64,
        /// The refusal to send.
        refusal: Refusal,
    },
    /// Close all open lanes of a link. If the reason is [`LinkEnd::Leaving`], send a
    /// [`Control::Goodbye`](crate::protocol::Control::Goodbye) first. No further input about this link is
    /// needed.
    Close {
        /// The link.
        link: LinkId,
        /// The reason.
        why: LinkEnd,
    },
    /// Send a [`Control::Ping`](crate::protocol::Control::Ping).
    Ping {
        /// The link.
        link: LinkId,
        /// The number of the ping on this link.
        token: u64,
    },
    /// A peer is up: it can be reached from now on. At most one incarnation of a node is up at a
    /// time, over exactly one link.
    PeerUp {
        /// The name and incarnation of the peer.
        peer: NodeId,
        /// The link to the peer.
        link: LinkId,
    },
    /// A peer is down: it can no longer be reached. Discard all information that came from it. Each
    /// [`PeersOutput::PeerUp`] is followed by this output before the next one with the same name.
    PeerDown {
        /// The name and incarnation of the peer.
        peer: NodeId,
        /// The link over which it was reached.
        link: LinkId,
        /// The reason.
        why: LinkEnd,
    },
    /// Send a [`Control::Swim`](crate::protocol::Control::Swim).
    Swim {
        /// The link.
        link: LinkId,
        /// The packet, of at most 32 KiB.
        packet: Vec<u8>,
    },
    /// A member was added, or its state has changed.
    Member(MemberEvent),
    /// This node was declared down and has begun a new incarnation. All its links were closed
    /// before this output. Use the new incarnation from now on, in handshakes and wherever else the
    /// node's id is used.
    Renewed {
        /// The name and new incarnation of this node.
        me: NodeId,
    },
    /// A seed was removed or not added, and will not be dialled.
    SeedDropped {
        /// The endpoint of the seed.
        endpoint: Endpoint,
        /// The reason.
        why: SeedDropped,
    },
    /// A peer refused this node because it knows a later incarnation of it. No link with that peer
    /// can come up for now. Either a second process runs with the same name, or the clock was set back
    /// since the last start. In that case, the refusals can end by themselves. Returned for each such refusal.
    Superseded {
        /// The peer that refused.
        by: NodeName,
        /// The incarnation that the peer knows.
        known: Incarnation,
    },
}

/// The reason why a link ended.
// This crosses nodes in `Control::Parting`, so variants are only appended.
#[derive(Clone, DebugAsDisplay, PartialEq, Eq, Serialize, Deserialize, Error)]
pub enum LinkEnd {
    /// The peer left the cluster.
    #[error("the peer left the cluster")]
    Goodbye,
    /// A connection was closed or failed.
    #[error("the connection broke: {0}")]
    Broken(Reason),
    /// The peer sent data that violates the protocol.
    #[error("the peer violated the protocol: {0}")]
    Violation(Reason),
    /// No data was received for too long, or the handshake was not finished in time.
    #[error("no data was received from the peer for too long")]
    Silent,
    /// The peer's certificate is no longer valid: it expired, it was revoked, or its authority is
    /// no longer trusted.
    #[error("the peer's certificate is no longer valid: {0}")]
    Untrusted(Reason),
    /// A connection of the link reached its maximum age and could not be replaced.
    #[error("a connection reached its maximum age and could not be replaced")]
    Aged,
    /// A lane delivered nothing while the control lane worked.
    #[error("the {lane} lane stalled for {time:?} while pings were answered")]
    Stalled {
        /// The lane.
        lane: Lane,
        /// The time for which it delivered nothing.
        time: Duration,
    },
    /// The peer closed the link, and reported this end of it.
    #[error("the peer closed the link: {0}")]
    Parted(Box<Self>),
    /// A later incarnation of the peer has linked.
    #[error("the peer has a later incarnation: {by}")]
    Fenced {
        /// The later incarnation.
        by: Incarnation,
    },
    /// Another link with the same incarnation of the peer is used instead. Either the peer had lost
    /// this link, or both nodes had dialled.
    #[error("link {by} is used instead")]
    Replaced {
        /// The link that is used.
        by: LinkId,
    },
    /// This node is leaving the cluster.
    #[error("this node is leaving the cluster")]
    Leaving,
    /// The members declared the peer down.
    #[error("the peer was declared down")]
    Down,
    /// This node was declared down, and continues as a new incarnation.
    #[error("this node was declared down and continues as a new incarnation")]
    Renewed,
    /// The link came up too late, or there is no room for its peer.
    #[error("the link is not needed")]
    Unwanted,
}

impl LinkEnd {
    /// Returns the reason of the node that ended the link, which may be the peer.
    #[must_use]
    pub fn original(&self) -> &Self {
        match self {
            Self::Parted(end) => end,
            end => end,
        }
    }

    /// Returns the text for [`PeerView::last_error`](crate::protocol::PeerView::last_error). That the peer is down
    /// is a consequence, and explains nothing.
    pub(super) fn explanation(&self) -> Option<Reason> {
        (*self != Self::Down).then(|| Reason::cut(self.to_string()))
    }
}

/// The reason why a seed is not dialled.
#[derive(Clone, Copy, DebugAsDisplay, PartialEq, Eq, Serialize, Deserialize, Error)]
pub enum SeedDropped {
    /// The seed is this node.
    #[error("the seed is this node itself")]
    Myself,
    /// There are already `seeds_max` seeds.
    #[error("the limit of seeds is reached: configure fewer, or raise `seeds_max`")]
    TooMany,
}
