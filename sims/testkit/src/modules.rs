//! Test modules that log the calls of their hooks.

mod bare;
pub mod fragile;

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use umbel_app::modules::{Event, Failure, Module, ModuleContext, Registration, RuntimeOptions};
use umbel_services::{CallContext, Handle, Method, Methods, Service, ServiceHost};

pub use self::bare::BareRuntime;

/// A log of what has happened, in order.
#[derive(Clone, Default)]
pub struct Log(Arc<Mutex<Vec<String>>>);

impl Log {
    pub fn add(&self, line: impl Into<String>) {
        self.0.lock().push(line.into());
    }

    pub fn take(&self) -> Vec<String> {
        std::mem::take(&mut self.0.lock())
    }

    pub fn all(&self) -> Vec<String> {
        self.0.lock().clone()
    }
}

/// A failure of a test module.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    Register,
    RegisterPanics,
    Startup,
    StartupPanics,
    StartupHangs,
    Unhealthy,
    Shutdown,
    ShutdownPanics,
    ShutdownHangs,
    Service,
}

/// The failures that prevent a module from starting or taking over.
pub const STARTUP_FAULTS: [Fault; 7] = [
    Fault::Register,
    Fault::RegisterPanics,
    Fault::Startup,
    Fault::StartupPanics,
    Fault::StartupHangs,
    Fault::Unhealthy,
    Fault::Service,
];

/// A module with one service of the same name, which returns the instance that answers.
#[derive(Clone)]
pub struct TestModule {
    pub name: &'static str,
    pub requires: &'static [&'static str],
    pub log: Log,
    pub fault: Option<Fault>,
    /// The answer of its service.
    pub answer: &'static str,
}

impl TestModule {
    pub fn new(name: &'static str, requires: &'static [&'static str], log: &Log) -> Self {
        Self { name, requires, log: log.clone(), fault: None, answer: "1" }
    }

    pub fn fault(mut self, fault: Fault) -> Self {
        self.fault = Some(fault);
        self
    }

    pub fn answer(mut self, answer: &'static str) -> Self {
        self.answer = answer;
        self
    }
}

impl Module for TestModule {
    fn name(&self) -> &str {
        self.name
    }

    fn requires(&self) -> &[&str] {
        self.requires
    }

    fn on_register(&self, module: &mut Registration) -> Result<(), Failure> {
        match self.fault {
            Some(Fault::Register) => return Err(Failure::new("it cannot register")),
            Some(Fault::RegisterPanics) => panic!("in on_register"),
            _ => {}
        }
        self.log.add(format!("register {}", self.name));
        let service = TestService {
            answer: self.answer,
            generation: module.generation(),
            context: module.context().clone(),
            fails: self.fault == Some(Fault::Service),
        };
        module.service(ServiceHost::new(self.name, move || service.clone()));
        module.offer("answer", self.answer.to_owned());
        let log = self.log.clone();
        module.on_event(move |Placed { order }: Placed, context: ModuleContext| {
            let log = log.clone();
            async move {
                assert_ne!(order, u64::MAX, "an event that cannot be handled");
                log.add(format!("{}#{} has {order}", context.name(), context.generation()));
                Ok(())
            }
        });
        Ok(())
    }

    async fn on_startup(&self, _: &ModuleContext) -> Result<(), Failure> {
        match self.fault {
            Some(Fault::Startup) => return Err(Failure::new("it cannot start")),
            Some(Fault::StartupPanics) => panic!("in on_startup"),
            Some(Fault::StartupHangs) => std::future::pending().await,
            _ => {}
        }
        self.log.add(format!("start {}", self.name));
        Ok(())
    }

    async fn on_shutdown(&self, _: &ModuleContext) -> Result<(), Failure> {
        self.log.add(format!("stop {}", self.name));
        match self.fault {
            Some(Fault::Shutdown) => Err(Failure::new("it cannot stop")),
            Some(Fault::ShutdownPanics) => panic!("in on_shutdown"),
            Some(Fault::ShutdownHangs) => std::future::pending().await,
            _ => Ok(()),
        }
    }

    async fn health(&self, _: &ModuleContext) -> Result<(), Failure> {
        match self.fault {
            Some(Fault::Unhealthy) => Err(Failure::new("it is overloaded")),
            _ => Ok(()),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Placed {
    pub order: u64,
}

impl Event for Placed {
    const TOPIC: &'static str = "orders.placed";
}

/// Returns the answer of a test module, and the number of the instance that answers.
#[derive(Clone, Serialize, Deserialize)]
pub struct Ask;

impl Method for Ask {
    const NAME: &'static str = "ask";
    type Answer = (String, u64);
}

/// Asks another service the question [`Ask`].
#[derive(Clone, Serialize, Deserialize)]
pub struct AskOther(pub String);

impl Method for AskOther {
    const NAME: &'static str = "ask_other";
    type Answer = (String, u64);
}

/// A request that is never answered.
#[derive(Clone, Serialize, Deserialize)]
pub struct Hang;

impl Method for Hang {
    const NAME: &'static str = "hang";
    type Answer = ();
}

/// The service of a [`TestModule`].
#[derive(Clone)]
pub struct TestService {
    answer: &'static str,
    generation: u64,
    context: ModuleContext,
    fails: bool,
}

impl TestService {
    pub fn new(context: &ModuleContext) -> Self {
        let (generation, context) = (context.generation(), context.clone());
        Self { answer: "1", generation, context, fails: false }
    }
}

impl Service for TestService {
    fn methods(methods: Methods<Self>) -> Methods<Self> {
        methods.on::<Ask>().on::<AskOther>().on::<Hang>()
    }

    async fn on_start(&self) -> Result<(), Failure> {
        if self.fails { Err(Failure::new("the service cannot start")) } else { Ok(()) }
    }
}

impl Handle<Ask> for TestService {
    async fn handle(&self, _: Ask, _: &CallContext) -> Result<(String, u64), Failure> {
        // Take some time, so that an instance may be replaced during the call.
        tokio::time::sleep(Duration::from_millis(1)).await;
        Ok((self.answer.to_owned(), self.generation))
    }
}

impl Handle<AskOther> for TestService {
    async fn handle(
        &self,
        AskOther(other): AskOther,
        _: &CallContext,
    ) -> Result<(String, u64), Failure> {
        Ok(self.context.services().call(&other, Ask).await?)
    }
}

/// Returns options with short time limits, for tests in which something fails.
pub fn short_timeouts() -> RuntimeOptions {
    RuntimeOptions {
        startup: Duration::from_millis(300),
        shutdown: Duration::from_millis(300),
        healthy: Duration::from_millis(300),
        ..RuntimeOptions::default()
    }
}

/// Waits until a condition holds.
pub async fn until(what: &str, holds: impl FnMut() -> bool) {
    let held = crate::holds_within(Duration::from_secs(30), holds).await;
    assert!(held, "timed out waiting until {what}");
}

impl Handle<Hang> for TestService {
    async fn handle(&self, _: Hang, _: &CallContext) -> Result<(), Failure> {
        std::future::pending().await
    }
}
