//! Test modules that fail on request.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::task::JoinSet;
use umbel_actors::{Actor, ActorProcessingErr, ActorRef, Message, Myself, System};
use umbel_app::modules::{Failure, Module, ModuleContext, Registration};
use umbel_services::ServiceHost;

use super::{Log, until};

/// Makes a [`FailingActor`] fail.
#[derive(Message)]
pub struct Fail;

/// An actor that fails when it receives [`Fail`], or immediately after its start.
pub struct FailingActor {
    pub fails_at_once: bool,
}

impl Actor for FailingActor {
    type Msg = Fail;
    type State = ();
    type Arguments = ();

    async fn pre_start(&self, myself: ActorRef<Fail>, (): ()) -> Result<(), ActorProcessingErr> {
        if self.fails_at_once {
            let address = myself.address();
            tokio::spawn(async move { address.tell(Fail).await });
        }
        Ok(())
    }

    async fn handle(
        &self,
        _: ActorRef<Fail>,
        Fail: Fail,
        (): &mut (),
    ) -> Result<(), ActorProcessingErr> {
        Err("it failed on request".into())
    }
}

/// An actor that fails when the future of its incarnation completes.
struct Fuse;

impl Actor for Fuse {
    type Msg = Fail;
    type State = JoinSet<()>;
    type Arguments = Pin<Box<dyn Future<Output = ()> + Send>>;

    async fn pre_start(
        &self,
        myself: ActorRef<Fail>,
        signal: Self::Arguments,
    ) -> Result<JoinSet<()>, ActorProcessingErr> {
        let (address, mut waiting) = (myself.address(), JoinSet::new());
        waiting.spawn(async move {
            signal.await;
            let _ = address.tell(Fail).await;
        });
        Ok(waiting)
    }

    async fn handle(
        &self,
        _: ActorRef<Fail>,
        Fail: Fail,
        _: &mut JoinSet<()>,
    ) -> Result<(), ActorProcessingErr> {
        Err("it failed on request".into())
    }
}

/// Adds an actor that fails each time a `signal` completes, and so uses up the module's restarts.
pub fn fail_at<F>(module: &mut Registration, signal: impl Fn() -> F + Send + Sync + 'static)
where
    F: Future<Output = ()> + Send + 'static,
{
    module.actor::<Fuse>("fuse", move || (Fuse, Box::pin(signal())));
}

/// A module with a service and a [`FailingActor`]. It tolerates one restart of that actor.
#[derive(Clone)]
pub struct FragileModule {
    pub name: &'static str,
    pub requires: &'static [&'static str],
    pub log: Log,
    /// True if its actor fails immediately after each start.
    pub fails_at_once: bool,
    pub is_unhealthy: bool,
    /// Held during `on_startup`. A test can hold it to delay the start.
    pub starts: Arc<tokio::sync::Mutex<()>>,
    pub cannot_start: Arc<AtomicBool>,
}

impl FragileModule {
    pub fn new(name: &'static str, requires: &'static [&'static str], log: &Log) -> Self {
        let (log, starts, cannot_start) = (log.clone(), Arc::default(), Arc::default());
        Self {
            name,
            requires,
            log,
            fails_at_once: false,
            is_unhealthy: false,
            starts,
            cannot_start,
        }
    }
}

impl Module for FragileModule {
    fn name(&self) -> &str {
        self.name
    }

    fn requires(&self) -> &[&str] {
        self.requires
    }

    fn on_register(&self, module: &mut Registration) -> Result<(), Failure> {
        module.intensity(1, Duration::from_secs(60));
        let fails_at_once = self.fails_at_once;
        module.actor("failing_actor", move || (FailingActor { fails_at_once }, ()));
        let service = super::TestService::new(module.context());
        module.service(ServiceHost::new(self.name, move || service.clone()));
        Ok(())
    }

    async fn on_startup(&self, context: &ModuleContext) -> Result<(), Failure> {
        let _starts = self.starts.lock().await;
        self.log.add(format!("start {}#{}", self.name, context.generation()));
        match self.cannot_start.load(Ordering::SeqCst) {
            true => Err(Failure::new("the database is unavailable")),
            false => Ok(()),
        }
    }

    async fn on_shutdown(&self, context: &ModuleContext) -> Result<(), Failure> {
        self.log.add(format!("stop {}#{}", self.name, context.generation()));
        Ok(())
    }

    async fn health(&self, _: &ModuleContext) -> Result<(), Failure> {
        if self.is_unhealthy { Err(Failure::new("it is overloaded")) } else { Ok(()) }
    }
}

/// Waits until an instance's actor has started, and makes it fail.
pub async fn fail_actor(system: &System, instance: &str) {
    let name = format!("module/{instance}/failing_actor");
    until("its actor is there", || system.whereis::<Fail>(&name).is_some()).await;
    let failing_actor = system.whereis::<Fail>(&name).unwrap();
    let end = failing_actor.watch();
    let _ = failing_actor.tell(Fail).await;
    end.await;
}

/// Makes an instance fail, by making its actor fail more often than the instance tolerates.
pub async fn fail_instance(system: &System, instance: &str) {
    for _ in 0..2 {
        fail_actor(system, instance).await;
    }
}
