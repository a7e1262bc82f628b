//! The builder of a runtime, and the plan that it makes.

use std::any::Any;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::{Arc, OnceLock};

use futures_util::future::BoxFuture;
use umbel_actors::System;
use umbel_http::HttpServerBuilder;
use umbel_services::Directory;
use umbel_services::Failure;

use crate::modules::config::HttpConfig;
use crate::modules::config::RuntimeConfig;
use crate::modules::context::ModuleContext;
use crate::modules::error::{BuildError, StartRuntimeError};
use crate::modules::events::EventBus;
use crate::modules::module::{Factory, Module, SharedModule};
use crate::modules::options::RuntimeOptions;
use crate::modules::order::{OrderError, order};
#[cfg(feature = "database")]
use crate::modules::runtime::DatabaseParts;
use crate::modules::runtime::HttpParts;
use crate::modules::runtime::{Parts, Runtime};

/// Configures a runtime: its modules, its configuration, and the system, directory and servers that
/// it uses.
#[must_use = "a builder does nothing until `start`"]
pub struct RuntimeBuilder {
    name: String,
    system: Option<System>,
    directory: Option<Arc<dyn Directory>>,
    bus: Option<Arc<dyn EventBus>>,
    extension: Option<Arc<dyn Any + Send + Sync>>,
    handle: Arc<OnceLock<Runtime>>,
    config: RuntimeConfig,
    options: RuntimeOptions,
    factories: Vec<Factory>,
    elsewhere: BTreeSet<String>,
    #[cfg(feature = "database")]
    database: Option<umbel_database::Database>,
    http: HttpParts,
}

/// Modules whose requirements were checked, in the order of their start.
#[must_use = "a plan does nothing until `start`"]
pub struct Plan {
    parts: Parts,
    handle: Arc<OnceLock<Runtime>>,
    /// The modules in the order of their start.
    modules: Vec<(String, SharedModule)>,
}

impl Runtime {
    /// Returns a builder for a runtime of this name.
    pub fn builder(name: impl Into<String>) -> RuntimeBuilder {
        RuntimeBuilder::new(name)
    }
}

impl RuntimeBuilder {
    fn new(name: impl Into<String>) -> Self {
        Self {
            name: name.into(),
            system: None,
            directory: None,
            bus: None,
            handle: Arc::default(),
            extension: None,
            config: RuntimeConfig::default(),
            options: RuntimeOptions::default(),
            factories: Vec::new(),
            elsewhere: BTreeSet::new(),
            #[cfg(feature = "database")]
            database: None,
            http: HttpParts::default(),
        }
    }

    /// Registers a module. `make` creates it each time it is loaded or reloaded. The first call
    /// happens when the runtime is [built](RuntimeBuilder::build).
    pub fn module<M: Module>(mut self, make: impl Fn() -> M + Send + Sync + 'static) -> Self {
        self.factories.push(Factory::new(make));
        self
    }

    /// Declares a module that runs in another process, so that modules in this process may require
    /// it. If the module is also registered here, it is not started here.
    ///
    /// The runtime does not check that the module runs there. Until it does, calls of its services
    /// wait for an instance and then fail. On a node, this call is unnecessary for registered
    /// modules that [`RuntimeConfig::run`] leaves out.
    pub fn elsewhere(mut self, module: impl Into<String>) -> Self {
        self.elsewhere.insert(module.into());
        self
    }

    /// Sets the system to run on. Default: a new one with the runtime's name.
    pub fn system(mut self, system: &System) -> Self {
        self.system = Some(system.clone());
        self
    }

    /// Sets the directory in which services are registered and found. Default: a
    /// [`LocalDirectory`](umbel_services::LocalDirectory).
    pub fn directory(mut self, directory: impl Directory) -> Self {
        self.directory = Some(Arc::new(directory));
        self
    }

