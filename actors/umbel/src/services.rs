//! Methods that answer requests in parallel, and that callers find by name on any node.
//!
//! Mark the type with [`#[actor(service)]`](crate::actor), and pass its [`ServiceHost`] to
//! [`AppBuilder::service`](crate::app::AppBuilder::service). A method refuses a request with a [`Failure`].
//!
//! The guide is `docs/guides/services.md` in the repository.
//!
//! [`advanced::services`](crate::advanced::services) has all names of this module.

#[doc(hidden)]
pub use crate::advanced::services::*;
#[doc(inline)]
pub use crate::advanced::services::{CallContext, Failure, ServiceHost};
