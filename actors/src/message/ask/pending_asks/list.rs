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
    entries: Vec<Arc<dyn PendingAsk>>,
    cursor: usize,
}

impl AskList {
    /// Adds an ask. Returns the settled ask that it replaces, which must be dropped without holding
    /// a lock.
    #[inline]
    pub(super) fn insert(&mut self, ask: Arc<dyn PendingAsk>) -> Option<Arc<dyn PendingAsk>> {
        for _ in 0..PROBES {
            if self.cursor >= self.entries.len() {
                self.cursor = 0;
            }
            let Some(entry) = self.entries.get_mut(self.cursor) else { break };
            self.cursor += 1;
            if entry.is_settled() {
                return Some(mem::replace(entry, ask));
            }
        }
        if self.entries.len() == self.entries.capacity() {
            self.grow();
        }
        self.entries.push(ask);
        None
    }

    /// Removes all settled asks, and grows the list if more than half of it is still in use.
    #[cold]
    fn grow(&mut self) {
        self.entries.retain(|entry| !entry.is_settled());
        let open = self.entries.len();
        if self.entries.capacity() - open <= open {
            self.entries.reserve(open.max(CAPACITY_MIN));
        }
    }

    /// Returns the pending asks.
    pub(super) fn pending(&self) -> Vec<Arc<dyn PendingAsk>> {
        self.entries.iter().filter(|ask| !ask.is_settled()).cloned().collect()
    }

    /// Removes and returns the asks that are settled or whose deadline has passed.
    pub(super) fn take_over(&mut self, now: Instant) -> Vec<Arc<dyn PendingAsk>> {
        let is_over = |ask: &mut Arc<dyn PendingAsk>| ask.is_settled() || ask.deadline() <= now;
        let over = self.entries.extract_if(.., is_over).collect();
        // Release the memory that a burst has left behind.
        self.entries.shrink_to(2 * self.entries.len().max(CAPACITY_MIN));
        over
    }

    /// Returns the earliest deadline in the list.
    pub(super) fn next_deadline(&self) -> Option<Instant> {
        self.entries.iter().map(|entry| entry.deadline()).min()
    }

    /// Returns the number of entries, settled ones included.
    #[cfg(test)]
    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }
}
