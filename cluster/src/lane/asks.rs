//! The asks that wait for an answer over one lane, in both directions.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use parking_lot::Mutex;
use serde::Serialize;
use tokio::time::Instant;
use umbel_actors::__private::FAR_OFF;
use umbel_actors::wire::{Pending, Unanswered};

/// The maximum number of pending asks over one lane, in each direction.
///
/// The lower 32 bits of a correlation id are a slot below this number, the upper 32 bits are the
/// slot's generation. A late answer has an old generation and matches no ask.
pub(crate) const ASKS_MAX: usize = 1 << 16;

/// The maximum number of standing asks among those of this node.
const STANDING_MAX: usize = ASKS_MAX / 2;

/// The number of pending asks over the link with one node. At most 65,536 in each direction.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct OpenAsks {
    /// Asks from actors and tasks of this node to the other node.
    pub ours: usize,
    /// Asks from the other node to this node, without those that it cancelled.
    pub theirs: usize,
}

/// The numbers of the pending asks in one direction.
///
/// A *standing* ask waits for an event, such as a change of a watched actor. It is no work that a node
/// must finish before it leaves. Its mark is a deadline that no other ask can have.
struct Counts {
    ordinary: AtomicUsize,
    standing: AtomicUsize,
    standing_after: Instant,
}

impl Default for Counts {
    fn default() -> Self {
        Self {
            ordinary: 0.into(),
            standing: 0.into(),
            standing_after: Instant::now() + 2 * FAR_OFF,
        }
    }
}

impl Counts {
    fn is_standing(&self, until: Option<Instant>) -> bool {
        until > Some(self.standing_after)
    }

    /// Returns the count to which an ask with this deadline belongs.
    fn of(&self, until: Option<Instant>) -> &AtomicUsize {
        if self.is_standing(until) { &self.standing } else { &self.ordinary }
    }

    fn clear(&self) {
        self.ordinary.store(0, Ordering::Relaxed);
        self.standing.store(0, Ordering::Relaxed);
    }
}

fn slot_of(correlation: u64) -> usize {
    (correlation & 0xffff_ffff) as usize
}

fn correlation_of(generation: u32, slot: usize) -> u64 {
    u64::from(generation) << 32 | slot as u64
}

fn generation_of(correlation: u64) -> u32 {
    (correlation >> 32) as u32
}

/// The pending asks of this node.
#[derive(Default)]
pub(crate) struct OwnAsks {
    table: Mutex<Table>,
    open: Counts,
    /// The number of asks that were cancelled since the lane opened.
    cancelled: AtomicU64,
}

#[derive(Default)]
struct Table {
    slots: Vec<Slot>,
    free: Vec<u32>,
    closed: Option<Unanswered>,
    /// The number of asks that have timed out since one was answered or refused.
    expired: u64,
}

struct Slot {
    generation: u32,
    pending: Option<Arc<dyn Pending>>,
}

impl OwnAsks {
    /// Registers an ask and returns its correlation id, or `None` if too many asks are pending. If
    /// the lane is closed, the ask fails at once and the returned id is unused.
    pub(crate) fn open(&self, pending: Arc<dyn Pending>) -> Option<u64> {
        let mut table = self.table.lock();
        if let Some(why) = table.closed.clone() {
            drop(table);
            pending.fail(why);
            return Some(u64::MAX);
        }
        let until = pending.until();
        if self.open.is_standing(until)
            && self.open.standing.load(Ordering::Relaxed) >= STANDING_MAX
        {
            return None;
        }
        let slot = match table.free.pop() {
            Some(slot) => slot,
            None if table.slots.len() < ASKS_MAX => {
                table.slots.push(Slot { generation: 0, pending: None });
                (table.slots.len() - 1) as u32
            }
            None => return None,
        };
        self.open.of(until).fetch_add(1, Ordering::Relaxed);
        let entry = &mut table.slots[slot as usize];
        entry.pending = Some(pending);
        Some(correlation_of(entry.generation, slot as usize))
    }