    /// Sets the bus that distributes events. Default: [`LocalEvents`](crate::modules::LocalEvents).
    pub fn events(mut self, bus: impl EventBus) -> Self {
        self.bus = Some(Arc::new(bus));
        self
    }

    /// Sets the application that the runtime belongs to.
    #[doc(hidden)]
    pub fn extension(mut self, application: Arc<dyn Any + Send + Sync>) -> Self {
        self.extension = Some(application);
        self
    }

    /// Sets a cell that gets the runtime before any module registers.
    #[doc(hidden)]
    pub fn publish_to(mut self, handle: Arc<OnceLock<Runtime>>) -> Self {
        self.handle = handle;
        self
    }

    /// Serves HTTP on the first free one of these addresses as soon as a module has routes, unless a server is configured.
    #[doc(hidden)]
    pub fn http_if_routes(mut self, addresses: Vec<String>) -> Self {
        self.http.default_addresses = addresses;
        self
    }

    /// Adds a condition to `/readyz`.
    #[doc(hidden)]
    pub fn ready_when(
        mut self,
        name: &'static str,
        check: impl Fn() -> Result<(), String> + Send + Sync + 'static,
    ) -> Self {
        self.http.conditions.push((name, Arc::new(check)));
        self
    }

    /// Sets the configuration, usually read from a file and the environment.
    pub fn config(mut self, config: RuntimeConfig) -> Self {
        self.config = config;
        self
    }

    /// Sets the time limits and restart limits of the modules.
    pub fn options(mut self, options: RuntimeOptions) -> Self {
        self.options = options;
        self
    }

    /// Sets the modules' database. Default: the configured one. If none is configured and a module
    /// needs one, the runtime uses the SQLite file `<runtime>.db` in the working directory.
    #[cfg(feature = "database")]
    pub fn database(mut self, database: umbel_database::Database) -> Self {
        self.database = Some(database);
        self
    }

    /// Serves the modules' routes over HTTP, with an admin API if `config` has one. Default: as
    /// configured.
    pub fn http(mut self, config: HttpConfig) -> Self {
        self.http.config = Some(config);
        self
    }

    /// Sets the limits of the HTTP servers.
    pub fn http_options(mut self, options: umbel_http::HttpOptions) -> Self {
        self.http.options = options;
        self
    }

    /// Sets how long the HTTP server keeps serving after SIGTERM, while `/readyz` answers 503 and
    /// load balancers stop sending requests. [`Runtime::shutdown_on_signal`] waits for this delay,
    /// but for at most half of its time. Default: 5 s in Kubernetes (if `KUBERNETES_SERVICE_HOST`
    /// is set), otherwise no delay.
    pub fn http_shutdown_delay(mut self, delay: std::time::Duration) -> Self {
        self.http.shutdown_delay = Some(delay);
        self
    }

    /// Serves these metrics at `/metrics`. Without this call, that path does not exist.
    pub fn metrics(mut self, metrics: umbel_http::Metrics) -> Self {
        self.http.metrics = Some(metrics);
        self
    }

    /// Transforms the routes of each module before they are mounted, for example to add tower
    /// layers.
    ///
    /// Each call wraps the earlier ones, as with axum's `Router::layer`. So the last layer sees a request first.
    /// A layer sees the request's whole path. For the module's route `/`, that is the prefix without a last slash.
    ///
    /// These layers do not see the errors of the server itself, such as the 504 of a deadline. For CORS, use `AppBuilder::layer`.
    pub fn routes_through(
        mut self,
        layer: impl Fn(axum::Router) -> axum::Router + Send + Sync + 'static,
    ) -> Self {
        self.http.layers.push(Arc::new(layer));
        self
    }

