//! The asks in a message that is being encoded.

use std::cell::RefCell;

use tokio::time::Instant;

use super::frame;

/// The correlation ids and deadlines of the asks in one message.
#[derive(Default)]
pub(super) struct EncodedAsks {
    pub(super) ids: Vec<u64>,
    pub(super) deadlines: Vec<Option<Instant>>,
}

thread_local! {
    /// The asks in the message that this thread is encoding.
    static CURRENT: RefCell<EncodedAsks> =
        const { RefCell::new(EncodedAsks { ids: Vec::new(), deadlines: Vec::new() }) };
}

impl EncodedAsks {
    /// Encodes a message, and takes its asks. `self` must be empty. A `Serialize` may send another message,
    /// which gets asks of its own.
    #[inline]
    pub(super) fn collect<R>(&mut self, encode: impl FnOnce() -> R) -> R {
        // Most messages have no asks, and move nothing.
        let mut swap = |current: &mut Self| {
            if !(current.ids.is_empty() && self.ids.is_empty()) {
                std::mem::swap(current, self);
            }
        };
        Self::with_current(&mut swap);
        let encoded = encode();
        Self::with_current(swap);
        encoded
    }

    #[inline]
    pub(super) fn with_current<R>(work: impl FnOnce(&mut Self) -> R) -> R {
        CURRENT.with_borrow_mut(work)
    }

    pub(super) fn clear(&mut self) {
        self.ids.clear();
        self.deadlines.clear();
    }

    /// Appends the header fields that describe the asks.
    pub(super) fn put_fields(&self, fields: &mut Vec<u8>) {
        if self.deadlines.iter().any(Option::is_some) {
            let now = Instant::now();
            let remaining = self
                .deadlines
                .iter()
                .map(|until| until.map(|until| until.saturating_duration_since(now)));
            frame::put_deadlines(fields, remaining);
        }
    }
}
