//! The handle through which a program reaches entities.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use umbel_actors::{AskError, Reply, TellError};

use super::AsyncEntity;
use crate::entities::gates::Wait;
use crate::entities::key::AnyKey;
use crate::entities::mail::Mail;
use crate::entities::sender::Sender;
use crate::grants::{Key, Name};
use crate::holding::Holder;
use crate::holding::shared::Shared;

/// The handle to all entities of one name. Cheap to clone.
///
/// The messages of one sender to one entity arrive in order, each at most once. A planned move loses
/// none of them.
pub struct Entities<E: AsyncEntity>(pub(in crate::entities) Arc<Sender<E::Key, E::Message>>);

impl<E: AsyncEntity> Entities<E> {
    pub(crate) fn new(shared: &Arc<Shared>, name: Name, shards: u16, since: u64) -> Self {
        Self(Arc::new(Sender::new(shared, name, shards, since)))
    }

    /// Returns the state of the node, and the key of a shard in its table.
    pub(crate) fn row(&self, shard: u16) -> (&Shared, Key) {
        (&self.0.router.shared, self.0.router.row(shard))
    }

    /// Sends a message to an entity, which starts if it does not run. Waits while the entity's queue is
    /// full, or while it changes its node.
    ///
    /// # Errors
    /// Returns a [`TellError`] that contains the message. It is `Full` only if the tell closes a cycle, or if the
    /// sender is an entity and the receiver is that entity itself or has made no room for 10 s.
    pub fn tell(
        &self,
        key: E::Key,
        message: E::Message,
    ) -> impl Future<Output = Result<(), TellError<E::Message>>> {
        self.0.tell(key, message, Wait::Unlimited)
    }

    /// Sends a message to an entity if that is possible at once.
    ///
    /// # Errors
    /// Returns a [`TellError`] that contains the message: `Full` while the entity's queue is full, and
    /// `Restarting` while it changes its node.
    pub fn try_tell(&self, key: E::Key, message: E::Message) -> Result<(), TellError<E::Message>> {
        self.0.try_tell(key, message)
    }

    /// Sends a request to an entity and waits for its answer, until the [default deadline](umbel_actors::ASK_DEADLINE).
    ///
    /// # Errors
    /// Returns an [`AskError`].
    pub async fn ask<T: Send + 'static>(
        &self,
        key: E::Key,
        request: impl FnOnce(Reply<T>) -> E::Message,
    ) -> Result<T, AskError> {
        self.0.ask(None, key, request).await
    }

    /// Sends a request to an entity and waits for its answer, for at most `deadline`.
    ///
    /// # Errors
    /// Returns an [`AskError`].
    pub async fn ask_within<T: Send + 'static>(
        &self,
        deadline: Duration,
        key: E::Key,
        request: impl FnOnce(Reply<T>) -> E::Message,
    ) -> Result<T, AskError> {
        self.0.ask(Some(deadline), key, request).await
    }

    /// Asks without a wait for room in the entity's queue. That wait would last through a move or a failover.
    #[doc(hidden)]
    pub async fn ask_ungated<T: Send + 'static>(
        &self,
        deadline: Duration,
        key: E::Key,
        request: impl FnOnce(Reply<T>) -> E::Message,
    ) -> Result<T, AskError> {
        let hash = key.stable_hash().map_err(|why| AskError::Unencodable(why.to_string()))?;
        let (shard, address) = self.0.shard(hash);
        address.ask_within(deadline, move |reply| Mail::new(shard, key, request(reply))).await
    }

    /// Returns the holder of each shard, as far as this node knows.
    #[must_use]
    pub fn holders(&self) -> Vec<Option<Holder>> {
        self.0.router.holders()
    }
}

impl<E: AsyncEntity> Clone for Entities<E> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<E: AsyncEntity> fmt::Debug for Entities<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Entities").field(&self.0.router.name).finish()
    }
}
