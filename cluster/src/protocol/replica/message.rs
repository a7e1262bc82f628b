//! The messages between the copies of a replicated map.

use serde::{Deserialize, Serialize};

use super::Bounded;
use crate::protocol::NodeId;

/// A message between two copies of a [`Replica`](super::Replica).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReplicaMessage<K, V> {
    /// A part of a snapshot of all entries of `origin`. The parts are sent in the order of their
    /// keys. Changes that happen in the meantime are sent between them as deltas. The parts and
    /// deltas together give the entries at the time of the last part.
    Snapshot {
        /// The node that owns the entries. It is the sender.
        origin: NodeId,
        /// The version of the entries in this part. It equals the version of the previous part,
        /// plus the deltas since then.
        version: u64,
        /// The number of this part, starting at 0.
        part: u32,
        /// True for the last part.
        last: bool,
        /// The entries of this part.
        entries: Vec<(K, V)>,
    },
    /// Changes to the entries of `origin`.
    Delta {
        /// The node that made the changes. It is the sender.
        origin: NodeId,
        /// The version to which the changes apply.
        from: u64,
        /// The version after the changes. It is greater than `from`.
        to: u64,
        /// The changes, in order.
        changes: Vec<Change<K, V>>,
    },
    /// Requests a new snapshot from `origin`, because the sender has missed a change.
    SyncRequest {
        /// The node whose entries are requested. It is the receiver.
        origin: NodeId,
        /// The version that the sender has.
        have: u64,
    },
}

/// A change to an entry of one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Change<K, V> {
    /// Adds an entry or replaces its value.
    Put {
        /// Its key.
        key: K,
        /// Its value.
        value: V,
    },
    /// Removes an entry.
    Remove {
        /// Its key.
        key: K,
    },
}

impl<K, V> Change<K, V> {
    /// Returns the key of the changed entry.
    #[must_use]
    pub fn key(&self) -> &K {
        match self {
            Self::Put { key, .. } | Self::Remove { key } => key,
        }
    }
}

impl<K, V> ReplicaMessage<K, V> {
    /// Returns the node whose entries the message is about.
    #[must_use]
    pub fn origin(&self) -> &NodeId {
        match self {
            Self::Snapshot { origin, .. }
            | Self::Delta { origin, .. }
            | Self::SyncRequest { origin, .. } => origin,
        }
    }

    pub(super) fn is_request(&self) -> bool {
        matches!(self, Self::SyncRequest { .. })
    }
}

impl<K: Bounded, V: Bounded> ReplicaMessage<K, V> {
    pub(super) fn is_within_bounds(&self) -> bool {
        let fits = |key: &K, value: &V| key.is_within_bounds() && value.is_within_bounds();
        match self {
            Self::Snapshot { entries, .. } => entries.iter().all(|(key, value)| fits(key, value)),
            Self::Delta { changes, .. } => changes.iter().all(|change| match change {
                Change::Put { key, value } => fits(key, value),
                Change::Remove { key } => key.is_within_bounds(),
            }),
            Self::SyncRequest { .. } => true,
        }
    }
}
