//! The message that a thread is encoding.

use std::cell::Cell;

use tokio::time::Instant;

use super::frame;

/// The parts of a message before they enter the outbox, so that the user's `Serialize` runs outside of its lock.
#[derive(Default)]
pub(super) struct Draft {
    pub(super) payload: Vec<u8>,
    /// The correlation ids of the asks, and the deadline of each.
    pub(super) asks: Vec<u64>,
    pub(super) deadlines: Vec<Option<Instant>>,
    /// The encoded header fields.
    pub(super) fields: Vec<u8>,
}

thread_local! {
    /// The draft to which a reply adds its ask, because `Serialize` has no argument for it. It stays for the
    /// next message, which saves its allocations.
    static CURRENT: Cell<Option<Box<Draft>>> = const { Cell::new(None) };
}

/// The capacity above which the buffer of a payload is freed after use.
const KEPT_BYTES: usize = 64 * 1024;

impl Draft {
    /// Lets `encode` write the payload of an empty draft, and passes the draft and the result to `send`.
    /// A `Serialize` may send another message, which gets asks of its own.
    #[inline]
    pub(super) fn write<E, R>(
        encode: impl FnOnce(&mut Vec<u8>) -> E,
        send: impl FnOnce(&mut Self, E) -> R,
    ) -> R {
        let mut outer = Restore(CURRENT.take());
        // A draft without asks is empty, because `encode` has its payload.
        let mut draft = outer.0.take_if(|it| it.asks.is_empty()).unwrap_or_default();
        let mut payload = std::mem::take(&mut draft.payload);
        CURRENT.set(Some(draft));
        let encoded = encode(&mut payload);
        let mut draft = CURRENT.take().unwrap_or_default();
        draft.payload = payload;
        draft.put_deadlines();
        let sent = send(&mut draft, encoded);
        draft.clear();
        outer.0.get_or_insert(draft);
        sent
    }

    /// Runs `work` on the draft of the message that this thread is encoding.
    #[inline]
    pub(super) fn with_current<R>(work: impl FnOnce(&mut Self) -> R) -> R {
        let mut current = Restore(CURRENT.take());
        work(current.0.get_or_insert_default())
    }

    fn put_deadlines(&mut self) {
        if self.deadlines.iter().any(Option::is_some) {
            let now = Instant::now();
            let remaining = self
                .deadlines
                .iter()
                .map(|until| until.map(|until| until.saturating_duration_since(now)));
            frame::put_deadlines(&mut self.fields, remaining);
        }
    }

    fn clear(&mut self) {
        if self.payload.capacity() > KEPT_BYTES {
            self.payload = Vec::new();
        }
        self.payload.clear();
        self.asks.clear();
        self.deadlines.clear();
        self.fields.clear();
    }
}

/// A guard that makes its draft the current one, also after a panic.
struct Restore(Option<Box<Draft>>);

impl Drop for Restore {
    #[inline]
    fn drop(&mut self) {
        CURRENT.set(self.0.take());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the payload and the asks of a message.
    fn written(encode: impl FnOnce(&mut Vec<u8>)) -> (Vec<u8>, Vec<u64>) {
        Draft::write(encode, |draft, ()| (draft.payload.clone(), draft.asks.clone()))
    }

    fn ask(payload: &mut Vec<u8>, id: u8) {
        payload.push(id);
        Draft::with_current(|draft| draft.asks.push(id.into()));
    }

    #[test]
    fn a_message_that_is_sent_or_panics_during_an_encoding_leaves_the_outer_one_intact() {
        let outer = written(|payload| {
            payload.push(0);
            for id in [1, 2] {
                assert_eq!(written(|inner| ask(inner, 8)), (vec![8], vec![8]));
                let failing = |inner: &mut Vec<u8>| {
                    ask(inner, 9);
                    panic!("on purpose")
                };
                assert!(std::panic::catch_unwind(|| written(failing)).is_err());
                ask(payload, id);
            }
        });
        assert_eq!(outer, (vec![0, 1, 2], vec![1, 2]));
        assert_eq!(written(|_| ()), (vec![], vec![]));
    }
}