    /// Checks the modules' requirements and determines the order of their start.
    ///
    /// # Errors
    /// Returns a [`BuildError`] if the modules or the configuration are inconsistent. Nothing is
    /// started.
    pub fn build(mut self) -> Result<Plan, BuildError> {
        let mut made = Vec::new();
        for factory in &self.factories {
            let module = factory.make().map_err(BuildError::Make)?;
            made.push((module.name().to_owned(), module, factory.clone()));
        }
        let mut elsewhere = self.elsewhere;
        elsewhere.extend(self.config.elsewhere.iter().cloned());
        if let Some(run) = &self.config.run {
            let is_registered = |name: &String| made.iter().any(|(module, ..)| module == name);
            if let Some(unknown) = run.iter().find(|name| !is_registered(name)) {
                let known = made.iter().map(|(module, ..)| module.clone()).collect();
                return Err(BuildError::Unknown { module: unknown.clone(), known });
            }
        }
        // On a node, modules that do not run here are assumed to run on other nodes.
        if let (Some(run), Some(_)) = (&self.config.run, &self.directory) {
            let others = made.iter().filter(|(name, ..)| !run.contains(name));
            elsewhere.extend(others.map(|(name, ..)| name.clone()));
        }
        let mut factories = BTreeMap::new();
        for (name, _, factory) in &made {
            if factories.insert(name.clone(), factory.clone()).is_some() {
                return Err(OrderError::Duplicate { module: name.clone() }.into());
            }
        }
        // A module that only another program registers may have migrations too.
        #[cfg(feature = "database")]
        let with_migrations = (made.iter().filter(|(_, it, _)| !it.migrations().is_empty()))
            .map(|(name, it, _)| (name.clone(), Some(it.migrations().to_vec())))
            .chain(
                (elsewhere.iter().filter(|it| !factories.contains_key(*it)))
                    .map(|it| (it.clone(), None)),
            )
            .collect();
        let runs = |name: &String| self.config.run.as_ref().is_none_or(|run| run.contains(name));
        made.retain(|(name, ..)| !elsewhere.contains(name) && runs(name));
        let requires: Vec<_> =
            made.iter().map(|(name, module, _)| (name.clone(), module.requires())).collect();
        let order = order(&requires, &elsewhere).map_err(|why| match why {
            OrderError::Missing { module, requires } if factories.contains_key(&requires) => {
                OrderError::NotRun { module, requires }
            }
            why => why,
        })?;
        self.config.match_sections(factories.keys().chain(&elsewhere));
        let may_have_section =
            |name: &&String| factories.contains_key(*name) || elsewhere.contains(*name);
        if let Some(unknown) = self.config.modules.keys().find(|name| !may_have_section(name)) {
            let known: BTreeSet<_> = factories.keys().chain(&elsewhere).cloned().collect();
            let known = known.into_iter().collect();
            return Err(BuildError::Section { module: unknown.clone(), known });
        }
        let mut modules: BTreeMap<_, _> =
            made.into_iter().map(|(name, module, _)| (name, module)).collect();
        let needs = modules.iter().find(|(_, module)| module.needs_database());
        let needs = needs.map(|(name, _)| name.clone());
        #[cfg(not(feature = "database"))]
        if let Some(module) = needs {
            return Err(BuildError::NoDatabase { module });
        }
        let in_order = |name: String| {
            let module = modules.remove(&name).expect("the order contains only these modules");
            (name, module)
        };
        let modules = order.into_iter().map(in_order).collect();
        let http = self.http.config.or_else(|| self.config.http.clone());
        let options = self.options;
        let options = {
            let drain = http.as_ref().and_then(|http| http.drain);
            RuntimeOptions { drain: drain.unwrap_or(options.drain), ..options }
        };
        let parts = Parts {
            #[cfg(feature = "database")]
            database: DatabaseParts {
                options: match &self.config.database {
                    Some(config) => Some(config.options()),
                    None => needs.map(|_| {
                        let file = umbel_database::DatabaseUrl::file(format!("{}.db", self.name));
                        umbel_database::DatabaseOptions::new(file)
                    }),
                },
                open: self.database,
            },
            http: HttpParts {
                shutdown_delay: http
                    .as_ref()
                    .and_then(|http| http.shutdown_delay)
                    .or(self.http.shutdown_delay),
                config: http,
                ..self.http
            },
            name: self.name,
            system: self.system,
            directory: self.directory,
            bus: self.bus,
            extension: self.extension,
            config: self.config,
            options,
            factories,
            elsewhere,
            #[cfg(feature = "database")]
            with_migrations,
        };
        Ok(Plan { parts, handle: self.handle, modules })
    }

