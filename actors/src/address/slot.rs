//! The local target of an address, which outlives the incarnations of its actor.

mod audited;
mod current;
mod deliver;
mod drains;
mod guard;
mod head;
mod incarnation;
mod method_counts;
mod outgoing;
mod owner;
mod room;
mod send;

use std::any::{Any, TypeId};
use std::pin::pin;
use std::sync::Arc;

use tokio::runtime::Handle;

pub(crate) use self::audited::{Position, Receipt};
use self::current::Current;
pub(crate) use self::deliver::Delivery;
pub(crate) use self::drains::while_draining;
pub(crate) use self::guard::{IncarnationGuard, Reader};
pub(crate) use self::head::{Place, SlotHead};
pub(crate) use self::incarnation::{Incarnation, Turn};
pub(crate) use self::outgoing::{Outgoing, Sent, with_message};
pub(crate) use self::owner::SlotOwner;
pub(crate) use self::room::Cycles;
use crate::lifecycle::{AnyIncarnation, Request};
use crate::mailbox::restart_buffer::RestartBuffer;
use crate::mailbox::retained_mailbox::RetainedMailbox;
use crate::message::Message;
use crate::system::MAILBOX_CAPACITY;

/// The local target of an address. It holds the current incarnation of an actor from the first line
/// of its start hook to its last `Drop`, and outlives it.
pub(crate) struct Slot<M: Message> {
    pub(crate) head: SlotHead,
    current: Current<Incarnation<M>>,
    /// The unread messages for the next incarnation, if the actor keeps them.
    retained: Option<Arc<RetainedMailbox<M>>>,
    restart_buffer: RestartBuffer<M>,
}

/// A slot for messages of any type.
pub(crate) trait AnySlot: Any + Send + Sync {
    fn head(&self) -> &SlotHead;

    /// Returns the current incarnation.
    fn any_incarnation(&self) -> Option<Arc<dyn AnyIncarnation>>;

    /// Returns the number of messages in the mailbox.
    fn depth(&self) -> u64;

    /// Returns the runtime on which the actor runs, or `None` if it was never started.
    fn runtime(&self) -> Option<&Handle>;
}

/// A slot, in a form that a public trait can return.
pub struct ErasedSlot(pub(crate) Arc<dyn AnySlot>);

impl<M: Message> Slot<M> {
    pub(crate) fn new(head: SlotHead, keep_unread: bool) -> Arc<Self> {
        Arc::new(Self {
            head,
            current: Current::empty(),
            retained: keep_unread.then(RetainedMailbox::new),
            restart_buffer: RestartBuffer::new(),
        })
    }

    /// Creates a slot for an actor that has already ended for good.
    pub(crate) fn gone() -> Arc<Self> {
        Self::new(SlotHead::gone(), false)
    }

    /// Returns the current incarnation.
    pub(crate) fn incarnation(&self) -> Option<Arc<Incarnation<M>>> {
        self.current.get()
    }

    /// Returns whether the actor takes no message now and may be started again.
    pub(crate) fn is_restarting(&self) -> bool {
        let is_open = self.current.load().get().is_some_and(|it| !it.lifecycle.gate.is_closed());
        !is_open && self.may_start()
    }

    /// Returns whether another incarnation may start.
    fn may_start(&self) -> bool {
        // The first incarnation may have begun since the caller found none.
        let is_new = || self.current.first().is_none_or(|it| !it.lifecycle.gate.is_closed());
        !self.head.is_gone() && (self.head.is_restarted() || is_new())
    }

    /// Returns the number of messages in the mailbox. While the actor restarts, returns the
    /// mailbox's capacity instead of zero, so that it does not look idle to a load balancer.
    pub(crate) fn depth_as_load(&self) -> u64 {
        match self.depth() {
            0 if self.is_restarting() => {
                let first = self.current.first();
                first.map_or(MAILBOX_CAPACITY as u64, |it| it.lifecycle.gate.capacity())
            }
            depth => depth,
        }
    }
}

impl<M: Message> AnySlot for Slot<M> {
    fn head(&self) -> &SlotHead {
        &self.head
    }

    fn any_incarnation(&self) -> Option<Arc<dyn AnyIncarnation>> {
        self.current.get().map(|current| current as _)
    }

    fn runtime(&self) -> Option<&Handle> {
        Some(&self.current.first()?.runtime)
    }

    fn depth(&self) -> u64 {
        match (self.current.load().get(), &self.retained) {
            (Some(incarnation), _) => incarnation.lifecycle.gate.depth(),
            (None, Some(retained)) => retained.len(),
            (None, None) => 0,
        }
    }
}

impl dyn AnySlot {
    /// Returns whether the slot has this type. Two types of messages can share a name and a definition.
    pub(crate) fn is_of(&self, slot_type: TypeId) -> bool {
        (self as &dyn Any).type_id() == slot_type
    }

    /// Asks the actor to end for good, for its parent or the system.
    pub(crate) fn dismiss(&self, request: Request) {
        self.head().dismiss();
        if let Some(incarnation) = self.any_incarnation() {
            self.head().dismiss_incarnation(&incarnation, request);
        }
    }

    /// Waits until the actor has no incarnation.
    pub(crate) async fn until_vacant(&self) {
        loop {
            let changed = pin!(self.head().changed.notified());
            if self.any_incarnation().is_none() {
                return;
            }
            changed.await;
        }
    }
}
