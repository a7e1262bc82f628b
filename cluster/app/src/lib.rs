//! A whole application, with one start, one supervision tree and one end.
//!
//! An [`App`] starts the database, the node, the modules and the HTTP server, and ends them in order. The program lists
//! its parts. The settings decide whether they run on a development node, in one production process or on a cluster.
//!
//! ```no_run
//! use umbel::app::AppError;
//! use umbel::http::axum::{Router, routing::get};
//! use umbel::{App, tokio};
//!
//! #[tokio::main]
//! async fn main() -> Result<(), AppError> {
//!     App::builder("hello").routes(Router::new().route("/", get("hello"))).run().await
//! }
//! ```
//!
//! The page `docs/guides/applications.md` in the repository describes the deployments and their settings.

// For maintainers: `settings` chooses the deployment, and `register` lists the parts that a module can own. The
// application's own parts form its first module. `node::settings` applies the settings of the node. With a secret,
// `node::replica` chooses its name and address, and `certs::secret` of `umbel-cluster` derives its credentials.
//
// Invariants:
// - The `catalog` never refuses a version that has started before, and reads no state of an actor.
// - An application shuts down through `Node::leave` or `System::shutdown`, as any other program does.

#[cfg(feature = "agents")]
mod agents;
mod app;
mod builder;
#[cfg(feature = "durable")]
mod catalog;
mod closing;
#[cfg(all(feature = "code", target_os = "linux"))]
mod code;
#[cfg(feature = "database")]
mod database;
#[cfg(feature = "durable")]
mod durable;
mod end;
mod error;
mod http;
mod log;
#[cfg(feature = "mcp")]
mod mcp;
#[cfg(all(feature = "database", feature = "ownership"))]
mod members;
#[cfg(feature = "database")]
mod migrate;
pub mod modules;
#[cfg(feature = "ownership")]
mod node;
mod own_module;
#[cfg(feature = "ownership")]
mod owned;
mod presence;
mod process;
mod progress;
#[cfg(feature = "durable")]
mod projections;
mod register;
#[cfg(feature = "ownership")]
mod registered;
mod routes;
#[cfg(all(feature = "sandboxes", target_os = "linux"))]
mod sandboxes;
mod settings;
mod start;
#[cfg(feature = "durable")]
mod stored;

pub use app::App;
pub use builder::AppBuilder;
#[cfg(feature = "durable")]
pub use catalog::CheckedChanges;
pub use error::AppError;
#[cfg(feature = "durable")]
pub use projections::{CaughtUpError, Projection};
pub use register::Register;
#[cfg(feature = "durable")]
pub use stored::{Delivery, Publish, StoredEvent};

/// Items for Umbel's simulator and its own tests.
#[doc(hidden)]
pub mod __private {
    use futures_util::future::BoxFuture;

    use crate::modules::Runtime;
    #[cfg(feature = "ownership")]
    pub use crate::modules::cluster::ClusterEvents;
    pub use crate::modules::error::{BuildError, StartRuntimeError};
    pub use crate::modules::events::{EventBus, Occurrence};
    pub use crate::modules::module::Factory;
    pub use crate::modules::part::Part;
    pub use crate::modules::plan::Plan;
    pub use crate::modules::runtime::Parts;
    #[cfg(feature = "ownership")]
    pub use crate::node::{migrate_if_possible, simulate};
    #[cfg(feature = "ownership")]
    pub use crate::settings::SimulatedDatabase;

    /// Starts modules as an `App` does, but on the system or the node of a test.
    pub fn start_runtime(
        plan: Plan,
        parts: Parts,
    ) -> BoxFuture<'static, Result<Runtime, StartRuntimeError>> {
        Runtime::start(plan, parts)
    }
}
