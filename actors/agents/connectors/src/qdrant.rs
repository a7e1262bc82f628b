//! The vectors of agents' notes in Qdrant.
//!
//! [`Qdrant`] is an index for a memory. The notes stay in the memory's database.
//!
//! ```no_run
//! use umbel::database::Database;
//! use umbel::agents::memory::Memory;
//! use umbel::agents::qdrant::Qdrant;
//!
//! async fn open(database: &Database, key: &str) -> Result<Memory, Box<dyn std::error::Error>> {
//!     let index = Qdrant::at("https://qdrant.example.org:6334", "notes")?.key(key)?;
//!     Ok(Memory::open(database).await?.index(index))
//! }
//! ```

mod collection;
mod index;

pub use collection::{Qdrant, SetupError};
