//! Loading, replacing and stopping one module.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::time::{Instant, sleep_until, timeout};
use umbel_actors::__private::after;
use umbel_actors::ractor::ActorCell;
use umbel_actors::supervision::ChildError;
use umbel_actors::{ChildSpec, SupervisorRef};
use umbel_services::Failure;

use super::instance::Instance;
use super::lifecycle::Start;
use super::loaded::Loaded;
use super::requests::PendingRequests;
use super::shared::Shared;
use crate::modules::context::ModuleContext;
use crate::modules::error::{LoadError, ReplaceError};
use crate::modules::module::SharedModule;
use crate::modules::options::endless;
use crate::modules::phase::{Phase, Phases};
use crate::modules::view::Change;

/// Time for which an old instance still accepts calls from other nodes, which learn about the new
/// one a little later.
const LINGER: Duration = Duration::from_millis(200);

impl Shared {
    /// Creates a registered module with its factory.
    pub(super) fn make(&self, module: &str) -> Result<SharedModule, LoadError> {
        let factory = {
            let known = self.known.lock();
            let unknown = || LoadError::Unknown {
                module: module.to_owned(),
                known: known.keys().cloned().collect(),
            };
            known.get(module).ok_or_else(unknown)?.clone()
        };
        factory.make().map_err(|why| LoadError::Make { module: module.to_owned(), why })
    }

