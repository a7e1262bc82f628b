//! The data of agents in SQLite or PostgreSQL.
//!
//! [`Memory`] stores notes, and finds them by their words and, with an embedder, by their meaning.
//! It searches the vectors by pgvector, by another [`VectorIndex`], or in its own memory.
//! [`DatabaseSessions`] stores sessions where all nodes of a cluster can reach them.

mod embedding;
mod index;
mod notes;
mod operation;
mod pgvector;
mod queue;
mod schema;
mod sessions;
mod trail;
mod vectors;

pub use index::{IndexEntry, IndexQuery, Partition, VectorIndex};
pub use notes::Memory;
pub use sessions::DatabaseSessions;

/// Items for the benchmarks and the other crates of Umbel. They may change in any release.
#[doc(hidden)]
pub mod __private {
    pub use crate::memory::trail::{migrate_trails, trail_segments};
    pub use crate::memory::vectors::{Vectors, quantize};
}
