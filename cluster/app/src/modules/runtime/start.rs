//! The start of a runtime.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::watch;
use umbel_actors::__private::after;
use umbel_actors::__private::task;
use umbel_actors::supervision::Intensity;
use umbel_actors::{Strategy, Supervisor};
use umbel_services::ServiceManager;

use super::Runtime;
use super::http::Http;
#[cfg(feature = "durable")]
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
use crate::modules::plan::Plan;
use crate::modules::resources::Resources;
use crate::modules::settings::Settings;

impl Runtime {
    /// Starts the supervisor and the servers, and then loads the modules in the order of the plan.
    ///
    /// # Errors
    /// Returns the first error. The modules that had started were stopped again, in reverse order.
    pub(crate) fn start(
        plan: Plan,
        mut parts: Parts,
    ) -> BoxFuture<'static, Result<Self, StartRuntimeError>> {
        Box::pin(async move {
            let system = parts.system;
            if let Some(drain) = parts.http.config.as_ref().and_then(|http| http.drain) {
                parts.options.drain = drain;
            }
            // With a directory or modules elsewhere, there may be services that are unknown here.
            let is_on_a_node = parts.directory.is_some();
            let knows_all = parts.directory.is_none() && plan.elsewhere.is_empty();
            let mut services =
                ServiceManager::builder(&system).config(plan.config.services.clone());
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
                holds_routes: Arc::new(AtomicBool::new(true)),
                app: parts.app,
                losses: Losses::default(),
                system,
                settings: Settings::new(plan.config),
                options: parts.options,
                offers: Arc::default(),
                #[cfg(feature = "database")]
                database: parts.database,
            });
            let shared = Arc::new(Shared {
                name: parts.name,
                table: ModuleTable::new(resources.offers.clone()),
                resources,
                elsewhere: plan.elsewhere,
                is_on_a_node,
                known: Mutex::new(plan.factories),
                #[cfg(feature = "database")]
                with_migrations: Mutex::new(plan.with_migrations),
                generations: Mutex::default(),
                supervisor,
                changing: tokio::sync::Mutex::default(),
                unloading: Unloading::default(),
                is_started: AtomicBool::new(false),
                stopping: watch::Sender::new(None),
                ended: watch::Sender::new(None),
                http: Http::new(&parts.http),
                http_parts: parts.http,
            });
            shared.resources.system.publish_view("modules", Arc::<Shared>::downgrade(&shared));
            shared.resources.system.add_staged(Arc::<Shared>::downgrade(&shared));
            shared.spawn_clean_up();
            // The modules can use `App::runtime` from their `on_register` on.
            if let Some(app) = shared.resources.app() {
                app.0.runtime.get_or_init(|| Self::new(shared.clone()));
            }
            let mut starting = StartGuard::new(Self::new(shared.clone()));
            // Start the server before the modules, so that `/readyz` already answers "not ready".
            if let Some(config) = &shared.http_parts.config
                && let Err(why) = shared.serve(config).await
            {
                starting.roll_back().await;
                return Err(why);
            }
            if let Err(why) = shared.load_all(plan.modules).await {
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

    /// Starts a runtime without servers, and calls `on_register` of each module. Loads none of them.
    #[cfg(feature = "durable")]
    pub(crate) async fn register_only(
        mut plan: Plan,
        mut parts: Parts,
    ) -> Result<(), StartRuntimeError> {
        let modules = std::mem::take(&mut plan.modules);
        parts.http = super::HttpParts::default();
        let runtime = Self::start(plan, parts).await?;
        let table = &runtime.shared.table;
        // A module can read the offers of those in the table.
        let outcome = modules.into_iter().try_for_each(|(name, module)| {
            table.push(&Loaded::new(name, runtime.shared.prepare(module, 1, None)?));
            Ok::<_, LoadError>(())
        });
        table.clear();
        Ok(outcome?)
    }
}

impl Shared {
    /// Loads the first modules in this order, and then begins their stored work.
    async fn load_all(
        self: &Arc<Self>,
        modules: Vec<(String, SharedModule)>,
    ) -> Result<(), LoadError> {
        let mut failed = Vec::new();
        for (name, module) in modules {
            let loading = self.clone();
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
