//! One actor for each way in which a row can move. Each counts its calls.

use serde::{Deserialize, Serialize};
use umbel_actors::simple::{Actor, ActorResult, Context};
use umbel_actors::{Message, Reply};
use umbel_durable::{Durable, Failure, Turn};
use umbel_ownership::{Entity, EntityContext};

#[derive(Message, Serialize, Deserialize)]
#[message(remote)]
pub(super) struct Count(pub(super) Reply<u64>);

/// A singleton or an entity, whose state is only in memory.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Counter(u64);

/// A durable kind that the database alone protects.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Revocable(Counter);

/// A durable kind that keeps the lease.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Leased(Counter);

impl Counter {
    fn raise(&mut self) -> u64 {
        self.0 += 1;
        self.0
    }
}

impl Actor for Counter {
    type Message = Count;

    async fn handle(&mut self, Count(reply): Count, _: &mut Context<Self>) -> ActorResult {
        reply.send(self.raise());
        Ok(())
    }
}

impl Entity for Counter {
    type Key = u64;
    type Message = Count;

    fn handle(&mut self, Count(reply): Count, _: &mut EntityContext<'_, Self>) {
        reply.send(self.raise());
    }
}

impl Durable for Revocable {
    const KIND: &str = "revocable";
    const PURE: bool = true;
    type Message = ();
    type Answer = u64;

    async fn handle(&mut self, (): (), _: &mut Turn<Self>) -> Result<u64, Failure> {
        Ok(self.0.raise())
    }
}

impl Durable for Leased {
    const KIND: &str = "leased";
    type Message = ();
    type Answer = u64;

    async fn handle(&mut self, (): (), _: &mut Turn<Self>) -> Result<u64, Failure> {
        Ok(self.0.raise())
    }
}
