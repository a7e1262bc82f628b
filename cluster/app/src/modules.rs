//! Modules as supervised actors: parts of a program that start in dependency order, and that can be
//! loaded, reloaded and unloaded while the others run. An [`App`](crate::App) starts them.
//!
//! ```
//! use std::time::Duration;
//!
//! use serde::{Deserialize, Serialize};
//! use umbel::modules::{Dependents, Failure, Module, ModuleContext, Registration};
//! use umbel::services::{CallContext, Handle, Method, Methods, Service, ServiceHost};
//! use umbel::{App, tokio};
//!
//! /// Asks for the price of an item, in cents.
//! #[derive(Clone, Serialize, Deserialize)]
//! struct Price {
//!     item: String,
//! }
//!
//! impl Method for Price {
//!     const NAME: &'static str = "price";
//!     const IDEMPOTENT: bool = true;
//!     type Answer = u64;
//! }
//!
//! struct Prices;
//!
//! impl Service for Prices {
//!     fn methods(methods: Methods<Self>) -> Methods<Self> {
//!         methods.on::<Price>()
//!     }
//! }
//!
//! impl Handle<Price> for Prices {
//!     async fn handle(&self, _: Price, _: &CallContext) -> Result<u64, Failure> {
//!         Ok(250)
//!     }
//! }
//!
//! struct Catalog;
//!
//! impl Module for Catalog {
//!     fn name(&self) -> &str {
//!         "catalog"
//!     }
//!
//!     fn on_register(&self, module: &mut Registration) -> Result<(), Failure> {
//!         module.service(ServiceHost::new("prices", || Prices));
//!         Ok(())
//!     }
//! }
//!
//! struct Ordering;
//!
//! impl Module for Ordering {
//!     fn name(&self) -> &str {
//!         "ordering"
//!     }
//!
//!     fn requires(&self) -> &[&str] {
//!         &["catalog"]
//!     }
//!
//!     async fn on_startup(&self, context: &ModuleContext) -> Result<(), Failure> {
//!         let price = context.services().call("prices", Price { item: "tea".into() }).await?;
//!         println!("tea is {price}");
//!         Ok(())
//!     }
//! }
//!
//! #[tokio::main]
//! async fn main() -> Result<(), Box<dyn std::error::Error>> {
//!     let shop = App::builder("shop").module(|| Ordering).module(|| Catalog);
//! #   let folder = tempfile::tempdir()?;
//! #   let shop = shop.isolated(folder.path());
//!     let app = shop.start().await?;
//!     let runtime = app.runtime();
//!     runtime.reload("catalog").await?; // no call fails during the reload
//!     let error = runtime.unload("catalog", Dependents::Refuse).await.unwrap_err();
//!     assert_eq!(
//!         error.to_string(),
//!         "module 'catalog' is required by 'ordering': unload them first, or cascade",
//!     );
//!     app.shutdown(Duration::from_secs(30)).await; // stops ordering, then catalog
//!     Ok(())
//! }
//! ```
//!
//! # Where to start
//! | start here | for |
//! |---|---|
//! | [`Module`], [`Registration`], [`ModuleContext`] | writing a module: its hooks, what it registers, and its access to the runtime |
//! | [`RuntimeConfig`], [`RuntimeOptions`] | the settings and the limits of modules |
//! | [`Secret`] | configuration values that must not appear in logs or errors |
//! | [`Runtime`], [`Dependents`] | loading, reloading, upgrading and unloading modules at run time |
//! | [`ModuleView`], [`ModuleHealth`], [`ModuleChange`] | observing modules |
//! | [`Event`], [`Events`], [`EventStream`], [`EventOptions`] | publishing events and subscribing to them |
//!
//! With the feature `database`, a module can have [`migrations`](Module#method.migrations).
//!
//! # Guarantees
//! A module starts after all the modules that it requires, and stops before them. If it fails more
//! often than its [restart limit](RuntimeOptions::intensity) allows, the runtime restarts it and
//! every module that requires it.
//!
//! A reload starts the new instance beside the old one and waits until it is healthy. New calls
//! then go to the new instance, while the old one finishes the calls that it has accepted. No
//! service call fails because of a reload, with two exceptions: the caller allows no retry, or the
//! old instance does not finish within [`RuntimeOptions::drain`]. If anything fails before the
//! switch, the old instance keeps serving. Each event is handled by exactly one of the two
//! instances; an event is lost if the instance fails while handling it.
//!
//! Use services and events between modules that may run on different nodes: both work the same
//! there. A value that a module [offers](Registration::offer) is available only in its own process.
//!
//! # Limits
//! Modules are changed one at a time; other changes wait, except while an unloaded module finishes
//! its work. Each hook has a time limit, see [`RuntimeOptions`]. The queue of an event handler holds
//! [`SUBSCRIPTION_CAPACITY`](umbel_actors::SUBSCRIPTION_CAPACITY) events, unless its
//! [`EventOptions`] set another capacity. When the queue is full, publishers on all nodes
//! wait for up to [`PUBLISH_WITHIN`]. Lost
//! events are counted (`umbel_module_events_lost_total`, by module and topic) and logged.
//!
//! Events are not stored: a module that is not running misses them. Keep work that must survive in
//! the database, and use an event only to announce it.
//!
//! The runtime makes no OpenAPI description of the routes; a module can serve one as a route. There
//! is no project template either: begin with a copy of the example `shop`.

mod activity;
#[cfg(feature = "ownership")]
pub(crate) mod cluster;
pub(crate) mod config;
pub(crate) mod context;
pub(crate) mod error;
pub(crate) mod events;
mod losses;
pub(crate) mod module;
mod offers;
mod options;
mod order;
pub(crate) mod part;
mod phase;
pub(crate) mod plan;
pub(crate) mod registration;
mod resources;
pub(crate) mod runtime;
mod settings;
mod view;

#[cfg(feature = "database")]
pub use config::DatabaseConfig;
pub use config::{ADMIN_ADDRESS, AdminConfig, ENVIRONMENT_PREFIX, HttpConfig, RuntimeConfig};
#[cfg(feature = "database")]
pub use context::NoDatabase;
pub use context::{ModuleContext, SectionError};
pub use error::{LoadError, ReplaceError, UnloadError};
pub use events::{Event, EventError, EventOptions, EventStream, Events, PUBLISH_WITHIN, WhenFull};
pub use module::{Module, Needs};
pub use offers::OfferError;
pub use options::{Dependents, RuntimeOptions};
pub use registration::Registration;
pub use runtime::Runtime;
pub use umbel_config::secret::Secret;
pub use umbel_services::{ConfigError, ConfigFormat, Failure};
pub use view::{
    Change, Ended, MODULE_CHANGES, ModuleChange, ModuleHealth, ModuleState, ModuleView,
};
