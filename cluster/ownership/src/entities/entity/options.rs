//! The options of a type of entities.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{AsyncEntity, Entity};
use crate::entities::remembered::{self, KeyStore};
use crate::entities::settings::Settings;
use crate::entities::state::StateCodec;
use crate::error::OwnershipError;
use crate::holding::Lapse;

/// The options of a type of entities. Use the same ones on every node. Clones share the resources.
#[must_use]
pub struct EntityOptions<E: AsyncEntity> {
    pub(super) resources: Arc<E::Resources>,
    pub(in crate::entities) settings: Settings,
    pub(super) prepare: Option<Arc<Prepare<E>>>,
    pub(super) codec: Option<Arc<StateCodec<E>>>,
}

type Prepare<E> = dyn Fn(&mut E) + Send + Sync;

impl<E: AsyncEntity> EntityOptions<E> {
    /// Returns the defaults.
    pub fn new() -> Self
    where
        E::Resources: Default,
    {
        Self::with_resources(E::Resources::default())
    }

    /// Returns the defaults, for entities that share `resources` on this node.
    pub fn with_resources(resources: E::Resources) -> Self {
        Self {
            resources: Arc::new(resources),
            settings: Settings::default(),
            prepare: None,
            codec: None,
        }
    }

    /// Kills the entities when the lease lapses, for those that stand for work outside their turns.
    #[doc(hidden)]
    pub fn end_with_lease(self) -> Self {
        Self { settings: Settings { at_lapse: Lapse::End, ..self.settings }, ..self }
    }

    /// Sets the number of groups in which the entities move: a power of two up to 4,096. It can never
    /// change for a name. Choose at least ten for each node. Default: 256.
    pub fn shards(self, shards: u16) -> Self {
        Self { settings: Settings { shards, ..self.settings }, ..self }
    }

    /// Sets the number of actors that run the entities on this node, and so of the cores that they can
    /// use. One is fastest for short handlers, because messages arrive in batches. Default: 1.
    pub fn workers(self, workers: u16) -> Self {
        Self { settings: Settings { workers, ..self.settings }, ..self }
    }

    /// Sets the time without a message after which an entity is dropped, from 1 s on. That happens up
    /// to a quarter later. `Duration::MAX` keeps entities. Default: 2 minutes.
    pub fn passivate_after(self, idle_max: Duration) -> Self {
        Self { settings: Settings { idle_max, ..self.settings }, ..self }
    }

    /// Sets the number of entities on this node above which the least recently used ones of the largest
    /// shard are evicted. Remembered entities are not: messages for new keys become dead letters instead.
    /// Default: 1,000,000.
    pub fn entities_max(self, entities_max: usize) -> Self {
        Self { settings: Settings { entities_max, ..self.settings }, ..self }
    }

    /// Calls `prepare` for each [`Entity`] that starts on this node or moves to it, before all its methods.
    /// Use it for fields that belong to the node, such as a handle to a database. An [`AsyncEntity`] has its
    /// [resources](Self::with_resources) for that. The reload of a module calls it again for its running entities.
    pub fn prepare(self, prepare: impl Fn(&mut E) + Send + Sync + 'static) -> Self
    where
        E: Entity,
    {
        Self { prepare: Some(Arc::new(prepare)), ..self }
    }

    /// Sets the number of messages in one entity's queue from which its senders wait. Messages that are
    /// already on their way still join the queue. Default: 1,024.
    pub fn queue_capacity(self, queue_capacity: usize) -> Self {
        Self { settings: Settings { queue_capacity, ..self.settings }, ..self }
    }

    /// Sets the time in which a moving entity must finish its turn and its hook `stopped`. Otherwise it
    /// starts anew on the next holder, with its queue. Other entities do not wait for it. Default: 30 s,
    /// or three eighths of the deadline of a leave if that is more.
    pub fn finish_within(self, finish_within: Duration) -> Self {
        Self {
            settings: Settings { finish_within, is_finish_within_set: true, ..self.settings },
            ..self
        }
    }

    /// Sets the time after which a method or a hook is cancelled at its next `await`. Default: no limit.
    ///
    /// The entity then fails as after a panic: it loses its state and its timers, and starts anew for the rest of its
    /// queue. The caller gets [`AskError::Dropped`](umbel_actors::AskError::Dropped). The time counts from the turn's
    /// first wait, and begins anew after the node was frozen.
    pub fn turn_within(self, turn_within: Duration) -> Self {
        Self { settings: Settings { turn_within: Some(turn_within), ..self.settings }, ..self }
    }

    /// Sends the states along in planned moves: when a node leaves, and when shards are rebalanced.
    ///
    /// Fields and variants are identified by their names, so a new version may reorder them, and add
    /// fields with `#[serde(default)]`. A state may contain no `Address`, `Reply` or handle, and take
    /// 63 MiB. One that cannot be encoded or decoded is logged and dropped.
    ///
    /// A state is also dropped if it writes a field under another name than it reads, as with
    /// `#[serde(rename(serialize = "sum"))]`. To check this, the old node decodes and drops copies.
    pub fn move_states(self) -> Self
    where
        E: Serialize + DeserializeOwned,
    {
        Self { codec: Some(Arc::new(StateCodec::new())), ..self }
    }

    /// Records in `store` which entities have started and not stopped. The next holder starts them
    /// without a message, 10,000 a second. They are neither passivated nor evicted, and they restart
    /// after a failure, with a delay that grows from 1 s to 30 s.
    pub fn remember(self, store: impl KeyStore<E::Key>) -> Self {
        let store = Some(remembered::erase(store));
        Self { settings: Settings { store, ..self.settings }, ..self }
    }

    /// Checks the options, and returns the number of shards.
    pub(crate) fn check(&self) -> Result<u16, OwnershipError> {
        self.settings.check()
    }
}

impl<E: AsyncEntity<Resources: Default>> Default for EntityOptions<E> {
    fn default() -> Self {
        Self::new()
    }
}

impl<E: AsyncEntity> Clone for EntityOptions<E> {
    fn clone(&self) -> Self {
        Self {
            resources: self.resources.clone(),
            settings: self.settings.clone(),
            prepare: self.prepare.clone(),
            codec: self.codec.clone(),
        }
    }
}

impl<E: AsyncEntity> fmt::Debug for EntityOptions<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("EntityOptions")
            .field("shards", &self.settings.shards)
            .field("workers", &self.settings.workers)
            .field("passivate_after", &self.settings.idle_max)
            .field("entities_max", &self.settings.entities_max)
            .field("queue_capacity", &self.settings.queue_capacity)
            .field("finish_within", &self.settings.finish_within)
            .field("turn_within", &self.settings.turn_within)
            .finish_non_exhaustive()
    }
}
