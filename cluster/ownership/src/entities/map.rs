//! The hash map for keys of entities.

use std::collections::HashMap;
use std::hash::{BuildHasher, DefaultHasher, Hash, Hasher};

use umbel_actors::__private::rendezvous::place;

/// A hash map whose order depends only on the system's seed, so that a simulation repeats it.
pub(super) type Map<K, V> = HashMap<K, V, Seed>;

/// SipHash with a secret prefix. Keys come from outside, and must not be able to collide at will.
#[derive(Clone)]
pub(super) struct Seed(DefaultHasher);

impl Seed {
    pub(super) fn new(secret: u64) -> Self {
        let mut hasher = DefaultHasher::new();
        hasher.write_u64(secret);
        Self(hasher)
    }
}

impl BuildHasher for Seed {
    type Hasher = DefaultHasher;

    #[inline]
    fn build_hasher(&self) -> DefaultHasher {
        self.0.clone()
    }
}

/// Returns the number by which links know an entity as a sender. Each turn needs it, so it is no SipHash: of two
/// entities with the same number, one only waits for the large messages of the other.
#[inline]
pub(super) fn sender_of(key: &impl Hash) -> u64 {
    let mut hasher = Unkeyed(0);
    key.hash(&mut hasher);
    hasher.finish()
}

struct Unkeyed(u64);

impl Hasher for Unkeyed {
    #[inline]
    fn write(&mut self, bytes: &[u8]) {
        self.0 = self.0.rotate_left(23) ^ place(bytes);
    }

    #[inline]
    fn finish(&self) -> u64 {
        self.0
    }
}
