//! The [`Module`] trait, and modules of any type behind one interface.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use umbel_actors::supervision::__private::contained;
use umbel_services::Failure;

use crate::modules::context::ModuleContext;
use crate::modules::registration::Registration;

/// A part of a program that is started, stopped and replaced as a unit. It consists of services,
/// actors, event handlers and values that it offers to other modules.
///
/// Each module runs as a supervisor, and what it registers are the children. A factory creates the
/// module's value once per load, reload or upgrade. The runtime calls the hooks in this order:
/// * `on_register`, before anything runs;
/// * `on_startup`, when all children have started;
/// * `on_shutdown`, while all children still run.
///
/// If the supervisor restarts the module, it calls `on_shutdown` and `on_startup` again on the same
/// value.
pub trait Module: Send + Sync + 'static {
    /// Returns the module's name, which other modules use to require it. It must be unique in a
    /// runtime.
    fn name(&self) -> &str;

    /// Returns the names of the modules that this one requires. They start before it and stop after
    /// it.
    fn requires(&self) -> &[&str] {
        &[]
    }

    /// Returns whether the program can work without this module. Default: `false`.
    ///
    /// An optional module that fails, also at the start of the runtime, is started again without a limit. It never
    /// ends the runtime, and `/readyz` ignores it. The modules that require it are down while it is. If one
    /// of those is not optional, the runtime cannot start without both.
    fn is_optional(&self) -> bool {
        false
    }

    /// Returns what the module needs, such as a database. The start fails if the application lacks it.
    fn needs(&self) -> Needs {
        Needs::default()
    }

    /// Returns the module's database migrations, in order.
    ///
    /// The runtime runs them before it registers the module, and after the migrations of the
    /// modules that it requires. Each migration runs once per database. During a reload the old
    /// instance works on the new schema, so a migration should only add to the schema; remove
    /// tables or columns in a later version.
    #[cfg(feature = "database")]
    fn migrations(&self) -> &[umbel_database::Migration] {
        &[]
    }

    /// Returns the module's routes on the runtime's HTTP server, relative to
    /// [`prefix`](Module::prefix).
    ///
    /// The routes are available from the time the module has started until it is stopped. If the
    /// router is empty, nothing is mounted. The runtime calls this method once for each instance,
    /// after [`on_register`](Module::on_register).
    fn routes(&self, context: &ModuleContext) -> axum::Router {
        let _ = context;
        axum::Router::new()
    }

    /// Returns the path under which the module's routes are mounted. Default: `/` followed by the
    /// module's name.
    ///
    /// If the module has [`routes`](Module::routes), no other module may have a prefix or a route at or below this
    /// path. Only `/` can be shared, as long as the routes differ.
    fn prefix(&self) -> String {
        format!("/{}", self.name())
    }

    /// Declares the parts of the module. Nothing runs yet.
    ///
    /// # Errors
    /// Any error of the module. The module is then not started.
    fn on_register(&self, module: &mut Registration) -> Result<(), Failure> {
        let _ = module;
        Ok(())
    }

    /// Prepares the module for work. The runtime calls this method when the module's children have
    /// started, before its services can be found and its routes are mounted.
    ///
    /// After a failure, the module is restarted, and its services start before this hook ends.
    /// Calls that were already waiting for such a service are served as soon as it has started.
    ///
    /// # Errors
    /// Any error of the module. The start of the module has then failed.
    fn on_startup(
        &self,
        context: &ModuleContext,
    ) -> impl Future<Output = Result<(), Failure>> + Send {
        let _ = context;
        async { Ok(()) }
    }

    /// Cleans up before the module's children are stopped.
    ///
    /// # Errors
    /// Any error of the module. It is logged, and the module is stopped anyway.
    fn on_shutdown(
        &self,
        context: &ModuleContext,
    ) -> impl Future<Output = Result<(), Failure>> + Send {
        let _ = context;
        async { Ok(()) }
    }

    /// Checks whether the module can do its work.
    ///
    /// A reload or upgrade switches to the new instance only after this check has succeeded. For a
    /// running module the result is only reported, because its services have health checks of their
    /// own.
    ///
    /// # Errors
    /// The reason why the module is unhealthy.
    fn health(&self, context: &ModuleContext) -> impl Future<Output = Result<(), Failure>> + Send {
        let _ = context;
        async { Ok(()) }
    }
}

/// The things that a module needs from its runtime.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Needs {
    /// True if the module needs a database.
    pub database: bool,
}

