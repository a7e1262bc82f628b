//! The items that the readers of a room get.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// A change of the members of a room.
///
/// As JSON it is `{"members": {ID: VALUE}}`, `{"joined": {"id": ID, "value": VALUE}}` or `{"left": {"id": ID}}`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Change<V> {
    /// All members. This is the first item, and it comes again when the reader has fallen behind.
    Members(Arc<BTreeMap<MemberId, V>>),
    /// A member has joined, or has a new value.
    #[non_exhaustive]
    Joined {
        /// The member.
        id: MemberId,
        /// Its value.
        value: V,
    },
    /// A member has left, or its node is not linked any more. A value that cannot be decoded causes this, too.
    #[non_exhaustive]
    Left {
        /// The member. The reader may not know it.
        id: MemberId,
    },
}

/// The identity of one join, which is the same on all nodes. It is serialized as short text.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct MemberId {
    /// A number that differs for each start of each node.
    pub(super) origin: u64,
    pub(super) number: u64,
}

impl<V: Clone> Change<V> {
    /// Updates a reader's own list of the members.
    pub fn apply(self, members: &mut BTreeMap<MemberId, V>) {
        match self {
            Self::Members(all) => *members = Arc::unwrap_or_clone(all),
            Self::Joined { id, value } => _ = members.insert(id, value),
            Self::Left { id } => _ = members.remove(&id),
        }
    }
}

impl MemberId {
    fn parse(text: &str) -> Option<Self> {
        let (origin, number) = text.split_once('-')?;
        Some(Self { origin: u64::from_str_radix(origin, 16).ok()?, number: number.parse().ok()? })
    }
}

impl fmt::Display for MemberId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:x}-{}", self.origin, self.number)
    }
}

impl fmt::Debug for MemberId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl Serialize for MemberId {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for MemberId {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        Self::parse(&String::deserialize(from)?)
            .ok_or_else(|| D::Error::custom("this is no id of a member"))
    }
}
