//! The options of a type of entities.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;
use umbel_actors::codec::{self, Limits};
use umbel_grants::SHARDS_MAX;

use super::Entity;
use super::remembered::{AnyKeyStore, KeyStore};
use crate::error::OwnershipError;

/// Maximum length of an encoded state that moves.
const STATE_BYTES_MAX: usize = 16 << 20;

/// The options of a type of entities. Use the same ones on every node.
#[must_use]
pub struct EntityOptions<E: Entity> {
    pub(super) shards: u16,
    pub(super) workers: u16,
    pub(super) idle_max: Duration,
    pub(super) entities_max: usize,
    pub(super) prepare: Box<Prepare<E>>,
    pub(super) codec: Option<StateCodec<(E::Key, E)>>,
    pub(super) store: Option<Arc<dyn AnyKeyStore<E::Key>>>,
}

type Prepare<E> = dyn Fn(&mut E) + Send + Sync;

/// The functions that encode and decode an entity with its key.
pub(super) struct StateCodec<T> {
    pub(super) encode: fn(T) -> Result<Vec<u8>, String>,
    pub(super) decode: fn(Vec<u8>) -> Result<T, String>,
}

impl<E: Entity> EntityOptions<E> {
    /// Returns the defaults.
    pub fn new() -> Self {
        Self {
            shards: 256,
            workers: 1,
            idle_max: Duration::from_secs(120),
            entities_max: 1_000_000,
            prepare: Box::new(|_| {}),
            codec: None,
            store: None,
        }
    }

    /// Sets the number of groups in which the entities move: a power of two up to 4,096. It can never
    /// change for a name. Choose at least ten for each node. Default: 256.
    pub fn shards(self, shards: u16) -> Self {
        Self { shards, ..self }
    }

    /// Sets the number of actors that run the entities on this node, and so of the cores that they can
    /// use. One is fastest for short handlers, because messages arrive in batches. Default: 1.
    pub fn workers(self, workers: u16) -> Self {
        Self { workers, ..self }
    }

    /// Sets the time without a message after which an entity is dropped, from 1 s on. That happens up
    /// to a quarter later. `Duration::MAX` keeps entities. Default: 2 minutes.
    pub fn passivate_after(self, idle_max: Duration) -> Self {
        Self { idle_max, ..self }
    }

    /// Sets the number of entities on this node above which the least recently used ones of the largest
    /// shard are dropped. Default: 1,000,000.
    pub fn entities_max(self, entities_max: usize) -> Self {
        Self { entities_max, ..self }
    }

    /// Calls `prepare` for each entity that starts on this node or moves to it, before all its methods.
    /// Use it for fields that belong to the node, such as a handle to a database.
    pub fn prepare(self, prepare: impl Fn(&mut E) + Send + Sync + 'static) -> Self {
        Self { prepare: Box::new(prepare), ..self }
    }

    /// Sends the states along in planned moves: when a node leaves, and when shards are rebalanced.
    ///
    /// A state may have 16 MiB, and no `Address` or `Reply`. One that cannot be encoded or decoded is
    /// logged and dropped. As in messages, fields are identified by their order.
    pub fn move_states(self) -> Self
    where
        E: Serialize + DeserializeOwned,
    {
        let codec = StateCodec {
            encode: |state| {
                let mut bytes = Vec::new();
                codec::encode(&state, &mut bytes, STATE_BYTES_MAX)
                    .map_err(|why| why.to_string())?;
                Ok(bytes)
            },
            decode: |bytes| codec::decode(&bytes, Limits::default()).map_err(|why| why.to_string()),
        };
        Self { codec: Some(codec), ..self }
    }

    /// Records in `store` which entities have started and not stopped. The next holder starts them
    /// without a message, 10,000 a second. They are not dropped when they are idle.
    pub fn remember(self, store: impl KeyStore<E::Key>) -> Self {
        Self { store: Some(Arc::new(store)), ..self }
    }

    /// Checks the options, and returns the number of shards.
    pub(crate) fn check(&self) -> Result<u16, OwnershipError> {
        let (what, rule) = if !self.shards.is_power_of_two() || self.shards > SHARDS_MAX {
            ("`shards`", "choose a power of two up to 4096")
        } else if !(1..=self.shards).contains(&self.workers) {
            ("`workers`", "choose from 1 to the number of shards")
        } else if self.idle_max < Duration::from_secs(1) {
            ("`passivate_after`", "choose at least 1s")
        } else if self.entities_max < self.workers.into() {
            ("`entities_max`", "choose at least 1 for each worker")
        } else {
            return Ok(self.shards);
        };
        Err(OwnershipError::invalid(what, rule))
    }
}

impl<E: Entity> Default for EntityOptions<E> {
    fn default() -> Self {
        Self::new()
    }
}

impl<E: Entity> fmt::Debug for EntityOptions<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("EntityOptions")
            .field("shards", &self.shards)
            .field("workers", &self.workers)
            .field("passivate_after", &self.idle_max)
            .field("entities_max", &self.entities_max)
            .finish_non_exhaustive()
    }
}
