//! One instance of a module.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use umbel_actors::supervision::Intensity;
use umbel_actors::{Backoff, ChildSpec, Restart, Supervisor};
use umbel_services::{Failure, ServiceView};

use super::availability::Availability;
use super::background::PartOwner;
use super::lifecycle::{Door, InstanceStatus, Lifecycle, Start};
use super::pump::{Intake, Pump, SharedSubscription};
use super::requests::PendingRequests;
use super::task::Task;
use crate::modules::context::ModuleContext;
use crate::modules::error::LoadError;
use crate::modules::module::SharedModule;
use crate::modules::offers::Offers;
use crate::modules::part::Part;
use crate::modules::phase::Phase;
use crate::modules::registration::Registration;
use crate::modules::resources::Resources;

/// The delays between the health checks of a new instance.
const HEALTH_BACKOFF: Backoff =
    Backoff::exponential(Duration::from_millis(20), Duration::from_millis(500));

/// The time for which a reload waits until no part works with the old options. Longer work goes on in the background.
const SWITCH_WITHIN: Duration = Duration::from_secs(2);

/// An instance of a module: the parts that its `on_register` declared, as a supervisor that can be
/// started.
pub(super) struct Instance {
    pub(super) module: SharedModule,
    pub(super) context: ModuleContext,
    pub(super) offers: Arc<Offers>,
    pub(super) views: Vec<ServiceView>,
    /// The state of the module, which all of its instances share.
    pub(super) availability: Arc<Availability>,
    pub(super) routers: Vec<axum::Router>,
    parts: Vec<Arc<dyn Part>>,
    pub(super) tasks: Vec<Task>,
    declaration: Supervisor,
    status: Arc<InstanceStatus>,
    /// Which events its handlers take.
    intake: watch::Sender<Intake>,
    /// The number of its handlers that may be processing an event.
    busy: watch::Sender<usize>,
    /// The subscriptions of its event handlers, by topic and by position among the handlers of that
    /// topic.
    subscriptions: BTreeMap<(&'static str, usize), SharedSubscription>,
}

impl Instance {
    /// Creates the context of a new instance, and calls the module's `on_register` with it.
    pub(super) fn register(
        resources: &Arc<Resources>,
        module: &SharedModule,
        generation: u64,
    ) -> Result<Registration, Failure> {
        let context =
            ModuleContext::new(resources.clone(), module.name(), module.requires(), generation);
        let mut registration = Registration::new(context.with_optional(module.is_optional()));
        module.on_register(&mut registration)?;
        registration.error.take().map_or(Ok(registration), Err)
    }

    /// Creates an instance from the parts that the module has registered, and declares its supervisor.
    /// The event handlers take over the subscriptions of the instance `before`.
    pub(super) fn new(
        module: SharedModule,
        mut registration: Registration,
        before: Option<&Self>,
        required: Vec<Arc<Availability>>,
    ) -> Result<Self, Failure> {
        let context = registration.context().clone();
        let children = registration.take_children();
        let (name, views) = (child_name(context.name(), context.generation()), registration.views);
        let (intake, busy) = (watch::Sender::new(Intake::Paused), watch::Sender::new(0));
        let status = Arc::new(InstanceStatus::default());
        let Intensity { restarts, period } = registration.intensity;
        let mut declaration =
            Supervisor::new(name, registration.strategy).intensity(restarts, period);
        let (child_context, child_status) = (context.clone(), status.clone());
        let availability = before.map(|before| before.availability.clone()).unwrap_or_default();
        let door = Door {
            availability: availability.clone(),
            required,
            context: child_context.clone(),
            views: views.clone(),
            status: child_status.clone(),
        };
        declaration = declaration.child(door.child());
        for part in &registration.parts {
            let owner = PartOwner { part: part.clone(), status: status.clone() };
            declaration = declaration.child(owner.child(&context));
        }
        for child in children {
            declaration = declaration.child(child);
        }
        let lifecycle = Lifecycle {
            parts: registration.parts.clone(),
            module: module.clone(),
            context: child_context,
            views: views.clone(),
            status: child_status,
        };
        declaration = declaration.child(lifecycle.child());
        let mut tasks = Vec::new();
        for spec in registration.tasks {
            let task = Task::new(spec, context.clone(), status.clone());
            declaration = declaration.child(task.clone().child());
            tasks.push(task);
        }
        let mut subscriptions = BTreeMap::new();
        for (topic, options, handler) in registration.handlers {
            let nth = subscriptions.keys().filter(|(other, _)| *other == topic).count();
            let taken_over = before.and_then(|before| before.subscriptions.get(&(topic, nth)));
            let subscription = match taken_over {
                Some(subscription) => subscription.clone(),
                None => SharedSubscription::new(context.events().source(topic, &options)?),
            };
            subscriptions.insert((topic, nth), subscription.clone());
            let (intake, busy, context) = (intake.subscribe(), busy.clone(), context.clone());
            let pump = Pump { topic, handler, subscription, intake, busy, context };
            declaration = declaration.child(pump.child(nth));
        }
        let offers = Arc::new(registration.offers);
        Ok(Self {
            module,
            context,
            offers,
            views,
            availability,
            routers: registration.routers,
            parts: registration.parts,
            tasks,
            declaration,
            status,
            intake,
            busy,
            subscriptions,
        })
    }

