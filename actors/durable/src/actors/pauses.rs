//! The pauses of stored mail.

use std::sync::Arc;

use crate::actors::Actors;
use crate::data::limits::{self, COMPARE_WITHIN};
use crate::durable::Durable;
use crate::node::shared::Shared;
use crate::store::{ALL_KEYS, Store, StoreError, shard_of, shards};

/// Maximum number of pauses on a page.
const PAGE: usize = 1000;

/// A choice among the actors of a kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Keys<'a> {
    /// The actor with this key.
    One(&'a str),
    /// The whole kind.
    All,
}

impl<A: Durable> Actors<A> {
    /// Stops the stored messages and reminders of some actors on all nodes, within about a second.
    ///
    /// Running turns finish, tells are stored, and awaited calls go on. The pause is stored, and lasts until
    /// [`resume`](Self::resume).
    ///
    /// # Errors
    /// Returns the error of the store.
    pub async fn pause(&self, keys: Keys<'_>) -> Result<(), StoreError> {
        self.client.shared.store_of(A::KIND).await?.pause(A::KIND, &keys.stored()?).await?;
        self.hint(keys);
        Ok(())
    }

    /// Ends the pause with the same `keys`, if there is one. So the pauses of single keys outlast one of the kind.
    ///
    /// # Errors
    /// Returns the error of the store.
    pub async fn resume(&self, keys: Keys<'_>) -> Result<(), StoreError> {
        self.client.shared.store_of(A::KIND).await?.resume(A::KIND, &keys.stored()?).await?;
        self.hint(keys);
        Ok(())
    }

    /// Returns up to 1,000 paused keys that follow `after`. An empty one stands for [`Keys::All`].
    ///
    /// # Errors
    /// Returns the error of the store.
    pub async fn paused(&self, after: Option<&str>) -> Result<Vec<Arc<str>>, StoreError> {
        self.client.shared.store.paused(A::KIND, after, PAGE).await
    }

    fn hint(&self, keys: Keys<'_>) {
        let hint = |shard| self.client.shared.hint(A::KIND, shard);
        match keys {
            Keys::One(key) => hint(shard_of(key)),
            Keys::All => shards().for_each(hint),
        }
    }
}

impl Shared {
    /// Returns this node's store, unless the holders of a kind have another one.
    pub(crate) async fn store_of(&self, kind: &str) -> Result<&dyn Store, StoreError> {
        if let Some(cluster) = &self.cluster
            && cluster.has_other_store(kind, COMPARE_WITHIN).await
        {
            let why = format!(
                "this node cannot pause or resume `{kind}`, because holders have another database"
            );
            return Err(StoreError::Unavailable(why));
        }
        Ok(&*self.store)
    }
}

impl Keys<'_> {
    pub(crate) fn stored(self) -> Result<Arc<str>, StoreError> {
        match self {
            Self::One(key) => limits::name("key", key).map_err(StoreError::Rejected),
            Self::All => Ok(ALL_KEYS.into()),
        }
    }
}
