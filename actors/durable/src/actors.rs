//! The handle to all durable actors of one kind.
//!
//! The folder has its further methods: for events, dead letters and pauses, and for the inspection and check of
//! stored rows.

pub(crate) mod check;
pub(crate) mod dead;
pub(crate) mod events;
pub(crate) mod inspection;
pub(crate) mod pauses;

use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

use umbel_actors::methods::Interface;

use crate::DurableError;
use crate::client::{Client, Draft};
use crate::data::json;
use crate::data::limits::REQUEST_DEADLINE;
use crate::durable::Durable;
use crate::durable::answer::decode_answer;
use crate::durable::methods::Implements;
use crate::durable::reference::Reference;

/// The handle to all durable actors of the kind `A`, wherever they run. Cheap to clone.
///
/// [`get`](Self::get) returns one actor with methods. The asks and tells are for an actor that implements
/// [`Durable`] by hand. A request waits for a holder and for the database until its deadline.
pub struct Actors<A> {
    pub(crate) client: Client,
    pub(crate) within: Duration,
    actor: PhantomData<fn(A)>,
}

impl<A: Durable> Actors<A> {
    pub(crate) fn new(client: Client) -> Self {
        Self { client, within: REQUEST_DEADLINE, actor: PhantomData }
    }

    /// Returns the handle of the actor with this key, of 1 to 256 bytes. Each key has an actor, which
    /// begins as its `Default`.
    #[must_use]
    pub fn get(&self, key: impl AsRef<str>) -> <A::Interface as Interface>::Handle
    where
        A: Implements,
    {
        Reference::new(&self.client, key.as_ref(), self.within).handle::<A::Interface>()
    }

    /// Returns the same actors with another deadline for requests. Default: [`REQUEST_DEADLINE`].
    #[must_use]
    pub fn within(&self, deadline: Duration) -> Self {
        Self { within: deadline, ..self.clone() }
    }

    /// Runs a turn, and returns its answer after the commit. The handler runs at most once.
    ///
    /// # Errors
    /// Returns a [`DurableError`].
    pub async fn ask(&self, key: &str, message: A::Message) -> Result<A::Answer, DurableError> {
        decode_answer(&self.call(key, None, message, false).await?)
    }

    /// Asks under an id. Requests with the same key and id take effect once, and get the same answer. Umbel
    /// repeats the request until its deadline, or until two holders have died with it.
    ///
    /// # Errors
    /// Returns a [`DurableError`].
    pub async fn ask_once(
        &self,
        key: &str,
        id: &str,
        message: A::Message,
    ) -> Result<A::Answer, DurableError> {
        decode_answer(&self.call(key, Some(id), message, false).await?)
    }

    /// Stores a message, and returns after the commit. The message then takes effect exactly once, or
    /// becomes a dead letter.
    ///
    /// # Errors
    /// Returns a [`DurableError`].
    pub async fn tell(&self, key: &str, message: A::Message) -> Result<(), DurableError> {
        self.call(key, None, message, true).await.map(drop)
    }

    /// Tells under an id, so that the message is stored once. Umbel repeats the request until its deadline.
    ///
    /// # Errors
    /// Returns a [`DurableError`].
    pub async fn tell_once(
        &self,
        key: &str,
        id: &str,
        message: A::Message,
    ) -> Result<(), DurableError> {
        self.call(key, Some(id), message, true).await.map(drop)
    }

    async fn call(
        &self,
        key: &str,
        id: Option<&str>,
        message: A::Message,
        is_tell: bool,
    ) -> Result<Arc<str>, DurableError> {
        let message = json::encode_message(&message);
        let draft = Draft { key, id, message, is_tell, is_pure_read: false, position: None };
        self.client.call(draft, self.within).await
    }
}

impl<A> Clone for Actors<A> {
    fn clone(&self) -> Self {
        Self { client: self.client.clone(), within: self.within, actor: PhantomData }
    }
}

impl<A> fmt::Debug for Actors<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Actors").field(&self.client.kind).finish()
    }
}
