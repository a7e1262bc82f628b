//! The bound of a mailbox.

use std::sync::atomic::Ordering;

use super::sync::{AtomicU64, AtomicUsize, Notify};
use crate::mailbox::envelope::Admission;

const CLOSED: u64 = 1 << 63;

/// The limit on the number of messages in the mailbox of one incarnation. Senders wait here for
/// room.
///
/// The queue itself is unbounded, and the limit is in front of it: a sender takes a permit, and
/// the actor releases it when it takes the message. The permit belongs to the *message* and travels
/// in its [envelope](crate::mailbox::envelope). Raw casts take no permit and release none.
///
/// Waiting senders are woken in FIFO order, and only when half of the permits are free; each then
/// wakes the next while there is room. So a burst costs one wake-up. Other senders may overtake
/// them. If they could not, all senders would have to wait again for each of their messages.
///
/// The methods that run for each message are `#[inline]`, because the generic code that calls them
/// is compiled in the user's crate.
///
/// The order of the fields keeps `released`, which the actor writes, a cache line away from `taken`,
/// which the senders write.
#[derive(Debug)]
#[repr(C)]
pub(crate) struct Gate {
    /// Number of permits released so far.
    released: AtomicU64,
    /// Number of messages without a permit that have left.
    left_beyond: AtomicU64,
    /// The number of waiting senders.
    waiting: AtomicUsize,
    room: Notify,
    capacity: u64,
    /// Number of messages that entered without a permit. They must not block senders that wait for
    /// one.
    entered_beyond: AtomicU64,
    /// Number of permits taken so far, and the flag [`CLOSED`].
    taken: AtomicU64,
    /// The capacity plus the last value of `released` that a sender has read. While `taken` is below
    /// it, there is room, and senders read no other cache line.
    limit_seen: AtomicU64,
}

/// The reason why a message was not admitted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum EnterError {
    /// There is no free permit.
    Full,
    /// The actor has ended or is ending.
    Closed,
}

impl Gate {
    pub(crate) fn new(capacity: usize) -> Self {
        let capacity = capacity.max(1) as u64;
        Self {
            released: AtomicU64::new(0),
            left_beyond: AtomicU64::new(0),
            entered_beyond: AtomicU64::new(0),
            taken: AtomicU64::new(0),
            limit_seen: AtomicU64::new(capacity),
            waiting: AtomicUsize::new(0),
            capacity,
            room: Notify::new(),
        }
    }

    /// Takes a permit if there is a free one.
    #[inline]
    pub(crate) fn try_enter(&self) -> Result<(), EnterError> {
        let mut taken = self.taken.load(Ordering::Relaxed);
        loop {
            if taken & CLOSED != 0 {
                return Err(EnterError::Closed);
            }
            if taken >= self.limit_seen.load(Ordering::Relaxed) {
                let released = self.released.load(Ordering::SeqCst);
                let limit = released.saturating_add(self.capacity);
                self.limit_seen.store(limit, Ordering::Relaxed);
                if taken >= limit {
                    return Err(EnterError::Full);
                }
            }
            match self.taken.compare_exchange_weak(
                taken,
                taken + 1,
                Ordering::AcqRel,
                Ordering::Relaxed,
            ) {
                Ok(_) => return Ok(()),
                Err(seen) => taken = seen,
            }
        }
    }

    /// Admits messages that something else limits, without permits. Returns `false` if
    /// the gate is closed.
    #[inline]
    pub(crate) fn enter_beyond(&self, messages: usize) -> bool {
        // `SeqCst`, as in `close`, `is_closed` and `depth`. Either this call sees that the gate is
        // closed, or the code that closed it and counts the lost messages counts these, too.
        self.entered_beyond.fetch_add(messages as u64, Ordering::SeqCst);
        if self.is_closed() {
            self.leave_beyond(messages);
            return false;
        }
        true
    }

    /// Records that messages without a permit were taken out or refused.
    #[inline]
    pub(crate) fn leave_beyond(&self, messages: usize) {
        self.left_beyond.fetch_add(messages as u64, Ordering::SeqCst);
    }

    /// Admits a message that an earlier incarnation had admitted, regardless of the capacity.
    pub(crate) fn readmit(&self, admission: Admission) {
        match admission {
            Admission::Raw => {}
            Admission::Permit => {
                self.taken.fetch_add(1, Ordering::AcqRel);
            }
            Admission::Beyond => {
                self.entered_beyond.fetch_add(1, Ordering::AcqRel);
            }
        }
    }