    /// Removes an ask that was answered or refused. Returns `None` if it is no longer pending.
    pub(crate) fn close(&self, correlation: u64) -> Option<Arc<dyn Pending>> {
        let mut table = self.table.lock();
        self.take(&mut table, correlation).inspect(|_| table.expired = 0)
    }

    fn take(&self, table: &mut Table, correlation: u64) -> Option<Arc<dyn Pending>> {
        let entry = table.slots.get_mut(slot_of(correlation))?;
        if entry.generation != generation_of(correlation) {
            return None;
        }
        let pending = entry.pending.take()?;
        entry.generation = entry.generation.wrapping_add(1);
        self.open.of(pending.until()).fetch_sub(1, Ordering::Relaxed);
        table.free.push(slot_of(correlation) as u32);
        Some(pending)
    }

    /// Removes an ask that its caller cancelled. Returns `false` if it is no longer pending.
    pub(crate) fn cancel(&self, correlation: u64) -> bool {
        let mut table = self.table.lock();
        let pending = self.take(&mut table, correlation);
        let until = pending.as_ref().and_then(|pending| pending.until());
        table.expired += u64::from(until.is_some_and(|until| until <= Instant::now()));
        drop(table);
        // Count after closing, so that a thread that sees the new count also sees the ask closed.
        self.cancelled.fetch_add(1, Ordering::Release);
        pending.is_some()
    }

    /// Returns the number of asks that have timed out since one was answered or refused.
    pub(crate) fn expired(&self) -> u64 {
        self.table.lock().expired
    }

    /// Returns the number of asks that were cancelled since the lane opened.
    pub(crate) fn cancelled(&self) -> u64 {
        self.cancelled.load(Ordering::Acquire)
    }

    /// Returns whether the ask is still pending.
    pub(crate) fn is_open(&self, correlation: u64) -> bool {
        let table = self.table.lock();
        let entry = table.slots.get(slot_of(correlation));
        entry.is_some_and(|entry| {
            entry.generation == generation_of(correlation) && entry.pending.is_some()
        })
    }

    /// Fails all pending asks, and every later one.
    pub(crate) fn fail_all(&self, why: &Unanswered) {
        let pending: Vec<_> = {
            let mut table = self.table.lock();
            table.closed = Some(why.clone());
            self.open.clear();
            table.free.clear();
            table.slots.drain(..).filter_map(|slot| slot.pending).collect()
        };
        for pending in pending {
            pending.fail(why.clone());
        }
    }

    pub(crate) fn is_full(&self) -> bool {
        self.len() + self.open.standing.load(Ordering::Relaxed) >= ASKS_MAX
    }

    /// Returns the number of pending asks, without the standing ones.
    pub(crate) fn len(&self) -> usize {
        self.open.ordinary.load(Ordering::Relaxed)
    }
}

/// The pending asks of the peer. An ask that the peer cancels is removed at once, so an unknown id
/// means that no caller is waiting.
#[derive(Default)]
pub(crate) struct PeersAsks {
    table: Mutex<PeersTable>,
    open: Counts,
}

#[derive(Default)]
struct PeersTable {
    slots: Vec<PeersSlot>,
    /// Callbacks for asks that the peer cancels. Only asks that were forwarded to a third node have
    /// one.
    on_cancel: BTreeMap<u64, CancelCallback>,
    closed: bool,
}

/// A callback that runs when an ask is cancelled.
type CancelCallback = Box<dyn FnOnce() + Send>;

#[derive(Clone, Copy, Default)]
struct PeersSlot {
    generation: u32,
    open: bool,
    /// The deadline of the ask, by the clock of this node.
    until: Option<Instant>,
}

/// The reason why a correlation id from the peer is rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum BadAsk {
    /// The slot number is out of bounds.
    Slot,
    /// The slot holds the same ask, which is still pending.
    InUse,
    /// The slot holds a later ask.
    Stale,
}

