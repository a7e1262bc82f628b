//! The runtime of an `App`, without the rest of it.

use std::sync::Arc;

use umbel_actors::System;
use umbel_app::__private::{BuildError, Factory, Parts, Plan, start_runtime};
use umbel_app::modules::{HttpConfig, Module, Runtime, RuntimeConfig, RuntimeOptions};
use umbel_cluster::Node;
use umbel_database::Database;
use umbel_services::{Directory, Failure};

/// A builder for a runtime that has only the parts that a test gives it. Unlike an `App`, it opens no database and no
/// socket, so the clock can be paused.
#[must_use = "a builder does nothing until `start`"]
pub struct BareRuntime {
    name: String,
    system: Option<System>,
    modules: Vec<Factory>,
    elsewhere: Vec<String>,
    config: RuntimeConfig,
    changes: Vec<Change>,
}

type Change = Box<dyn FnOnce(&mut Parts) + Send>;

impl BareRuntime {
    pub fn new(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            system: None,
            modules: Vec::new(),
            elsewhere: Vec::new(),
            config: RuntimeConfig::default(),
            changes: Vec::new(),
        }
    }

    pub fn module<M: Module>(mut self, make: impl Fn() -> M + Send + Sync + 'static) -> Self {
        self.modules.push(Factory::new(make));
        self
    }

    /// Adds a module to the setting `elsewhere`.
    pub fn elsewhere(mut self, module: &str) -> Self {
        self.elsewhere.push(module.to_owned());
        self
    }

    /// Sets the configuration. Its section `database` has no effect.
    pub fn config(mut self, config: RuntimeConfig) -> Self {
        self.config = config;
        self
    }

    /// Sets the system. Default: a new one with the runtime's name.
    pub fn system(mut self, system: &System) -> Self {
        self.system = Some(system.clone());
        self
    }

    /// Uses the node's system, and the services and events of its cluster.
    pub fn node(self, node: &Node) -> Self {
        let node = node.clone();
        self.system(node.system()).with(move |parts| parts.connect(&node))
    }

    pub fn directory(self, directory: impl Directory) -> Self {
        self.with(move |parts| parts.directory = Some(Arc::new(directory)))
    }

    pub fn options(self, options: RuntimeOptions) -> Self {
        self.with(move |parts| parts.options = options)
    }

    pub fn database(self, database: Database) -> Self {
        self.with(move |parts| parts.database = Some(database))
    }

    /// Sets the server, in place of the configured one.
    pub fn http(self, config: HttpConfig) -> Self {
        self.with(move |parts| parts.http.config = Some(config))
    }

    pub fn routes_through(
        self,
        layer: impl Fn(axum::Router) -> axum::Router + Send + Sync + 'static,
    ) -> Self {
        self.with(move |parts| parts.http.layers.push(Arc::new(layer)))
    }

    /// Adds a condition to `/readyz`.
    pub fn ready_when(
        self,
        name: &'static str,
        check: impl Fn() -> Result<(), String> + Send + Sync + 'static,
    ) -> Self {
        self.with(move |parts| parts.http.conditions.push((name, Arc::new(check))))
    }

    /// Returns the plan of a single process, and starts nothing.
    pub fn plan(mut self) -> Result<Plan, BuildError> {
        self.config.elsewhere.extend(self.elsewhere);
        Plan::new(&self.modules, self.config, false)
    }

    pub async fn start(mut self) -> Result<Runtime, Failure> {
        let system = self.system.unwrap_or_else(|| System::new(self.name.as_str()));
        let mut parts = Parts::new(&self.name, &system);
        parts.http.config.clone_from(&self.config.http);
        for change in self.changes {
            change(&mut parts);
        }
        self.config.elsewhere.extend(self.elsewhere);
        let plan = Plan::new(&self.modules, self.config, parts.directory.is_some());
        let plan = plan.map_err(|why| Failure::new(why.to_string()))?;
        start_runtime(plan, parts).await.map_err(|why| Failure::new(why.to_string()))
    }

    fn with(mut self, change: impl FnOnce(&mut Parts) + Send + 'static) -> Self {
        self.changes.push(Box::new(change));
        self
    }
}
