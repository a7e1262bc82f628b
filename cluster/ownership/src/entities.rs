//! Actors with a key, which the cluster starts by their first message and spreads over its nodes.
//!
//! ```no_run
//! use umbel::{Node, ownership::Ownership};
//!
//! #[derive(Default)]
//! struct Wallet(u64);
//!
//! #[umbel::actor(entity(key = String))]
//! impl Wallet {
//!     pub fn deposit(&mut self, cents: u64) -> u64 {
//!         self.0 += cents;
//!         self.0
//!     }
//!
//!     pub async fn give(&mut self, to: WalletRef, cents: u64) -> Result<(), String> {
//!         let left = self.0.checked_sub(cents).ok_or("too little is left")?;
//!         to.deposit(cents).await?;
//!         self.0 = left;
//!         Ok(())
//!     }
//! }
//!
//! # async fn run() -> Result<(), Box<dyn std::error::Error>> {
//! let node = Node::dev("a").listen("127.0.0.1:7401").start().await?;
//! let wallets = Ownership::start(&node).await?.entities::<Wallet>("wallets").await?;
//! let ada = WalletRef::entity(&wallets, "ada");
//! ada.deposit(100).await?;
//! ada.give(WalletRef::entity(&wallets, "bob"), 30).await?;
//! # Ok(())
//! # }
//! ```
//!
//! The attribute implements [`AsyncEntity`], whose documentation shows an entity by hand. The types that all
//! forms of entities use are in the [root](crate) of the crate.

// The typed front, which a program compiles again for each type of entities.
mod by_name;
mod entity;
mod idle;
mod mail;
mod reference;
mod revision;
mod sender;
mod worker;

// Plain code, which sees keys, messages and states only through `key`, `message` and `instance`.
mod arrival;
mod census;
mod departure;
mod encoding;
mod executor;
mod gates;
mod host;
mod instance;
mod key;
mod losses;
mod map;
mod message;
mod method;
mod migration;
mod queue;
mod remembered;
mod router;
mod runner;
mod scheduler;
mod settings;
mod shard;
mod snapshot;
mod state;
mod stopwatch;
mod timers;
mod turn;

pub use self::by_name::AnyEntities;
// In the root, a glob import of `AsyncEntity` would make the `handle` of an `Entity` ambiguous.
pub use self::entity::AsyncEntity;
pub use self::instance::{EntityError, Parting};
pub use self::key::shard_of;
pub(crate) use self::revision::Revision;
pub(crate) use self::root::{Entities, EntityOptions};

/// The names that the root of the crate exports.
pub(crate) mod root {
    pub use super::by_name::locate;
    pub use super::entity::{Entities, Entity, EntityContext, EntityOptions};
    pub use super::remembered::{KeyChanges, KeyStore, KeyStoreError};
}
