//! Actors whose state, messages and reminders commit together, in SQLite or PostgreSQL.
//!
//! Mark the actor with [`#[actor(durable)]`](crate::actor), and add it to the application with
//! [`AppBuilder::durable`](crate::app::AppBuilder::durable), as on [the front page](crate). A method that takes a [`Turn`] can send
//! messages, set reminders and record events. [`Options`] sets the retries, resources and retention of a kind.
//!
//! The guide is `docs/guides/durable.md` in the repository.
//!
//! [`advanced::durable`](crate::advanced::durable) has all names of this module.

#[doc(hidden)]
pub use crate::advanced::durable::*;
#[doc(inline)]
pub use crate::advanced::durable::{Event, Failure, Options, Page, TestTurn, Turn, When};
