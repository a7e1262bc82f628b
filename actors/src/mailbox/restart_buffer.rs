//! Messages whose senders could not wait while the actor was restarting.

use std::collections::VecDeque;

use parking_lot::Mutex;

use crate::mailbox::envelope::Envelope;
use crate::wire::MESSAGE_COSTS_BYTES;

/// Maximum number of bytes that may wait for the next incarnation of an actor. Each message counts
/// with its encoding and [`MESSAGE_COSTS_BYTES`].
///
/// This is a quarter of a link's usual window, so that an actor which restarts slowly does not use
/// up the credit for all other actors.
const WAITING_BYTES_MAX: usize = 1 << 20;

/// Messages whose senders could not wait while the actor was restarting. The next incarnation gets
/// them in order.
///
/// A local sender waits for the next incarnation and keeps its message meanwhile. A link cannot
/// wait, because that would delay the messages to all other actors. So its messages are buffered
/// here. They hold the link's credit, as in a mailbox, and this buffer has its own limit. A start hook
/// cannot wait either, because the receiver may be a sibling that starts after it.
///
/// Two kinds of messages are buffered without credit: those that an ending actor has refused, and
/// those of a batch that only partly fits.
pub(crate) struct RestartBuffer<M>(Mutex<State<M>>);

struct State<M> {
    messages: VecDeque<(Envelope<M>, usize)>,
    bytes: usize,
}

/// The reason why a message cannot be delivered now.
pub(crate) enum Blocked {
    /// The actor is between two incarnations.
    Restarting,
    /// The actor has ended and will not be restarted.
    Gone,
}

/// The reason why a message was not buffered, and the message.
pub(crate) enum Rejected<M> {
    /// The buffer is full.
    Full(Envelope<M>),
    /// The actor has ended and will not be restarted.
    Gone(Envelope<M>),
}

impl<M> RestartBuffer<M> {
    pub(crate) fn new() -> Self {
        Self(Mutex::new(State { messages: VecDeque::new(), bytes: 0 }))
    }

    /// Delivers a message by calling `send`, or buffers it if the actor is restarting. `bytes` is
    /// the length of its encoding, or zero if it is from this node.
    ///
    /// `send` is called under the lock, which [`Self::flush_to`] holds while a new incarnation gets
    /// the buffered messages. So the message neither overtakes them nor stays behind. `send` must
    /// not run code of the user.
    pub(crate) fn deliver(
        &self,
        envelope: Envelope<M>,
        bytes: usize,
        send: impl FnOnce(Envelope<M>) -> Result<(), (Envelope<M>, Blocked)>,
    ) -> Result<(), Rejected<M>> {
        let mut waiting = self.0.lock();
        let Err((envelope, barrier)) = send(envelope) else { return Ok(()) };
        let cost = cost(bytes);
        match barrier {
            Blocked::Gone => Err(Rejected::Gone(envelope)),
            Blocked::Restarting if waiting.bytes + cost > WAITING_BYTES_MAX => {
                Err(Rejected::Full(envelope))
            }
            Blocked::Restarting => {
                waiting.bytes += cost;
                waiting.messages.push_back((envelope, bytes));
                Ok(())
            }
        }
    }

    /// Passes the buffered messages to a new incarnation, until it takes no more. Then calls
    /// `then`, which makes the incarnation available to all senders.
    pub(crate) fn flush_to(
        &self,
        mut send: impl FnMut(Envelope<M>) -> Result<(), Envelope<M>>,
        then: impl FnOnce(),
    ) {
        let mut waiting = self.0.lock();
        while let Some((envelope, bytes)) = waiting.messages.pop_front() {
            if let Err(envelope) = send(envelope) {
                waiting.messages.push_front((envelope, bytes));
                break;
            }
            waiting.bytes -= cost(bytes);
        }
        if waiting.messages.is_empty() {
            waiting.messages = VecDeque::new();
        }
        then();
    }

    /// Removes and returns all messages with their bytes, because there will be no next incarnation.
    pub(crate) fn close(&self) -> VecDeque<(Envelope<M>, usize)> {
        let mut waiting = self.0.lock();
        waiting.bytes = 0;
        std::mem::take(&mut waiting.messages)
    }
}

fn cost(bytes: usize) -> usize {
    bytes + MESSAGE_COSTS_BYTES as usize
}
