//! One entity, as the target of a handle.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::time::timeout;
use umbel_actors::__private::methods::{Asking, EntityPath, Route};
use umbel_actors::methods::{Error, Interface, Invocation, Keyed, Target};
use umbel_actors::{AskError, System};

use super::host::describe;
use super::mail::Mail;
use super::{AsyncEntity, Entities, EntityContext, parcel};

/// The route to one entity.
struct Reference<E: AsyncEntity> {
    entities: Entities<E>,
    key: E::Key,
}

impl<E: AsyncEntity> Keyed<E::Message> for Entities<E> {
    type Key = E::Key;

    fn route(&self, key: E::Key) -> Arc<dyn Route<E::Message>> {
        Arc::new(Reference { entities: self.clone(), key })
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

impl<E: AsyncEntity> Route<E::Message> for Reference<E> {
    fn send(
        &self,
        message: E::Message,
        ask: Option<Asking>,
        within: Option<Duration>,
    ) -> BoxFuture<'_, Result<(), Error>> {
        let (entities, key) = (&self.entities, self.key.clone());
        match (ask, within) {
            (Some(ask), _) => Box::pin(async move {
                let asked = entities.ask_by(ask.within, key, |(to, shard), key, _| {
                    ask.send(to, Mail::new(shard, key, message))
                });
                Ok(asked.await?)
            }),
            (None, None) => Box::pin(async move { Ok(entities.tell(key, message).await?) }),
            (None, Some(within)) => Box::pin(async move {
                let told = timeout(within, entities.tell(key, message)).await;
                Ok(told.map_err(|_| AskError::NoRoom(within))??)
            }),
        }
    }

    fn deadline(&self) -> Duration {
        self.entities.ask_deadline(&self.key)
    }

    fn try_send(&self, message: E::Message) -> Result<(), Error> {
        Ok(self.entities.try_tell(self.key.clone(), message)?)
    }

    fn system(&self) -> &System {
        self.entities.shared.node.system()
    }

    fn path(&self) -> Result<EntityPath, String> {
        Ok(EntityPath { name: self.entities.name.to_string(), key: parcel::encode(&self.key)? })
    }
}

impl<E: AsyncEntity> fmt::Display for Reference<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.entities.name, describe(&self.key))
    }
}
