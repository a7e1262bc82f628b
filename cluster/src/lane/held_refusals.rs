//! The refusals that wait until the delivery of their message has ended.

use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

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
    /// The number of refusals that are held, or are being sent.
    unsent: AtomicUsize,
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
        Self {
            first_ask: NO_ASK.into(),
            has_rest: false.into(),
            rest: Mutex::default(),
            unsent: AtomicUsize::new(0),
        }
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
        self.unsent.fetch_add(1, Ordering::SeqCst);
        Ok(())
    }

    /// Ends the delivery, and passes its refusals to `send`. Close the asks of a failed message first.
    #[inline]
    pub(super) fn end(&self, mut send: impl FnMut(u64, Unanswered)) {
        if self.first_ask.load(Ordering::Relaxed) == NO_ASK {
            return;
        }
        self.first_ask.store(NO_ASK, Ordering::SeqCst);
        if !self.has_rest.load(Ordering::SeqCst) {
            return;
        }
        let mut rest = self.rest.lock();
        self.has_rest.store(false, Ordering::SeqCst);
        rest.further_asks.clear();
        let refusals = std::mem::take(&mut rest.refusals);
        drop(rest);
        for (ask, why) in refusals {
            send(ask, why);
            self.unsent.fetch_sub(1, Ordering::SeqCst);
        }
    }

    /// Waits until the held refusals are sent. An actor on another thread can end before the delivery does.
    pub(super) async fn flush(&self) {
        while self.unsent.load(Ordering::SeqCst) > 0 {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn a_refusal_is_held_only_during_the_delivery_of_its_own_message() {
        let held = HeldRefusals::new();
        let hold = || [1, 2, 3].map(|ask| held.hold(ask, Unanswered::Dropped).is_ok());
        held.begin([1, 2].into_iter());
        assert_eq!(hold(), [true, true, false]);
        let mut sent = Vec::new();
        held.end(|ask, why| sent.push((ask, why)));
        assert_eq!(sent, [1, 2].map(|ask| (ask, Unanswered::Dropped)));
        assert_eq!(hold(), [false; 3]);
    }

    #[tokio::test]
    async fn a_flush_waits_until_a_held_refusal_is_sent() {
        let held = HeldRefusals::new();
        let is_flushed = || held.flush().now_or_never().is_some();
        held.begin([1].into_iter());
        assert!(is_flushed());
        held.hold(1, Unanswered::Dropped).unwrap();
        assert!(!is_flushed());
        held.end(|_, _| assert!(!is_flushed()));
        assert!(is_flushed());
    }
}
