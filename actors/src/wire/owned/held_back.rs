//! The tells that wait on the sender's node for the end of a planned move.
//!
//! A move waits for the work of its actors. If that work waited for the move to send a message, both
//! would wait until the deadline.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicUsize, Ordering};

use futures_util::future::BoxFuture;
use parking_lot::Mutex;

use crate::lifecycle::origin::Origin;
use crate::system::MAILBOX_CAPACITY;

/// A bounded queue of sends, which run one after the other.
#[derive(Default)]
pub(crate) struct HeldBack {
    sends: Mutex<VecDeque<(Origin, BoxFuture<'static, ()>)>>,
    /// The number of sends, including the running one. Changed only under the lock.
    count: AtomicUsize,
}

impl HeldBack {
    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.count.load(Ordering::Acquire) == 0
    }

    /// Adds the send of a message, or returns `None` if the queue is full. Returns true for the
    /// first one: the caller must then run [`Self::flush`].
    pub(crate) fn push(&self, send: impl FnOnce() -> BoxFuture<'static, ()>) -> Option<bool> {
        let mut sends = self.sends.lock();
        if sends.len() == MAILBOX_CAPACITY {
            return None;
        }
        sends.push_back((Origin::current(), send()));
        Some(self.count.fetch_add(1, Ordering::AcqRel) == 0)
    }

    /// Runs the sends until the queue is empty.
    pub(crate) async fn flush(&self) {
        let mut next = self.sends.lock().pop_front();
        while let Some((origin, send)) = next {
            origin.represent(send).await;
            let mut sends = self.sends.lock();
            self.count.fetch_sub(1, Ordering::AcqRel);
            next = sends.pop_front();
        }
    }
}
