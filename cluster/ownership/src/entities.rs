//! Small states that the cluster starts by their first message, and spreads over its nodes.

mod census;
mod entity;
mod mail;
mod options;
mod remembered;
mod runner;
mod shard;
mod worker;

use std::cell::Cell;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use serde::Serialize;
use umbel_actors::__private::rendezvous;
use umbel_actors::codec::{self, EncodeError};
use umbel_actors::{ASK_DEADLINE, Address, AskError, Reply, TellError};
use umbel_grants::{Key, Name};

pub(crate) use self::census::Census;
pub use self::entity::{Entity, EntityContext};
use self::mail::Mail;
pub use self::options::EntityOptions;
pub use self::remembered::{KeyChanges, KeyStore, KeyStoreError};
pub(crate) use self::runner::ShardRunner;
use crate::ownership::Holder;
use crate::shared::Shared;

/// Maximum length of an encoded key.
const KEY_BYTES_MAX: usize = 1024;

/// The handle to all entities of one name. Cheap to clone.
///
/// The messages of one sender to one entity arrive in order, each at most once. A planned move loses
/// none of them.
pub struct Entities<E: Entity> {
    shared: Arc<Shared>,
    name: Name,
    shards: Arc<[Address<Mail<E>>]>,
}

impl<E: Entity> Entities<E> {
    pub(crate) fn new(shared: &Arc<Shared>, name: Name, shards: u16, since: u64) -> Self {
        let keys = (0..shards).map(|shard| Key { name: name.clone(), shard: Some(shard) });
        let shards = keys.map(|key| Address::owned(shared.whereabouts(key, since))).collect();
        Self { shared: shared.clone(), name, shards }
    }

    /// Sends a message to an entity, which starts if it does not run. Waits while there is no room, or
    /// while the entity changes its node.
    ///
    /// # Errors
    /// Returns a [`TellError`] that contains the message.
    pub async fn tell(
        &self,
        key: E::Key,
        message: E::Message,
    ) -> Result<(), TellError<E::Message>> {
        let (shard, address) = match self.shard(&key) {
            Ok(found) => found,
            Err(why) => return Err(TellError::Unencodable { message, why }),
        };
        address.tell_owned(Mail::new(shard, key, message)).await.map_err(Mail::not_sent)
    }

    /// Sends a message to an entity if that is possible at once.
    ///
    /// # Errors
    /// Returns a [`TellError`] that contains the message: `Restarting` while the entity changes its node.
    pub fn try_tell(&self, key: E::Key, message: E::Message) -> Result<(), TellError<E::Message>> {
        match self.shard(&key) {
            Ok((shard, address)) => {
                address.try_tell(Mail::new(shard, key, message)).map_err(Mail::not_sent)
            }
            Err(why) => Err(TellError::Unencodable { message, why }),
        }
    }

    /// Sends a request to an entity and waits for its answer, for at most [`ASK_DEADLINE`].
    ///
    /// # Errors
    /// Returns an [`AskError`].
    pub async fn ask<T: Send + 'static>(
        &self,
        key: E::Key,
        request: impl FnOnce(Reply<T>) -> E::Message,
    ) -> Result<T, AskError> {
        self.ask_within(ASK_DEADLINE, key, request).await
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
        let (shard, address) =
            self.shard(&key).map_err(|why| AskError::Unencodable(why.to_string()))?;
        address.ask_within(deadline, move |reply| Mail::new(shard, key, request(reply))).await
    }

    /// Returns the holder of each shard, as far as this node knows.
    #[must_use]
    pub fn holders(&self) -> Vec<Option<Holder>> {
        let state = self.shared.state.lock();
        let key = |shard| Key { name: self.name.clone(), shard: Some(shard as u16) };
        (0..self.shards.len()).map(|shard| Holder::of(&state.table, &key(shard))).collect()
    }

    fn shard(&self, key: &E::Key) -> Result<(u16, &Address<Mail<E>>), EncodeError> {
        shard_of(key, self.shards.len()).map(|shard| (shard, &self.shards[usize::from(shard)]))
    }
}

/// Returns the top bits of the hash of a key. This must never change: all versions have to agree.
fn shard_of(key: &impl Serialize, shards: usize) -> Result<u16, EncodeError> {
    thread_local! {
        /// Saves an allocation for each message.
        static BUFFER: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
    }
    let mut bytes = BUFFER.take();
    bytes.clear();
    codec::encode(key, &mut bytes, KEY_BYTES_MAX)?;
    let hash = rendezvous::mixed(rendezvous::place(&bytes));
    BUFFER.set(bytes);
    Ok(hash.unbounded_shr(u64::BITS - shards.ilog2()) as u16)
}

impl<E: Entity> Clone for Entities<E> {
    fn clone(&self) -> Self {
        Self { shared: self.shared.clone(), name: self.name.clone(), shards: self.shards.clone() }
    }
}

impl<E: Entity> fmt::Debug for Entities<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Entities").field(&self.name).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_shard_of_a_key_never_changes() {
        assert_eq!(shard_of(&42_u64, 256), Ok(29));
        assert_eq!(shard_of(&"ada", 4096), Ok(1589));
        assert_eq!(shard_of(&"ada", 1), Ok(0));
    }
}
