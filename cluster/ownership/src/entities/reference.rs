//! One entity, as the target of a handle.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::time::timeout;
use umbel_actors::__private::methods::{Asking, EntityPath, Route};
use umbel_actors::methods::{Error, Interface, Invocation, Keyed, Target};
use umbel_actors::{AskError, RemoteMessage, System};

use super::entity::{AsyncEntity, Entities, EntityContext};
use super::gates::Wait;
use super::key::{AnyKey, Key};
use super::mail::Mail;
use super::sender::Sender;

/// The route to one entity.
pub(super) struct Reference<K: Key, M: RemoteMessage> {
    pub(super) sender: Arc<Sender<K, M>>,
    pub(super) key: K,
}

impl<E: AsyncEntity> Keyed<E::Message> for Entities<E> {
    type Key = E::Key;

    fn route(&self, key: E::Key) -> Arc<dyn Route<E::Message>> {
        Arc::new(Reference { sender: self.0.clone(), key })
    }
}

impl<E: AsyncEntity<Message = Invocation<A>>, A: Interface> EntityContext<'_, E> {
    /// Returns the handle of this entity. It can travel in messages, and it makes the messages of timers:
    /// `context.send_after("flush", delay, context.me().flush().message())`.
    #[must_use]
    pub fn me(&self) -> A::Handle {
        Target::routed(self.entities().route(self.key().clone())).into()
    }
}

impl<K: Key, M: RemoteMessage> Route<M> for Reference<K, M> {
    fn send(
        &self,
        message: M,
        ask: Option<Asking>,
        within: Option<Duration>,
    ) -> BoxFuture<'_, Result<(), Error>> {
        let sender = &self.sender;
        let key = self.key.clone();
        match (ask, within) {
            (Some(ask), _) => Box::pin(async move {
                let within = ask.within;
                let hash =
                    key.stable_hash().map_err(|why| AskError::Unencodable(why.to_string()))?;
                sender.router.admit_ask(&key, hash, within).await?;
                let (shard, address) = sender.shard(hash);
                let asked = ask.send(address, Mail::new(shard, key, message)).await;
                Ok(asked.map_err(|why| sender.router.explain(why, hash, within))?)
            }),
            (None, None) => {
                Box::pin(async move { Ok(sender.tell(key, message, Wait::Unlimited).await?) })
            }
            (None, Some(within)) => Box::pin(async move {
                let told = timeout(within, sender.tell(key, message, Wait::UntilDeadline)).await;
                Ok(told.map_err(|_| AskError::NoRoom(within))??)
            }),
        }
    }

    fn deadline(&self) -> Duration {
        self.sender.ask_deadline(&self.key)
    }

    fn try_send(&self, message: M) -> Result<(), Error> {
        Ok(self.sender.try_tell(self.key.clone(), message)?)
    }

    fn is_own(&self) -> bool {
        self.sender.router.gates.identity(<dyn AnyKey>::hash_or_zero(&self.key)).is_running()
    }

    fn until_moved(&self) -> BoxFuture<'static, ()> {
        let (_, address) = self.sender.shard(<dyn AnyKey>::hash_or_zero(&self.key));
        address.until_moved()
    }

    fn system(&self) -> &System {
        self.sender.router.shared.node.system()
    }

    fn path(&self) -> Result<EntityPath, String> {
        Ok(EntityPath { name: self.sender.router.name.to_string(), key: self.key.encode()? })
    }
}

impl<K: Key, M: RemoteMessage> fmt::Display for Reference<K, M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.sender.router.name, self.key.describe())
    }
}
