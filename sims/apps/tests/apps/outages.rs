//! An outage of something that each part of a module checks.

use std::future::ready;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::SeqCst};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::time::sleep;
use umbel::agents::{Agent, Answer, ModelError, Script};
use umbel::app::Register;
use umbel::cluster::{HealthCheck, Offer};
use umbel::modules::{Failure, Module, ModuleContext, ModuleState, Registration};
use umbel::services::{CallContext, Handle, Method, Methods, Service, ServiceHost};
use umbel::{App, Strategy};
use umbel_testkit::agents::{MINUTE, lenient, say};

use crate::machine::{PLANNED, on_machines, stop};

const SERVICES: [&str; 4] = ["users", "catalog", "orders", "invoices"];

/// A module, and each of its services. All their starts and checks need a partner.
#[derive(Clone, Default)]
struct Shop {
    is_down: Arc<AtomicBool>,
    startups: Arc<AtomicU32>,
    /// Number of attempts of the task that have reached the partner.
    connected: Arc<AtomicU32>,
}

impl Shop {
    fn query(&self) -> Result<(), Failure> {
        if self.is_down.load(SeqCst) { Err(Failure::new("the partner is down")) } else { Ok(()) }
    }

    async fn poll(self, context: ModuleContext) -> Result<(), Failure> {
        self.query()?;
        self.connected.fetch_add(1, SeqCst);
        while !context.is_retiring() {
            sleep(Duration::from_secs(1)).await;
            self.query()?;
        }
        Ok(())
    }
}

#[derive(Clone, Serialize, Deserialize)]
struct Read;

impl Method for Read {
    const NAME: &'static str = "read";
    type Answer = ();
}

impl Service for Shop {
    fn methods(methods: Methods<Self>) -> Methods<Self> {
        methods.on::<Read>()
    }

    async fn on_start(&self) -> Result<(), Failure> {
        self.query()
    }

    async fn health(&self) -> Result<(), Failure> {
        self.query()
    }
}

impl Handle<Read> for Shop {
    async fn handle(&self, _: Read, _: &CallContext) -> Result<(), Failure> {
        self.query()
    }
}

struct Clerk(Shop);

#[umbel::actor(remote)]
impl Clerk {
    pub fn read(&self) {
        self.0.query().expect(PLANNED);
    }
}

impl Module for Shop {
    fn name(&self) -> &str {
        "store"
    }

    fn on_register(&self, module: &mut Registration) -> Result<(), Failure> {
        // With this strategy, any restart by the module's supervisor would run `on_startup` again.
        module.strategy(Strategy::OneForAll);
        for name in SERVICES {
            let shop = self.clone();
            module.service(ServiceHost::new(name, move || shop.clone()));
        }
        let (clerk, checked) = (self.clone(), self.clone());
        let check = HealthCheck::custom(move || ready(checked.query().is_ok()));
        module.registered_actor_with(
            "clerk",
            move || Clerk(clerk.clone()),
            |_| Offer::new().check(check),
        );
        let shop = self.clone();
        module.agents(move |agents| {
            let shop = shop.clone();
            let model = Script::new().then(move |_| match shop.query() {
                Ok(()) => Ok(Answer::text("open")),
                Err(why) => Err(ModelError::NotSent(why.to_string())),
            });
            agents.model(model).policy(lenient()).agent(Agent::new("desk"))
        });
        let shop = self.clone();
        module.task("poll", move |context| shop.clone().poll(context));
        Ok(())
    }

    async fn on_startup(&self, _: &ModuleContext) -> Result<(), Failure> {
        self.startups.fetch_add(1, SeqCst);
        self.query()
    }

    async fn health(&self, _: &ModuleContext) -> Result<(), Failure> {
        self.query()
    }
}

#[test]
fn an_outage_makes_a_module_unready_restarts_none_and_heals() {
    on_machines(1, |machine| async move {
        let shop = Shop::default();
        let module = shop.clone();
        let app = machine.start(App::builder("shop").module(move || module.clone())).await;
        let clerk = ClerkRef::follow(app.node(), "clerk");
        clerk.read().await.unwrap();

        shop.is_down.store(true, SeqCst);
        for _ in 0..5 {
            clerk.read().await.unwrap_err();
        }
        let _turn = app.agent("desk", "ada").unwrap().begin("Are you open?").await.unwrap();
        sleep(MINUTE).await;
        assert!(app.runtime().modules().iter().all(|it| it.state == ModuleState::Running));
        assert!(app.runtime().health().await.iter().any(|it| it.why.is_some()));

        shop.is_down.store(false, SeqCst);
        sleep(MINUTE / 4).await;
        assert!(app.runtime().health().await.iter().all(|it| it.why.is_none()));
        for name in SERVICES {
            app.services().call(name, Read).await.unwrap();
        }
        clerk.read().await.unwrap();
        assert_eq!(say(&app.agent("desk", "bob").unwrap(), "Are you open?").await, "open");
        assert_eq!((shop.startups.load(SeqCst), shop.connected.load(SeqCst)), (1, 2));
        stop(&app).await;
    });
}
