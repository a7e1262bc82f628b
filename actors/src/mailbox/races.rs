//! Checks of the races between threads in mailboxes and asks, by loom.
//!
//! This module compiles the product's files a second time, with the primitives of [`sync`]. loom
//! runs each check once for each interleaving, and also lets loads return stale values. A lost
//! wake-up leaves a thread blocked, which loom reports as a deadlock.
//!
//! # Limits
//! - A check has at most four threads, and a bound on their preemptions. `LOOM_MAX_PREEMPTIONS`
//!   replaces that bound.
//! - The code inside tokio's `Notify` runs, but each call is one step. loom sees no race inside it,
//!   and none inside `Arc`. loom's mutex stands in for that of parking_lot.
//! - A `SeqCst` write is followed by a fence, as on x86. So a check fails if such a write is too
//!   weak, but not if only the load after it is.
//! - The clock stands still: a deadline has either passed or never will.
//! - The checks play the senders, the actor and the callers themselves. They do not run the slot,
//!   the life cycle, the loop of an actor or ractor's mailbox.

#![allow(clippy::duplicate_mod, reason = "the checks run the product's own files")]

mod asks;
mod backlog;
mod gate;
mod sync;
mod threads;

#[path = "."]
#[expect(dead_code, reason = "the checks call only the methods that race")]
mod mailbox {
    pub(super) mod backlog;
    pub(super) mod claim;
    pub(super) mod gate;

    use super::sync;
}

#[path = "../message/ask"]
#[expect(dead_code, reason = "the checks call only the methods that race")]
mod ask {
    pub(super) mod pending_asks;

    use super::sync;
}

#[path = "../message/ask/reply/cell.rs"]
#[expect(dead_code, reason = "the checks call only the methods that race")]
mod cell;

use self::mailbox::claim::Claim;
