//! The list of pending asks.

use std::mem;
use std::sync::Arc;

use tokio::time::Instant;

use crate::mailbox::envelope::PendingAsk;

/// Number of entries to check for a settled ask before the list is cleaned up or grows.
const PROBES: usize = 2;

/// Minimum number of entries by which the list grows, and that it keeps allocated.
pub(super) const CAPACITY_MIN: usize = 6;

/// The pending asks, and some that have been settled since, in no particular order.
///
/// A new ask replaces a settled one, which a cursor finds as it moves round the list. The list
/// grows only while more than half of its asks are pending.
///
/// So each new ask frees an old one, right after its own memory was allocated. This suits
/// allocators, which cache only a few free blocks of each size. Removing all settled asks at once,
/// before the list would grow, returned most blocks to the heap and took 5 % of an ask with 64
/// callers.
#[derive(Default)]
pub(super) struct AskList {
    entries: Vec<Entry>,
    cursor: usize,
}

struct Entry {
    /// The number of requests that were put into the mailbox before this one.
    number: u64,
    ask: Arc<dyn PendingAsk>,
}

impl AskList {
    /// Adds an ask. Returns the settled ask that it replaces, which must be dropped without holding
    /// a lock.
    #[inline]
    pub(super) fn insert(
        &mut self,
        number: u64,
        ask: Arc<dyn PendingAsk>,
    ) -> Option<Arc<dyn PendingAsk>> {
        for _ in 0..PROBES {
            if self.cursor >= self.entries.len() {
                self.cursor = 0;
            }
            let Some(entry) = self.entries.get_mut(self.cursor) else { break };
            self.cursor += 1;
            if entry.ask.is_settled() {
                // Write the fields one by one. Copying a whole entry right after its parts were
                // written makes the core wait.
                entry.number = number;
                return Some(mem::replace(&mut entry.ask, ask));
            }
        }
        if self.entries.len() == self.entries.capacity() {
            self.grow();
        }
        self.entries.push(Entry { number, ask });
        None
    }

    /// Removes all settled asks, and grows the list if more than half of it is still in use.
    #[cold]
    fn grow(&mut self) {
        self.entries.retain(|entry| !entry.ask.is_settled());
        let open = self.entries.len();
        if self.entries.capacity() - open <= open {
            self.entries.reserve(open.max(CAPACITY_MIN));
        }
    }

    /// Returns whether the ask with this number is listed and pending.
    pub(super) fn contains(&self, number: u64) -> bool {
        self.entries.iter().any(|entry| entry.number == number && !entry.ask.is_settled())
    }

    /// Removes and returns the pending asks from this number on. Also removes settled asks.
    pub(super) fn take_from(&mut self, number: u64) -> Vec<Arc<dyn PendingAsk>> {
        // Otherwise the expiry task would wait for the deadlines of settled asks.
        self.entries.retain(|entry| !entry.ask.is_settled());
        let later = self.entries.extract_if(.., |entry| entry.number >= number);
        later.map(|entry| entry.ask).collect()
    }

    /// Removes and returns the asks whose deadline has passed. Also removes settled asks.
    pub(super) fn take_expired(&mut self, now: Instant) -> Vec<Arc<dyn PendingAsk>> {
        self.entries.retain(|entry| !entry.ask.is_settled());
        let expired = self.entries.extract_if(.., |entry| entry.ask.deadline() <= now);
        let expired = expired.map(|entry| entry.ask).collect();
        // Release the memory that a burst has left behind.
        self.entries.shrink_to(2 * self.entries.len().max(CAPACITY_MIN));
        expired
    }

    /// Returns the earliest deadline in the list.
    pub(super) fn next_deadline(&self) -> Option<Instant> {
        self.entries.iter().map(|entry| entry.ask.deadline()).min()
    }

    /// Returns whether the list has no entries, settled ones included.
    pub(super) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Returns the number of entries, settled ones included.
    #[cfg(test)]
    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }
}
