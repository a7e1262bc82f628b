//! Parts of a large program, which are loaded, reloaded and unloaded while the others run.
//!
//! A [`Module`] adds its actors, services and routes to a [`Registration`]. Pass it to
//! [`AppBuilder::module`](crate::app::AppBuilder::module). A small program needs no module.
//!
//! The guide is `docs/guides/modules.md` in the repository.
//!
//! [`advanced::modules`](crate::advanced::modules) has all names of this module.

#[doc(hidden)]
pub use crate::advanced::modules::*;
#[doc(inline)]
pub use crate::advanced::modules::{Module, ModuleContext, Registration, Secret};
