//! Messages that wait behind the one in ractor's mailbox.

use std::collections::VecDeque;
use std::num::NonZeroUsize;
use std::{iter, mem};

use crate::brief_lock::{BriefGuard, BriefLock};
use crate::gap::Gap;
use crate::mailbox::envelope::{Admission, Envelope, EnvelopeMeta, Refused};
use crate::mailbox::outgoing::Outgoing;
use crate::prefetch::Prefetch;

/// Maximum size of each of the two buffers that an idle actor keeps. Without them, the senders of
/// each batch would grow a new buffer several times while they hold the lock.
const IDLE_BUFFER_BYTES_MAX: usize = 8 * 1024;

/// The unread messages of an actor that handles messages in batches.
///
/// For each message, ractor checks four queues and moves the actor's state, which costs more than
/// handling a small message. So only the first unread message, the *head*, is in ractor's mailbox.
/// The others wait here. The actor handles the head and the messages behind it as one batch, up to
/// a limit. Then the next message becomes the head. All messages keep their order.
#[repr(C)]
pub(crate) struct Backlog<M> {
    /// Senders write it for each message.
    state: BriefLock<State<M>>,
    gap: Gap,
    batch_max: NonZeroUsize,
}

/// The fields that senders use come first, so that they are next to the lock.
#[repr(C)]
struct State<M> {
    /// True while there is a head: a message in ractor's mailbox, or a batch that is being handled.
    has_head: bool,
    /// True if ractor refuses messages.
    closed: bool,
    /// Number of local asks so far.
    asks: u64,
    waiting: Vec<Waiting<M>>,
    /// The buffer of the last batch, with the messages that it left. They come before `waiting`.
    left: VecDeque<Waiting<M>>,
}

/// A message in a backlog.
pub(crate) struct Waiting<M> {
    pub(crate) envelope: Envelope<M>,
    prefetch: Prefetch,
}

impl<M> From<Envelope<M>> for Waiting<M> {
    fn from(envelope: Envelope<M>) -> Self {
        Self { envelope, prefetch: Prefetch::default() }
    }
}

impl<M> Backlog<M> {
    /// Creates a backlog for batches of at most `batch_max` messages, or `None` if that is one.
    pub(crate) fn new(batch_max: NonZeroUsize) -> Option<Self> {
        let state = State {
            asks: 0,
            waiting: Vec::new(),
            left: VecDeque::new(),
            has_head: false,
            closed: false,
        };
        let state = BriefLock::new(state);
        (batch_max.get() > 1).then_some(Self { state, gap: Gap::uninit(), batch_max })
    }

    /// Returns the maximum number of messages in a batch.
    pub(crate) fn batch_max(&self) -> usize {
        self.batch_max.get()
    }

    /// Adds a message. If there is no head, passes it to `send_head`, which puts it into ractor's
    /// mailbox. Returns the number of earlier asks, or an error if the actor has ended or is ending.
    ///
    /// `send_head` is called without the lock. Messages that arrive meanwhile queue behind it, so
    /// the order is kept. The actor may wake up before `send_head` returns, and then finds the lock
    /// free. Holding the lock made an ask two and a half times slower.
    #[inline(always)]
    pub(crate) fn push(
        &self,
        EnvelopeMeta { admission, rare }: EnvelopeMeta,
        prefetch: Prefetch,
        message: &mut Outgoing<M>,
        send_head: impl FnOnce(EnvelopeMeta, &mut Outgoing<M>) -> Result<(), Refused>,
    ) -> Result<u64, Refused> {
        let mut state = self.state.lock();
        if state.closed {
            return Err(Refused);
        }
        let asks = state.asks;
        state.asks += u64::from(admission == Admission::Ask);
        if state.has_head {
            // This writes the envelope in its place. `push` would build it on the stack and copy it.
            state.waiting.extend(iter::once_with(|| Waiting {
                envelope: Envelope { message: message.take(), admission, rare },
                prefetch,
            }));
            return Ok(asks);
        }
        state.has_head = true;
        drop(state);
        let sent = send_head(EnvelopeMeta { admission, rare }, message);
        sent.map(|()| asks).inspect_err(|_| self.state.lock().closed = true)
    }

