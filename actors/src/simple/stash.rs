//! The messages that an actor has put aside.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use crate::address::slot::{Incarnation, Position};
use crate::error::TellError;
use crate::mailbox::caller::Caller;
use crate::mailbox::envelope::{Envelope, Meta};
use crate::message::Message;
use crate::runtime::clock::after;

/// Stashed messages, the oldest first. As in a mailbox, a request is skipped if its caller has left.
pub(super) struct Stash<M> {
    messages: Vec<Stashed<M>>,
    /// The earliest time for the next search for such requests.
    sweep_at: Option<Instant>,
}

struct Stashed<M> {
    message: M,
    caller: Option<Caller>,
}

impl<M: Message> Stash<M> {
    pub(super) fn push(
        &mut self,
        message: M,
        caller: Option<Caller>,
        owner: &Incarnation<M>,
    ) -> Result<(), TellError<M>> {
        let is_full = |it: &Self| it.messages.len() as u64 >= owner.lifecycle.gate.capacity();
        if is_full(self) && self.sweep_at.is_none_or(|at| at <= Instant::now()) {
            self.sweep(owner);
        }
        if is_full(self) {
            return Err(TellError::Full(message));
        }
        self.messages.push(Stashed { message, caller });
        Ok(())
    }

    /// Takes the youngest message, for the mailbox.
    pub(super) fn pop(&mut self, owner: &Incarnation<M>) -> Option<Envelope<M>> {
        self.messages.pop().map(|it| it.into_envelope(owner))
    }

    fn sweep(&mut self, owner: &Incarnation<M>) {
        let has_left = |it: &mut Stashed<M>| it.caller.as_ref().is_some_and(Caller::has_left);
        for expired in self.messages.extract_if(.., has_left) {
            // The mailbox skips and counts the request.
            owner.take(expired.into_envelope(owner));
        }
        // A stash that stays full must not be searched for each message.
        self.sweep_at = Some(after(Duration::from_micros(self.messages.len() as u64)));
    }
}

impl<M> Default for Stash<M> {
    fn default() -> Self {
        Self { messages: Vec::new(), sweep_at: None }
    }
}

impl<M: Message> Stashed<M> {
    fn into_envelope(self, owner: &Incarnation<M>) -> Envelope<M> {
        let mut meta = Meta::default();
        if let Some(caller) = self.caller {
            meta.rare().asks.push(Arc::new(caller));
        }
        if let Some(receipt) = owner.receipt(&mut meta, Position::Any) {
            receipt.report();
        }
        Envelope { message: self.message, meta }
    }
}
