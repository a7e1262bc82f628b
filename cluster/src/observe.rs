//! The observer of an Umbel node. It answers three questions: is anything wrong, why, and what can
//! an operator do?
//!
//! Each node starts an [`Observer`]. It takes a sample once a second, keeps a
//! short history, and answers [`Request`](schema::Request)s on a local socket, one JSON object a
//! line. For each request it asks the observers of the linked nodes, and merges their answers.
//!
//! No message of an application passes through an observer, except the stored mail and states of durable actors on
//! a node that allows [`Permission::Messages`] or [`Permission::States`], and the calls of agents on one that allows
//! [`Permission::Approvals`].
//!
//! # Invariants
//! - The observer's memory and each answer have a fixed bound, and all viewers share one collection a second.
//! - An ownership gives the observer plain readings, and records no metrics itself. Durable actors give it
//!   readings through a `DurableView`, so neither package imports the other.

mod actors;
mod approvals;
mod change;
mod collect;
mod conduct;
mod durable;
mod events;
mod exchange;
mod history;
mod links;
mod local;
mod members;
mod meter;
pub(crate) mod observed;
mod observer;
pub(crate) mod options;
mod ownership;
pub(crate) mod path;
mod process;
mod rules;
mod sample;
pub mod schema;
#[cfg(unix)]
mod socket;
mod streak;
pub mod text;
mod trees;

pub use observer::Observer;
pub use options::{Observe, Permission};

/// Items for Umbel's own crates. They can change in any release.
#[doc(hidden)]
pub mod __private {
    pub use crate::observe::change::Director;
    pub use crate::observe::ownership::{
        JournalReading, ObservedOwnership, OwnershipReading, RivalReading, Steering,
    };
}