impl PeersAsks {
    /// Registers an ask of the peer with its deadline.
    pub(crate) fn open(&self, correlation: u64, until: Option<Instant>) -> Result<(), BadAsk> {
        let slot = slot_of(correlation);
        if slot >= ASKS_MAX {
            return Err(BadAsk::Slot);
        }
        let mut table = self.table.lock();
        if table.slots.len() <= slot {
            table.slots.resize(slot + 1, PeersSlot::default());
        }
        let entry = &mut table.slots[slot];
        let new = PeersSlot { generation: generation_of(correlation), open: true, until };
        let old = *entry;
        if old.open {
            // Later frames for a cancelled ask do not match the new generation. A large message can
            // arrive after its ask was cancelled and even after the slot was reused, because
            // neither the lanes nor the threads of the peer are ordered with each other.
            let age = new.generation.wrapping_sub(old.generation);
            if age == 0 {
                return Err(BadAsk::InUse);
            }
            if age > u32::MAX / 2 {
                return Err(BadAsk::Stale);
            }
        }
        *entry = new;
        self.open.of(until).fetch_add(1, Ordering::Relaxed);
        if !old.open {
            return Ok(());
        }
        self.open.of(old.until).fetch_sub(1, Ordering::Relaxed);
        // The peer has cancelled the previous ask of this slot, but its cancel frame has not
        // arrived yet: the peer frees a slot before the frame is ordered with those of its other
        // threads.
        let callback = table.on_cancel.remove(&correlation_of(old.generation, slot));
        drop(table);
        if let Some(callback) = callback {
            callback();
        }
        Ok(())
    }

    /// Returns the deadline of an ask, if the ask is still pending.
    pub(crate) fn find(&self, correlation: u64) -> Option<Option<Instant>> {
        self.table.lock().find(correlation).map(|slot| slot.until)
    }

    /// Removes an ask that is about to be answered or refused. Returns `false` if it is no longer
    /// pending.
    pub(crate) fn close(&self, correlation: u64) -> bool {
        self.take(correlation).is_some()
    }

    /// Removes an ask that the peer cancelled. Its slot is free at once.
    pub(crate) fn cancel(&self, correlation: u64) {
        if let Some(Some(callback)) = self.take(correlation) {
            callback();
        }
    }

    fn take(&self, correlation: u64) -> Option<Option<CancelCallback>> {
        let mut table = self.table.lock();
        let slot = table.find(correlation)?;
        slot.open = false;
        self.open.of(slot.until).fetch_sub(1, Ordering::Relaxed);
        Some(table.on_cancel.remove(&correlation))
    }

    /// Registers a callback that runs when the peer cancels the ask or the lane ends. If that has
    /// already happened, the callback runs at once.
    pub(crate) fn on_cancel(&self, correlation: u64, callback: CancelCallback) {
        let mut table = self.table.lock();
        if !table.closed && table.find(correlation).is_some() {
            table.on_cancel.insert(correlation, callback);
            return;
        }
        drop(table);
        callback();
    }

    /// Cancels all asks after the lane has ended.
    pub(crate) fn cancel_all(&self) {
        let on_cancel = {
            let mut table = self.table.lock();
            table.closed = true;
            table.slots = Vec::new();
            self.open.clear();
            std::mem::take(&mut table.on_cancel)
        };
        for callback in on_cancel.into_values() {
            callback();
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.open.ordinary.load(Ordering::Relaxed)
    }
}

impl PeersTable {
    fn find(&mut self, correlation: u64) -> Option<&mut PeersSlot> {
        let slot = self.slots.get_mut(slot_of(correlation))?;
        (slot.open && slot.generation == generation_of(correlation)).then_some(slot)
    }
}

#[cfg(test)]
mod tests {
    use umbel_actors::codec::Limits;

    use super::*;

    #[derive(Default)]
    struct Asker(Mutex<Option<Unanswered>>);

    impl Pending for Asker {
        fn answer(&self, _: &[u8], _: Limits) {}

        fn fail(&self, why: Unanswered) {
            *self.0.lock() = Some(why);
        }

        fn on_cancel(&self, _: Box<dyn FnOnce() + Send>) {}
    }

    #[test]
    fn a_late_answer_matches_no_ask_even_if_its_slot_was_reused() {
        let asks = OwnAsks::default();
        let first = asks.open(Arc::new(Asker::default())).unwrap();
        assert!(asks.close(first).is_some());
        let second = asks.open(Arc::new(Asker::default())).unwrap();
        assert_eq!(slot_of(first), slot_of(second));
        assert!(asks.close(first).is_none());
        assert!(asks.close(second).is_some());
        assert_eq!(asks.len(), 0);
    }