    /// Loads a module, after all modules that are already loaded.
    pub(super) fn load(
        self: &Arc<Self>,
        new_module: SharedModule,
    ) -> BoxFuture<'_, Result<(), LoadError>> {
        Box::pin(async move {
            let module = new_module.name().to_owned();
            if self.table.find(&module).is_some() {
                return Err(LoadError::Loaded { module });
            }
            self.check(&new_module)?;
            #[cfg(feature = "database")]
            self.migrate(&new_module).await?;
            let generation = self.next_generation(&module);
            let instance = self.prepare(new_module, generation, None)?;
            let routes = self.http.prepare(&instance)?;
            if let Some(routes) = &routes {
                self.serve_by_default(&module).await?;
                if instance.context.is_optional() {
                    self.http.reserve(&module, routes)?;
                }
            }
            let loaded = Loaded::new(module.clone(), instance);
            let instance = loaded.current();
            // The first modules begin their stored work together, when all services can be found.
            let is_late = self.is_started.load(Ordering::Acquire);
            let outcome = async {
                let mut backoff = self.resources.options.module_backoff;
                if instance.context.is_optional() {
                    backoff = endless(backoff);
                }
                let child = loaded.module_supervisor().backoff(backoff);
                self.start(&self.supervisor, child, &instance).await?;
                self.publish_services(&instance).await?;
                if is_late {
                    instance.check_parts().await?;
                }
                self.http.mount(&module, &loaded.mount, routes)?;
                // The runtime may have stopped in the meantime, together with everything that it had
                // started.
                match self.ended.borrow().is_some() {
                    true => Err(LoadError::Stopped),
                    false => Ok(()),
                }
            };
            if let Err(why) = outcome.await {
                self.unmount(&loaded);
                instance.withdraw().await;
                remove_child(&self.supervisor, module).await;
                instance.stop_parts(None, self.parts_deadline()).await;
                return Err(if self.is_ending() { LoadError::Stopped } else { why });
            }
            instance.take_events();
            self.table.push(&loaded);
            if is_late {
                instance.serve().await;
            }
            self.publish_change(&module, generation, Change::Loaded);
            Ok(())
        })
    }

    /// Stops a loaded module that no other loaded module requires. Its work is cut off at `until`.
    pub(super) fn stop_module<'a>(&'a self, module: &'a str, until: Instant) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            let Some(loaded) = self.table.find(module) else { return };
            let instance = loaded.current();
            instance.context.phases().begin(Phase::Retiring);
            let requests = self.unmount(&loaded);
            let now = Instant::now();
            instance
                .finish_background(None, now + until.saturating_duration_since(now) / 10 * 9)
                .await;
            // Requests may call the services and publish events, so both go on for up to half of the
            // time. A longer request is still not cut off before `until`.
            let now = Instant::now();
            requests.finish(now + until.saturating_duration_since(now) / 2).await;
            // Finish the events before withdrawing the services, because the handlers may call them.
            // Events get three quarters of the rest.
            let now = Instant::now();
            let has_handled =
                instance.finish_events(now + 3 * until.saturating_duration_since(now) / 4).await;
            instance.withdraw().await;
            let (has_finished, others) =
                tokio::join!(instance.finish(requests, until), loaded.retiring.finish(until));
            let has_finished = has_handled && has_finished && others;
            instance.context.phases().begin(Phase::CutOff);
            self.log_unfinished_work(&instance, has_finished);
            instance.availability.is_unloaded.send_replace(true);
            let mut removal =
                pin!(remove_instance(&self.supervisor, module.to_owned(), &instance.context));
            if has_finished || self.stopping.borrow().is_none() {
                removal.await;
            } else {
                // A service waits for its calls, which would leave no time for the parts and the next modules.
                let left = self.parts_deadline().saturating_duration_since(Instant::now());
                if timeout(left / 3, &mut removal).await.is_err() {
                    instance.kill_busy_services().await;
                    removal.await;
                }
            }
            instance.stop_parts(None, self.parts_deadline()).await;
            self.table.remove(module);
            self.publish_change(module, instance.context.generation(), Change::Unloaded);
        })
    }

    /// Returns the time by which a part must have stopped that begins to stop now.
    fn parts_deadline(&self) -> Instant {
        self.stopping.borrow().map_or_else(|| after(self.resources.options.drain), |it| it.hooks)
    }

    /// Returns whether the runtime or its system is stopping or has stopped.
    fn is_ending(&self) -> bool {
        self.stopping.borrow().is_some()
            || self.ended.borrow().is_some()
            || self.resources.system.is_stopping()
    }

    /// Unmounts a module's routes. Returns the requests that are still running.
    pub(super) fn unmount(&self, loaded: &Loaded) -> PendingRequests {
        self.http.unmount(&loaded.mount)
    }

    /// Logs a warning if an instance was stopped before it had finished its work.
    fn log_unfinished_work(&self, instance: &Instance, has_finished: bool) {
        if !has_finished {
            let (module, generation) = (instance.name(), instance.context.generation());
            tracing::warn!(target: "umbel::module", runtime = %self.name, module, generation, "stopped a module with unfinished work");
            self.resources
                .losses
                .add(format!("module '{module}' (requests, calls or events were cut off)"));
        }
    }

    /// Replaces the serving instance of a module with a new one.
    pub(super) fn replace<'a>(
        self: &'a Arc<Self>,
        module: &'a str,
        new_module: SharedModule,
    ) -> BoxFuture<'a, Result<(), ReplaceError>> {
        Box::pin(async move {
            let named = module.to_owned();
            let loaded = self.table.find(module);
            let loaded = loaded.ok_or_else(|| ReplaceError::NotLoaded { module: named.clone() })?;
            if new_module.name() != module {
                let becomes = new_module.name().to_owned();
                return Err(ReplaceError::Name { module: named, becomes });
            }
            self.check(&new_module)?;
            self.table.check_order(module, &new_module)?;
            tokio::select! {
                () = loaded.retiring.wait_for_room() => {}
                () = self.stopping() => return Err(LoadError::Stopped.into()),
            }
            let starts = loaded.starts();
            let module_supervisor = self.supervisor.supervisor(module).await;
            let restarting = || ReplaceError::Restarting { module: named.clone() };
            let module_supervisor = module_supervisor.ok().flatten().ok_or_else(restarting)?;
            let generation = self.next_generation(module);
            let rolled_back = |why: ReplaceError| {
                self.publish_change(
                    module,
                    generation,
                    Change::RolledBack { why: why.to_string() },
                );
                why
            };
            #[cfg(feature = "database")]
            self.migrate(&new_module).await.map_err(|why| rolled_back(why.into()))?;
            let old = loaded.current();
            let new = self.prepare(new_module, generation, Some(&old));
            let new = Arc::new(new.map_err(|why| rolled_back(why.into()))?);
            let routes = self.http.prepare(&new).map_err(|why| rolled_back(why.into()))?;
            if routes.is_some() {
                self.serve_by_default(module).await.map_err(|why| rolled_back(why.into()))?;
            }
            let outcome = async {
                let cell = self.start(&module_supervisor, new.child(), &new).await?;
                let healthy = tokio::select! {
                    healthy = new.until_healthy(self.resources.options.healthy) => healthy,
                    // It has failed more often than its restart limit allows.
                    _ = cell.wait(None) => Err(Failure::new("it has failed too often")),
                    () = self.stopping() => return Err(LoadError::Stopped.into()),
                };
                healthy.map_err(|why| ReplaceError::Unhealthy { module: named.clone(), why })?;
                tokio::select! {
                    known = self.publish_services(&new) => known?,
                    _ = cell.wait(None) => {
                        return Err(LoadError::Overtaken { module: named.clone() }.into());
                    }
                }
                tokio::select! {
                    biased;
                    checked = new.check_parts() => checked?,
                    () = self.stopping() => return Err(LoadError::Stopped.into()),
                }
                let before = self.http.mounted(&loaded.mount);
                let requests = self.http.mount(module, &loaded.mount, routes)?;
                if loaded.switch(starts, &new, cell) {
                    self.table.publish_offers(&loaded);
                    return Ok(requests);
                }
                self.http.mount(module, &loaded.mount, before)?;
                Err(restarting())
            };
            let requests = match outcome.await {
                Ok(requests) => requests,
                Err(why) => {
                    new.withdraw().await;
                    remove_child(&module_supervisor, new.child_name()).await;
                    new.stop_parts(Some(&old), self.parts_deadline()).await;
                    // If the runtime is stopping, that is the reason, whatever the error was.
                    let why = if self.is_ending() { LoadError::Stopped.into() } else { why };
                    return Err(rolled_back(why));
                }
            };
            old.finish_events_dropped_by(&new);
            // Withdraw the old instance before the new one takes events, so that each event is taken by
            // only one of them.
            old.withdraw().await;
            new.take_events();
            new.serve().await;
            // Not in the background, since the next change may register these parts again.
            tokio::select! {
                biased;
                () = old.hand_parts_to(&new, self.parts_deadline()) => {}
                () = self.stopping() => {}
            }
            self.publish_change(module, generation, Change::Replaced);
            self.retire(&loaded, module_supervisor, old, requests).await;
            Ok(())
        })
    }

    /// Lets a replaced instance finish its work in a background task, while other changes of the
    /// modules may proceed. At its deadline, unfinished work is cut off. The instance is then
    /// stopped.
    async fn retire(
        self: &Arc<Self>,
        loaded: &Loaded,
        supervisor: SupervisorRef,
        old: Arc<Instance>,
        requests: PendingRequests,
    ) {
        let (shared, new) = (self.clone(), loaded.current());
        let until = Instant::now() + self.resources.options.drain;
        let work = async move {
            let cut_off = CutOffOnDrop(old.context.phases().clone());
            let finished = async {
                if shared.is_on_a_node {
                    sleep_until(until.min(Instant::now() + LINGER)).await;
                }
                old.finish_background(Some(&new), until).await;
                old.finish(requests, until).await
            };
            let has_finished = tokio::select! {
                has_finished = finished => has_finished,
                () = shared.resources.system.stopped() => return,
            };
            drop(cut_off);
            shared.log_unfinished_work(&old, has_finished);
            remove_instance(&supervisor, old.child_name(), &old.context).await;
        };
        loaded.retiring.spawn(work).await;
    }

    /// Creates an instance of a module. Its event handlers take over the subscriptions of the instance
    /// `before`.
    pub(super) fn prepare(
        &self,
        new_module: SharedModule,
        generation: u64,
        before: Option<&Instance>,
    ) -> Result<Instance, LoadError> {
        let module = new_module.name().to_owned();
        let refused = |why| LoadError::Register { module: module.clone(), why };
        let registration =
            Instance::register(&self.resources, &new_module, generation).map_err(refused)?;
        if let Some(why) = self.table.service_conflict(&module, &registration.views) {
            return Err(refused(why));
        }
        if let Some(why) =
            registration.parts.iter().find_map(|it| self.table.part_conflict(&module, &it.name()))
        {
            return Err(refused(why));
        }
        let required = registration.requires().iter().filter_map(|name| self.table.find(name));
        let required = required.map(|loaded| loaded.current().availability.clone()).collect();
        Instance::new(new_module, registration, before, required).map_err(refused)
    }

    /// Starts an instance, or the module's supervisor with it, within the time limit for starting.
    async fn start(
        &self,
        supervisor: &SupervisorRef,
        child: ChildSpec<()>,
        instance: &Instance,
    ) -> Result<ActorCell, LoadError> {
        let (name, within) = (child.name().to_owned(), self.resources.options.startup);
        let outcome = tokio::select! {
            started = timeout(within, supervisor.start_child(child)) => started,
            () = self.stopping() => {
                remove_child(supervisor, name).await;
                return Err(LoadError::Stopped);
            }
        };
        match outcome {
            Ok(Ok(cell)) => Ok(cell),
            Ok(Err(source)) => Err(start_error(instance, source)),
            Err(_) => {
                // Cancel the start that hangs.
                remove_child(supervisor, name).await;
                let what = match instance.start() {
                    Start::Children => "one of its children was still starting",
                    Start::Hook | Start::Failed(_) => "its on_startup was still running",
                };
                let why = format!("{what} after {within:?}");
                Err(LoadError::Start { module: instance.name().to_owned(), why, source: None })
            }
        }
    }

    async fn publish_services(&self, instance: &Instance) -> Result<(), LoadError> {
        tokio::select! {
            known = instance.publish_services(self.resources.options.healthy) => known,
            () = self.stopping() => Err(LoadError::Stopped),
        }
    }

    /// Runs a module's migrations. Writes nothing if it has none, because the program may have only
    /// read access to the database.
    #[cfg(feature = "database")]
    async fn migrate(&self, new_module: &SharedModule) -> Result<(), LoadError> {
        if let Some(database) = &self.resources.database
            && !new_module.migrations().is_empty()
        {
            let (name, migrations) = (new_module.name(), new_module.migrations());
            let program = self.with_migrations.lock().clone();
            umbel_database::__private::migrate_module(database, name, migrations, &program).await?;
            self.with_migrations.lock().insert(name.to_owned(), Some(migrations.to_vec()));
        }
        Ok(())
    }

    /// Checks that the modules and the database that a module needs are available.
    fn check(&self, new_module: &SharedModule) -> Result<(), LoadError> {
        let module = new_module.name();
        let is_loaded = |one: &str| self.table.find(one).is_some() && !self.unloading.contains(one);
        let is_there = |one: &String| is_loaded(one) || self.elsewhere.contains(one);
        if let Some(requires) = new_module.requires().into_iter().find(|one| !is_there(one)) {
            return Err(LoadError::Missing { module: module.to_owned(), requires });
        }
        #[cfg(feature = "database")]
        let has_database = self.resources.database.is_some();
        #[cfg(not(feature = "database"))]
        let has_database = false;
        if new_module.needs_database() && !has_database {
            return Err(LoadError::NoDatabase { module: module.to_owned() });
        }
        Ok(())
    }
}

