//! The parts on which a runtime is started.

use std::sync::{Arc, Weak};
use std::time::Duration;

use umbel_actors::__private::Erased;
use umbel_actors::System;
use umbel_http::{HttpServerBuilder, Metrics};
use umbel_services::{Directory, Failure};

use crate::app::Inner;
use crate::modules::config::HttpConfig;
use crate::modules::context::ModuleContext;
use crate::modules::events::EventBus;
use crate::modules::options::RuntimeOptions;

/// The parts that an application lends to its runtime. The runtime stops neither the system nor the database.
pub struct Parts {
    pub(crate) name: String,
    pub(crate) system: System,
    /// `None` only in Umbel's own tests.
    pub(crate) app: Option<Weak<Erased<Inner>>>,
    /// The limits of the modules. The setting `http.drain` overrides `drain`.
    pub options: RuntimeOptions,
    /// The directory of services. Without one, only this process finds them.
    pub directory: Option<Arc<dyn Directory>>,
    /// The bus of events. Without one, they stay in this process.
    pub(crate) bus: Option<Arc<dyn EventBus>>,
    /// The database of the modules.
    #[cfg(feature = "database")]
    pub database: Option<umbel_database::Database>,
    /// The parts of the HTTP servers.
    pub http: HttpParts,
}

impl Parts {
    /// Returns the parts of a runtime that has only a system.
    #[must_use]
    pub fn new(name: &str, system: &System) -> Self {
        Self {
            name: name.to_owned(),
            system: system.clone(),
            app: None,
            options: RuntimeOptions::default(),
            directory: None,
            bus: None,
            #[cfg(feature = "database")]
            database: None,
            http: HttpParts::default(),
        }
    }
}

/// A transformation of each module's routes before they are mounted.
pub(crate) type RouterLayer = Arc<dyn Fn(axum::Router) -> axum::Router + Send + Sync>;

/// A change of the server for the modules' routes. Its context has the runtime's name.
type ServerChange = Arc<
    dyn Fn(HttpServerBuilder, &ModuleContext) -> Result<HttpServerBuilder, Failure> + Send + Sync,
>;

/// A further condition of `/readyz`.
type Condition = Arc<dyn Fn() -> Result<(), String> + Send + Sync>;

/// The parts from which the servers are started.
#[derive(Default)]
pub struct HttpParts {
    /// The servers to start before the modules.
    pub config: Option<HttpConfig>,
    /// The addresses to try if a module has routes, and `config` is `None`.
    pub(crate) default_addresses: Vec<String>,
    /// True if the environment names a port that this build does not read, so that no default address is right.
    pub(crate) ignores_port: bool,
    /// The delay after SIGTERM, unless `config` has one.
    pub(crate) shutdown_delay: Duration,
    pub(crate) metrics: Option<Metrics>,
    /// The conditions of `/readyz`, with their names.
    pub conditions: Vec<(&'static str, Condition)>,
    /// The layers of each module's routes, the innermost first.
    pub layers: Vec<RouterLayer>,
    pub(crate) changes: Vec<ServerChange>,
}