    #[test]
    fn an_ask_over_the_limit_is_refused_and_a_free_slot_is_reused() {
        let asks = OwnAsks::default();
        let ids: Vec<_> =
            (0..ASKS_MAX).map(|_| asks.open(Arc::new(Asker::default())).unwrap()).collect();
        assert!(asks.open(Arc::new(Asker::default())).is_none());
        asks.close(ids[77]).unwrap();
        assert!(asks.open(Arc::new(Asker::default())).is_some());
    }

    #[test]
    fn when_the_lane_is_lost_pending_and_later_asks_fail() {
        let asks = OwnAsks::default();
        let (early, late) = (Arc::new(Asker::default()), Arc::new(Asker::default()));
        asks.open(early.clone()).unwrap();
        let why = Unanswered::LinkLost("b".into());
        asks.fail_all(&why);
        asks.open(late.clone()).unwrap();
        assert_eq!((early.0.lock().clone(), late.0.lock().clone()), (Some(why.clone()), Some(why)));
        assert_eq!(asks.len(), 0);
    }

    #[test]
    fn correlation_ids_of_the_peer_are_bounded_and_duplicates_are_refused() {
        let asks = PeersAsks::default();
        assert_eq!(asks.open(ASKS_MAX as u64, None), Err(BadAsk::Slot));
        assert_eq!(asks.open(5, None), Ok(()));
        assert_eq!(asks.open(5, None), Err(BadAsk::InUse));
        assert_eq!(asks.len(), 1);
        assert_eq!(asks.open(1 << 32 | 7, None), Ok(()));
        assert_eq!(asks.open(7, None), Err(BadAsk::Stale));
        assert!(asks.close(1 << 32 | 7));
        assert!(asks.close(5));
        assert!(!asks.close(5), "an ask was answered twice");
        assert_eq!(asks.open(1 << 32 | 5, None), Ok(()));
        assert_eq!(asks.len(), 1);
    }

    #[test]
    fn reusing_a_slot_cancels_its_previous_ask_before_the_cancel_frame_arrives() {
        let asks = PeersAsks::default();
        let done = Arc::new(AtomicUsize::new(0));
        asks.open(3, None).unwrap();
        let callback = done.clone();
        asks.on_cancel(3, Box::new(move || callback.store(1, Ordering::Relaxed)));
        let again = correlation_of(1, 3);
        assert_eq!(asks.open(again, None), Ok(()));
        assert_eq!((asks.len(), done.load(Ordering::Relaxed)), (1, 1));
        asks.cancel(3);
        assert!(asks.find(3).is_none() && asks.find(again).is_some());
    }

    #[test]
    fn cancelling_an_ask_removes_it_and_runs_its_callback_once() {
        let asks = PeersAsks::default();
        let done = Arc::new(AtomicUsize::new(0));
        let callback = || {
            let done = done.clone();
            Box::new(move || {
                done.fetch_add(1, Ordering::Relaxed);
            })
        };
        let so_far = || done.load(Ordering::Relaxed);
        asks.open(3, None).unwrap();
        asks.on_cancel(3, callback());
        asks.cancel(4);
        assert!(asks.find(3).is_some() && so_far() == 0);
        asks.cancel(3);
        asks.cancel(3);
        assert!(asks.find(3).is_none() && !asks.close(3));
        assert_eq!((asks.len(), so_far()), (0, 1));
        // Three cases: the ask is already cancelled, is answered, or is cancelled by the end of the
        // lane.
        asks.on_cancel(3, callback());
        assert_eq!(so_far(), 2);
        asks.open(1 << 32 | 3, None).unwrap();
        asks.on_cancel(1 << 32 | 3, callback());
        assert!(asks.close(1 << 32 | 3));
        asks.open(7, None).unwrap();
        asks.on_cancel(7, callback());
        asks.cancel_all();
        assert_eq!((asks.len(), so_far()), (0, 3));
        asks.on_cancel(7, callback());
        assert_eq!(so_far(), 4);
    }
}
