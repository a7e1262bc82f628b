//! The inputs and outputs of a replicated map.

use serde::{Deserialize, Serialize};
use thiserror::Error;
use umbel_derive::DebugAsDisplay;

use super::{Change, ReplicaMessage};
use crate::protocol::NodeId;

/// An event to pass to [`Replica::step`](crate::protocol::Replica::step).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReplicaInput<K, V> {
    /// Writes an entry of this node. Replaces an earlier one with the same key.
    Put {
        /// The key.
        key: K,
        /// The value.
        value: V,
    },
    /// Removes an entry of this node, if it exists.
    Remove {
        /// The key.
        key: K,
    },
    /// Changes several entries of this node atomically: either all changes are made or none. They
    /// are sent to peers in messages of at most `message_entries_max` changes.
    Write {
        /// The changes, in order.
        changes: Vec<Change<K, V>>,
    },
    /// A peer is up: see [`PeersOutput::PeerUp`](crate::protocol::PeersOutput::PeerUp).
    PeerUp {
        /// The peer.
        peer: NodeId,
    },
    /// A peer is down: see [`PeersOutput::PeerDown`](crate::protocol::PeersOutput::PeerDown).
    PeerDown {
        /// The peer.
        peer: NodeId,
    },
    /// The outgoing queue of a peer is empty, so there is room for the next part of its snapshot,
    /// if there is one. This limits the queue to one part and the changes since, regardless of the
    /// number of entries.
    Room {
        /// The peer.
        peer: NodeId,
    },
    /// A message has arrived.
    Received {
        /// The peer at the other end of the link, as authenticated by the link.
        from: NodeId,
        /// The message.
        message: ReplicaMessage<K, V>,
    },
    /// This node has a new incarnation: see [`PeersOutput::Renewed`](crate::protocol::PeersOutput::Renewed).
    /// Its entries now belong to that incarnation. At this time, no peer is up.
    Renewed {
        /// The name and new incarnation of this node.
        me: NodeId,
    },
}

/// An action for the caller of [`Replica::step`](crate::protocol::Replica::step). Carry out all actions in
/// the given order.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReplicaOutput<K, V> {
    /// Send a message to one peer.
    Send {
        /// The peer.
        to: NodeId,
        /// The message.
        message: ReplicaMessage<K, V>,
    },
    /// Send a message to all peers that are up.
    Broadcast(ReplicaMessage<K, V>),
    /// An entry of the map has changed.
    Event(ReplicaEvent<K, V>),
    /// A peer has more than `entries_max` entries. Some are omitted until its next snapshot.
    Overflow {
        /// The peer.
        origin: NodeId,
        /// Number of entries of this message that were omitted.
        left_out: usize,
    },
}

/// A change of one entry. The events of an entry alternate between added and removed, with any
/// number of changes in between.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaEvent<K, V> {
    /// The node that owns the entry: a peer or this node.
    pub origin: NodeId,
    /// The entry's key.
    pub key: K,
    /// The kind of change.
    pub kind: ReplicaEventKind<V>,
}

/// The kind of a [`ReplicaEvent`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReplicaEventKind<V> {
    /// The entry is new.
    Added {
        /// Its value.
        value: V,
    },
    /// The entry has a new value.
    Changed {
        /// The new value.
        value: V,
        /// The previous value.
        was: V,
    },
    /// The entry was removed, or its node is down.
    Removed {
        /// Its last value.
        was: V,
    },
}

/// The error of a step. The map has not changed.
#[derive(Clone, DebugAsDisplay, PartialEq, Eq, Error)]
pub enum ReplicaError {
    /// This node already has `entries_max` entries. Report this to the caller that added one.
    #[error(
        "this node has {entries_max} entries, which is the limit: remove some, or raise `entries_max`"
    )]
    Full {
        /// The limit.
        entries_max: usize,
    },
    /// The key or the value is too large. Report this to the caller that wrote it, or close the
    /// link with the peer that sent it.
    #[error("the key or the value is larger than allowed")]
    TooLarge,
    /// There are already `origins_max` peers, and all are up. Close the link with the new one.
    #[error("{origins_max} peers are up, which is the limit: remove some nodes")]
    TooManyOrigins {
        /// The limit.
        origins_max: usize,
    },
    /// A peer sent a message about entries that belong to another node. Close the link with that
    /// peer.
    #[error("{from} sent a message that only {origin} may send")]
    NotItsOwn {
        /// The sender.
        from: NodeId,
        /// The node that the message is about.
        origin: NodeId,
    },
    /// A message has inconsistent version or part numbers. Close the link with the peer that sent
    /// it.
    #[error("{from} sent a message with inconsistent version or part numbers")]
    Malformed {
        /// The sender.
        from: NodeId,
    },
}
