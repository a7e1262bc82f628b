//! Tests of actors: messages, hooks, restarts, timers, topics and storage.
//!
//! One program: building one for each file takes several times as long.

mod bursts;
mod coop_budget;
mod drops;
mod errors;
mod hooks;
mod journal;
mod messaging;
mod probes;
mod restart_buffer;
mod restarts;
mod simple;
mod storage;
mod throughput;
mod timers;
mod to_itself;
mod topic_model;
mod topics;
mod unread;

use umbel_actors::{System, SystemBuilder};

/// Returns the builder of the system for a test. `batches.rs` runs the same tests with another one.
fn builder(name: &str) -> SystemBuilder {
    System::builder(name)
}
