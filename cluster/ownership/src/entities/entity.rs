//! The traits that entities implement. They and the types below name each other in their public signatures.

mod activation;
mod context;
mod handle;
mod options;

use std::future::ready;
use std::hash::Hash;

use serde::Serialize;
use serde::de::DeserializeOwned;
use umbel_actors::RemoteMessage;
use umbel_actors::simple::ActorResult;

pub(super) use self::activation::{Activator, Environment};
pub use self::context::EntityContext;
pub use self::handle::Entities;
pub use self::options::EntityOptions;
use super::instance::{EntityError, Parting};

/// An actor with a key, of which a cluster can run millions. Each runs on one node at a time.
///
/// The first message starts an entity. It handles one message after the other, and has a queue of its
/// own, so an entity that waits delays no other. Many entities share a thread: do not block it.
///
/// **The state is in memory only.** It is lost after a failure, when the entity was idle for two
/// minutes, and when it changes its node: see [`EntityOptions`]. Load lasting
/// state in [`start`](Self::start).
///
/// `#[umbel::actor(entity(key = K))]` implements this trait, as the [module](super) shows. Implement it by
/// hand for a message type of your own:
///
/// ```
/// use serde::{Deserialize, Serialize};
/// use umbel::ownership::entities::EntityError;
/// use umbel_ownership::entities::AsyncEntity;
/// use umbel::ownership::{Entities, EntityContext};
/// use umbel::{ActorResult, AskError, Message, Reply};
///
/// #[derive(Message, Serialize, Deserialize)]
/// #[message(remote)]
/// struct Deposit(u64, Reply<u64>);
///
/// struct Wallet(u64);
///
/// impl AsyncEntity for Wallet {
///     type Key = String;
///     type Message = Deposit;
///     type Resources = ();
///
///     async fn start(_: &mut EntityContext<'_, Self>) -> Result<Self, EntityError> {
///         Ok(Self(0))
///     }
///
///     async fn handle(&mut self, Deposit(cents, reply): Deposit, _: &mut EntityContext<'_, Self>) -> ActorResult {
///         self.0 += cents;
///         reply.send(self.0);
///         Ok(())
///     }
/// }
///
/// async fn pay_ada(wallets: &Entities<Wallet>) -> Result<u64, AskError> {
///     wallets.ask("ada".into(), |reply| Deposit(100, reply)).await
/// }
/// ```
pub trait AsyncEntity: Sized + Send + 'static {
    /// The identity of an entity. Equal keys must have equal encodings, of at most 1 KiB.
    type Key: Clone + Eq + Hash + Serialize + DeserializeOwned + Send + Sync + 'static;

    /// The messages that an entity handles.
    type Message: RemoteMessage;

    /// The value that all entities of the type share on one node, such as a database, or `()`.
    type Resources: Send + Sync + 'static;

    /// Creates the entity, before its first message. Not called if its state has moved with it.
    ///
    /// After an error or a panic, the messages in its queue become dead letters, and their callers
    /// learn that they were not handled. The next message tries again.
    fn start(
        context: &mut EntityContext<'_, Self>,
    ) -> impl Future<Output = Result<Self, EntityError>> + Send;

    /// Handles a message. An error or a panic ends the entity, and its next message starts it anew.
    fn handle(
        &mut self,
        message: Self::Message,
        context: &mut EntityContext<'_, Self>,
    ) -> impl Future<Output = ActorResult> + Send;

    /// Prepares an entity whose state has moved to this node, before its next message. Use it to
    /// pass the new [epoch](EntityContext::epoch) to other systems. An error ends the entity.
    fn arrived(
        &mut self,
        context: &mut EntityContext<'_, Self>,
    ) -> impl Future<Output = ActorResult> + Send {
        let _ = context;
        ready(Ok(()))
    }

    /// Cleans up before the entity ends on this node, or moves. It starts nowhere else until this has
    /// returned. An error is logged. Not called after a failure, or when the node dies or loses its lease.
    fn stopped(
        &mut self,
        why: Parting,
        context: &mut EntityContext<'_, Self>,
    ) -> impl Future<Output = ActorResult> + Send {
        let _ = (why, context);
        ready(Ok(()))
    }
}

/// An entity whose methods are synchronous, and which starts as its `Default`. It is an
/// [`AsyncEntity`](crate::entities::AsyncEntity) in all other respects: implement that trait for I/O.
///
/// **Its state is in memory only.** It is lost after a panic, when the entity was idle for two minutes,
/// and when it changes its node: see [`EntityOptions`].
///
/// Many entities share a thread, so the methods must not block. Use [`EntityContext::wait`] to wait.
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

#[diagnostic::do_not_recommend]
impl<E: Entity> AsyncEntity for E {
    type Key = <E as Entity>::Key;
    type Message = <E as Entity>::Message;
    type Resources = ();

    fn start(
        context: &mut EntityContext<'_, Self>,
    ) -> impl Future<Output = Result<Self, EntityError>> + Send {
        let mut entity = E::default();
        context.prepare(&mut entity);
        entity.started(context);
        ready(Ok(entity))
    }

    #[inline]
    fn handle(
        &mut self,
        message: Self::Message,
        context: &mut EntityContext<'_, Self>,
    ) -> impl Future<Output = ActorResult> + Send {
        Entity::handle(self, message, context);
        ready(Ok(()))
    }
}
