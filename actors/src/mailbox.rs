//! The bounded mailbox of an actor: its bound, its messages, and what it keeps during a restart.

pub(crate) mod backlog;
pub(crate) mod caller;
pub(crate) mod claim;
pub(crate) mod coop_budget;
pub(crate) mod envelope;
pub(crate) mod gate;
pub(crate) mod progress;
#[cfg(test)]
mod races;
pub(crate) mod ractor_mailbox;
pub(crate) mod restart_buffer;
pub(crate) mod retained_mailbox;

use std::num::NonZeroUsize;

use crate::runtime::sync;

/// The options of an actor's mailbox.
#[derive(Clone, Copy, Debug)]
pub(crate) struct MailboxOptions {
    pub(crate) capacity: usize,
    /// The size of a batch of an actor of ractor's trait.
    pub(crate) throughput: NonZeroUsize,
}
