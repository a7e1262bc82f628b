//! The interface between actors and `umbel-ownership`: the right of an actor to run, and addresses
//! that follow an actor from node to node.

mod grant;
mod guests;
mod held_back;
mod whereabouts;

pub use self::grant::{Grant, Lease, Stamp};
pub use self::guests::Guests;
pub use self::whereabouts::{Location, Residence, Whereabouts};
pub use crate::mailbox::caller::Caller;
pub use crate::message::Addressee;

/// The reason with which an actor fails when its grant has ended.
pub const LEASE_LOST: &str = "lease lost";
