//! Actors in memory that run on one node at a time, and start on another when that dies.
//!
//! [`AppBuilder::singleton`](crate::app::AppBuilder::singleton) runs one such actor in the cluster, and
//! [`AppBuilder::entities`](crate::app::AppBuilder::entities) one for each key.
//!
//! The guides are `docs/guides/entities.md` and `docs/guides/ownership.md` in the repository.
//!
//! [`advanced::ownership`](crate::advanced::ownership) has all names of this module.

#[doc(hidden)]
pub use crate::advanced::ownership::*;
#[doc(inline)]
pub use crate::advanced::ownership::{Entities, EntityContext, EntityOptions};
