//! The interface between actors and `umbel-ownership`: the right of an actor to run, and addresses
//! that follow an actor from node to node.

mod grant;
mod held_back;
mod whereabouts;

pub use self::grant::{Grant, Lease, Stamp};
pub use self::whereabouts::{Location, Residence, Whereabouts};
use crate::ask::reply;
use crate::wire::Unanswered;

/// The reason with which an actor fails when its grant has ended.
pub const LEASE_LOST: &str = "lease lost";

/// Drops a message that was not handled. Its callers get [`AskError::NoSuchActor`].
///
/// [`AskError::NoSuchActor`]: crate::AskError::NoSuchActor
pub fn refuse<M>(message: M) {
    reply::drop_with_reason(&Unanswered::NoSuchActor, message);
}
