//! The structure in which serde reads a type. This module serves Umbel's own crates, and can change in any release.
//!
//! [`trace`] finds the `shape` of a type, one part at a time, with the deserializer in `probe`. The signatures of
//! remote interfaces and the catalog of durable actors compare such shapes, and test this module.

#![doc(hidden)]

mod probe;
mod required;
pub mod shape;
pub mod trace;
