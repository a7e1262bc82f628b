//! The receiver of a handle's calls.

use std::fmt;
use std::future::pending;
use std::hash::{Hash, Hasher};
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use serde::de::Error as _;
use serde::ser::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::receiver::{Deadline, Receiver};
use super::route::{EntityPath, Route};
use super::{Interface, IntoKey, Invocation, Keyed, Remote};
use crate::address::Address;
use crate::address::slot::Slot;
use crate::codec::pass;
use crate::error::exit::Exit;
use crate::simple::{Actor, Context};
use crate::wire;

/// The receiver of a handle's calls: an address, an entity or a service. A handle wraps one.
///
/// Two targets are equal if they have the same address, the same entity, or a service of the same name.
pub struct Target<A: Interface>(pub(super) Receiver<A>);

/// A target in a message. Variants are only ever appended.
#[derive(Serialize, Deserialize)]
enum Travelling<T> {
    Address(T),
    Entity(EntityPath),
}

/// A function that returns the way to an entity, while a message is decoded.
type Locate<M> = fn(EntityPath) -> Result<Arc<dyn Route<M>>, String>;

impl<A: Interface> Target<A> {
    /// Returns the target of the entity with this key. The entity starts with its first call.
    pub fn entity<S: Keyed<Invocation<A>>>(entities: &S, key: impl IntoKey<S::Key>) -> Self {
        Self::routed(entities.route(key.into_key()))
    }

    /// Creates the target at the end of a route.
    #[doc(hidden)]
    pub fn routed(route: Arc<dyn Route<Invocation<A>>>) -> Self {
        Self(Receiver::Route(route, Deadline::NONE))
    }

    /// Returns a handle whose calls have this deadline, unless [`Call::within`](super::Call::within) sets
    /// another: `account.as_ref().with_deadline(deadline)`.
    ///
    /// The deadline is rounded up to milliseconds, and is at most 49 days. Clones keep it, but a handle
    /// that is sent to another node does not.
    #[must_use]
    pub fn with_deadline(&self, deadline: Duration) -> A::Handle {
        Self(self.0.with_deadline(Deadline::new(deadline))).into()
    }

    /// Returns the deadline that [`Target::with_deadline`] has set.
    #[inline]
    #[must_use]
    pub fn deadline(&self) -> Option<Duration> {
        self.0.deadline().get()
    }

    /// Returns the address, or `None` for an entity or a service.
    #[must_use]
    pub fn address(&self) -> Option<&Address<Invocation<A>>> {
        self.0.address().ok()
    }

    /// Stops a local actor after its current call, as [`Address::stop`] does. Returns `false` for any other
    /// target.
    pub fn stop(&self) -> bool {
        self.address().is_some_and(Address::stop)
    }

    /// Stops a local actor after the calls in its mailbox, as [`Address::drain`] does. Returns `false` for
    /// any other target.
    pub fn drain(&self) -> bool {
        self.address().is_some_and(Address::drain)
    }

    /// Ends a local actor at its next `await`, as [`Address::kill`] does. Returns `false` for any other
    /// target.
    pub fn kill(&self) -> bool {
        self.address().is_some_and(Address::kill)
    }

    /// Watches the current incarnation of an actor, as [`Address::watch`] does. For an entity or a service
    /// the future never resolves, because their callers see no incarnations.
    pub fn watch(&self) -> BoxFuture<'static, Exit> {
        let watch = self.address().map(Address::watch);
        watch.map_or_else(|| pending().boxed(), FutureExt::boxed)
    }

    /// Waits until an actor has ended for good, as [`Address::until_gone`] does. For an entity or a
    /// service, waits until this system has stopped.
    pub async fn until_gone(&self) {
        match self.0.address() {
            Ok(address) => address.until_gone().await,
            Err(route) => route.system().stopped().await,
        }
    }

    /// Returns the route for downcasting.
    #[doc(hidden)]
    #[must_use]
    pub fn route_as_any(&self) -> Option<&dyn std::any::Any> {
        self.0.address().err()?.as_any()
    }

    /// Reads a target in a message.
    #[doc(hidden)]
    pub fn read<'de, D: Deserializer<'de>>(
        from: D,
        locate: Locate<Invocation<A>>,
    ) -> Result<Self, D::Error>
    where
        A: Remote,
    {
        match Travelling::<Address<_>>::deserialize(from)? {
            Travelling::Address(address) => Ok(address.into()),
            // A trial has no node that could locate the entity.
            Travelling::Entity(_) if pass::is_trial() => Ok(Address::local(Slot::gone()).into()),
            Travelling::Entity(path) => locate(path).map(Self::routed).map_err(D::Error::custom),
        }
    }
}

impl<T: Actor<Message = Invocation<A>>, A: Interface> Context<T> {
    /// Returns the handle of this actor, for example to set a timer: `context.me().flush().after(delay)`.
    #[must_use]
    pub fn me(&self) -> A::Handle {
        Target::from(self.address().clone()).into()
    }
}

impl<A: Interface> From<Address<Invocation<A>>> for Target<A> {
    fn from(address: Address<Invocation<A>>) -> Self {
        Self(Receiver::of(address, Deadline::NONE))
    }
}

impl<A: Interface> Clone for Target<A> {
    fn clone(&self) -> Self {
        Self(self.0.with_deadline(self.0.deadline()))
    }
}

impl<A: Interface> PartialEq for Target<A> {
    fn eq(&self, other: &Self) -> bool {
        match (self.0.address(), other.0.address()) {
            (Ok(a), Ok(b)) => a == b,
            (Err(a), Err(b)) => a.path() == b.path(),
            _ => false,
        }
    }
}

impl<A: Interface> Eq for Target<A> {}

impl<A: Interface> Hash for Target<A> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        match self.0.address() {
            Ok(address) => address.hash(state),
            Err(route) => route.path().map(|path| path.key).hash(state),
        }
    }
}

impl<A: Interface> fmt::Display for Target<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0.address() {
            Ok(address) => address.fmt(f),
            Err(route) => route.fmt(f),
        }
    }
}

impl<A: Interface> fmt::Debug for Target<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}({self})", A::NAME)
    }
}

impl<A: Remote> Serialize for Target<A> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        wire::with(|_| ())
            .ok_or_else(|| S::Error::custom("a handle can travel only in a message to an actor"))?;
        match self.0.address() {
            Ok(address) => Travelling::Address(address),
            Err(route) => Travelling::Entity(route.path().map_err(S::Error::custom)?),
        }
        .serialize(to)
    }
}
