//! A watched call of any type.

use std::any::{Any, TypeId};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;

use super::latest::AnyAnswer;
use crate::address::AddressKey;
use crate::live::FeedError;
use crate::methods::Error;
use crate::methods::watchers::Signal;
use crate::system::System;

/// A watched call of any type.
pub(super) trait Source: Any + Send + Sync {
    fn method(&self) -> TypeId;

    /// Returns whether another call has the same method, arguments and deadline.
    fn is_same_call(&self, other: &dyn Source) -> bool;

    /// Returns the system of the reader, and the identity of the actor.
    fn locate(&self) -> Result<(System, Host), FeedError>;

    /// Returns whether the actor is known to have ended for good.
    fn is_gone(&self) -> bool;

    /// Returns the changes of a durable actor.
    fn changes(&self) -> Option<BoxStream<'static, ()>>;

    /// Returns a future that waits until calls go to another place than now.
    fn until_moved(&self) -> BoxFuture<'static, ()>;

    /// Asks the method. `default` is the deadline, unless the call or its durable actor has one.
    fn ask(
        &self,
        signal: Option<Signal>,
        default: Duration,
    ) -> BoxFuture<'_, Result<Arc<dyn AnyAnswer>, Error>>;
}

/// The identity of a watched actor.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Host {
    Actor(AddressKey),
    /// The name and the key.
    Entity(String, Vec<u8>),
    /// The store, the kind and the key.
    Durable(usize, String, Vec<u8>),
}
