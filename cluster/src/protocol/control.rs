//! The messages of the control lane.

use serde::{Deserialize, Serialize};

use crate::protocol::{Lane, LinkEnd, Reason, RegistryMessage};

/// A message on the control lane of a link.
///
/// The order of the variants is part of the wire format, here and in all types that they contain.
/// Add new variants at the end, and with a new protocol version.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Control {
    /// A heartbeat. The receiver answers with a [`Control::Pong`] that has the same token.
    Ping {
        /// The number of the ping on this link.
        token: u64,
    },
    /// The answer to a [`Control::Ping`].
    Pong {
        /// The ping's token.
        token: u64,
    },
    /// A packet of the SWIM membership protocol, of at most 32 KiB. Pass it to
    /// [`PeersInput::Swim`](crate::protocol::PeersInput).
    Swim(Vec<u8>),
    /// A part or a change of the sender's registry entries.
    Registry(RegistryMessage),
    /// Watches an actor of the receiver. When it ends, the receiver reports one [`Ended`].
    Watch {
        /// The watched actor's id on the receiver.
        actor: u64,
        /// Identifies the watch in the answer. Chosen by the sender.
        token: u64,
    },
    /// Cancels a [`Control::Watch`]. An answer that was already sent may still arrive.
    Unwatch {
        /// The watch's token.
        token: u64,
    },
    /// A watched actor has ended, or did not exist.
    ///
    /// Only [`Ended::TooManyWatches`] is sent in this message. The
    /// other reasons take the data lane, where they follow the actor's messages.
    Ended {
        /// The watch's token.
        token: u64,
        /// The reason.
        why: Ended,
    },
    /// The sender is leaving the cluster and answers no more messages. Pass this to
    /// [`PeersInput::Goodbye`](crate::protocol::PeersInput).
    Goodbye,
    /// Asks the receiver to replace the connection of a lane. Only the node that dialled a link can
    /// replace its connections, so the other end sends this message.
    Renew(Lane),
    /// The sender closes the link, for the given reason. Pass this to
    /// [`PeersInput::LinkDown`](crate::protocol::PeersInput) in a [`LinkEnd::Parted`].
    Parting(LinkEnd),
}

/// The reason why a watched actor ended. If its node fails, there is no such message: a
/// [`PeersOutput::PeerDown`](crate::protocol::PeersOutput) reports it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Ended {
    /// The actor stopped by itself or was asked to stop.
    Stopped,
    /// The actor panicked or returned an error.
    Failed(Reason),
    /// The actor was killed.
    Killed,
    /// There was no such actor when the watch arrived.
    NoSuchActor,
    /// The watch was refused because this peer has reached its limit of watches. The actor may
    /// still be running.
    TooManyWatches,
}
