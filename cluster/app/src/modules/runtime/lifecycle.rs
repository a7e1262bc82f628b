//! The children that start first and last in a module, and the status that they maintain.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use thiserror::Error;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::timeout;
use umbel_actors::{Actor, ActorProcessingErr, ActorRef, ChildSpec, Message, Shutdown};
use umbel_services::{Failure, ServiceView};

use super::availability::{Availability, Requirements};
use crate::modules::context::ModuleContext;
use crate::modules::module::SharedModule;
use crate::modules::part::Part;

/// The status of a module's instance.
#[derive(Debug, Default)]
pub(super) struct InstanceStatus {
    is_up: AtomicBool,
    /// True if its services should be registered in the directory while it is running.
    is_published: AtomicBool,
    /// True if its tasks should run, and its parts take stored work, while it is running.
    is_serving: watch::Sender<bool>,
    /// The progress of its start.
    start: Mutex<Start>,
}

/// The progress of an instance's start.
#[derive(Clone, Debug, Default)]
pub(super) enum Start {
    /// The children are starting.
    #[default]
    Children,
    /// The module's `on_startup` is running or has succeeded.
    Hook,
    /// The module's `on_startup` has failed.
    Failed(Failure),
}

impl InstanceStatus {
    /// Returns whether the last start succeeded and the instance has not ended since.
    pub(super) fn is_up(&self) -> bool {
        self.is_up.load(Ordering::Acquire)
    }

    pub(super) fn is_serving(&self) -> bool {
        *self.is_serving.borrow()
    }

    pub(super) fn set_serving(&self, is_serving: bool) {
        self.is_serving.send_replace(is_serving);
    }

    pub(super) async fn until_serving(&self) {
        // The sender is in `self`, so the channel is open.
        let _ = self.is_serving.subscribe().wait_for(|is_serving| *is_serving).await;
    }

    pub(super) fn start(&self) -> Start {
        self.start.lock().clone()
    }

    /// Sets whether its services should be registered in the directory while it is running.
    pub(super) fn set_published(&self, is_published: bool) {
        self.is_published.store(is_published, Ordering::Release);
    }
}

/// The message type of actors that receive no messages.
#[derive(Message)]
pub(super) struct Nothing;

/// The first child of a module. It deregisters the services of the previous incarnation, because
/// the services start before `on_startup` has run again. It then waits for the required modules, and watches them.
///
/// The type's name is the value of a metric's label, as those of all actors.
#[derive(Clone)]
pub(super) struct Door {
    pub(super) availability: Arc<Availability>,
    pub(super) required: Vec<Arc<Availability>>,
    pub(super) context: ModuleContext,
    pub(super) views: Vec<ServiceView>,
    pub(super) status: Arc<InstanceStatus>,
}

impl Door {
    pub(super) fn child(self) -> ChildSpec<()> {
        let (name, system) = (self.context.actor_name("door"), self.context.system().clone());
        system.child(name, move || (self.clone(), ())).with_handle(())
    }
}

impl Actor for Door {
    type Msg = Nothing;
    type State = JoinSet<()>;
    type Arguments = ();

    async fn pre_start(
        &self,
        _: ActorRef<Nothing>,
        (): (),
    ) -> Result<JoinSet<()>, ActorProcessingErr> {
        // If this child restarts alone, no `on_startup` follows that would register the services again.
        if !self.status.is_up() {
            *self.status.start.lock() = Start::Children;
            for view in &self.views {
                self.context.services().deregister(view).await;
            }
        }
        let mut required = Requirements::acquire(&self.required).await;
        let (door, mut watching) = (self.clone(), JoinSet::new());
        watching.spawn(async move {
            required.lost().await;
            if !door.context.is_retiring() {
                door.availability.has_lost_requirement.send_replace(true);
                // The failed module waits until this actor has stopped.
                std::future::pending().await
            }
        });
        Ok(watching)
    }
}

/// The last child of a module, except for its tasks and event handlers. It calls the module's hooks and
/// registers its services while the module is running.
#[derive(Clone)]
pub(super) struct Lifecycle {
    pub(super) parts: Vec<Arc<dyn Part>>,
    pub(super) module: SharedModule,
    pub(super) context: ModuleContext,
    pub(super) views: Vec<ServiceView>,
    pub(super) status: Arc<InstanceStatus>,
}

/// Marks the module as running until it is dropped.
pub(super) struct RunningGuard(Arc<InstanceStatus>);

impl Drop for RunningGuard {
    fn drop(&mut self) {
        self.0.is_up.store(false, Ordering::Release);
    }
}

#[derive(Debug, Error)]
#[error("on_startup: {0}")]
struct NotStarted(Failure);

impl Lifecycle {
    pub(super) fn child(self) -> ChildSpec<()> {
        let shutdown = self.context.options().shutdown;
        let name = self.context.actor_name("lifecycle");
        let system = self.context.system().clone();
        let child = system.child(name, move || (self.clone(), ()));
        // Longer than the limit of the hook, so that the hook's own timeout fires first and is
        // logged.
        let longest = shutdown.saturating_add(Duration::from_secs(1));
        child.shutdown(Shutdown::Timeout(longest)).with_handle(())
    }
}

impl Actor for Lifecycle {
    type Msg = Nothing;
    type State = RunningGuard;
    type Arguments = ();

    async fn pre_start(
        &self,
        _: ActorRef<Nothing>,
        (): (),
    ) -> Result<RunningGuard, ActorProcessingErr> {
        *self.status.start.lock() = Start::Hook;
        // `on_startup` runs again after a restart and starts its timers again, so stop them with
        // this actor.
        umbel_actors::__private::own_all_timers();
        // The start of the module as a whole has a time limit where it is loaded. This limit is for
        // restarts.
        let within = self.context.options().startup;
        let started = timeout(within, self.module.on_startup(&self.context)).await;
        let late = || Err(Failure::new(format!("it did not finish within {within:?}")));
        if let Err(why) = started.unwrap_or_else(|_| late()) {
            *self.status.start.lock() = Start::Failed(why.clone());
            return Err(NotStarted(why).into());
        }
        self.status.is_up.store(true, Ordering::Release);
        let running = RunningGuard(self.status.clone());
        if self.status.is_published.load(Ordering::Acquire) {
            for view in &self.views {
                self.context.services().register(view).await?;
            }
        }
        if self.status.is_serving() {
            for part in &self.parts {
                part.serve().await;
            }
        }
        Ok(running)
    }

    async fn post_stop(
        &self,
        _: ActorRef<Nothing>,
        _: &mut RunningGuard,
    ) -> Result<(), ActorProcessingErr> {
        let within = self.context.options().shutdown;
        let stopped = timeout(within, self.module.on_shutdown(&self.context)).await;
        let late = || Err(Failure::new(format!("it did not finish within {within:?}")));
        if let Err(why) = stopped.unwrap_or_else(|_| late()) {
            let module = self.context.name();
            tracing::error!(target: "umbel::module", module, %why, "on_shutdown failed; stopping the module anyway");
            self.context.resources().losses.add(format!("module '{module}' (on_shutdown: {why})"));
        }
        Ok(())
    }
}
