//! The decoded states of the actors that had the latest turns. A kind that does not
//! [share its state](crate::Durable::SHARES_STATE) has entries without a value.
//!
//! A value is kept with the text from which it was decoded, and only a turn that begins with that text gets it.
//! So a turn that is undone, a deletion and the loss of a shard need not notify this table.

use std::any::Any;
use std::collections::{BTreeMap, HashMap};
use std::mem::take;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;
use umbel_actors::supervision::__private::contained::Contained;

use crate::data::rows::State;

/// The memory of an entry beside its key, its text and its value.
const ENTRY_BYTES: usize = 256;

/// The time for which a decoding is valid. A decoder may read a clock, for example to drop expired items.
const AGE_MAX: Duration = Duration::from_secs(1);

/// The number of expired entries that one call drops, so that no turn pays for all of them.
const EXPIRED_AT_ONCE: usize = 2;

/// A table that drops its oldest entries. It never drops a value under its lock, because that runs a user's code.
pub(crate) struct HotStates {
    table: Mutex<Table>,
    bytes_max: AtomicUsize,
}

/// The results of earlier work on one text.
#[derive(Default)]
pub(crate) struct Hot {
    pub(crate) value: Option<Contained<Box<dyn Any + Send>>>,
    /// An estimate of the memory of the value.
    pub(crate) value_bytes: usize,
    /// The time at which the text first came to the table.
    pub(crate) since: Option<Instant>,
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
}

struct Entry {
    key: Arc<str>,
    state: State,
    hot: Hot,
}

impl HotStates {
    pub(crate) fn new(bytes_max: usize) -> Self {
        Self { table: Mutex::default(), bytes_max: bytes_max.into() }
    }

    /// Sets the bound, which the next turn enforces.
    pub(crate) fn set_bytes_max(&self, bytes_max: usize) {
        self.bytes_max.store(bytes_max, Relaxed);
    }

    /// Takes the value of a key, if it was decoded from the current state a short time ago.
    pub(crate) fn take(&self, key: &str, is_current: impl FnOnce(&State) -> bool) -> Hot {
        self.edit(|table, now| {
            let Some(number) = table.numbers.get(key).copied() else {
                return (Hot::default(), None);
            };
            let entry = table.entries.get_mut(&number);
            let Some(Entry { hot, .. }) =
                entry.filter(|it| !it.is_expired(now) && is_current(&it.state))
            else {
                return (Hot::default(), table.remove(number));
            };
            table.bytes -= take(&mut hot.value_bytes);
            (Hot { value: hot.value.take(), ..*hot }, None)
        })
    }

    /// Replaces the entry of a key. The value must have been decoded from `state`.
    pub(crate) fn put(&self, key: Arc<str>, state: State, hot: Hot) {
        let mut entry = Entry { key, state, hot };
        if entry.bytes() > self.bytes_max.load(Relaxed) {
            return;
        }
        self.edit(|table, now| {
            let replaced = table.numbers.get(&entry.key).copied().and_then(|it| table.remove(it));
            let number = table.entries.keys().next_back().map_or(0, |it| it + 1);
            entry.hot.since.get_or_insert(now);
            table.bytes += entry.bytes();
            table.numbers.insert(entry.key.clone(), number);
            table.entries.insert(number, entry);
            ((), replaced)
        });
    }

    /// Drops the oldest entries as far as they have expired, so that an idle kind frees their memory.
    pub(crate) fn expire(&self, now: Instant) {
        let mut expired = Vec::new();
        let mut table = self.table.lock();
        while let Some((&number, oldest)) = table.entries.first_key_value()
            && oldest.is_expired(now)
        {
            expired.push(table.remove(number));
        }
        drop(table);
    }

    /// Runs a change that may remove an entry, and then enforces the bounds.
    fn edit<R>(&self, change: impl FnOnce(&mut Table, Instant) -> (R, Option<Entry>)) -> R {
        let now = Instant::now();
        let mut evicted = Vec::new();
        let mut table = self.table.lock();
        let (result, _removed) = change(&mut table, now);
        while let Some((&number, oldest)) = table.entries.first_key_value()
            && (table.bytes > self.bytes_max.load(Relaxed)
                || oldest.is_expired(now) && evicted.len() < EXPIRED_AT_ONCE)
        {
            evicted.push(table.remove(number));
        }
        drop(table);
        result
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
    fn is_expired(&self, now: Instant) -> bool {
        self.hot.since.is_none_or(|it| now >= it + AGE_MAX)
    }

    /// Returns the memory of the entry. The text counts, because the cache may have dropped it.
    fn bytes(&self) -> usize {
        ENTRY_BYTES + self.key.len() + self.state.json.len() + self.hot.value_bytes
    }
}
