//! Unread messages that are kept for an actor's next incarnation.

use std::collections::VecDeque;
use std::sync::Arc;

use parking_lot::Mutex;

use crate::error::exit::Exit;
use crate::mailbox::envelope::Envelope;

/// The unread messages of an actor that keeps them over a restart.
///
/// Umbel's own loop puts them here when it ends. ractor drops the mailbox with the actor, so each
/// message to an actor of its trait is in an envelope that is both in that mailbox and here.
pub(crate) struct RetainedMailbox<M> {
    state: Mutex<State<M>>,
}

struct State<M> {
    /// The number of the incarnation that reads. Earlier ones get no more messages: these would be
    /// added here after the unread ones were passed on.
    reader: u64,
    /// In the order in which they were sent. May include messages that were already read.
    unread: VecDeque<Arc<SharedEnvelope<M>>>,
    /// The exit of the last incarnation.
    last_exit: Exit,
    closed: bool,
}

/// An envelope that can be in two queues. The first reader takes it.
pub(crate) struct SharedEnvelope<M>(Mutex<Option<Envelope<M>>>);

impl<M> SharedEnvelope<M> {
    pub(crate) fn new(envelope: Envelope<M>) -> Arc<Self> {
        Arc::new(Self(Mutex::new(Some(envelope))))
    }

    pub(crate) fn take(&self) -> Option<Envelope<M>> {
        self.0.lock().take()
    }

    fn is_taken(&self) -> bool {
        self.0.lock().is_none()
    }
}

impl<M> RetainedMailbox<M> {
    pub(crate) fn new() -> Arc<Self> {
        Arc::new(Self {
            state: Mutex::new(State {
                reader: 0,
                unread: VecDeque::new(),
                last_exit: Exit::Stopped,
                closed: false,
            }),
        })
    }

    /// Makes a new incarnation the reader. Returns its number, and the unread messages.
    pub(crate) fn start_incarnation(&self) -> (u64, VecDeque<Envelope<M>>) {
        let mut state = self.state.lock();
        state.reader += 1;
        (state.reader, state.take_unread())
    }

    /// Sends one message to an incarnation by calling `send`, which returns the shared envelope.
    /// Returns the message if another incarnation is the reader by now.
    ///
    /// `send` is called under the lock, so that a new incarnation finds everything that was sent to
    /// the previous one. No code of the user runs there.
    pub(crate) fn send(
        &self,
        reader: u64,
        envelope: Envelope<M>,
        send: impl FnOnce(Envelope<M>) -> Result<Arc<SharedEnvelope<M>>, Envelope<M>>,
    ) -> Result<(), Envelope<M>> {
        let mut state = self.state.lock();
        if state.reader != reader || state.closed {
            return Err(envelope);
        }
        let shared = send(envelope)?;
        while state.unread.front().is_some_and(|first| first.is_taken()) {
            state.unread.pop_front();
        }
        state.unread.push_back(shared);
        Ok(())
    }

    /// Keeps messages that an incarnation has not taken.
    pub(crate) fn keep(&self, unread: VecDeque<Envelope<M>>) {
        let mut state = self.state.lock();
        for envelope in unread {
            state.unread.push_back(SharedEnvelope::new(envelope));
        }
    }

    /// Records how an incarnation ended.
    pub(crate) fn record_exit(&self, how: &Exit) {
        self.state.lock().last_exit = how.clone();
    }

    /// Returns the number of unread messages.
    pub(crate) fn len(&self) -> u64 {
        let mut count = 0;
        for shared in &self.state.lock().unread {
            count += u64::from(!shared.is_taken());
        }
        count
    }

    /// Returns the unread messages, and how the last incarnation ended. There will be no next one.
    pub(crate) fn close(&self) -> (VecDeque<Envelope<M>>, Exit) {
        let mut state = self.state.lock();
        state.closed = true;
        let unread = state.take_unread();
        state.unread = VecDeque::new();
        (unread, state.last_exit.clone())
    }
}

impl<M> State<M> {
    fn take_unread(&mut self) -> VecDeque<Envelope<M>> {
        let mut unread = VecDeque::new();
        while let Some(shared) = self.unread.pop_front() {
            if let Some(envelope) = shared.take() {
                unread.push_back(envelope);
            }
        }
        unread
    }
}
