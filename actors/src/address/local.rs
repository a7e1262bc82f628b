//! The target of an address of this system, and addresses that do not keep their actor running.

use std::fmt;
use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::{Address, Target};
use crate::address::slot::Slot;
use crate::lifecycle::{AnyIncarnation, Request};
use crate::message::Message;

/// An address that does not keep its actor running. See
/// [`Actor::STOPS_WITH_LAST_ADDRESS`](crate::simple::Actor::STOPS_WITH_LAST_ADDRESS).
pub struct WeakAddress<M: Message>(Address<M>);

/// The slot of a local actor, as an address holds it.
pub(super) struct LocalActor<M: Message> {
    slot: Arc<Slot<M>>,
    /// True if the actor stops with its last address, and this is one of them.
    is_counted: bool,
}

impl<M: Message> WeakAddress<M> {
    /// Returns the address, unless the actor has ended for good, or stops because its last address
    /// was dropped.
    #[must_use]
    pub fn upgrade(&self) -> Option<Address<M>> {
        let slot = self.0.slot();
        let Some((slot, addresses)) = slot.and_then(|it| Some((it, it.head.addresses.as_ref()?)))
        else {
            return (!self.0.is_gone()).then(|| self.0.clone());
        };
        let one_more = |count: usize| (count > 0 && !slot.head.is_gone()).then(|| count + 1);
        addresses.try_update(Ordering::Relaxed, Ordering::Relaxed, one_more).ok()?;
        Some(Address { target: Target::Local(LocalActor { slot: slot.clone(), is_counted: true }) })
    }
}

impl<M: Message> Address<M> {
    pub(crate) fn local(slot: Arc<Slot<M>>) -> Self {
        let counted = slot.head.addresses.as_ref().map(|it| it.fetch_add(1, Ordering::Relaxed));
        Self { target: Target::Local(LocalActor { slot, is_counted: counted.is_some() }) }
    }

    /// Creates an address that does not keep its actor running. Its clones do.
    pub(crate) fn local_uncounted(slot: Arc<Slot<M>>) -> Self {
        Self { target: Target::Local(LocalActor { slot, is_counted: false }) }
    }

    /// Returns a copy that does not keep the actor running.
    pub(crate) fn uncounted(&self) -> Self {
        self.slot().map_or_else(|| self.clone(), |slot| Self::local_uncounted(slot.clone()))
    }

    /// Returns an address that does not keep the actor running.
    #[must_use]
    pub fn downgrade(&self) -> WeakAddress<M> {
        WeakAddress(self.uncounted())
    }

    /// Returns the slot of a local actor.
    pub(crate) fn slot(&self) -> Option<&Arc<Slot<M>>> {
        match &self.target {
            Target::Local(slot) => Some(slot),
            Target::Remote(_) | Target::Owned(_) | Target::Named(_) => None,
        }
    }
}

impl<M: Message> Deref for LocalActor<M> {
    type Target = Arc<Slot<M>>;

    #[inline]
    fn deref(&self) -> &Arc<Slot<M>> {
        &self.slot
    }
}

impl<M: Message> Drop for LocalActor<M> {
    #[inline]
    fn drop(&mut self) {
        if self.is_counted
            && let Some(addresses) = &self.slot.head.addresses
            && addresses.fetch_sub(1, Ordering::AcqRel) == 1
            && let Some(incarnation) = self.slot.incarnation()
        {
            incarnation.request(Request::Drain);
        }
    }
}

impl<M: Message> Clone for WeakAddress<M> {
    fn clone(&self) -> Self {
        self.0.downgrade()
    }
}

impl<M: Message> fmt::Debug for WeakAddress<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "WeakAddress<{}>({})", M::NAME, self.0)
    }
}
