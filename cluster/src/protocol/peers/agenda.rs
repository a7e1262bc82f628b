//! Deadlines, ordered by time.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::time::Duration;

/// At most one deadline for each key. No operation looks at deadlines that are not due.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Agenda<K> {
    times: BTreeMap<K, Duration>,
    /// **Invariant:** it is the inverse of `times`, and has no empty set.
    keys: BTreeMap<Duration, BTreeSet<K>>,
}

impl<K> Default for Agenda<K> {
    fn default() -> Self {
        Self { times: BTreeMap::new(), keys: BTreeMap::new() }
    }
}

impl<K: Clone + Ord> Agenda<K> {
    /// Sets the deadline of a key, or removes it if `at` is `None`.
    pub(crate) fn set(&mut self, key: &K, at: Option<Duration>) {
        let before = match at {
            Some(at) => self.times.insert(key.clone(), at),
            None => self.times.remove(key),
        };
        if before == at {
            return;
        }
        if let Some(before) = before
            && let Some(keys) = self.keys.get_mut(&before)
        {
            keys.remove(key);
            if keys.is_empty() {
                self.keys.remove(&before);
            }
        }
        if let Some(at) = at {
            self.keys.entry(at).or_default().insert(key.clone());
        }
    }

    /// Returns the keys that are due, the earliest first.
    pub(crate) fn due(&self, now: Duration) -> impl Iterator<Item = &K> {
        self.keys.range(..=now).flat_map(|(_, keys)| keys)
    }

    /// Removes the keys that are due and returns them, the earliest first.
    pub(crate) fn take_due(&mut self, now: Duration) -> Vec<K> {
        let due: Vec<K> = self.due(now).cloned().collect();
        for key in &due {
            self.set(key, None);
        }
        due
    }

    /// Returns the earliest deadline.
    pub(crate) fn first(&self) -> Option<Duration> {
        self.keys.keys().next().copied()
    }

    /// Returns the earliest deadline that is not due yet.
    pub(crate) fn first_after(&self, now: Duration) -> Option<Duration> {
        self.keys.range((Bound::Excluded(now), Bound::Unbounded)).next().map(|(at, _)| *at)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_due_once_at_its_latest_deadline() {
        let secs = Duration::from_secs;
        let mut agenda = Agenda::default();
        for (key, at) in [('a', 1), ('b', 2), ('c', 2), ('d', 9), ('a', 3)] {
            agenda.set(&key, Some(secs(at)));
        }
        agenda.set(&'c', None);
        assert_eq!((agenda.first(), agenda.first_after(secs(3))), (Some(secs(2)), Some(secs(9))));
        assert_eq!(agenda.take_due(secs(3)), ['b', 'a']);
        assert_eq!(agenda.take_due(secs(9)), ['d']);
        assert_eq!(agenda, Agenda::default());
    }
}
