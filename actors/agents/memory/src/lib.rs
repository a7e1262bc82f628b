//! The data of agents in SQLite or PostgreSQL.
//!
//! [`Memory`] stores notes, and finds them by their words and, with an embedder, by their meaning.
//! [`DatabaseSessions`] stores sessions where all nodes of a cluster can reach them.

mod memory;
mod schema;
mod sessions;
mod vectors;

pub use memory::Memory;
pub use sessions::DatabaseSessions;
#[doc(hidden)]
pub use vectors::{Vectors, quantize};
