//! The list of a system's actors.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use ractor::{ActorCell, ActorId, ActorStatus};

use crate::message::Message;
use crate::slot::Slot;

/// The position of an actor that has never started.
pub(crate) const NOT_LISTED: u32 = u32::MAX;

/// The progress of an actor after its two start hooks.
const STEPS_OF_START: u64 = 4;

/// All actors that have started and have not ended for good. Each keeps its position, so a reader
/// can release the lock and continue later.
#[derive(Default)]
pub(crate) struct Running {
    pub(super) entries: Vec<Option<Entry>>,
    free: Vec<u32>,
}

pub(super) struct Entry {
    incarnation: ActorId,
    /// The actor, if it has no parent in ractor's tree.
    unlinked: Option<ActorCell>,
    pub(super) slot: Arc<dyn AnySlot>,
    pub(super) kind: &'static str,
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

pub(super) trait AnySlot: Send + Sync {
    fn name(&self) -> (u64, &Arc<str>);
    fn gauges(&self) -> Gauges;
}

impl<M: Message> AnySlot for Slot<M> {
    fn name(&self) -> (u64, &Arc<str>) {
        (self.id, &self.label)
    }

    fn gauges(&self) -> Gauges {
        let current = self.with_current(|current| Gauges {
            waiting: current.gate.depth(),
            capacity: current.gate.capacity(),
            senders: current.gate.senders_waiting(),
            steps: current.progress.steps(),
        });
        current.unwrap_or_else(|| Gauges { waiting: self.depth(), ..Gauges::default() })
    }
}

impl Running {
    /// Adds an actor, or replaces its former incarnation.
    pub(crate) fn insert<M: Message>(
        &mut self,
        slot: &Arc<Slot<M>>,
        incarnation: ActorId,
        unlinked: Option<ActorCell>,
        kind: &'static str,
    ) {
        let entry = Entry {
            incarnation,
            unlinked,
            slot: slot.clone(),
            kind,
            steps: STEPS_OF_START,
            since_ms: 0,
        };
        self.put(&slot.position, entry);
    }

    fn put(&mut self, position: &AtomicU32, entry: Entry) {
        if position.load(Ordering::Relaxed) == NOT_LISTED {
            let free = self.free.pop().unwrap_or_else(|| {
                self.entries.push(None);
                self.entries.len() as u32 - 1
            });
            position.store(free, Ordering::Relaxed);
        }
        self.entries[position.load(Ordering::Relaxed) as usize] = Some(entry);
    }

    pub(crate) fn remove(&mut self, position: &AtomicU32) {
        let position = position.load(Ordering::Relaxed);
        if position != NOT_LISTED {
            self.entries[position as usize] = None;
            self.free.push(position);
        }
    }

    /// Returns the actors that have no parent in ractor's tree and have not stopped.
    pub(crate) fn unlinked(&self) -> impl Iterator<Item = ActorCell> {
        let unlinked = self.entries.iter().flatten().filter_map(|entry| entry.unlinked.clone());
        unlinked.filter(|actor| actor.get_status() < ActorStatus::Stopped)
    }

    /// Returns the id and the label of an incarnation's actor.
    pub(crate) fn name_of(&self, incarnation: ActorId) -> Option<(u64, &Arc<str>)> {
        let mut entries = self.entries.iter().flatten();
        entries.find(|entry| entry.incarnation == incarnation).map(|entry| entry.slot.name())
    }
}