    pub(super) fn name(&self) -> &str {
        self.context.name()
    }

    /// Returns the name of its supervisor among the siblings.
    pub(super) fn child_name(&self) -> String {
        child_name(self.name(), self.context.generation())
    }

    /// Returns the child specification of its supervisor. That supervisor is not restarted on its
    /// own: if the serving instance fails, the module has failed.
    pub(super) fn child(&self) -> ChildSpec<()> {
        let declaration = self.declaration.clone();
        ChildSpec::supervisor(self.child_name(), move || declaration.clone())
            .restart(Restart::Temporary)
    }

    pub(super) fn is_up(&self) -> bool {
        self.status.is_up()
    }

    /// Returns how far its start has progressed.
    pub(super) fn start(&self) -> Start {
        self.status.start()
    }

    pub(super) fn status(&self) -> &Arc<InstanceStatus> {
        &self.status
    }

    /// Returns a flag that is set while the routes should answer 503, because the application starts.
    pub(super) fn is_held(&self) -> Arc<std::sync::atomic::AtomicBool> {
        self.context.resources().holds_routes.clone()
    }

    pub(super) fn owns(&self, part: &str) -> bool {
        self.parts.iter().any(|own| own.name() == part)
    }

    /// Lets its parts validate what they need of services.
    pub(super) async fn check_parts(&self) -> Result<(), LoadError> {
        for part in &self.parts {
            part.check().await.map_err(|why| LoadError::Register {
                module: self.name().to_owned(),
                why: Failure::new(format!("{}: {why}", part.name())),
            })?;
        }
        Ok(())
    }

    /// Puts its parts in force, and begins its stored work and its tasks.
    pub(super) async fn serve(&self) {
        for part in &self.parts {
            part.serve().await;
        }
        self.status.set_serving(true);
    }

    /// Waits for its tasks. Returns the names of those that still run at `until`.
    pub(super) async fn finish_tasks(&self, until: Instant) -> Vec<&str> {
        let _ = timeout_at(until, join_all(self.tasks.iter().map(|it| it.running.closed()))).await;
        self.tasks.iter().filter(|it| !it.running.is_closed()).map(Task::name).collect()
    }

    /// Waits for its tasks and for the work of its parts. Without a `next` instance, they take no more stored work.
    pub(super) async fn finish_background(&self, next: Option<&Self>, until: Instant) {
        self.status.set_serving(false);
        join_all(self.parts.iter().map(|part| async move {
            let name = part.name();
            let work = match next {
                Some(next) if next.owns(&name) => part.retired(),
                Some(_) => return,
                None => part.pause(),
            };
            if timeout_at(until, work).await.is_err() {
                self.context.record_loss(format_args!("{name} did not finish its work in time"));
            }
        }))
        .await;
        for task in self.finish_tasks(until).await {
            self.context.record_loss(format_args!(
                "task '{task}' was cut off: let it return at `retiring`"
            ));
        }
    }

    /// Stops the parts that the instance `kept` lacks.
    pub(super) async fn stop_parts(&self, kept: Option<&Self>, until: Instant) {
        for part in self.parts.iter().rev() {
            if kept.is_none_or(|kept| !kept.owns(&part.name())) {
                for loss in part.stop(until).await {
                    self.context.record_loss(loss);
                }
            }
        }
    }

    /// Gives its parts a moment to switch to the `next` instance, and stops those that it lacks.
    pub(super) async fn hand_parts_to(&self, next: &Self, until: Instant) {
        let dropped = self.parts.iter().filter(|part| !next.owns(&part.name()));
        let pauses: Vec<_> = dropped.map(|part| part.pause()).collect();
        let _ = timeout_at(until, join_all(pauses)).await;
        self.stop_parts(Some(next), until).await;
        let kept = self.parts.iter().filter(|part| next.owns(&part.name()));
        let switches: Vec<_> = kept.map(|part| part.retired()).collect();
        let _ = timeout(SWITCH_WITHIN, join_all(switches)).await;
    }

    /// Checks the health of the instance: its services, and the module's own
    /// [`health`](crate::modules::Module::health).
    ///
    /// # Errors
    /// The reason why the instance is unhealthy.
    pub(super) async fn health(&self) -> Result<(), Failure> {
        if !self.is_up() {
            return Err(Failure::new("it is not running"));
        }
        if let Some(unhealthy) = self.views.iter().find(|view| !view.is_well()) {
            return Err(Failure::new(format!("service '{}' is unhealthy", unhealthy.name())));
        }
        let within = self.context.options().health;
        let result = timeout(within, self.module.health(&self.context)).await;
        result.unwrap_or_else(|_| {
            Err(Failure::new(format!("its health check did not finish within {within:?}")))
        })
    }

