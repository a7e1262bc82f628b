//! A set of shards. A step of the engine visits only the shards that may need it.

use crate::store::SHARDS;

const _: () = assert!(SHARDS == u64::BITS as usize);

#[derive(Clone, Copy, Default)]
pub(super) struct ShardSet(u64);

impl ShardSet {
    pub(super) const ALL: Self = Self(u64::MAX);

    pub(super) fn is_empty(self) -> bool {
        self.0 == 0
    }

    pub(super) fn contains(self, shard: u8) -> bool {
        self.0 & (1 << shard) != 0
    }

    pub(super) fn insert(&mut self, shard: u8) {
        self.0 |= 1 << shard;
    }

    pub(super) fn remove(&mut self, shard: u8) {
        self.0 &= !(1 << shard);
    }

    pub(super) fn without(self, other: Self) -> Self {
        Self(self.0 & !other.0)
    }

    /// Returns the shards in ascending order.
    pub(super) fn iter(mut self) -> impl Iterator<Item = u8> {
        std::iter::from_fn(move || {
            let first = (!self.is_empty()).then(|| self.0.trailing_zeros() as u8)?;
            self.remove(first);
            Some(first)
        })
    }
}

impl FromIterator<u8> for ShardSet {
    fn from_iter<I: IntoIterator<Item = u8>>(shards: I) -> Self {
        Self(shards.into_iter().fold(0, |all, shard| all | 1 << shard))
    }
}
