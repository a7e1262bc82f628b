//! Tests of nodes: their links, members, registry, topics and certificates.
//!
//! One program: building one for each file takes several times as long.

mod certs;
mod clocks;
mod crossing;
mod endings;
mod extensions;
mod health;
mod hostile;
mod invalid_settings;
mod large;
mod log;
mod members;
mod nodes;
mod pending_asks;
mod publications;
mod registry;
mod riders;
mod rotation;
mod timeouts;
mod topics;
mod transport;
mod watches;

use umbel_cluster::{Node, NodeBuilder};

/// Returns the builder of a node for a test. `batches.rs` runs the same tests with another one.
fn builder() -> NodeBuilder {
    Node::builder()
}