    /// Waits until the instance is healthy, for at most `within`.
    ///
    /// # Errors
    /// The result of the last health check.
    pub(super) async fn until_healthy(&self, within: Duration) -> Result<(), Failure> {
        let until = Instant::now() + within;
        let mut failures = 0_u32;
        loop {
            match self.health().await {
                Ok(()) => return Ok(()),
                Err(why) if Instant::now() >= until => return Err(why),
                Err(_) => failures = failures.saturating_add(1),
            }
            let left = until.saturating_duration_since(Instant::now());
            sleep(HEALTH_BACKOFF.ceiling(failures).min(left)).await;
        }
    }

    /// Registers its services in the directory, and waits until callers can find them. They are
    /// registered again after each restart.
    pub(super) async fn publish_services(&self, within: Duration) -> Result<(), LoadError> {
        let services = self.context.services();
        self.status.set_published(true);
        for view in &self.views {
            let unlisted = |why: String| LoadError::Unlisted {
                module: self.name().to_owned(),
                service: view.name().to_owned(),
                why,
            };
            services.register(view).await.map_err(|why| unlisted(why.to_string()))?;
            if !services.until_handed_out(view, within).await {
                let cause = if view.is_well() { "" } else { ", because its health check fails" };
                return Err(unlisted(format!(
                    "callers could not find it within {within:?}{cause}"
                )));
            }
        }
        Ok(())
    }

    pub(super) fn has_handlers(&self) -> bool {
        !self.subscriptions.is_empty()
    }

    /// Lets its handlers take the module's events from now on.
    pub(super) fn take_events(&self) {
        self.intake.send_replace(Intake::All);
    }

    /// Handles the queued events and then unsubscribes, because the module stops for good. Returns
    /// `false` if that took longer than `until`.
    pub(super) async fn finish_events(&self, until: Instant) -> bool {
        self.intake.send_replace(Intake::Drain);
        // An instance that is not running has no handlers. Its inboxes report what is left in them.
        if !self.is_up() {
            return true;
        }
        // Its handlers may still wait for the previous instance, which is processing an event.
        timeout_at(until, join_all(self.subscriptions.values().map(SharedSubscription::ended)))
            .await
            .is_ok()
    }

    /// Lets this instance finish the events for which the `next` instance has no handler. Call this
    /// method before [`Self::withdraw`].
    pub(super) fn finish_events_dropped_by(&self, next: &Self) {
        let ending =
            self.subscriptions.iter().filter(|(key, _)| !next.subscriptions.contains_key(key));
        ending.for_each(|(_, subscription)| subscription.drain_here());
    }

    /// Returns how many events its handlers have lost, including those of earlier instances.
    pub(super) fn events_lost(&self) -> u64 {
        self.subscriptions.values().map(SharedSubscription::lost).sum()
    }

    /// Stops giving the instance new work. Queued events are left to the next instance.
    pub(super) async fn withdraw(&self) {
        self.context.phases().begin(Phase::Retiring);
        self.intake.send_replace(Intake::Paused);
        self.status.set_serving(false);
        self.status.set_published(false);
        for view in &self.views {
            self.context.services().deregister(view).await;
        }
    }

    /// Waits until the instance has finished its current work. Returns `false` if it has not by
    /// `until`.
    pub(super) async fn finish(&self, requests: PendingRequests, until: Instant) -> bool {
        let (requests, rest) =
            tokio::join!(requests.finish(until), self.finish_calls_and_events(until));
        requests && rest
    }

    /// Kills each of its services that still has a call.
    pub(super) async fn kill_busy_services(&self) {
        for view in &self.views {
            if !view.until_idle(Duration::ZERO).await {
                view.address().kill();
            }
        }
    }

    /// Asks other nodes to prefer other instances of its services. Returns whether there are any.
    pub(super) async fn mark_as_leaving(&self) -> bool {
        let marks = self.views.iter().map(|view| self.context.services().mark_as_leaving(view));
        join_all(marks).await.contains(&true)
    }

    async fn finish_calls_and_events(&self, until: Instant) -> bool {
        let left = until.saturating_duration_since(Instant::now());
        let mut busy = self.busy.subscribe();
        let (idle, handlers_idle) = tokio::join!(
            join_all(self.views.iter().map(|view| view.until_idle(left))),
            timeout(left, async { busy.wait_for(|busy| *busy == 0).await.is_ok() }),
        );
        idle.into_iter().all(|idle| idle) && handlers_idle.is_ok()
    }
}

impl Drop for Instance {
    fn drop(&mut self) {
        self.context.clear_locals();
    }
}

fn child_name(module: &str, generation: u64) -> String {
    format!("{module}#{generation}")
}

impl fmt::Debug for Instance {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Instance").field(&self.child_name()).finish()
    }
}
