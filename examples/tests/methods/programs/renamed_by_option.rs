//! A program whose manifest calls Umbel `actors`, and that tells the macros so.

use serde::{Deserialize, Serialize};

mod umbel {
    pub(crate) use actors as exported;

    pub type Note = String;
}

#[derive(actors::Message, Serialize, Deserialize)]
#[message(remote, crate = "actors")]
struct Ping;

#[derive(Default)]
struct Cart;

#[actors::actor(entity(key = String), service, crate = "actors")]
impl Cart {
    pub fn start(&self, #[default] note: crate::umbel::Note) -> actors::ActorResult {
        Ok(())
    }

    #[cfg(any())]
    pub fn absent(&self) {}
}

#[actors::actor(durable, crate = "crate::umbel::exported")]
trait Counts {
    fn add(&mut self) {}
}

#[derive(Default, Serialize, Deserialize)]
struct Counter;

#[actors::actor(durable, crate = "::actors")]
impl Counts for Counter {}