    /// Records that a message was taken out or refused, and releases its permit if it has
    /// one.
    #[inline]
    pub(crate) fn leave_as(&self, admission: Admission) {
        match admission {
            Admission::Raw => {}
            Admission::Permit => self.leave(),
            Admission::Beyond => self.leave_beyond(1),
        }
    }

    /// Waits for a permit. Returns `false` if the gate is closed.
    pub(crate) async fn enter(&self) -> bool {
        match self.try_enter() {
            Ok(()) => return true,
            Err(EnterError::Closed) => return false,
            Err(EnterError::Full) => {}
        }
        let _waiting = Waiting::new(&self.waiting);
        loop {
            let mut room = std::pin::pin!(self.room.notified());
            room.as_mut().enable();
            // Permits released before this registration have woken no sender, so wake the first one
            // now.
            self.wake_sender();
            if self.is_closed() {
                return false;
            }
            room.await;
            match self.try_enter() {
                Ok(()) => {
                    self.wake_next_sender();
                    return true;
                }
                Err(EnterError::Closed) => return false,
                Err(EnterError::Full) => {}
            }
        }
    }

    /// Releases a permit.
    #[inline]
    pub(crate) fn leave(&self) {
        // `SeqCst` here and where a sender starts to wait: each side writes one word and then reads
        // the other's. With a weaker ordering both could miss the other's write.
        let released = self.released.fetch_add(1, Ordering::SeqCst) + 1;
        if self.waiting.load(Ordering::SeqCst) > 0 {
            let half_empty = self.taken() - released <= self.capacity / 2;
            // Senders that overtake may keep the mailbox more than half full for ever.
            if half_empty || released.is_multiple_of(self.capacity.saturating_mul(4)) {
                self.room.notify_one();
            }
        }
    }

    /// Wakes a waiting sender if there is any room. Called when a handler suspends, because it may
    /// be waiting for a message of that sender.
    #[inline]
    pub(crate) fn wake_sender(&self) {
        if self.waiting.load(Ordering::SeqCst) > 0 && self.in_use() < self.capacity {
            self.room.notify_one();
        }
    }

    /// Closes the gate and wakes all waiting senders. Returns whether it was open.
    pub(crate) fn close(&self) -> bool {
        let was_open = self.taken.fetch_or(CLOSED, Ordering::SeqCst) & CLOSED == 0;
        if was_open {
            self.room.notify_waiters();
        }
        was_open
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.taken.load(Ordering::SeqCst) & CLOSED != 0
    }

    /// Returns whether senders wait here until the actor takes a message.
    pub(crate) fn is_full(&self) -> bool {
        !self.is_closed() && self.in_use() >= self.capacity
    }

    /// Returns the capacity of the mailbox, in messages.
    pub(crate) fn capacity(&self) -> u64 {
        self.capacity
    }

    /// Returns the number of senders that wait for a permit.
    pub(crate) fn senders_waiting(&self) -> u64 {
        self.waiting.load(Ordering::Relaxed) as u64
    }

    /// Returns the number of messages in the mailbox, including those without a permit.
    pub(crate) fn depth(&self) -> u64 {
        // Read the counter of the exits first: read later, it could exceed that of the
        let released = self.left_beyond.load(Ordering::SeqCst);
        self.in_use() + (self.entered_beyond.load(Ordering::SeqCst) - released)
    }

    /// Returns the number of permits in use.
    fn in_use(&self) -> u64 {
        let released = self.released.load(Ordering::SeqCst);
        self.taken() - released
    }

    /// Returns the number of permits taken so far.
    fn taken(&self) -> u64 {
        self.taken.load(Ordering::SeqCst) & !CLOSED
    }

    fn wake_next_sender(&self) {
        // The caller still counts as waiting.
        if self.waiting.load(Ordering::Acquire) > 1 && self.in_use() < self.capacity {
            self.room.notify_one();
        }
    }
}

struct Waiting<'a>(&'a AtomicUsize);

impl<'a> Waiting<'a> {
    fn new(count: &'a AtomicUsize) -> Self {
        count.fetch_add(1, Ordering::SeqCst);
        Self(count)
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::AcqRel);
    }
}

#[cfg(test)]
super::sync::unit_tests! { mod tests; }
