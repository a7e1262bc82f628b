//! The start of a runtime.

use std::sync::Arc;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::watch;
use umbel_actors::__private::after;
use umbel_actors::__private::task;
use umbel_actors::supervision::Intensity;
use umbel_actors::{Strategy, Supervisor, System};
use umbel_services::ServiceManager;

use super::Runtime;
use super::http::Http;
use super::loaded::Loaded;
use super::parts::Parts;
use super::shared::Shared;
use super::table::ModuleTable;
use super::unloading::Unloading;
use crate::modules::config::unknown_services;
use crate::modules::error::{LoadError, StartRuntimeError};
use crate::modules::events::{LocalEvents, RuntimeBus};
use crate::modules::losses::Losses;
use crate::modules::module::SharedModule;
use crate::modules::options::RETRY_MIN;
use crate::modules::resources::Resources;
use crate::modules::settings::Settings;

impl Runtime {
    /// Starts the supervisor, the servers and the database, and then loads the modules in this order.
    pub(crate) fn start(
        parts: Parts,
        handle: &OnceLock<Self>,
        modules: Vec<SharedModule>,
    ) -> BoxFuture<'_, Result<Self, StartRuntimeError>> {
        Box::pin(async move {
            if parts.extension.is_none()
                && (parts.config.app.is_some()
                    || parts.config.cluster.is_some()
                    || parts.config.observe.is_some())
            {
                tracing::warn!(target: "umbel::module", "the sections `app`, `cluster` and `observe` have no effect: only an `App` reads them");
            }
            let owns_system = parts.system.is_none();
            let system = parts.system.unwrap_or_else(|| System::new(parts.name.as_str()));
            // With a directory or modules elsewhere, there may be services that are unknown here.
            let is_on_a_node = parts.directory.is_some();
            let knows_all = parts.directory.is_none() && parts.elsewhere.is_empty();
            let mut services =
                ServiceManager::builder(&system).config(parts.config.services.clone());
            if let Some(directory) = parts.directory {
                services = services.directory(directory);
            }
            let Intensity { restarts, period } = parts.options.module_intensity;
            let supervisor =
                Supervisor::new(format!("runtime/{}", parts.name), Strategy::OneForOne)
                    .intensity(restarts, period);
            let supervisor = system.supervise(supervisor).await?;
            let bus = parts.bus.unwrap_or_else(|| Arc::new(LocalEvents::new(&system)));
            let resources = Arc::new(Resources {
                services: services.build(),
                bus: RuntimeBus::new(bus, &system),
                holds_routes: Arc::new(AtomicBool::new(parts.extension.is_some())),
                extension: parts.extension,
                losses: Losses::default(),
                system,
                settings: Settings::new(parts.config),
                options: parts.options,
                offers: Arc::default(),
                #[cfg(feature = "database")]
                database: OnceLock::new(),
            });
            let shared = Arc::new(Shared {
                name: parts.name,
                table: ModuleTable::new(resources.offers.clone()),
                resources,
                elsewhere: parts.elsewhere,
                is_on_a_node,
                known: Mutex::new(parts.factories),
                #[cfg(feature = "database")]
                with_migrations: Mutex::new(parts.with_migrations),
                generations: Mutex::default(),
                supervisor,
                changing: tokio::sync::Mutex::default(),
                unloading: Unloading::default(),
                is_started: AtomicBool::new(false),
                stopping: watch::Sender::new(None),
                ended: watch::Sender::new(None),
                owns_system,
                #[cfg(feature = "database")]
                owns_database: parts.database.open.is_none(),
                http: Http::new(&parts.http),
                http_parts: parts.http.clone(),
            });
            shared.resources.system.publish_view("modules", Arc::<Shared>::downgrade(&shared));
            shared.resources.system.add_staged(Arc::<Shared>::downgrade(&shared));
            shared.spawn_clean_up();
            handle.get_or_init(|| Self::new(shared.clone()));
            let mut starting = StartGuard::new(Self::new(shared.clone()));
            // Start the server before the modules, so that `/readyz` already answers "not ready". Start it before
            // the database, because a port that is in use would otherwise leave a new database file behind.
            if let Err(why) = shared.serve(parts.http).await {
                starting.roll_back().await;
                return Err(why);
            }
            #[cfg(feature = "database")]
            match parts.database.open().await {
                Ok(Some(database)) => {
                    shared
                        .resources
                        .database
                        .set(database)
                        .expect("the database is opened only once");
                }
                Ok(None) => {}
                Err(why) => {
                    starting.roll_back().await;
                    return Err(why.into());
                }
            }
            if let Err(why) = shared.load_all(modules).await {
                starting.roll_back().await;
                return Err(why.into());
            }
            if knows_all {
                let table = shared.table.all();
                let offered =
                    table.iter().flat_map(|loaded| shared.table.view(loaded).services).collect();
                for warning in
                    unknown_services(&shared.resources.settings.latest().services, &offered)
                {
                    tracing::warn!("{warning}");
                }
            }
            shared.http.routes().set_incomplete(false);
            Ok(starting.finish())
        })
    }

    /// Registers these modules in a runtime that has none, and drops them again.
    pub(crate) fn register_only(
        &self,
        modules: Vec<(String, SharedModule)>,
    ) -> Result<(), LoadError> {
        let table = &self.shared.table;
        // A module can read the offers of those in the table.
        let outcome = modules.into_iter().try_for_each(|(name, module)| {
            table.push(&Loaded::new(name, self.shared.prepare(module, 1, None)?));
            Ok(())
        });
        table.clear();
        outcome
    }
}

