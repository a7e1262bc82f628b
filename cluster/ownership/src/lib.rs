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
//!
//! A few voters decide by Raft which node holds what. Every node has a copy of their table, so messages
//! go directly to the holder. A node that reaches no majority stops its owned actors before they start
//! elsewhere. The page `docs/guides/ownership.md` of the repository has the guarantees and the failures.

// Invariants. The pages `leases.md`, `failover.md` and `belonging.md` in `docs/internals` have the arguments.
//
// Layers:
// - Each of `log`, `table`, `holding` and `entities` imports only the layers before it.
// - Only `migrate` knows the tables and shared logs of earlier releases. A leader raises a table before it serves.
// - Only `log::quorum` uses openraft, and everything that a voter promises is on its disk first.
//
// Leases and leaders:
// - A node's lease ends before any leader expires its session. No hook of an owned actor is polled after that,
//   until a leader has confirmed the same session again.
// - Evidence of a failure ends no session. It starts elections, and moves only the shards that their holder has
//   declared as revocable. Only those run without a lease.
// - A node with a shared log takes its table only from a leader whose write it has read in its own database.
//   While that database is away, it also follows a leader that it knows as a member.
// - Messages never pass through the voters. Each is for one epoch, so a stale copy of the table does no harm.
//
// Leaving:
// - The leader lets a node leave only between two changes of the voters, so no change counts on that node.
// - A node that leaves stops sending before it closes its session, because no move waits for its messages
//   after that.
//
// Entities:
// - Only `idle` delivers a message by its type. Queues, timers and moves see keys, messages and states as trait
//   objects.
// - A worker never waits. It polls a turn once, and gives a pending turn a task of its own. Senders wait on their
//   own node, and only for the key whose queue is full. After a turn that computes for long, an entity goes
//   behind the messages in the worker's mailbox.
// - An entity runs on one node at a time. It may finish a turn after its shard has moved, but only while the next
//   holder lends it its own lease. That holder starts the entity only afterwards. The leader moves no shard
//   during such a loan, because the turn may be waiting for that shard.

mod balancing;
mod builder;
mod clean_up;
mod condition;
mod declaration;
pub mod entities;
mod error;
pub mod grants;
mod holding;
mod inspect;
mod lateness;
mod leader;
mod leave;
mod log;
mod long_moves;
mod migrate;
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
pub use holding::Holder;
pub use log::shared::SharedLog;
pub use ownership::Ownership;
pub use placed::{Kind, Ownable, Placed};
pub use voters::{RecoverError, Survivor, VoterError, VoterHealth, VoterRole, VoterState};

/// Items for Umbel's own crates. They can change in any release.
#[doc(hidden)]
pub mod __private {
    pub use umbel_cluster::protocol::NodeId;

    pub use crate::builder::{record_sessions, start_alone};
    pub use crate::condition::watch_database;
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
