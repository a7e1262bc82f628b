//! Tests of nodes: their links, members, registry, topics and certificates.
//!
//! One program: building one for each file takes several times as long.

#[cfg(target_os = "linux")]
mod backpressure;
mod bursts;
mod certs;
mod clocks;
mod control_thread;
mod crossing;
mod echo;
mod endings;
mod extensions;
mod floods;
mod following;
mod greeting;
mod health;
mod hostile;
mod invalid_settings;
mod large;
mod members;
#[cfg(unix)]
mod membership;
mod nodes;
mod passed_on;
mod pending_asks;
#[cfg(unix)]
mod processes;
mod publications;
mod recipients;
mod registry;
mod riders;
mod rotation;
mod scale;
mod shares;
mod stalled_lanes;
mod stuck_subscribers;
mod timeouts;
mod topics;
mod traces;
mod transport;
mod valve;
mod versions;
mod watches;

use umbel_actors::System;
use umbel_actors::simple::BATCH_MAX;
use umbel_cluster::{Node, NodeBuilder};
use umbel_testkit::rerun;

/// Returns the builder of a node for a test. In the second run, its actors handle their messages
/// in batches, as simple actors do.
fn builder() -> NodeBuilder {
    if rerun::is_active() {
        Node::builder().system(System::builder("test").throughput(BATCH_MAX).start())
    } else {
        Node::builder()
    }
}

#[test]
fn simple_actors_pass_the_same_tests() {
    rerun::modules(&["endings", "health", "large", "nodes", "pending_asks", "timeouts", "watches"]);
}
