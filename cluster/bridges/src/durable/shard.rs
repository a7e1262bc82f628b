//! The entity that stands for one shard of a kind.

use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use umbel_actors::simple::ActorResult;
use umbel_actors::{Message, Reply};
use umbel_durable::__private::{Caller, Inbox, Outcome, Request, Tenure};
use umbel_durable::store::{SHARDS, shards};
use umbel_ownership::__private::shard_of;
use umbel_ownership::entities::{AsyncEntity, EntityError, Parting};
use umbel_ownership::{EntityContext, KeyChanges, KeyStore, KeyStoreError};

/// The entity that grants its shard to the worker of its node, for as long as it runs.
pub(crate) struct Shard(Tenure);

#[derive(Message, Serialize, Deserialize)]
#[message(remote, name = "umbel.Durable")]
pub(crate) enum ToShard {
    /// A request, with the time for which its caller waits.
    Request(Request, Duration, Reply<Outcome>),
    Hint,
}

/// The keys of the entities. Each is alone in the entities' shard of the same number, so the cluster
/// balances them one by one.
#[derive(Clone)]
pub(crate) struct Keys([u16; SHARDS]);

impl Keys {
    pub(crate) fn new() -> Self {
        let key = |shard| (0..=u16::MAX).find(|key| shard_of(key, SHARDS) == Ok(shard as u16));
        Self(std::array::from_fn(|shard| key(shard).expect("each shard has a key below 65,536")))
    }

    pub(crate) fn of(&self, shard: u8) -> u16 {
        self.0[usize::from(shard)]
    }
}

/// All entities run at all times, because their shards may have reminders.
impl KeyStore<u16> for Keys {
    async fn load(&self, shard: u16) -> Result<Vec<u16>, KeyStoreError> {
        Ok(self.0.get(usize::from(shard)).copied().into_iter().collect())
    }

    async fn save(&self, _: &KeyChanges<u16>) -> Result<(), KeyStoreError> {
        Ok(())
    }
}

impl AsyncEntity for Shard {
    type Key = u16;
    type Message = ToShard;
    type Resources = (Arc<Inbox>, Keys);

    async fn start(context: &mut EntityContext<'_, Self>) -> Result<Self, EntityError> {
        let (inbox, keys) = context.resources();
        let shard = shards().find(|it| keys.of(*it) == *context.key());
        Ok(Self(inbox.grant(shard.ok_or("no shard has this key")?, Some(context.leases()))))
    }

    async fn handle(
        &mut self,
        message: ToShard,
        context: &mut EntityContext<'_, Self>,
    ) -> ActorResult {
        let (inbox, _) = context.resources();
        match message {
            ToShard::Hint => inbox.hint(self.0.shard()),
            ToShard::Request(request, within, reply) => {
                inbox.submit(request, reply.remaining().unwrap_or(within), Caller::Remote(reply));
            }
        }
        Ok(())
    }

    async fn stopped(&mut self, _: Parting, _: &mut EntityContext<'_, Self>) -> ActorResult {
        self.0.release().await;
        Ok(())
    }
}
