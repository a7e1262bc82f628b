//! A map that forgets its oldest entries.

use std::collections::HashMap;
use std::hash::Hash;
use std::mem::swap;

/// The number of entries in one generation.
const GENERATION_MAX: usize = 100_000;

/// A map with two generations. When the young one is full, the old one is dropped. It is never iterated.
pub(crate) struct Recent<K, V> {
    young: HashMap<K, V>,
    old: HashMap<K, V>,
}

impl<K: Hash + Eq, V> Recent<K, V> {
    pub(crate) fn get(&self, key: &K) -> Option<&V> {
        self.young.get(key).or_else(|| self.old.get(key))
    }

    pub(crate) fn insert(&mut self, key: K, value: V) {
        if self.young.len() >= GENERATION_MAX {
            swap(&mut self.young, &mut self.old);
            self.young.clear();
        }
        self.young.insert(key, value);
    }

    pub(crate) fn remove(&mut self, key: &K) {
        self.young.remove(key);
        self.old.remove(key);
    }
}

impl<K, V> Default for Recent<K, V> {
    fn default() -> Self {
        Self { young: HashMap::new(), old: HashMap::new() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_latest_entries_are_kept_up_to_the_bound_and_older_ones_are_dropped() {
        let mut recent = Recent::default();
        for key in 0..=2 * GENERATION_MAX {
            recent.insert(key, ());
        }
        let keys = [GENERATION_MAX - 1, GENERATION_MAX, 2 * GENERATION_MAX];
        assert_eq!(keys.map(|it| recent.get(&it).is_some()), [false, true, true]);
    }
}