    /// Determines the order of the modules and starts them, one after the other.
    ///
    /// # Errors
    /// Returns a [`StartRuntimeError`] if the runtime or a module fails to start. Nothing is left
    /// running.
    pub async fn start(self) -> Result<Runtime, StartRuntimeError> {
        self.build()?.start().await
    }
}

impl Plan {
    /// Returns the first module that needs a database.
    #[doc(hidden)]
    #[must_use]
    pub fn needs_database(&self) -> Option<&str> {
        self.modules.iter().find(|(_, it)| it.needs_database()).map(|(name, _)| name.as_str())
    }

    /// Returns the names of the modules in the order of their start.
    pub fn order(&self) -> impl Iterator<Item = &str> {
        self.modules.iter().map(|(name, _)| name.as_str())
    }

    /// Starts the modules, one after the other.
    ///
    /// # Errors
    /// Returns a [`StartRuntimeError`] if the runtime or a module fails to start. The modules that
    /// had already started are stopped again, in reverse order.
    pub async fn start(self) -> Result<Runtime, StartRuntimeError> {
        self.starting().await
    }

    /// Returns the start in a box, so that it is compiled here and not in each program that awaits it.
    fn starting(self) -> BoxFuture<'static, Result<Runtime, StartRuntimeError>> {
        Box::pin(async move {
            Runtime::start(
                self.parts,
                &self.handle,
                self.modules.into_iter().map(|(_, module)| module).collect(),
            )
            .await
        })
    }
}

/// Changes the server for the modules' routes before it starts. `change` gets a context with the runtime's name.
pub fn change_server(
    mut runtime: RuntimeBuilder,
    change: impl Fn(HttpServerBuilder, &ModuleContext) -> Result<HttpServerBuilder, Failure>
    + Send
    + Sync
    + 'static,
) -> RuntimeBuilder {
    runtime.http.changes.push(Arc::new(change));
    runtime
}

/// Returns each module of a plan that has migrations, with those, in the order of the start.
#[cfg(feature = "database")]
#[must_use]
pub fn migrations(plan: &Plan) -> Vec<(String, Vec<umbel_database::Migration>)> {
    let modules = plan.modules.iter().filter(|(_, it)| !it.migrations().is_empty());
    modules.map(|(name, it)| (name.clone(), it.migrations().to_vec())).collect()
}

/// Returns all modules that may have migrations, also those that run elsewhere.
#[cfg(feature = "database")]
#[must_use]
pub fn program(plan: &Plan) -> &umbel_database::__private::Program {
    &plan.parts.with_migrations
}

/// Starts the runtime of a plan without its servers. Calls `on_register` of each module, and loads none of them.
///
/// # Errors
/// Returns the error of the start, or that of the first module.
pub async fn register_only(plan: Plan) -> Result<(), StartRuntimeError> {
    let parts = plan.parts;
    let parts = Parts { http: HttpParts::default(), ..parts };
    let runtime = Runtime::start(parts, &plan.handle, Vec::new()).await?;
    Ok(runtime.register_only(plan.modules)?)
}

impl fmt::Debug for RuntimeBuilder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RuntimeBuilder")
            .field("name", &self.name)
            .field("modules", &self.factories.len())
            .field("elsewhere", &self.elsewhere)
            .field("config", &self.config)
            .field("options", &self.options)
            .finish_non_exhaustive()
    }
}

impl fmt::Debug for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.order()).finish()
    }
}
