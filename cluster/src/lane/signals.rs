//! The order between the signals and the messages of a link.

use std::sync::atomic::{AtomicU64, Ordering};
use std::task::Waker;

use futures_util::task::AtomicWaker;

/// First token of the pings that follow signals. The tokens of other pings never reach it.
pub(super) const FIRST_TOKEN: u64 = 3 << 62;

/// The count of the *signals* on a link: the watches and subscriptions of this node.
///
/// They travel on the control lane, followed by a ping. The peer answers a ping after it
/// has handled everything before it. The other lanes write no later message until then.
#[derive(Debug, Default)]
pub(crate) struct Signals {
    sent: AtomicU64,
    confirmed: AtomicU64,
    /// The number of the first signal that no pong confirms, because it is queued later. 0 if there is none.
    withheld: AtomicU64,
    data_lane: AtomicWaker,
}

impl Signals {
    /// Counts a signal. The caller holds the lock under which it is queued, so its ping follows it.
    pub(super) fn add(&self) {
        self.sent.fetch_add(1, Ordering::AcqRel);
    }

    /// Counts a signal that is not queued yet. Returns its number, or that of one just before it.
    pub(crate) fn add_withheld(&self) -> u64 {
        let number = self.sent() + 1;
        let _ = self.withheld.compare_exchange(0, number, Ordering::AcqRel, Ordering::Acquire);
        self.add();
        number
    }

    pub(super) fn withhold_from(&self, number: Option<u64>) {
        self.withheld.store(number.unwrap_or(0), Ordering::Release);
        self.data_lane.wake();
    }

    /// Returns the number of signals so far.
    #[inline]
    pub(super) fn sent(&self) -> u64 {
        self.sent.load(Ordering::Acquire)
    }

    /// Returns the number of signals for which no message has to wait any more.
    #[inline]
    pub(super) fn confirmed(&self) -> u64 {
        match self.confirmed.load(Ordering::Acquire) {
            u64::MAX => u64::MAX,
            ponged => ponged.min(self.withheld.load(Ordering::Acquire).wrapping_sub(1)),
        }
    }

    /// Returns whether a message that is sent now has to wait.
    pub(crate) fn are_outstanding(&self) -> bool {
        self.confirmed() < self.sent()
    }

    /// Handles the answer to a ping. Returns whether it confirms signals.
    pub(super) fn ponged(&self, token: u64) -> bool {
        token.checked_sub(FIRST_TOKEN).map(|count| self.confirm(count.min(self.sent()))).is_some()
    }

    /// Lets all messages pass. A link that closes gets no more answers, and its signals end with it.
    pub(super) fn close(&self) {
        self.confirm(u64::MAX);
    }

    /// Returns whether the data lane must wait for the first `count` signals, and then wakes it later.
    #[inline]
    pub(super) fn must_wait_for(&self, count: u64, waker: &Waker) -> bool {
        self.confirmed() < count && {
            self.data_lane.register(waker);
            self.confirmed() < count
        }
    }

    fn confirm(&self, count: u64) {
        self.confirmed.fetch_max(count, Ordering::AcqRel);
        self.data_lane.wake();
    }
}