impl Needs {
    /// Declares that the module needs a database.
    #[must_use]
    pub fn database() -> Self {
        Self { database: true }
    }
}

/// Creates a module's value each time the module is loaded.
#[derive(Clone)]
pub struct Factory(Arc<dyn Fn() -> SharedModule + Send + Sync>);

/// A module of any type.
pub(crate) type SharedModule = Arc<dyn AnyModule>;

impl Factory {
    /// Returns the factory that calls `make`.
    pub fn new<M: Module>(make: impl Fn() -> M + Send + Sync + 'static) -> Self {
        Self(Arc::new(move || Arc::new(make())))
    }

    /// Creates a module. A panic becomes a [`Failure`] with the panic's message.
    pub(crate) fn make(&self) -> Result<SharedModule, Failure> {
        contained::run(&*self.0).map_err(panicked)
    }
}

/// A dyn-compatible [`Module`]: its futures are boxed, and panics become failures.
pub(crate) trait AnyModule: Send + Sync {
    fn name(&self) -> &str;
    fn requires(&self) -> Vec<String>;
    fn is_optional(&self) -> bool;
    fn needs(&self) -> Needs;
    #[cfg(feature = "database")]
    fn migrations(&self) -> &[umbel_database::Migration];
    fn routes(&self, context: &ModuleContext) -> Result<axum::Router, Failure>;
    fn prefix(&self) -> String;
    fn on_register(&self, module: &mut Registration) -> Result<(), Failure>;
    fn on_startup<'a>(&'a self, context: &'a ModuleContext) -> BoxFuture<'a, Result<(), Failure>>;
    fn on_shutdown<'a>(&'a self, context: &'a ModuleContext) -> BoxFuture<'a, Result<(), Failure>>;
    fn health<'a>(&'a self, context: &'a ModuleContext) -> BoxFuture<'a, Result<(), Failure>>;
}

impl dyn AnyModule {
    /// Returns whether the module needs a database: because it says so, or because it has
    /// migrations.
    pub(crate) fn needs_database(&self) -> bool {
        #[cfg(feature = "database")]
        if !self.migrations().is_empty() {
            return true;
        }
        self.needs().database
    }
}

impl<M: Module> AnyModule for M {
    fn name(&self) -> &str {
        Module::name(self)
    }

    fn requires(&self) -> Vec<String> {
        Module::requires(self).iter().map(ToString::to_string).collect()
    }

    fn is_optional(&self) -> bool {
        Module::is_optional(self)
    }

    fn needs(&self) -> Needs {
        Module::needs(self)
    }

    #[cfg(feature = "database")]
    fn migrations(&self) -> &[umbel_database::Migration] {
        Module::migrations(self)
    }

    fn routes(&self, context: &ModuleContext) -> Result<axum::Router, Failure> {
        // axum panics if two routes overlap.
        contained::run(|| Module::routes(self, context)).map_err(panicked)
    }

    fn prefix(&self) -> String {
        Module::prefix(self)
    }

    fn on_register(&self, module: &mut Registration) -> Result<(), Failure> {
        contained::run(|| Module::on_register(self, module))
            .unwrap_or_else(|text| Err(panicked(text)))
    }

    fn on_startup<'a>(&'a self, context: &'a ModuleContext) -> BoxFuture<'a, Result<(), Failure>> {
        catch_panic(async move { Module::on_startup(self, context).await })
    }

    fn on_shutdown<'a>(&'a self, context: &'a ModuleContext) -> BoxFuture<'a, Result<(), Failure>> {
        catch_panic(async move { Module::on_shutdown(self, context).await })
    }

    fn health<'a>(&'a self, context: &'a ModuleContext) -> BoxFuture<'a, Result<(), Failure>> {
        catch_panic(async move { Module::health(self, context).await })
    }
}

/// Turns a panic of a hook into a failure.
pub(crate) fn catch_panic<'a>(
    hook: impl Future<Output = Result<(), Failure>> + Send + 'a,
) -> BoxFuture<'a, Result<(), Failure>> {
    let hook = AssertUnwindSafe(hook).catch_unwind();
    Box::pin(async {
        hook.await.unwrap_or_else(|panic| Err(panicked(contained::panic_text(panic))))
    })
}

/// Returns the failure of a hook that panicked with this message.
pub(crate) fn panicked(text: String) -> Failure {
    Failure::new(format!("it panicked: {text}"))
}
