//! Tests of modules whose own handlers unload them.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use axum::Router;
use axum::routing::get;
use serde::{Deserialize, Serialize};
use umbel_actors::{Actor, ActorProcessingErr, ActorRef, Address, Message, Reply};
use umbel_app::modules::{
    Dependents, Event, Failure, Module, ModuleContext, Registration, Runtime,
};
use umbel_app::modules::{HttpConfig, UnloadError};
use umbel_services::{CallContext, Handle, Method, Methods, Service, ServiceHost};
use umbel_testkit::modules::BareRuntime;

/// Unloads the module `quitter`, and reports the outcome.
#[derive(Clone)]
struct Quit {
    runtime: Arc<OnceLock<Runtime>>,
    outcomes: tokio::sync::mpsc::UnboundedSender<Result<Vec<String>, UnloadError>>,
}

impl Quit {
    async fn run(&self) {
        let runtime = self.runtime.get().unwrap();
        let outcome = runtime.unload("quitter", Dependents::Refuse).await;
        self.outcomes.send(outcome).unwrap();
    }
}

struct Quitter(Quit);

#[derive(Clone, Serialize, Deserialize)]
struct Order;

impl Event for Order {
    const TOPIC: &'static str = "order";
}

impl Method for Order {
    const NAME: &'static str = "order";
    type Answer = ();
}

#[derive(Message)]
struct Ask(Reply<()>);

impl Actor for Quit {
    type Msg = Ask;
    type State = ();
    type Arguments = ();

    async fn pre_start(&self, _: ActorRef<Ask>, (): ()) -> Result<(), ActorProcessingErr> {
        Ok(())
    }

    async fn handle(
        &self,
        _: ActorRef<Ask>,
        Ask(reply): Ask,
        (): &mut (),
    ) -> Result<(), ActorProcessingErr> {
        self.run().await;
        reply.send(());
        Ok(())
    }
}

impl Service for Quit {
    fn methods(methods: Methods<Self>) -> Methods<Self> {
        methods.on::<Order>()
    }
}

impl Handle<Order> for Quit {
    async fn handle(&self, _: Order, _: &CallContext) -> Result<(), Failure> {
        self.run().await;
        Ok(())
    }
}

impl Module for Quitter {
    fn name(&self) -> &str {
        "quitter"
    }

    fn on_register(&self, module: &mut Registration) -> Result<(), Failure> {
        let (actor, service, quit) = (self.0.clone(), self.0.clone(), self.0.clone());
        module.actor("actor", move || (actor.clone(), ()));
        module.service(ServiceHost::new("quitter", move || service.clone()));
        module.on_event(move |Order, _| {
            let quit = quit.clone();
            async move {
                quit.run().await;
                Ok(())
            }
        });
        Ok(())
    }

    fn routes(&self, _: &ModuleContext) -> Router {
        let quit = self.0.clone();
        Router::new().route("/", get(async move || quit.run().await))
    }
}

#[tokio::test]
async fn a_handler_that_unloads_its_own_module_gets_an_error_instead_of_waiting_for_itself() {
    let (outcomes, mut outcome) = tokio::sync::mpsc::unbounded_channel();
    let quit = Quit { runtime: Arc::default(), outcomes };
    let module = quit.clone();
    let runtime = BareRuntime::new("shop")
        .module(move || Quitter(module.clone()))
        .http(HttpConfig::new("127.0.0.1:0"))
        .start()
        .await
        .unwrap();
    assert!(quit.runtime.set(runtime.clone()).is_ok());
    let mut refused = async || {
        // Much less than the time that an unload waits for unfinished work.
        let outcome = tokio::time::timeout(Duration::from_secs(20), outcome.recv()).await;
        matches!(outcome, Ok(Some(Err(UnloadError::Caller { module }))) if module == "quitter")
    };

    let actor: Address<Ask> = runtime.system().whereis("module/quitter#1/actor").unwrap();
    let asked = tokio::spawn(async move { actor.ask(Ask).await });
    assert!(refused().await, "an actor");
    asked.await.unwrap().unwrap();
    let services = runtime.services().clone();
    let called = tokio::spawn(async move { services.call("quitter", Order).await });
    assert!(refused().await, "a service");
    called.await.unwrap().unwrap();
    runtime.events().publish(Order).await.unwrap();
    assert!(refused().await, "an event handler");
    let url = format!("http://{}/quitter", runtime.http_addresses()[0]);
    let requested = tokio::spawn(reqwest::get(url));
    assert!(refused().await, "an HTTP handler");
    assert!(requested.await.unwrap().unwrap().status().is_success());

    tokio::spawn(async move { quit.run().await }).await.unwrap();
    assert_eq!(outcome.recv().await.unwrap().unwrap(), ["quitter"]);
}