    /// Adds a batch of messages, as [`Self::push`] does. If the actor has ended, the messages that
    /// were not accepted stay in `batch`. A message that ractor refused has lost its metadata.
    pub(crate) fn push_batch(
        &self,
        batch: &mut VecDeque<Envelope<M>>,
        send_head: impl FnOnce(Envelope<M>) -> Result<(), M>,
    ) {
        let mut state = self.state.lock();
        if state.closed {
            return;
        }
        let first = if state.has_head { None } else { batch.pop_front() };
        state.has_head |= first.is_some();
        let behind = batch.len();
        state.waiting.extend(batch.drain(..).map(Waiting::from));
        drop(state);
        let Some(first) = first else { return };
        let admission = first.admission;
        let Err(message) = send_head(first) else { return };
        let mut state = self.state.lock();
        state.closed = true;
        // There was no head, so no message was waiting, and later ones are behind these. If the
        // actor has ended meanwhile, all waiting messages are lost with it, and only the first one
        // is returned.
        let behind = behind.min(state.waiting.len());
        batch.push_back(Envelope { message, admission, rare: None });
        batch.extend(state.waiting.drain(..behind).map(|it| it.envelope));
    }

    /// Closes the backlog of an actor that has ended, and returns the waiting messages.
    pub(crate) fn close(&self) -> Vec<Envelope<M>> {
        let mut state = self.state.lock();
        state.closed = true;
        let unread = mem::take(&mut state.left).into_iter().chain(mem::take(&mut state.waiting));
        drop(state);
        unread.map(|it| it.envelope).collect()
    }
}

impl<M> State<M> {
    /// Moves the waiting messages into `left` if that is empty. Returns whether there is a message.
    /// Otherwise the next one that arrives becomes the head.
    #[inline]
    fn refill(&mut self) -> bool {
        if self.left.is_empty() {
            // Neither conversion copies a message.
            let empty = mem::take(&mut self.left).into();
            self.left = mem::replace(&mut self.waiting, empty).into();
        }
        self.has_head = !self.left.is_empty();
        if !self.has_head {
            let is_large = |capacity| capacity * size_of::<Waiting<M>>() > IDLE_BUFFER_BYTES_MAX;
            if is_large(self.left.capacity()) {
                self.left = VecDeque::new();
            }
            if is_large(self.waiting.capacity()) {
                self.waiting = Vec::new();
            }
        }
        self.has_head
    }
}

/// The messages behind a head that is being handled. Unhandled ones are put back on drop.
pub(crate) struct Batch<'a, M> {
    backlog: &'a Backlog<M>,
    taken: VecDeque<Waiting<M>>,
}

impl<'a, M> Batch<'a, M> {
    pub(crate) fn new(backlog: &'a Backlog<M>) -> Self {
        Self { backlog, taken: VecDeque::new() }
    }

    /// Returns the next message, if there is one.
    #[inline]
    pub(crate) fn next(&mut self) -> Option<Waiting<M>> {
        if self.taken.is_empty() {
            self.take_more();
        }
        if let Some(ahead) = self.taken.get(Prefetch::AHEAD) {
            ahead.prefetch.start();
        }
        self.taken.pop_front()
    }

    /// Returns whether the next message has to be fetched from the senders' buffer.
    pub(crate) fn is_used_up(&self) -> bool {
        self.taken.is_empty()
    }

    fn take_more(&mut self) {
        let mut state = self.give_back();
        if state.refill() {
            self.taken = mem::take(&mut state.left);
        }
    }

    /// Locks the backlog, and gives it the buffer with the unhandled messages, if this batch has it.
    #[inline]
    fn give_back(&mut self) -> BriefGuard<'a, State<M>> {
        let mut state = self.backlog.state.lock();
        if self.taken.capacity() > 0 {
            mem::swap(&mut state.left, &mut self.taken);
        }
        state
    }

    /// Ends the batch. The next message, if there is one, becomes the head, so that ractor can
    /// check its other queues first.
    pub(crate) fn pause(mut self, send_head: impl FnOnce(Envelope<M>) -> Result<(), M>) {
        let mut state = self.give_back();
        state.refill();
        let Some(Waiting { envelope: next, .. }) = state.left.pop_front() else { return };
        drop(state);
        let admission = next.admission;
        // If ractor refuses the message, the actor is ending. The message stays unread, like those
        // behind it: dropping it here would report to its caller that the actor had taken it.
        if let Err(message) = send_head(next) {
            let mut state = self.backlog.state.lock();
            state.closed = true;
            state.left.push_front(Envelope { message, admission, rare: None }.into());
        }
    }
}

