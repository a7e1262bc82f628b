//! The inside of a target: an address or a route, and a deadline.
//!
//! A durable actor has no address, and the code of one would be half of all that its type compiles. So the
//! arms for an address stand behind a test of `IS_ALWAYS_ROUTED`. If a program does give such a handle the
//! address of a mock, that address becomes a route.

use std::fmt;
use std::mem::ManuallyDrop;
use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;

use super::route::{Asking, EntityPath, Route};
use super::{Error, Interface, Invocation};
use crate::address::Address;
use crate::message::Message;
use crate::system::System;

pub(super) enum Receiver<A: Interface> {
    Address(Direct<A>, Deadline),
    Route(Arc<dyn Route<Invocation<A>>>, Deadline),
}

/// The deadline of a handle in milliseconds. It fits beside the tag of [`Receiver`], so that a message with a
/// handle is no larger for it.
#[derive(Clone, Copy, PartialEq)]
pub(super) struct Deadline(u32);

/// An address whose destructor is compiled only for an interface that can have one.
pub(super) struct Direct<A: Interface>(ManuallyDrop<Option<Address<Invocation<A>>>>);

/// An address as a route.
struct Wrapped<M: Message>(Address<M>);

impl<A: Interface> Receiver<A> {
    pub(super) fn of(address: Address<Invocation<A>>, deadline: Deadline) -> Self {
        if const { A::IS_ALWAYS_ROUTED } {
            Self::Route(Arc::new(Wrapped(address)), deadline)
        } else {
            Self::Address(Direct(ManuallyDrop::new(Some(address))), deadline)
        }
    }

    /// Returns the address, also a wrapped one, or else the route.
    pub(super) fn address(&self) -> Result<&Address<Invocation<A>>, &dyn Route<Invocation<A>>> {
        match self {
            Self::Address(address, _) => Ok(address),
            Self::Route(route, _) => route.address().ok_or(&**route),
        }
    }

    #[inline]
    pub(super) fn deadline(&self) -> Deadline {
        let (Self::Address(_, deadline) | Self::Route(_, deadline)) = self;
        *deadline
    }

    pub(super) fn with_deadline(&self, deadline: Deadline) -> Self {
        match self {
            Self::Route(route, _) => Self::Route(route.clone(), deadline),
            _ if const { A::IS_ALWAYS_ROUTED } => not_routed(),
            Self::Address(address, _) => Self::of(Address::clone(address), deadline),
        }
    }
}

#[cold]
pub(super) fn not_routed() -> ! {
    unreachable!("`Receiver::of` wraps each address of an interface that is always routed")
}

impl Deadline {
    pub(super) const NONE: Self = Self(u32::MAX);

    pub(super) fn new(deadline: Duration) -> Self {
        let millis = deadline.as_nanos().div_ceil(1_000_000);
        Self(millis.min(u128::from(Self::NONE.0 - 1)) as u32)
    }

    #[inline]
    pub(super) fn get(self) -> Option<Duration> {
        if self == Self::NONE { None } else { Some(Duration::from_millis(self.0.into())) }
    }
}

impl<A: Interface> Deref for Direct<A> {
    type Target = Address<Invocation<A>>;

    #[inline]
    fn deref(&self) -> &Self::Target {
        let Some(address) = &*self.0 else { unreachable!("only `drop` takes the address") };
        address
    }
}

impl<A: Interface> Drop for Direct<A> {
    #[inline]
    fn drop(&mut self) {
        if const { !A::IS_ALWAYS_ROUTED } {
            drop(self.0.take());
        }
    }
}

impl<M: Message> Route<M> for Wrapped<M> {
    fn send(
        &self,
        message: M,
        ask: Option<Asking>,
        within: Option<Duration>,
    ) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(async move {
            match ask {
                Some(ask) => Ok(ask.send(&self.0, message).await?),
                None => Ok(self.0.tell_limited(within, message).await?),
            }
        })
    }

    fn deadline(&self) -> Duration {
        self.0.ask_deadline()
    }

    fn try_send(&self, message: M) -> Result<(), Error> {
        Ok(self.0.try_tell(message)?)
    }

    fn address(&self) -> Option<&Address<M>> {
        Some(&self.0)
    }

    fn system(&self) -> &System {
        unreachable!("`Receiver::address` does not return this route")
    }

    fn path(&self) -> Result<EntityPath, String> {
        Err(format!("{self} has no key"))
    }
}

impl<M: Message> fmt::Display for Wrapped<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
