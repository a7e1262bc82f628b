//! The hash map for keys of entities.

use std::collections::HashMap;
use std::hash::{BuildHasher, DefaultHasher, Hasher};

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
