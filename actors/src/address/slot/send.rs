//! Sending a message to a local actor.
//!
//! The path of a message is inlined only in optimized builds. In others, its copies would only take time to compile.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::{Incarnation, Slot};
use crate::error::TellError;
use crate::lifecycle::hooks;
use crate::lifecycle::{Phase, Work};
use crate::mailbox::envelope::{Admission, Charge, Envelope, Meta, PendingAsk};
use crate::mailbox::gate::EnterError;
use crate::mailbox::restart_buffer::Rejected;
use crate::message::Message;
use crate::message::trace::Traces;

/// The ask whose request a message is, or `None` for a tell.
pub(super) type Ask = Option<Arc<dyn PendingAsk>>;

impl<M: Message> Slot<M> {
    /// Sends a message without waiting.
    #[cfg_attr(not(debug_assertions), inline(always))]
    pub(crate) fn offer(&self, message: M, ask: Ask) -> Result<(), TellError<M>> {
        let current = self.current.load();
        let Some(incarnation) = current.get() else { return Err(self.absent(message)) };
        let is_ask = ask.is_some();
        let refused = match incarnation.lifecycle.gate.try_enter() {
            Ok(()) => incarnation.send_with_permit(message, ask),
            Err(EnterError::Full) => return Err(TellError::Full(message)),
            Err(EnterError::Closed) => Err(message),
        };
        refused.or_else(|message| self.offer_to_closed(incarnation, message, is_ask))
    }

    /// An actor that drains still accepts its own tells, as in Erlang, and they become dead letters.
    /// An error would fail the actor, and lose the messages that it was about to handle.
    #[cold]
    fn offer_to_closed(
        &self,
        incarnation: &Incarnation<M>,
        message: M,
        is_ask: bool,
    ) -> Result<(), TellError<M>> {
        let is_draining = incarnation.lifecycle.state().phase() == Phase::Draining;
        if is_ask || !is_draining || !hooks::is_own(&self.head) {
            return Err(self.absent(message));
        }
        incarnation.send_or_lose(message);
        Ok(())
    }

    /// Returns the error for a message that no incarnation takes.
    #[cold]
    fn absent(&self, message: M) -> TellError<M> {
        if self.may_start() { TellError::Restarting(message) } else { TellError::Closed(message) }
    }

    /// Sends the message of a timer, beyond the capacity. `charge` is dropped when the actor takes it.
    pub(crate) fn offer_beyond(
        &self,
        message: M,
        charge: Option<Charge>,
        work: Work,
    ) -> Result<(), TellError<M>> {
        let Some(incarnation) = self.incarnation() else { return Err(self.absent(message)) };
        let mut envelope = incarnation.envelope(message, Admission::Beyond);
        envelope.meta.set_work(work);
        if charge.is_some() {
            envelope.meta.rare().charge = charge;
        }
        incarnation.send_beyond(envelope).map_err(|refused| self.absent(refused.message))
    }

    /// Sends a message that goes before the waiting ones, if the actor's loop can do that.
    pub(crate) fn offer_urgent(&self, message: M) -> Result<(), TellError<M>> {
        let Some(incarnation) = self.incarnation().filter(|it| it.ractor.is_none()) else {
            return self.offer(message, None);
        };
        incarnation.send_urgent(message).map_err(|message| {
            let is_closed = incarnation.lifecycle.gate.is_closed();
            if is_closed { self.absent(message) } else { TellError::Full(message) }
        })
    }

    /// Sends a message beyond the capacity, or keeps it for the next incarnation. `job` is dropped
    /// when the actor has handled it. Returns the message if the actor has ended for good.
    pub(crate) fn send_job(&self, message: M, job: Box<dyn Send + Sync>) -> Result<(), M> {
        let mut meta = Meta::local(Admission::Beyond, self.traces().as_ref());
        meta.rare().job = Some(job);
        self.buffer(Envelope { message, meta }, 0)
            .map_err(|(Rejected::Full(refused) | Rejected::Gone(refused))| refused.message)
    }

    /// Waits while the actor takes no messages and may be started again.
    pub(crate) async fn until_restarted(&self) {
        loop {
            let changed = pin!(self.head.changed.notified());
            if !self.is_restarting() {
                return;
            }
            changed.await;
        }
    }

    /// Keeps a message for the next incarnation.
    pub(super) fn keep(&self, message: M) -> Result<(), TellError<M>> {
        let meta = Meta::local(Admission::Beyond, self.traces().as_ref());
        self.buffer(Envelope { message, meta }, 0).map_err(|why| match why {
            Rejected::Full(refused) => TellError::Full(refused.message),
            Rejected::Gone(refused) => TellError::Closed(refused.message),
        })
    }

    fn traces(&self) -> Option<Arc<dyn Traces>> {
        self.head.system.upgrade()?.traces().cloned()
    }

    /// Lets an actor that stops with its last address run on, because other nodes know its address.
    pub(crate) fn pin(&self) {
        if let Some(addresses) = &self.head.addresses
            && !crate::codec::pass::is_trial()
        {
            addresses.fetch_or(1 << (usize::BITS - 1), Ordering::Relaxed);
        }
    }
}

impl<M: Message> Incarnation<M> {
    /// Puts a message into the mailbox. The caller has taken a permit for it. Returns the message if
    /// the mailbox has closed meanwhile.
    #[cfg_attr(not(debug_assertions), inline(always))]
    pub(super) fn send_with_permit(&self, message: M, ask: Ask) -> Result<(), M> {
        let mut envelope = self.envelope(message, Admission::Permit);
        let sent = match ask {
            None => self.send(envelope),
            Some(_) => {
                envelope.meta.ask = ask;
                self.send_request(envelope)
            }
        };
        sent.map_err(|refused| refused.message)
    }
}