impl<M> Drop for Batch<'_, M> {
    fn drop(&mut self) {
        if !self.taken.is_empty() {
            drop(self.give_back());
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn envelope(message: u32) -> Envelope<u32> {
        Envelope { message, admission: Admission::Permit, rare: None }
    }

    /// A mock of ractor's mailbox that holds at most one message, the head.
    #[derive(Default)]
    struct Mailbox(Option<u32>);

    impl Mailbox {
        fn put_head(&mut self, envelope: Envelope<u32>) -> Result<(), u32> {
            assert_eq!(self.0.replace(envelope.message), None, "there is one head at a time");
            Ok(())
        }
    }

    /// Pushes a tell. Returns it if it was not accepted.
    fn push(
        backlog: &Backlog<u32>,
        message: u32,
        send_head: impl FnOnce(Envelope<u32>) -> Result<(), u32>,
    ) -> Result<(), u32> {
        let meta = EnvelopeMeta { admission: Admission::Permit, rare: None };
        let mut message = Outgoing::new(message);
        let pushed = backlog.push(meta, Prefetch::default(), &mut message, |_, head| {
            send_head(envelope(head.take())).map_err(|back| {
                *head = Outgoing::new(back);
                Refused
            })
        });
        pushed.map(drop).map_err(|Refused| message.back())
    }

    #[test]
    fn asks_are_numbered_in_their_order_and_other_messages_are_not() {
        use Admission::{Ask, Link, Permit};
        let backlog = Backlog::new(NonZeroUsize::MAX).unwrap();
        let earlier = [Ask, Permit, Ask, Link, Ask].map(|admission| {
            let meta = EnvelopeMeta { admission, rare: None };
            backlog.push(meta, Prefetch::default(), &mut Outgoing::new(()), |_, _| Ok(())).unwrap()
        });
        assert_eq!(earlier, [0, 1, 1, 2, 2]);
    }

    #[test]
    fn an_actor_that_handles_one_message_at_a_time_has_no_backlog() {
        assert!(Backlog::<u32>::new(NonZeroUsize::MIN).is_none());
    }

    #[test]
    fn after_the_actor_has_ended_no_message_is_accepted() {
        let backlog = Backlog::new(NonZeroUsize::new(4).unwrap()).unwrap();
        let mut mailbox = Mailbox::default();
        for message in 1..=3 {
            push(&backlog, message, |head| mailbox.put_head(head)).unwrap();
        }
        let left: Vec<_> = backlog.close().into_iter().map(|it| it.message).collect();
        assert_eq!(left, [2, 3]);
        assert_eq!(push(&backlog, 4, |_| unreachable!()), Err(4));
        assert_eq!(push_and_return_rest(&backlog, 5..7, |_| unreachable!()), [5, 6]);
    }

    /// Pushes a batch and returns the messages that were not accepted.
    fn push_and_return_rest(
        backlog: &Backlog<u32>,
        batch: std::ops::Range<u32>,
        send_head: impl FnOnce(Envelope<u32>) -> Result<(), u32>,
    ) -> Vec<u32> {
        let mut batch: VecDeque<_> = batch.map(envelope).collect();
        backlog.push_batch(&mut batch, send_head);
        batch.into_iter().map(|it| it.message).collect()
    }

    #[test]
    fn a_message_that_ractor_refuses_is_returned_and_later_ones_are_not_accepted() {
        let four = NonZeroUsize::new(4).unwrap();
        let backlog = Backlog::new(four).unwrap();
        assert_eq!(push(&backlog, 1, |head| Err(head.message)), Err(1));
        assert_eq!(push(&backlog, 2, |_| unreachable!()), Err(2));

        let backlog = Backlog::new(four).unwrap();
        // Another sender's message that arrives before the refusal is accepted, and lost with the
        // mailbox.
        let refuse = |head: Envelope<u32>| {
            push(&backlog, 9, |_| unreachable!()).unwrap();
            Err(head.message)
        };
        assert_eq!(push_and_return_rest(&backlog, 1..4, refuse), [1, 2, 3]);
        assert_eq!(push_and_return_rest(&backlog, 1..4, |_| unreachable!()), [1, 2, 3]);
        let left: Vec<_> = backlog.close().into_iter().map(|it| it.message).collect();
        assert_eq!(left, [9]);
    }

    #[test]
    fn after_ractor_refuses_the_next_head_no_message_is_accepted() {
        let backlog = Backlog::new(NonZeroUsize::new(4).unwrap()).unwrap();
        let mut mailbox = Mailbox::default();
        for message in 1..=2 {
            push(&backlog, message, |head| mailbox.put_head(head)).unwrap();
        }
        Batch::new(&backlog).pause(|head| Err(head.message));
        assert_eq!(push(&backlog, 3, |_| unreachable!()), Err(3));
        let left: Vec<_> = backlog.close().into_iter().map(|it| it.message).collect();
        assert_eq!(left, [2]);
    }

    #[test]
    fn an_idle_actor_keeps_a_small_buffer_and_frees_a_large_one() {
        let most = IDLE_BUFFER_BYTES_MAX / size_of::<Waiting<u32>>();
        for (behind, kept) in [(most, most), (most + 1, 0)] {
            let backlog = Backlog::new(NonZeroUsize::MAX).unwrap();
            push_and_return_rest(&backlog, 0..behind as u32 + 1, |_| Ok(()));
            let mut batch = Batch::new(&backlog);
            assert_eq!(std::iter::from_fn(|| batch.next()).count(), behind);
            let state = backlog.state.lock();
            assert_eq!(state.left.capacity() + state.waiting.capacity(), kept);
        }
    }

    #[test]
    fn if_the_actor_ends_before_the_refusal_only_the_head_of_a_batch_is_returned() {
        let backlog = Backlog::new(NonZeroUsize::new(4).unwrap()).unwrap();
        let end = |head: Envelope<u32>| {
            assert_eq!(backlog.close().len(), 2);
            Err(head.message)
        };
        assert_eq!(push_and_return_rest(&backlog, 1..4, end), [1]);
    }

    #[derive(Clone, Debug)]
    enum Act {
        Push,
        /// Pushes a batch of this size.
        PushBatch(u32),
        /// Handles the head and the messages behind it. The actor is killed after `killed_after`
        /// messages.
        Handle {
            killed_after: Option<usize>,
        },
    }

    proptest! {
        #[test]
        fn every_message_is_handled_once_and_in_order(
            most in 2..5_usize,
            acts in prop::collection::vec(
                prop_oneof![
                    3 => Just(Act::Push),
                    1 => (0..6_u32).prop_map(Act::PushBatch),
                    2 => prop::option::of(0..4_usize)
                        .prop_map(|killed_after| Act::Handle { killed_after }),
                ],
                0..80,
            ),
        ) {
            let backlog = Backlog::new(NonZeroUsize::new(most).unwrap()).unwrap();
            let (mut mailbox, mut pushed, mut handled) = (Mailbox::default(), 0, Vec::new());
            let mut ended = false;
            for act in acts {
                match act {
                    Act::Push => {
                        let pushed_now = push(&backlog, pushed, |head| mailbox.put_head(head));
                        prop_assert_eq!(pushed_now.is_err(), ended);
                        pushed += u32::from(!ended);
                    }
                    Act::PushBatch(messages) => {
                        let batch = pushed..pushed + messages;
                        let rest = push_and_return_rest(&backlog, batch.clone(), |head| mailbox.put_head(head));
                        prop_assert_eq!(rest, if ended { batch.collect() } else { Vec::new() });
                        pushed += if ended { 0 } else { messages };
                    }
                    Act::Handle { killed_after } => {
                        let Some(head) = mailbox.0.take() else { continue };
                        handled.push(head);
                        let mut batch = Batch::new(&backlog);
                        for turn in 1..most {
                            if killed_after == Some(turn) {
                                ended = true;
                                break;
                            }
                            let Some(Waiting { envelope, .. }) = batch.next() else { break };
                            handled.push(envelope.message);
                        }
                        if ended {
                            drop(batch);
                            handled.extend(backlog.close().into_iter().map(|it| it.message));
                            mailbox = Mailbox::default();
                        } else {
                            batch.pause(|head| mailbox.put_head(head));
                        }
                    }
                }
            }
            while let Some(head) = mailbox.0.take() {
                handled.push(head);
                Batch::new(&backlog).pause(|head| mailbox.put_head(head));
            }
            prop_assert_eq!(handled, (0..pushed).collect::<Vec<_>>());
        }
    }
}
