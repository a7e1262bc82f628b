//! The start of a runtime.

use std::sync::Arc;
#[cfg(feature = "database")]
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use tokio::sync::watch;
use umbel_actors::supervision::Intensity;
use umbel_actors::{Strategy, Supervisor, System};
use umbel_services::ServiceManager;

use super::Runtime;
#[cfg(feature = "http")]
use super::http::Http;
use super::parts::Parts;
use super::shared::Shared;
use super::table::ModuleTable;
use super::unloading::Unloading;
use crate::config::unknown_services;
use crate::error::{LoadError, StartRuntimeError};
use crate::events::LocalEvents;
use crate::module::SharedModule;
use crate::resources::Resources;
use crate::settings::Settings;

impl Runtime {
    /// Starts the supervisor, the servers and the database, and then loads the modules in this order.
    pub(crate) async fn start(
        parts: Parts,
        modules: Vec<SharedModule>,
    ) -> Result<Self, StartRuntimeError> {
        let owns_system = parts.system.is_none();
        let system = parts.system.unwrap_or_else(|| System::new(parts.name.as_str()));
        // With a directory or modules elsewhere, there may be services that are unknown here.
        let is_on_a_node = parts.directory.is_some();
        let knows_all = parts.directory.is_none() && parts.elsewhere.is_empty();
        let mut services = ServiceManager::builder(&system).config(parts.config.services.clone());
        if let Some(directory) = parts.directory {
            services = services.directory(directory);
        }
        let Intensity { restarts, period } = parts.options.module_intensity;
        let supervisor = Supervisor::new(format!("runtime/{}", parts.name), Strategy::RestForOne)
            .intensity(restarts, period);
        let supervisor = system.supervise(supervisor).await?;
        let resources = Arc::new(Resources {
            services: services.build(),
            bus: parts.bus.unwrap_or_else(|| Arc::new(LocalEvents::new(&system))),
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
            #[cfg(feature = "http")]
            http: Http::new(&parts.http),
        });
        shared.resources.system.publish_view("modules", Arc::<Shared>::downgrade(&shared));
        tokio::spawn(shared.clone().clean_up_when_stopped());
        let mut starting = StartGuard::new(Self { shared: shared.clone() });
        // Start the server before the modules, so that `/readyz` already answers "not ready". Start it before
        // the database, because a port that is in use would otherwise leave a new database file behind.
        #[cfg(feature = "http")]
        if let Err(why) = shared.serve(parts.http).await {
            starting.roll_back().await;
            return Err(why);
        }
        #[cfg(feature = "database")]
        match parts.database.open().await {
            Ok(Some(database)) => {
                shared.resources.database.set(database).expect("the database is opened only once");
            }
            Ok(None) => {}
            Err(why) => {
                starting.roll_back().await;
                return Err(why.into());
            }
        }
        for module in modules {
            let (name, loading) = (module.name().to_owned(), shared.clone());
            let loaded = shared.change(&name, async move { loading.load(module).await }).await;
            if let Err(why) = loaded.unwrap_or(Err(LoadError::Stopped)) {
                starting.roll_back().await;
                return Err(why.into());
            }
        }
        if knows_all {
            let table = shared.table.all();
            let offered =
                table.iter().flat_map(|loaded| shared.table.view(loaded).services).collect();
            for warning in unknown_services(&shared.resources.settings.latest().services, &offered)
            {
                tracing::warn!("{warning}");
            }
        }
        #[cfg(feature = "http")]
        shared.http.routes().set_incomplete(false);
        shared.is_started.store(true, Ordering::Release);
        Ok(starting.finish())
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
            tokio::spawn(async move { runtime.shutdown(within).await });
        }
    }
}
