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

mod arrival;
mod by_name;
mod census;
mod context;
mod departure;
mod desk;
mod entity;
mod gates;
mod handle;
mod host;
mod losses;
mod mail;
mod map;
mod options;
mod parcel;
mod queue;
mod reference;
mod remembered;
mod runner;
mod shard;
mod state;
mod timers;
mod turn;
mod worker;

use std::cell::Cell;

use serde::Serialize;
use umbel_actors::__private::rendezvous;
use umbel_actors::codec::{self, EncodeError};

pub use self::by_name::AnyEntities;
pub(crate) use self::by_name::{AnyFamily, Families};
pub(crate) use self::census::Census;
// In the root, a glob import of `AsyncEntity` would make the `handle` of an `Entity` ambiguous.
pub use self::entity::{AsyncEntity, EntityError, Parting};
pub(crate) use self::gates::Gates;
pub(crate) use self::root::{Entities, Entity, EntityContext, EntityOptions};
pub(crate) use self::runner::ShardRunner;

/// The names that the root of the crate exports.
pub(crate) mod root {
    pub use super::by_name::locate;
    pub use super::context::EntityContext;
    pub use super::entity::Entity;
    pub use super::handle::Entities;
    pub use super::options::EntityOptions;
    pub use super::remembered::{KeyChanges, KeyStore, KeyStoreError};
}

/// Maximum length of an encoded key.
const KEY_BYTES_MAX: usize = 1024;

/// Returns the hash of a key. This must never change: all versions have to agree.
#[inline]
fn hash_of(key: &impl Serialize) -> Result<u64, EncodeError> {
    thread_local! {
        /// Saves an allocation for each message.
        static BUFFER: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
    }
    let mut bytes = BUFFER.take();
    bytes.clear();
    codec::encode(key, &mut bytes, KEY_BYTES_MAX)?;
    let hash = rendezvous::mixed(rendezvous::place(&bytes));
    BUFFER.set(bytes);
    Ok(hash)
}

/// Returns the top bits of a hash.
#[inline]
fn shard_by(hash: u64, shards: usize) -> u16 {
    hash.unbounded_shr(u64::BITS - shards.ilog2()) as u16
}

/// Returns the shard of a key.
pub fn shard_of(key: &impl Serialize, shards: usize) -> Result<u16, EncodeError> {
    hash_of(key).map(|hash| shard_by(hash, shards))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_shard_of_a_key_never_changes() {
        assert_eq!(shard_of(&42_u64, 256), Ok(29));
        assert_eq!(shard_of(&"ada", 4096), Ok(1589));
        assert_eq!(shard_of(&"ada", 1), Ok(0));
    }
}
