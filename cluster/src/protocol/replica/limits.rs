//! The limits of a replicated map.

use serde::{Deserialize, Serialize};

use crate::protocol::Text;

/// The limits of a [`Replica`](crate::protocol::Replica). It holds at most `entries_max` entries of its own
/// node and `origins_max * entries_max` entries of peers, each within its [`Bounded`] size. While a
/// snapshot of a peer arrives, the entries of that peer can take twice the space.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaLimits {
    /// Maximum number of entries of one node. Default: 65,536.
    ///
    /// Use the same value on all nodes. If a peer has more entries, the others are omitted and
    /// reported by [`ReplicaOutput::Overflow`](crate::protocol::ReplicaOutput::Overflow).
    pub entries_max: usize,
    /// Maximum number of known peers. This includes peers that are down, whose incarnation is
    /// remembered. Default: 1024.
    pub origins_max: usize,
    /// Maximum number of entries in one message, at least 1. Default: 256.
    pub message_entries_max: usize,
}

impl Default for ReplicaLimits {
    fn default() -> Self {
        Self { entries_max: 65_536, origins_max: 1024, message_entries_max: 256 }
    }
}

/// A key or a value with a limited size. The limit is checked before anything from a peer is
/// stored.
pub trait Bounded {
    /// Returns whether the size is within the limit that the type's documentation states.
    fn is_within_bounds(&self) -> bool;
}

macro_rules! always_bounded {
    ($($type:ty),*) => { $(impl Bounded for $type {
        fn is_within_bounds(&self) -> bool { true }
    })* };
}

always_bounded!((), u8, u16, u32, u64);

impl<const MAX: usize> Bounded for Text<MAX> {
    fn is_within_bounds(&self) -> bool {
        true
    }
}
