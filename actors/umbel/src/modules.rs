//! Parts of a large program, which are loaded, reloaded and unloaded while the others run.
//!
//! A [`Module`] adds its actors, services and routes to a [`Registration`]. Pass it to
//! [`AppBuilder::module`](crate::app::AppBuilder::module). A small program needs no module.
//!
//! The guide is `docs/guides/modules.md` in the repository.

pub use umbel_app::modules::{
    ADMIN_ADDRESS, AdminConfig, Change, Dependents, ENVIRONMENT_PREFIX, Ended, Event, EventError,
    EventOptions, EventStream, Events, Failure, HttpConfig, LoadError, MODULE_CHANGES, Module,
    ModuleChange, ModuleContext, ModuleHealth, ModuleState, ModuleView, Needs, OfferError,
    PUBLISH_WITHIN, Registration, ReplaceError, Runtime, RuntimeConfig, RuntimeOptions, Secret,
    SectionError, UnloadError, WhenFull,
};
#[cfg(feature = "database")]
pub use umbel_app::modules::{DatabaseConfig, NoDatabase};
