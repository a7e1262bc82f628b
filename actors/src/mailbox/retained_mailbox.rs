//! Unread messages that are kept for an actor's next incarnation.

use std::collections::VecDeque;
use std::sync::Arc;

use parking_lot::Mutex;
use umbel_supervision::__private::contained::discard;

use crate::mailbox::envelope::{Admission, Asks, Envelope, PendingAsk, Refused, SharedEnvelope};
use crate::watch::Exit;

/// The unread messages of an actor that keeps them over a restart.
///
/// ractor drops the mailbox with the actor. So each message is in an envelope that is both in
/// ractor's mailbox and here. The next incarnation gets all messages that are still unread.
pub(crate) struct RetainedMailbox<M> {
    state: Mutex<State<M>>,
}

struct State<M> {
    /// The number of the incarnation that reads. Earlier ones get no more messages: these would be
    /// added here after the unread ones were passed on.
    reader: u64,
    /// In the order in which they were sent. May include messages that were already read.
    unread: VecDeque<Unread<M>>,
    /// The exit of the last incarnation.
    last_exit: Exit,
    closed: bool,
}

struct Unread<M> {
    shared: Arc<SharedEnvelope<M>>,
    ask: Option<Arc<dyn PendingAsk>>,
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

    /// Makes a new incarnation the reader, and passes it the unread messages by calling `send`.
    /// Returns the number of the incarnation.
    ///
    /// `send` returns the new shared envelope, or the message if the incarnation takes no more. The
    /// message is then kept for the next one.
    pub(crate) fn start_incarnation(
        &self,
        mut send: impl FnMut(Envelope<M>) -> Result<Arc<SharedEnvelope<M>>, Envelope<M>>,
    ) -> u64 {
        let mut state = self.state.lock();
        state.reader += 1;
        for Unread { shared, ask } in std::mem::take(&mut state.unread) {
            let Some(mut envelope) = shared.take() else { continue };
            // The ask is in the list of the earlier incarnation, which still tracks its deadline.
            if envelope.admission == Admission::Ask {
                envelope.admission = Admission::Permit;
            }
            if let Some(ask) = &ask {
                let rare = envelope.rare.get_or_insert_default();
                rare.asks = Some(Asks::Local(ask.clone()));
            }
            let shared = send(envelope).unwrap_or_else(SharedEnvelope::new);
            state.unread.push_back(Unread { shared, ask });
        }
        state.reader
    }

    /// Sends one message to an incarnation by calling `send`, which returns the shared envelope.
    /// Fails if another incarnation is the reader by now.
    ///
    /// `send` is called under the lock, so that a new incarnation finds everything that was sent to
    /// the previous one. No code of the user runs there.
    pub(crate) fn send(
        &self,
        reader: u64,
        ask: Option<Arc<dyn PendingAsk>>,
        send: impl FnOnce() -> Result<Arc<SharedEnvelope<M>>, Refused>,
    ) -> Result<(), Refused> {
        let mut state = self.state.lock();
        if state.reader != reader || state.closed {
            return Err(Refused);
        }
        let shared = send()?;
        while state.unread.front().is_some_and(|first| first.shared.is_taken()) {
            state.unread.pop_front();
        }
        state.unread.push_back(Unread { shared, ask });
        Ok(())
    }

    /// Records how an incarnation ended.
    pub(crate) fn record_exit(&self, how: &Exit) {
        self.state.lock().last_exit = how.clone();
    }

    /// Returns the number of unread messages.
    pub(crate) fn len(&self) -> u64 {
        self.state.lock().unread.iter().filter(|unread| !unread.shared.is_taken()).count() as u64
    }

    /// Drops all messages and fails their asks, because there will be no next incarnation. Returns
    /// the number of unread messages, and how the last incarnation ended.
    pub(crate) fn close(&self) -> (u64, Exit) {
        let (unread, last_exit) = {
            let mut state = self.state.lock();
            state.closed = true;
            (std::mem::take(&mut state.unread), state.last_exit.clone())
        };
        let mut count = 0;
        for Unread { shared, ask } in unread {
            if let Some(envelope) = shared.take() {
                count += 1;
                // Fail the ask before the message is dropped: its reply would report that the actor
                // dropped it.
                if let Some(ask) = ask {
                    ask.close();
                }
                discard(envelope);
            }
        }
        (count, last_exit)
    }
}
