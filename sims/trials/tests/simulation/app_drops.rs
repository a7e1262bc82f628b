//! An application whose tasks are dropped without a shutdown.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::State;
use axum::routing::get;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use umbel::App;
use umbel::agents::{Agent, Answer, Script};
use umbel::app::{AppBuilder, Publish, Register, StoredEvent};
use umbel::database::sqlx::AnyConnection;
use umbel::durable::{Page, Turn};
use umbel::modules::{Event, Failure, Module, Registration};
use umbel::ownership::EntityOptions;
use umbel::services::{CallContext, Handle, Method, Methods, Service, ServiceHost};
use umbel_sims::{Fault, Plan, World};

#[derive(Clone, Serialize, Deserialize)]
struct Ping;

impl Event for Ping {
    const TOPIC: &str = "ping";
}

impl StoredEvent for Ping {
    const TOPIC: &str = "ping";
}

impl Method for Ping {
    const NAME: &str = "ping";
    type Answer = ();
}

#[derive(Default, Serialize, Deserialize)]
struct Account;

#[umbel::actor(durable)]
impl Account {
    pub fn ping(&mut self, turn: &mut Turn<Self>) {
        turn.record(&());
        turn.publish(Ping);
    }
}

#[derive(Default)]
struct Cart;

#[umbel::actor(entity(key = u8, resources = App))]
impl Cart {
    pub fn ping(&self) {}
}

/// A singleton, a service or a module that holds its application.
struct Holder(App);

#[umbel::actor(remote)]
impl Holder {
    pub fn app_name(&self) -> String {
        self.0.name().into()
    }
}

impl Service for Holder {
    fn methods(methods: Methods<Self>) -> Methods<Self> {
        methods.on::<Ping>()
    }
}

impl Handle<Ping> for Holder {
    async fn handle(&self, _: Ping, _: &CallContext) -> Result<(), Failure> {
        Ok(())
    }
}

impl Module for Holder {
    fn name(&self) -> &str {
        "holder"
    }
}

fn holder(app: &App) -> impl Fn() -> Holder + Clone + use<> {
    let app = app.clone();
    move || Holder(app.clone())
}

/// Registers each kind of part. Each one holds the application.
fn register(module: &mut Registration) -> Result<(), Failure> {
    let app = App::of(module)?;
    module.durable::<Account>().offer("app", app.clone());
    module.entities_with("carts", EntityOptions::<Cart>::with_resources(app.clone()).shards(1));
    module.singleton("holder", holder(&app));
    module.service(ServiceHost::new("holder", holder(&app)));
    let make = holder(&app);
    module.on_event(move |Ping, _| hold(make()));
    let make = holder(&app);
    module.on_stored_event(move |Ping, _| hold(make()));
    let make = holder(&app);
    module.task("hold", move |_| hold(make()));
    let make = holder(&app);
    module.projection::<Account>("pings", async move |_: &mut AnyConnection, _: &Page| {
        make();
        Ok(())
    });
    module.agents(move |agents| {
        let app = app.clone();
        let model = Script::new().then(move |_| Ok(Answer::text(app.name())));
        agents.model(model).agent(Agent::new("desk"))
    });
    Ok(())
}

async fn hold(_holder: Holder) -> Result<(), Failure> {
    std::future::pending().await
}

fn builder(sentinel: &Arc<()>) -> AppBuilder {
    let routes = Router::new().route("/", get(async |_: State<App>| {}));
    App::builder("shop").register(register).routes(routes).resource(sentinel.clone())
}

async fn use_parts(app: &App) -> Result<(), Failure> {
    app.runtime().load(holder(app)).await?;
    app.get::<Account>("ada").ping().await?;
    CartRef::entity(&app.entities::<Cart>("carts").await?, 0).ping().await?;
    HolderRef::of(app.singleton("holder").await?).app_name().await?;
    app.services().call("holder", Ping).await?;
    app.events().publish(Ping).await?;
    app.agent("desk", "ada")?.ask("hello").await?;
    Ok(())
}

#[test]
fn a_killed_application_is_freed_and_leaves_no_open_file() {
    let sentinel = Arc::new(());
    let folders = Arc::new(Mutex::new(Vec::new()));
    let (resource, used) = (sentinel.clone(), folders.clone());
    let world = World::new(1).nodes(1, move |host| {
        let (builder, used) = (builder(&resource), used.clone());
        async move {
            let app = host.app(builder).await?;
            use_parts(&app).await?;
            used.lock().push(host.shared_directory());
            Ok::<_, Failure>(app.node().clone())
        }
    });
    let plan = Plan::new().at(2_000, Fault::Kill { node: 0, down_ms: 100 });
    let outcome = world.plan(plan).lasts(Duration::from_secs(3)).run_once();
    assert!(outcome.ok, "{outcome}");
    let folders = folders.lock();
    assert_eq!(folders.len(), 2, "both incarnations have used their parts");
    assert_eq!(Arc::strong_count(&sentinel), 1);
    let descriptors = std::fs::read_dir("/proc/self/fd").unwrap();
    let open: Vec<_> = descriptors.filter_map(|it| it.ok()?.path().read_link().ok()).collect();
    assert!(!open.iter().any(|it| it.starts_with(&folders[0])), "{open:?}");
}
