//! The parts from which a runtime is started.

use std::any::Any;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use umbel_actors::System;
use umbel_services::Directory;

use crate::modules::config::HttpConfig;
use crate::modules::config::RuntimeConfig;
use crate::modules::events::EventBus;
use crate::modules::module::Factory;
use crate::modules::options::RuntimeOptions;

/// The parts from which a runtime is started.
pub(crate) struct Parts {
    pub(crate) name: String,
    pub(crate) system: Option<System>,
    pub(crate) directory: Option<Arc<dyn Directory>>,
    pub(crate) bus: Option<Arc<dyn EventBus>>,
    pub(crate) extension: Option<Arc<dyn Any + Send + Sync>>,
    pub(crate) config: RuntimeConfig,
    pub(crate) options: RuntimeOptions,
    pub(crate) factories: BTreeMap<String, Factory>,
    pub(crate) elsewhere: BTreeSet<String>,
    #[cfg(feature = "database")]
    pub(crate) with_migrations: umbel_database::__private::Program,
    #[cfg(feature = "database")]
    pub(crate) database: DatabaseParts,
    pub(crate) http: HttpParts,
}

/// The modules' database: its options, or one that is already open. Both are `None` if there is no
/// database.
#[cfg(feature = "database")]
pub(crate) struct DatabaseParts {
    pub(crate) options: Option<umbel_database::DatabaseOptions>,
    pub(crate) open: Option<umbel_database::Database>,
}

#[cfg(feature = "database")]
impl DatabaseParts {
    /// Opens the database. A missing SQLite file is created.
    pub(super) async fn open(
        self,
    ) -> Result<Option<umbel_database::Database>, umbel_database::OpenError> {
        match (self.open, self.options) {
            (Some(database), _) => Ok(Some(database)),
            (None, Some(options)) => umbel_database::Database::open_with(options).await.map(Some),
            (None, None) => Ok(None),
        }
    }
}

/// A transformation of each module's routes before they are mounted.
pub(crate) type RouterLayer = Arc<dyn Fn(axum::Router) -> axum::Router + Send + Sync>;

/// A change of the server for the modules' routes. Its context has the runtime's name.
pub(crate) type ServerChange = Arc<
    dyn Fn(
            umbel_http::HttpServerBuilder,
            &crate::modules::context::ModuleContext,
        ) -> Result<umbel_http::HttpServerBuilder, umbel_services::Failure>
        + Send
        + Sync,
>;

/// A further condition of `/readyz`.
pub(crate) type Condition = Arc<dyn Fn() -> Result<(), String> + Send + Sync>;

/// The parts from which the servers are started.
#[derive(Clone, Default)]
pub(crate) struct HttpParts {
    pub(crate) config: Option<HttpConfig>,
    pub(crate) options: umbel_http::HttpOptions,
    pub(crate) metrics: Option<umbel_http::Metrics>,
    pub(crate) conditions: Vec<(&'static str, Condition)>,
    /// The addresses to try if a module has routes, and `config` is `None`.
    pub(crate) default_addresses: Vec<String>,
    pub(crate) layers: Vec<RouterLayer>,
    pub(crate) changes: Vec<ServerChange>,
    /// The value of
    /// [`RuntimeBuilder::http_shutdown_delay`](crate::modules::RuntimeBuilder::http_shutdown_delay), if it
    /// was set.
    pub(crate) shutdown_delay: Option<std::time::Duration>,
}
