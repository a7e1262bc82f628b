//! The bounded mailbox of an actor: its bound, its messages, and what it keeps during a restart.

pub(crate) mod backlog;
pub(crate) mod coop_budget;
pub(crate) mod envelope;
pub(crate) mod gate;
pub(crate) mod outgoing;
pub(crate) mod progress;
pub(crate) mod restart_buffer;
pub(crate) mod retained_mailbox;
