//! A stream that is attached to an actor.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;

use futures_util::Stream;
use tokio::sync::Semaphore;

use crate::address::slot::Incarnation;
use crate::mailbox::envelope::{Admission, Charge, Credit};
use crate::message::{Message, name_of};
use crate::runtime::time_slice::TimeSlice;

/// Maximum number of items of one stream that wait in a mailbox.
const AHEAD_MAX: u64 = 16;

/// The number of items that may still be read before the actor takes one.
struct Places(Semaphore);

impl Credit for Places {
    fn release(&self, _: u32) {
        self.0.add_permits(1);
    }
}

/// Sends the items of a stream to an actor, and then its end. An item is read only when it has a
/// place, so none waits outside the mailbox.
pub(super) async fn feed<M: Message, S: Stream>(
    to: Arc<Incarnation<M>>,
    stream: S,
    mut message: impl FnMut(Option<S::Item>) -> M,
) {
    let (gate, mut stream) = (&to.lifecycle.gate, pin!(stream));
    let places = Arc::new(Places(Semaphore::new(gate.capacity().min(AHEAD_MAX) as usize)));
    let mut slice = TimeSlice::default();
    loop {
        slice.next_turn().await;
        slice.wait(pin!(places.0.acquire())).await.expect("the semaphore is never closed").forget();
        // Once the actor winds down, the task waits to be cancelled.
        let next = poll_fn(|cx| {
            if to.lifecycle.winds_down() { Poll::Pending } else { stream.as_mut().poll_next(cx) }
        });
        let item = slice.wait(pin!(next)).await;
        let has_item = item.is_some();
        let mut envelope = to.envelope(message(item), Admission::Beyond);
        envelope.meta.rare().charge = Some(Charge::new(places.clone(), 0));
        let name = name_of(&envelope.message);
        if to.send_beyond(envelope).is_err() && has_item {
            to.lose_late(name);
        }
        if !has_item {
            return;
        }
    }
}
