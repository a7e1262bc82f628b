//! Durable actors on the nodes of a cluster.
//!
//! ```no_run
//! use umbel::durable::{Durables, Failure, Store};
//! use umbel::{Node, ownership::Ownership};
//!
//! async fn start(node: &Node, store: impl Store) -> Result<Durables, Failure> {
//!     Ok(Durables::start(&Ownership::start(node).await?, store).await?)
//! }
//! ```
//!
//! Each shard of a kind is one entity. So durable actors are placed, reached and moved as all entities
//! are. The entity only passes requests to the worker of its node, which commits for all its shards at once.
//!
//! [`StoreLog`] keeps the ownership itself in the same database, so that no node needs a disk.

mod comparison;
mod hints;
mod jobs;
mod log;
mod marks;
mod nodes;
mod shard;

pub use self::log::StoreLog;
pub use self::nodes::OnCluster;
