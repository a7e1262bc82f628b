//! The store of durable actors on SQLite and PostgreSQL.
//!
//! | start here | for |
//! |---|---|
//! | [`SqlStore`] | opening a database for durable actors |
//! | [`SqlStore::tell_in`] | a message that commits with your own SQL |
//! | [`SqlStore::project`], [`SqlStore::follow`] | tables of your own that follow the events of a kind |
//! | [`SqlStore::copy`] | moving a store from SQLite to PostgreSQL |
//!
//! Both databases get lists as JSON, so the number of statements does not depend on the number of rows. The values
//! of a commit follow in one further argument, and are not escaped.
//!
//! # Invariants
//! - The store keeps no state in a session of the database, so a paused node holds no lock.
//! - The store enforces the deadline of `Database::run` by itself, so that each call takes one round trip.
//! - A store migrates when it opens. Only `migrate` knows earlier tables and rows, and all other code assumes one schema.

mod arguments;
mod calls;
mod copy;
mod error;
mod identity;
mod indexes;
mod insertion;
mod key_events;
mod lease;
mod lock;
mod migrate;
mod native;
mod pools;
mod postgres;
pub(crate) mod projection;
pub(crate) mod publications;
mod queues;
pub(crate) mod retirement;
mod rows;
mod search;
mod sqlite;
mod statement;
mod store;
pub(crate) mod subscription;

pub use self::copy::{Copied, CopyError, CopyOptions};
pub use self::error::OpenStoreError;
pub use self::projection::{ProjectError, Projected};
pub use self::store::SqlStore;
