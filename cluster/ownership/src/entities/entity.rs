//! The trait that an entity implements.

use std::fmt;
use std::hash::Hash;

use futures_util::future::BoxFuture;
use serde::Serialize;
use serde::de::DeserializeOwned;
use umbel_actors::{RemoteMessage, System};

/// A small state with a key, of which a cluster can run millions. Each runs on one node at a time.
///
/// The first message starts an entity as its `Default`. **Its state is in memory only.** It is lost
/// after a panic, when the entity was idle for two minutes, and when it changes its node: see
/// [`EntityOptions`](crate::EntityOptions). Load lasting state in [`started`](Self::started).
///
/// Many entities share one actor, so the methods must not block. Use [`EntityContext::wait`] for I/O.
pub trait Entity: Default + Send + 'static {
    /// The identity of an entity. Equal keys must have equal encodings, of at most 1 KiB.
    type Key: Clone + Eq + Hash + Serialize + DeserializeOwned + Send + Sync + 'static;

    /// The messages that an entity handles.
    type Message: RemoteMessage;

    /// Handles a message.
    fn handle(&mut self, message: Self::Message, context: &mut EntityContext<'_, Self>);

    /// Prepares a new entity, before its first message. Not called if its state has moved with it.
    fn started(&mut self, context: &mut EntityContext<'_, Self>) {
        let _ = context;
    }
}

/// The rest of an entity's work, after a wait.
pub(super) type Continuation<E> = Box<dyn FnOnce(&mut E, &mut EntityContext<'_, E>) + Send>;

/// An entity's access to itself and its node.
pub struct EntityContext<'a, E: Entity> {
    pub(super) key: &'a E::Key,
    pub(super) epoch: u64,
    pub(super) system: &'a System,
    pub(super) waits: Vec<BoxFuture<'static, Continuation<E>>>,
    pub(super) stops: bool,
}

impl<E: Entity> EntityContext<'_, E> {
    /// Returns the key of the entity.
    #[must_use]
    pub fn key(&self) -> &E::Key {
        self.key
    }

    /// Returns the epoch of the entity's shard. It is higher on each later node. Pass it to other
    /// systems, so that they can reject the writes of a former holder.
    #[must_use]
    pub fn epoch(&self) -> u64 {
        self.epoch
    }

    /// Returns the system of the entity's node.
    #[must_use]
    pub fn system(&self) -> &System {
        self.system
    }

    /// Runs `work`, and then passes its result to `then`. The entity handles no message meanwhile, and
    /// all others go on. Several waits of one call run concurrently.
    ///
    /// Give `work` a deadline: if 4,096 messages queue up behind waits, the other entities wait too.
    /// If none ends for 10 s then, or if `work` delays a move for 5 s, it is cancelled and the entity
    /// is dropped. Entities that wait to send to each other can block in this way under overload.
    pub fn wait<W>(
        &mut self,
        work: W,
        then: impl FnOnce(&mut E, W::Output, &mut EntityContext<'_, E>) + Send + 'static,
    ) where
        W: Future<Output: Send> + Send + 'static,
    {
        self.waits.push(Box::pin(async move {
            let output = work.await;
            let then: Continuation<E> = Box::new(|entity, context| then(entity, output, context));
            then
        }));
    }

    /// Ends the entity after this call and its waits. The next message starts it anew.
    pub fn stop(&mut self) {
        self.stops = true;
    }
}

impl<E: Entity> fmt::Debug for EntityContext<'_, E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("EntityContext").field("epoch", &self.epoch).finish_non_exhaustive()
    }
}
