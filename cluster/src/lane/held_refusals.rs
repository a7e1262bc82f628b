//! The refusals that wait until the delivery of their message has ended.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::Mutex;
use umbel_actors::wire::Unanswered;

/// The refusals for the asks of the message that one lane is delivering.
///
/// A message that cannot be delivered drops its replies, but their callers must get the reason for that failure.
/// The usual message has one ask, and takes no lock here.
pub(super) struct HeldRefusals {
    /// The correlation id of the message's first ask, or [`NO_ASK`].
    first_ask: AtomicU64,
    /// True if `rest` may have content. It changes under that lock.
    has_rest: AtomicBool,
    rest: Mutex<Rest>,
}

#[derive(Default)]
struct Rest {
    further_asks: Vec<u64>,
    refusals: Vec<(u64, Unanswered)>,
}

/// A correlation id whose slot is out of bounds.
const NO_ASK: u64 = u64::MAX;

impl HeldRefusals {
    pub(super) fn new() -> Self {
        Self { first_ask: NO_ASK.into(), has_rest: false.into(), rest: Mutex::default() }
    }

    /// Begins the delivery of a message with these asks.
    #[inline]
    pub(super) fn begin(&self, mut asks: impl Iterator<Item = u64>) {
        let Some(first) = asks.next() else { return };
        self.first_ask.store(first, Ordering::Release);
        for ask in asks {
            let mut rest = self.rest.lock();
            self.has_rest.store(true, Ordering::SeqCst);
            rest.further_asks.push(ask);
        }
    }

    /// Keeps a refusal if the message of its ask is being delivered, and otherwise returns it.
    pub(super) fn hold(&self, ask: u64, why: Unanswered) -> Result<(), Unanswered> {
        let mut rest = self.rest.lock();
        // `end` uses the two atomics in the opposite order. Either it sees this flag, or this thread sees its end.
        self.has_rest.store(true, Ordering::SeqCst);
        if self.first_ask.load(Ordering::SeqCst) != ask && !rest.further_asks.contains(&ask) {
            return Err(why);
        }
        rest.refusals.push((ask, why));
        Ok(())
    }

    /// Ends the delivery, and returns the refusals to send. Close the asks of a failed message before sending them.
    #[inline]
    pub(super) fn end(&self) -> Vec<(u64, Unanswered)> {
        if self.first_ask.load(Ordering::Relaxed) == NO_ASK {
            return Vec::new();
        }
        self.first_ask.store(NO_ASK, Ordering::SeqCst);
        if !self.has_rest.load(Ordering::SeqCst) {
            return Vec::new();
        }
        let mut rest = self.rest.lock();
        self.has_rest.store(false, Ordering::SeqCst);
        rest.further_asks.clear();
        std::mem::take(&mut rest.refusals)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_is_held_only_during_the_delivery_of_its_own_message() {
        let held = HeldRefusals::new();
        let hold = || [1, 2, 3].map(|ask| held.hold(ask, Unanswered::Dropped).is_ok());
        held.begin([1, 2].into_iter());
        assert_eq!(hold(), [true, true, false]);
        assert_eq!(held.end(), [1, 2].map(|ask| (ask, Unanswered::Dropped)));
        assert_eq!(hold(), [false; 3]);
    }
}