/// Cuts off an instance's unfinished work when it is dropped, for whatever reason.
struct CutOffOnDrop(Phases);

impl Drop for CutOffOnDrop {
    fn drop(&mut self) {
        self.0.begin(Phase::CutOff);
    }
}

/// Stops a child and deletes its specification. The child may already have ended with its
/// supervisor.
async fn remove_child(supervisor: &SupervisorRef, child: String) {
    for done in [
        supervisor.terminate_child(child.clone()).await,
        supervisor.delete_child(child.clone()).await,
    ] {
        if let Err(why) = done {
            tracing::debug!(target: "umbel::module", %why, "the child had already ended");
        }
    }
}

/// Removes the child that holds an instance, and warns if its actors leave messages unhandled.
async fn remove_instance(supervisor: &SupervisorRef, child: String, context: &ModuleContext) {
    let (mut letters, actors) = (context.system().dead_letters(), context.actor_name(""));
    remove_child(supervisor, child).await;
    let letters = std::iter::from_fn(|| letters.recv().now_or_never().flatten());
    let messages: u64 = letters.filter(|it| it.to.starts_with(&actors)).map(|it| it.count).sum();
    if messages > 0 {
        tracing::warn!(target: "umbel::module", module = context.name(), messages, "the actors of a module have stopped with unhandled messages");
    }
}

/// Returns the error of an instance whose start failed.
fn start_error(instance: &Instance, source: ChildError) -> LoadError {
    if let ChildError::SupervisorGone { .. } | ChildError::Cancelled { .. } = source {
        return LoadError::Overtaken { module: instance.name().to_owned() };
    }
    let why = match instance.start() {
        Start::Failed(failure) => failure.to_string(),
        Start::Children | Start::Hook => source.reason(),
    };
    LoadError::Start { module: instance.name().to_owned(), why, source: Some(source) }
}
