//! Running modules.
//!
//! Each layer imports only the ones before it:
//! * `admin_token`, `availability`, `parts`, `requests`, `retiring` and `unloading` hold data;
//! * `lifecycle`, `background`, `task` and `pump` are the actors in an `instance`, `http` mounts its routes, and `loaded`
//!   switches from one instance to the next;
//! * `table` lists the loaded modules, and `shared` is the whole state;
//! * `change`, `sections`, `operation`, `unload` and `shutdown` change that state;
//! * [`Runtime`] is the handle for programs, which `admin` and `inspect` offer to operators;
//! * `serve` and `start` put everything together.

mod admin;
mod admin_token;
mod availability;
mod background;
mod change;
mod http;
mod inspect;
mod instance;
mod lifecycle;
mod loaded;
mod operation;
mod parts;
mod pump;
mod requests;
mod retiring;
mod sections;
mod serve;
mod shared;
mod shutdown;
mod start;
mod table;
mod task;
mod unload;
mod unloading;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use umbel_actors::__private::Erased;
use umbel_actors::__private::task::spawn;
use umbel_actors::{Subscription, SupervisorRef, System};
use umbel_services::ServiceManager;

pub(crate) use self::parts::HttpParts;
pub use self::parts::Parts;
use self::shared::Shared;
use crate::modules::config::RuntimeConfig;
use crate::modules::error::{LoadError, ReplaceError, UnloadError};
use crate::modules::events::Events;
use crate::modules::module::{Factory, Module};
use crate::modules::options::Dependents;
use crate::modules::view::{
    Ended, MODULE_CHANGES, ModuleChange, ModuleHealth, ModuleState, ModuleView,
};

/// The running modules of an application, which [`App::runtime`](crate::App::runtime) returns. Cheap to clone.
///
/// Each module has a supervisor of its own, below that of the runtime. When a module fails, it is restarted together with the
/// modules that require it.
///
/// Changes of the modules (load, unload, reload, upgrade, shutdown) run one at a time. While a module that is
/// unloaded finishes its work, other modules can be changed. A change that has begun is completed even if its
/// caller stops waiting.
#[derive(Clone)]
pub struct Runtime {
    shared: Arc<Erased<Arc<Shared>>>,
}

impl Runtime {
    fn new(shared: Arc<Shared>) -> Self {
        Self { shared: Arc::new(Box::new(shared)) }
    }