impl Shared {
    /// Loads the first modules in this order, and then begins their stored work.
    async fn load_all(self: &Arc<Self>, modules: Vec<SharedModule>) -> Result<(), LoadError> {
        let mut failed = Vec::new();
        for module in modules {
            let (name, loading) = (module.name().to_owned(), self.clone());
            let is_optional = module.is_optional();
            let loaded = self.change(&name, async move { loading.load(module).await }).await;
            match loaded.unwrap_or(Err(LoadError::Stopped)) {
                Err(why @ (LoadError::Start { .. } | LoadError::Missing { .. })) if is_optional => {
                    tracing::warn!(target: "umbel::module", %why, "starting without an optional module, which is tried again");
                    failed.push(name);
                }
                loaded => loaded?,
            }
        }
        let _turn = self.begin_change(Vec::new).await.ok_or(LoadError::Stopped)?;
        self.resources.bus.started();
        // The other modules are checked again, because they may need a service of a stopped one.
        while let Some(modules) = self.check_all().await? {
            for module in modules {
                tokio::select! {
                    biased;
                    () = self.stopping() => return Err(LoadError::Stopped),
                    () = self.stop_module(&module, after(self.resources.options.drain)) => {}
                }
                failed.push(module);
            }
        }
        for instance in self.table.instances() {
            instance.serve().await;
        }
        self.resources.holds_routes.store(false, Ordering::Release);
        self.is_started.store(true, Ordering::Release);
        for module in failed {
            task::spawn(Box::pin(self.clone().load_eventually(module)));
        }
        Ok(())
    }

    /// Checks the parts of the loaded modules. Returns the first module that fails, after its
    /// dependents, or its error if one of them is not optional.
    async fn check_all(&self) -> Result<Option<Vec<String>>, LoadError> {
        for instance in self.table.instances() {
            let Err(why) = instance.check_parts().await else { continue };
            let mut modules = self.table.dependents(instance.name());
            modules.push(instance.name().to_owned());
            let mut loaded = modules.iter().filter_map(|name| self.table.find(name));
            if !loaded.all(|it| it.current().context.is_optional()) {
                return Err(why);
            }
            tracing::warn!(target: "umbel::module", %why, "starting without an optional module, which is tried again");
            return Ok(Some(modules));
        }
        Ok(None)
    }

    /// Tries to load an optional module until it runs or the runtime stops.
    async fn load_eventually(self: Arc<Self>, module: String) {
        for failures in 1..u32::MAX {
            let pause = self.resources.options.module_backoff.ceiling(failures).max(RETRY_MIN);
            // If the runtime stops meanwhile, the change is refused.
            let _ = tokio::time::timeout(pause, self.stopping()).await;
            let (shared, name) = (self.clone(), module.clone());
            match self.change(&module, async move { shared.load(shared.make(&name)?).await }).await
            {
                None | Some(Ok(()) | Err(LoadError::Loaded { .. })) => return,
                Some(Err(why)) => {
                    tracing::warn!(target: "umbel::module", %why, "an optional module is still down");
                }
            }
        }
    }
}

/// A runtime that is being started. If this value is dropped before [`Self::finish`], everything
/// that has been started is stopped in the background.
struct StartGuard(Option<Runtime>);

impl StartGuard {
    fn new(runtime: Runtime) -> Self {
        Self(Some(runtime))
    }

    /// Returns the runtime after it has started successfully.
    fn finish(mut self) -> Runtime {
        self.0.take().expect("the runtime was not rolled back")
    }

    /// Stops everything that has been started.
    async fn roll_back(&mut self) {
        if let Some(runtime) = self.0.take() {
            runtime.shutdown(runtime.shared.resources.options.drain).await;
        }
    }
}

impl Drop for StartGuard {
    fn drop(&mut self) {
        if let Some(runtime) = self.0.take() {
            let within = runtime.shared.resources.options.drain;
            task::spawn(Box::pin(async move { runtime.shutdown(within).await }));
        }
    }
}
