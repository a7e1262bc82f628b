//! Actors that a cluster owns: each runs on one node at a time, and starts on another when that dies.
//!
//! ```no_run
//! use umbel::{Node, ownership::Ownership};
//!
//! #[derive(Default)]
//! struct Tickets(u64);
//!
//! #[umbel::actor(remote)]
//! impl Tickets {
//!     pub fn next(&mut self) -> u64 {
//!         self.0 += 1;
//!         self.0
//!     }
//! }
//!
//! # async fn run() -> Result<(), Box<dyn std::error::Error>> {
//! let node = Node::dev("a").listen("127.0.0.1:7401").start().await?;
//! let owned = Ownership::start(&node).await?;
//! // Every node makes this call, and one of them runs the actor.
//! let tickets = TicketsRef::of(owned.singleton("tickets", Tickets::default).await?);
//! println!("{}", tickets.next().await?);
//! # Ok(())
//! # }
//! ```
//!
//! | start here | for |
//! |---|---|
//! | [`Ownership::singleton`] | one actor for the whole cluster |
//! | [`Ownership::claim`] | an actor on this node, under a name that no other one has |
//! | [`Ownership::spawn`] | an actor on any node that has room, with a restart policy |
//! | [`Ownership::entities`] | millions of [actors with a key](entities), each started by its first message |
//! | [`Ownership::builder`] | voters and disks in production, or a database instead |
//! | [`Ownership::voter_states`], [`Survivor`] | the care for the voters, and the recovery from one disk |
//! | [`Ownership::raise_format`] | the last step of an upgrade |
//!
//! A few voters decide by Raft which node holds what. Every node has a copy of their table, so messages
//! go directly to the holder. A node that reaches no majority stops its owned actors before they start
//! elsewhere. The page `docs/guides/ownership.md` of the repository has the guarantees and the failures.

mod balancing;
mod builder;
mod clean_up;
mod condition;
mod declaration;
pub mod entities;
mod error;
mod format;
mod holding;
mod inspect;
mod lateness;
mod leader;
mod leave;
mod log;
mod long_moves;
mod offers;
mod on_application;
mod ownership;
mod placed;
mod predecessor;
mod probe;
mod revocable;
mod rival;
mod root;
mod session;
mod signature;
mod supervised;
mod suspicion;
mod table;
mod voters;

pub use balancing::PlannedMove;
pub use builder::OwnershipBuilder;
pub use entities::root::{
    Entities, Entity, EntityContext, EntityOptions, KeyChanges, KeyStore, KeyStoreError,
};
pub use error::{OwnershipError, StartError};
pub use format::FormatError;
pub use holding::Holder;
pub use log::shared::SharedLog;
pub use ownership::Ownership;
pub use placed::{Kind, Ownable, Placed};
pub use voters::{RecoverError, Survivor, VoterError, VoterHealth, VoterRole, VoterState};

/// Items for Umbel's own crates. They can change in any release.
#[doc(hidden)]
pub mod __private {
    pub use umbel_protocol::NodeId;

    pub use crate::builder::{record_sessions, start_alone};
    pub use crate::declaration::{Declaration, find_singleton, lease_returns, withdraw_entities};
    pub use crate::entities::root::locate;
    pub use crate::entities::shard_of;
    pub use crate::holding::database::{DATABASE, Marks};
    pub use crate::holding::jobs::Jobs;
    pub use crate::log::shared::{Found, LogError, Write};
    pub use crate::long_moves::{MovingHolder, fail_early, set_jobs};
    pub use crate::ownership::{compare_database, require_database};
    pub use crate::revocable::{hears, held_shards, holder_of, holder_replaced};

    pub mod probe {
        pub use crate::probe::*;
    }
    pub mod quorum {
        pub use crate::log::quorum::*;
    }
}
