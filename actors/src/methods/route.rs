//! The ways to an actor that has no address of its own: to an entity or a durable actor, and through
//! a service.

use std::any::Any;
use std::fmt;
use std::future::{pending, ready};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;
use serde::{Deserialize, Serialize};

use super::Error;
use crate::address::{ASK_DEADLINE, Address};
use crate::error::AskError;
use crate::live::Position;
use crate::message::Message;
use crate::message::ask::reply::{Answer, Repeatable, Reply};
use crate::system::System;

/// The way to an entity, to a durable actor or through a service, for messages of the type `M`.
pub trait Route<M>: fmt::Display + Send + Sync + 'static {
    /// Sends a message. If it belongs to an ask, also waits until that has its outcome. `within` is the
    /// time that the caller has set.
    fn send<'a>(
        &'a self,
        message: M,
        ask: Option<Asking>,
        within: Option<Duration>,
    ) -> BoxFuture<'a, Result<(), Error>>;

    /// Sends a message as [`Route::send`] does, under the id by which its receiver knows a repetition.
    fn send_once<'a>(
        &'a self,
        _id: &'a str,
        _message: M,
        _ask: Option<Asking>,
        _within: Option<Duration>,
    ) -> BoxFuture<'a, Result<(), Error>> {
        Box::pin(ready(Err(no_ids(self))))
    }

    /// Sends an ask that only reads, and waits until it has its answer. Returns the place of that answer among the
    /// events of its receiver.
    fn ask_with_position(
        &self,
        _message: M,
        _within: Duration,
    ) -> BoxFuture<'_, Result<Position, Error>> {
        Box::pin(ready(Err(no_position(self))))
    }

    /// Returns the timeout of an ask whose caller has set none.
    fn deadline(&self) -> Duration {
        ASK_DEADLINE
    }

    /// Sends a message if that is possible at once.
    fn try_send(&self, message: M) -> Result<(), Error>;

    /// Returns the address, if this route only wraps one.
    fn address(&self) -> Option<&Address<M>>
    where
        M: Message,
    {
        None
    }

    /// Returns the system of the caller.
    fn system(&self) -> &System;

    /// Returns the path by which other nodes reach the same entity.
    fn path(&self) -> Result<EntityPath, String>;

    /// Returns the kind and the key of the receiver, if it is a durable actor.
    fn durable_receiver(&self) -> Option<(&'static str, &str)> {
        None
    }

    /// Returns the changes of a durable actor. The stream yields once when it is in force, and then whenever
    /// the committed state may have changed. It ends when the system stops.
    fn changes(&self) -> Option<BoxStream<'static, ()>> {
        None
    }

    /// Returns a number that tells durable actors of equal paths in different stores apart.
    fn scope(&self) -> usize {
        0
    }

    /// Returns a future that waits until the entity has another holder than now.
    fn until_moved(&self) -> BoxFuture<'static, ()> {
        Box::pin(pending())
    }

    /// Returns whether the entity is running on this thread.
    fn is_own(&self) -> bool {
        false
    }

    /// Returns the route for downcasting, if it has more than this trait.
    fn as_any(&self) -> Option<&dyn Any> {
        None
    }
}

/// An ask with an answer of any type.
#[doc(hidden)]
pub struct Asking {
    pub(super) ask: Arc<dyn Repeatable>,
    /// The timeout of the ask.
    pub within: Duration,
}

/// An entity, as it travels in a message.
#[doc(hidden)]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EntityPath {
    /// The name of the entities.
    pub name: String,
    /// The encoded key.
    pub key: Vec<u8>,
}

/// All entities of one name, which take messages of the type `M`.
#[diagnostic::on_unimplemented(
    message = "`{Self}` are not entities with these methods",
    note = "pass the result of `Ownership::entities` for a type with `#[umbel::actor(entity(key = ..))]`"
)]
pub trait Keyed<M> {
    /// The identity of an entity.
    type Key;

    /// Returns the way to one entity.
    #[doc(hidden)]
    fn route(&self, key: Self::Key) -> Arc<dyn Route<M>>;
}

/// A key of the type `K`, a reference to one, or a `&str` for a `String`.
#[diagnostic::on_unimplemented(message = "the key of these entities is a `{K}`, not a `{Self}`")]
pub trait IntoKey<K> {
    /// Returns the key.
    fn into_key(self) -> K;
}

impl<M, S: Keyed<M>> Keyed<M> for &S {
    type Key = S::Key;

    fn route(&self, key: S::Key) -> Arc<dyn Route<M>> {
        S::route(self, key)
    }
}

impl<K> IntoKey<K> for K {
    fn into_key(self) -> K {
        self
    }
}

impl<K: Clone> IntoKey<K> for &K {
    fn into_key(self) -> K {
        self.clone()
    }
}

impl IntoKey<String> for &str {
    fn into_key(self) -> String {
        self.to_owned()
    }
}

/// Returns the error of a call with an id to a receiver that would ignore it.
pub(super) fn no_ids(receiver: impl fmt::Display) -> Error {
    Error::Unsupported(format!("{receiver} is no durable actor, so it keeps no ids"))
}

/// Returns the error of a call that wants a position from a receiver without events.
pub(super) fn no_position(receiver: impl fmt::Display) -> Error {
    Error::Unsupported(format!("{receiver} is no durable actor, so its answer has no position"))
}

impl Asking {
    /// Makes an ask whose request `send` creates and [sends](Self::send). So the caller need not know its type.
    pub async fn ask<'a, T: Send + 'static>(
        within: Duration,
        send: impl FnOnce(Reply<T>, Self) -> BoxFuture<'a, Result<(), AskError>>,
    ) -> Result<T, AskError> {
        let (reply, answer) = Answer::within(within);
        send(reply, Self { ask: answer.ask(), within }).await?;
        answer.wait(None).await
    }

    /// Sends the request, and waits until the ask has its outcome. An answer stays for the caller.
    pub async fn send<M: Message>(self, to: &Address<M>, request: M) -> Result<(), AskError> {
        to.send_request(request, self.ask).await
    }
}

impl fmt::Debug for Asking {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Asking").field(&self.within).finish()
    }
}
