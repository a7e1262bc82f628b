//! The interface between actors and `umbel-ownership`: the right of an actor to run, and addresses
//! that follow an actor from node to node.

mod departure;
mod fencing_scope;
mod grant;
mod held_back;
mod lease;
mod locator;

pub use self::departure::wind_down;
pub use self::fencing_scope::FencingScope;
pub use self::grant::{Grant, Stamp};
pub use self::lease::Lease;
pub use self::locator::{Location, Locator, Placement};
pub use crate::mailbox::caller::Caller;
pub use crate::message::Addressee;

/// The reason with which an actor fails when its grant has ended.
pub const LEASE_LOST: &str = "lease lost";
