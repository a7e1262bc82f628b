//! The inputs of [`Peers`](crate::protocol::Peers).

use serde::{Deserialize, Serialize};

use crate::protocol::{Endpoint, Hello, LinkEnd, LinkId, NodeId, NodeName, Reason, Refusal};

/// An event to pass to [`Peers::step`](crate::protocol::Peers::step). Inputs are plain values, so they can be
/// recorded and replayed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PeersInput {
    /// Adds seeds: endpoints that this node keeps dialling, regardless of which node answers. Known
    /// seeds are not changed.
    Join {
        /// The endpoints.
        seeds: Vec<Endpoint>,
    },
    /// Removes seeds. The nodes that answered there remain ordinary peers.
    Unjoin {
        /// The endpoints.
        seeds: Vec<Endpoint>,
    },
    /// A [`Control::Swim`](crate::protocol::Control::Swim) has arrived.
    Swim {
        /// The link on which it arrived.
        link: LinkId,
        /// The packet.
        packet: Vec<u8>,
    },
    /// A valid hello has arrived, for any lane. Check it with
    /// [`Terms::judge_hello`](crate::protocol::Terms::judge_hello) first. The same step returns either
    /// [`PeersOutput::Accept`](crate::protocol::PeersOutput::Accept) or
    /// [`PeersOutput::Refuse`](crate::protocol::PeersOutput::Refuse).
    HelloReceived {
        /// Identifies the connection in the answer. Chosen by the caller.
        token: u64,
        /// The hello.
        hello: Hello,
    },
    /// A dial failed before the other node answered.
    DialFailed {
        /// The link id of the dial.
        link: LinkId,
        /// The error.
        reason: Reason,
    },
    /// A dial was refused, either by the other node or by this one.
    DialRefused {
        /// The link id of the dial.
        link: LinkId,
        /// The name of the node that answered, from its certificate.
        by: NodeName,
        /// The reason.
        refusal: Refusal,
    },
    /// A link is complete. For a dialled link, both welcomes were valid. For an accepted link, the
    /// data lane was accepted too.
    LinkUp {
        /// The link.
        link: LinkId,
        /// The peer, from its welcome or its hello.
        peer: NodeId,
        /// The endpoint at which the peer can be dialled, from its welcome or its hello.
        listen: Option<Endpoint>,
    },
    /// A link has failed: a lane was closed or failed, or the peer sent invalid data. Ignored for
    /// links that have already ended.
    LinkDown {
        /// The link.
        link: LinkId,
        /// The reason.
        why: LinkEnd,
    },
    /// Any data has arrived on the control lane of a link. Processing this input is cheap.
    Heard {
        /// The link.
        link: LinkId,
    },
    /// A [`Control::Goodbye`](crate::protocol::Control::Goodbye) has arrived.
    Goodbye {
        /// The link.
        link: LinkId,
    },
    /// The time returned by [`Peers::next_wakeup`](crate::protocol::Peers::next_wakeup) has come.
    Tick,
    /// This node leaves the cluster. All links are closed, and no new ones are opened or accepted.
    /// This cannot be undone.
    Leave,
}
