//! The decoded states of the actors that had the latest turns.
//!
//! A value is kept with the text from which it was decoded, and only a turn that begins with that text gets it.
//! So a turn that is undone, a deletion and the loss of a shard need not notify this table.

use std::any::Any;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use parking_lot::Mutex;
use umbel_actors::supervision::__private::contained::Contained;

use crate::rows::State;

/// The memory of an entry beside its key, its text and its value.
const ENTRY_BYTES: usize = 256;

/// A table that drops its oldest entries. It never drops a value under its lock, because that runs a user's code.
pub(crate) struct HotStates {
    table: Mutex<Table>,
    bytes_max: usize,
}

/// The results of earlier work on one text.
#[derive(Default)]
pub(crate) struct Hot {
    pub(crate) value: Option<Contained<Box<dyn Any + Send>>>,
    /// An estimate of the memory of the value.
    pub(crate) value_bytes: usize,
    /// True if a method with `&self` has had the value.
    pub(crate) was_read: bool,
    /// True if the type is known to read all of the text, so that a write has nothing to merge.
    pub(crate) is_complete: bool,
}

#[derive(Default)]
struct Table {
    /// The number of each key's entry. It is never iterated.
    numbers: HashMap<Arc<str>, u64>,
    /// The entries, from the oldest.
    entries: BTreeMap<u64, Entry>,
    bytes: usize,
    /// The number of the reads of each method that have left a value.
    reads: BTreeMap<usize, u64>,
}

struct Entry {
    key: Arc<str>,
    state: State,
    hot: Hot,
}

impl HotStates {
    pub(crate) fn new(bytes_max: usize) -> Self {
        Self { table: Mutex::default(), bytes_max }
    }

    /// Takes the value of a key, if it was decoded from the current state.
    pub(crate) fn take(&self, key: &str, is_current: impl FnOnce(&State) -> bool) -> Hot {
        let mut table = self.table.lock();
        let Some(number) = table.numbers.get(key).copied() else { return Hot::default() };
        if let Some(entry) = table.entries.get_mut(&number).filter(|it| is_current(&it.state)) {
            return Hot { value: entry.hot.value.take(), ..entry.hot };
        }
        let _outdated = table.remove(number);
        drop(table);
        Hot::default()
    }

    /// Replaces the entry of a key. The value must have been decoded from `state`.
    pub(crate) fn put(&self, key: Arc<str>, state: State, hot: Hot) {
        let entry = Entry { key, state, hot };
        let Some(others_max) = self.bytes_max.checked_sub(entry.bytes()) else { return };
        let mut evicted = Vec::new();
        let mut table = self.table.lock();
        let _replaced = table.numbers.get(&entry.key).copied().and_then(|it| table.remove(it));
        while table.bytes > others_max
            && let Some(oldest) = table.entries.keys().next().copied()
        {
            evicted.push(table.remove(oldest));
        }
        let number = table.entries.keys().next_back().map_or(0, |it| it + 1);
        table.bytes += entry.bytes();
        table.numbers.insert(entry.key.clone(), number);
        table.entries.insert(number, entry);
        drop(table);
    }

    /// Counts a read by the method at this position, and returns its number, from 1.
    pub(crate) fn count_read(&self, method: usize) -> u64 {
        *self.table.lock().reads.entry(method).and_modify(|it| *it += 1).or_insert(1)
    }
}

impl Table {
    fn remove(&mut self, number: u64) -> Option<Entry> {
        let entry = self.entries.remove(&number)?;
        self.numbers.remove(&entry.key);
        self.bytes -= entry.bytes();
        Some(entry)
    }
}

impl Entry {
    /// Returns the memory of the entry. The text counts, because the cache may have dropped it.
    fn bytes(&self) -> usize {
        ENTRY_BYTES + self.key.len() + self.state.json.len() + self.hot.value_bytes
    }
}
