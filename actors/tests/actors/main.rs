//! Tests of actors: messages, hooks, restarts, timers, topics and storage.
//!
//! One program: building one for each file takes several times as long.

mod addresses;
mod bursts;
mod children;
mod containment;
mod context;
mod coop_budget;
mod counters;
mod deadlines;
mod drains;
mod drops;
mod ends;
mod errors;
mod flood;
mod full_mailboxes;
mod grace;
mod hooks;
mod journal;
mod journal_killed;
mod journal_memory;
mod messaging;
mod model;
mod pipelines;
mod probes;
mod ractor_drains;
mod restart_buffer;
mod restarts;
mod scripted;
#[cfg(unix)]
mod shutdown;
mod signatures;
mod simple;
mod spans;
mod starts;
mod storage;
mod threads;
mod throughput;
mod timers;
mod to_itself;
mod topic_model;
mod topics;
mod unread;

use umbel_actors::simple::BATCH_MAX;
use umbel_actors::{System, SystemBuilder};
use umbel_testkit::rerun;

/// Returns the builder of the system for a test. In the second run, its actors handle their messages
/// in batches, as simple actors do.
fn builder(name: &str) -> SystemBuilder {
    let system = System::builder(name);
    if rerun::is_active() { system.throughput(BATCH_MAX) } else { system }
}

#[test]
fn simple_actors_pass_the_same_tests() {
    rerun::modules(&[
        "drops",
        "hooks",
        "messaging",
        "probes",
        "restart_buffer",
        "restarts",
        "timers",
        "to_itself",
        "unread",
    ]);
}