    /// Returns the runtime's name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.shared.name
    }

    /// Returns the system on which the runtime runs.
    #[must_use]
    pub fn system(&self) -> &System {
        &self.shared.resources.system
    }

    /// Returns the manager that calls the modules' services, on this and on other nodes.
    #[must_use]
    pub fn services(&self) -> &ServiceManager {
        &self.shared.resources.services
    }

    /// Returns access to events, to publish them and to subscribe to them.
    #[must_use]
    pub fn events(&self) -> Events {
        Events::new(self.shared.resources.bus.clone())
    }

    /// Returns the supervisor of all modules, for access to its tree and its events.
    #[must_use]
    pub fn supervisor(&self) -> &SupervisorRef {
        &self.shared.supervisor
    }

    /// Returns snapshots of all modules: first the loaded ones, in the order in which they were started, then
    /// the others.
    #[must_use]
    pub fn modules(&self) -> Vec<ModuleView> {
        let shared = &self.shared;
        let table = shared.table.all();
        let mut views: Vec<_> = table.iter().map(|loaded| shared.table.view(loaded)).collect();
        let mut other = |name: &str, state| {
            if views.iter().all(|view| view.name != name) {
                let (requires, dependents) = (Vec::new(), shared.table.dependents(name));
                let (name, services) = (name.to_owned(), Vec::new());
                views.push(ModuleView {
                    name,
                    state,
                    generation: 0,
                    requires,
                    dependents,
                    services,
                    events_lost: 0,
                });
            }
        };
        for name in &shared.elsewhere {
            other(name, ModuleState::Elsewhere);
        }
        for name in shared.known.lock().keys() {
            other(name, ModuleState::Unloaded);
        }
        views
    }

    /// Subscribes to the changes of modules from now on.
    ///
    /// # Panics
    /// Panics if the system has a topic [`MODULE_CHANGES`] of another type.
    #[must_use]
    pub fn changes(&self) -> Subscription<ModuleChange> {
        let topic = self.shared.resources.system.topic(MODULE_CHANGES);
        topic.expect("only the runtime uses its topic").subscribe()
    }

    /// Checks the health of all loaded modules. Each check takes at most
    /// [`RuntimeOptions::health`](crate::modules::RuntimeOptions::health).
    pub async fn health(&self) -> Vec<ModuleHealth> {
        self.shared.table.health().await
    }

    /// Returns the modules' database, if there is one.
    #[cfg(feature = "database")]
    #[must_use]
    pub fn database(&self) -> Option<&umbel_database::Database> {
        self.shared.resources.database.as_ref()
    }

    /// Returns the addresses of the server for the modules' routes. Empty if there is no such server.
    #[must_use]
    pub fn http_addresses(&self) -> Vec<std::net::SocketAddr> {
        self.shared.http.addresses()
    }

    /// Returns the addresses of the admin API. Empty if there is none.
    #[must_use]
    pub fn admin_addresses(&self) -> Vec<std::net::SocketAddr> {
        self.shared.http.admin_addresses()
    }

    /// Registers a module and loads it, after all loaded modules. [`Runtime::load_known`] loads an unloaded one
    /// again.
    ///
    /// # Errors
    /// Returns a [`LoadError`] if the module could not be loaded. Nothing of it is left running.
    pub async fn load<M: Module>(
        &self,
        make: impl Fn() -> M + Send + Sync + 'static,
    ) -> Result<(), LoadError> {
        let (shared, factory) = (self.shared.clone(), Factory::new(make));
        let unnamed = |why| LoadError::Make { module: std::any::type_name::<M>().to_owned(), why };
        let module = factory.make().map_err(unnamed)?;
        let name = module.name().to_owned();
        self.shared
            .change(&name.clone(), async move {
                shared.read_settings(&name).await?;
                shared.load(module).await?;
                shared.known.lock().insert(name, factory);
                Ok(())
            })
            .await
            .unwrap_or(Err(LoadError::Stopped))
    }

    /// Loads a registered module that is not loaded, after all modules that are already loaded.
    ///
    /// # Errors
    /// Returns a [`LoadError`] if the module could not be loaded. Nothing of it is left running.
    pub async fn load_known(&self, module: &str) -> Result<(), LoadError> {
        let (shared, name) = (self.shared.clone(), module.to_owned());
        self.shared
            .change(module, async move {
                shared.read_settings(&name).await?;
                let made = shared.make(&name)?;
                shared.load(made).await
            })
            .await
            .unwrap_or(Err(LoadError::Stopped))
    }

    /// Unloads a module. It takes no new work, and may take up to
    /// [`RuntimeOptions::drain`](crate::modules::RuntimeOptions::drain) to finish its current work before it is stopped.
    ///
    /// Returns the names of the unloaded modules in the order in which they stopped. They can be loaded again.
    ///
    /// # Errors
    /// Returns an [`UnloadError`] if the module could not be unloaded. All modules then keep running. A handler
    /// of the module itself gets [`UnloadError::Caller`]: it has to call this method in a new task.
    pub async fn unload(
        &self,
        module: &str,
        dependents: Dependents,
    ) -> Result<Vec<String>, UnloadError> {
        self.shared.refuse_own_caller(module, dependents)?;
        let (shared, module) = (self.shared.clone(), module.to_owned());
        let unloaded = self.shared.complete(async move { shared.unload(module, dependents).await });
        unloaded.await.unwrap_or(Err(UnloadError::Stopped))
    }

    /// Replaces the configuration of a program that does not use a file; a file is read again by each reload
    /// anyway. Each module gets its new section when it is loaded or reloaded next.
    ///
    /// A new admin token takes effect at once, except that one from a file or a text never replaces one that
    /// was set in code. All other settings are read when the runtime starts.
    ///
    /// # Errors
    /// Returns [`LoadError::Section`] if a section belongs to an unknown module, and `LoadError::AdminToken` if
    /// the token is unusable. Nothing is changed then.
    pub fn reconfigure(&self, config: RuntimeConfig) -> Result<(), LoadError> {
        self.shared.reconfigure(config)
    }

    /// Replaces a module by a new instance from the same factory. The new instance starts beside the old one
    /// and takes over when it is healthy. No call fails because of the reload. If the new instance fails to
    /// start or to become healthy, the old one keeps serving.
    ///
    /// The new instance gets its current section of the configuration: the file that [`RuntimeConfig::read`]
    /// has read is read again, and so is the environment. A changed admin token takes effect as soon as it is
    /// read, unless the program has set its own. All other settings keep their values from the start of the
    /// runtime, and a warning names the changed ones. Loading and upgrading do the same.
    ///
    /// Returns as soon as the new instance serves. The old one then finishes its work and runs its
    /// `on_shutdown`, while other changes of the modules may proceed. Work that is unfinished after
    /// [`RuntimeOptions::drain`](crate::modules::RuntimeOptions::drain) is cut off, such as a response that does not
    /// end. A handler can use [`ModuleContext::retiring`](crate::modules::ModuleContext::retiring) to end such a
    /// response in time.
    ///
    /// # Errors
    /// Returns a [`ReplaceError`] if the module was not replaced. The old instance keeps serving.
    pub async fn reload(&self, module: &str) -> Result<(), ReplaceError> {
        let (shared, name) = (self.shared.clone(), module.to_owned());
        self.shared
            .change(module, async move {
                shared.read_settings(&name).await?;
                let made = shared.make(&name)?;
                shared.replace(&name, made).await
            })
            .await
            .unwrap_or_else(|| Err(LoadError::Stopped.into()))
    }

    /// Replaces a module like [`Runtime::reload`], but with another factory, which later reloads use as well.
    ///
    /// # Errors
    /// Returns a [`ReplaceError`] if the module was not replaced. The old instance keeps serving.
    pub async fn upgrade<M: Module>(
        &self,
        module: &str,
        make: impl Fn() -> M + Send + Sync + 'static,
    ) -> Result<(), ReplaceError> {
        let (shared, name, factory) = (self.shared.clone(), module.to_owned(), Factory::new(make));
        self.shared
            .change(module, async move {
                shared.read_settings(&name).await?;
                let failed = |why| LoadError::Make { module: name.clone(), why };
                let made = factory.make().map_err(failed)?;
                shared.replace(&name, made).await?;
                shared.known.lock().insert(name, factory);
                Ok(())
            })
            .await
            .unwrap_or_else(|| Err(LoadError::Stopped.into()))
    }

    /// Shuts the runtime down: it accepts no new requests, finishes its requests, the running jobs of durable
    /// actors, its calls and the events that these cause. It then unloads all modules
    /// in reverse order of their start. Three quarters of `within` are for current work, the rest for the
    /// modules' hooks. Whatever has not finished after `within` is cut off.
    ///
    /// Returns `true` if everything finished by itself.
    ///
    /// A change of the modules that is in progress is cancelled. The application then ends too.
    /// [`App::shutdown`](crate::App::shutdown) takes the same steps, waits for the whole end, and reports all losses.
    pub async fn shutdown(&self, within: Duration) -> bool {
        let shared = self.shared.clone();
        let deadline = shared.begin_shutdown_within(within);
        let work = spawn(Box::pin(async move {
            let work = shared.shut_down(deadline);
            let system = shared.resources.system.clone();
            tokio::select! {
                has_finished = work => has_finished,
                () = system.stopped() => false,
            }
        }));
        work.await.unwrap_or(false)
    }

    /// Waits until the runtime has stopped, and returns how.
    ///
    /// If it stops with its system or node, this method waits for their end too, so that `main` can return.
    pub async fn ended(&self) -> Ended {
        let (mut ended, system) = (self.shared.ended.subscribe(), self.system());
        // The sender is in `self`, so the channel is open.
        let how = ended.wait_for(Option::is_some).await.ok().and_then(|how| *how);
        if system.is_ending() && system.calling_actor().is_none() {
            system.final_report().await;
        }
        how.unwrap_or(Ended::Failed)
    }
}

impl fmt::Debug for Runtime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Runtime")
            .field("name", &self.shared.name)
            .field("modules", &self.modules().iter().map(ToString::to_string).collect::<Vec<_>>())
            .finish()
    }
}
