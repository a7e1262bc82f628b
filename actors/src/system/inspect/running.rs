//! The list of a system's actors.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use crate::address::slot::AnySlot;

/// The position of an actor that has never started.
pub(crate) const NOT_LISTED: u32 = u32::MAX;

/// The progress of an actor after its two start hooks.
pub(super) const STEPS_OF_START: u64 = 4;

/// All actors that have started and have not ended for good. Each keeps its position, so a reader
/// can release the lock and continue later.
#[derive(Default)]
pub(crate) struct Running {
    pub(super) entries: Vec<Option<Entry>>,
    free: Vec<u32>,
}

pub(super) struct Entry {
    pub(super) slot: Arc<dyn AnySlot>,
    /// The progress at the last census.
    pub(super) steps: u64,
    /// The time of the first census that saw this progress.
    pub(super) since_ms: u64,
}

/// The counters of one actor.
#[derive(Default)]
pub(super) struct Gauges {
    pub(super) waiting: u64,
    pub(super) capacity: u64,
    pub(super) senders: u64,
    pub(super) steps: u64,
}

impl Entry {
    pub(super) fn gauges(&self) -> Gauges {
        let Some(current) = self.slot.any_incarnation() else {
            return Gauges { waiting: self.slot.depth(), ..Gauges::default() };
        };
        let (gate, steps) = (&current.lifecycle().gate, current.lifecycle().progress.steps());
        Gauges {
            waiting: gate.depth(),
            capacity: gate.capacity(),
            senders: gate.senders_waiting(),
            steps,
        }
    }
}

impl Running {
    /// Adds an actor, or replaces its former incarnation.
    pub(crate) fn insert(&mut self, slot: Arc<dyn AnySlot>) {
        let position = &slot.head().position;
        if position.load(Ordering::Relaxed) == NOT_LISTED {
            let free = self.free.pop().unwrap_or_else(|| {
                self.entries.push(None);
                self.entries.len() as u32 - 1
            });
            position.store(free, Ordering::Relaxed);
        }
        let position = position.load(Ordering::Relaxed) as usize;
        self.entries[position] = Some(Entry { slot, steps: STEPS_OF_START, since_ms: 0 });
    }

    pub(crate) fn remove(&mut self, position: &AtomicU32) {
        let position = position.load(Ordering::Relaxed);
        if position != NOT_LISTED {
            self.entries[position as usize] = None;
            self.free.push(position);
        }
    }

    /// Returns all actors.
    pub(crate) fn slots(&self) -> impl Iterator<Item = &Arc<dyn AnySlot>> {
        self.entries.iter().flatten().map(|entry| &entry.slot)
    }
}
