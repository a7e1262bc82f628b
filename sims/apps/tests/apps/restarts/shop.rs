//! An application with each part that runs in the simulation, its load, and the check of all its parts.

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::try_join_all;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio::time::{Instant, interval, sleep, timeout};
use umbel::App;
use umbel::agents::{Agent, Script};
use umbel::app::{Delivery, Publish, Register, StoredEvent};
use umbel::cluster::{Observe, Permission};
use umbel::database::Migration;
use umbel::database::sqlx::{self, AnyConnection};
use umbel::durable::store::{shard_of, shards};
use umbel::durable::{self, Page, Turn};
use umbel::http::axum::{Router, routing::get};
use umbel::modules::{Event, Failure, Module, ModuleContext, Registration};
use umbel::ownership::EntityOptions;
use umbel::services::ServiceHost;
use umbel_testkit::agents::MINUTE;

use crate::machine::Machine;

/// The pause between two writes of a node, and between two attempts.
const PAUSE: Duration = Duration::from_millis(250);

/// The time for one check of all parts.
const CHECK_WITHIN: Duration = Duration::from_secs(5);

const TABLES: &[Migration] = &[Migration::new(1, "copies", "CREATE TABLE copy (reader TEXT)")];

#[derive(Default, Serialize, Deserialize)]
struct Account(u64);

#[umbel::actor(durable)]
impl Account {
    pub fn add(&mut self, turn: &mut Turn<Self>) -> u64 {
        self.0 += 1;
        turn.record(&self.0);
        turn.publish(Added);
        self.0
    }

    pub fn balance(&self) -> u64 {
        self.0
    }
}

#[derive(Serialize, Deserialize)]
struct Added;

impl StoredEvent for Added {
    const TOPIC: &str = "added";
}

#[derive(Clone, Serialize, Deserialize)]
struct Ping;

impl Event for Ping {
    const TOPIC: &str = "ping";
}

#[derive(Default)]
struct Cart;

#[umbel::actor(entity(key = u8))]
impl Cart {
    pub fn touch(&self) {}
}

struct Clerk;

#[umbel::actor(remote)]
impl Clerk {
    pub fn touch(&self) {}
}

struct Prices;

#[umbel::actor(service)]
impl Prices {
    pub fn touch(&self) {}
}

async fn copy(connection: &mut AnyConnection, reader: &str) -> sqlx::Result<()> {
    sqlx::query("INSERT INTO copy VALUES ($1)").bind(reader).execute(connection).await.map(drop)
}

async fn project(connection: &mut AnyConnection, page: &Page) -> Result<(), durable::Failure> {
    for _ in &page.events {
        copy(connection, "projection").await?;
    }
    Ok(())
}

async fn deliver(_: Added, delivery: Delivery) -> Result<(), Failure> {
    delivery.transact(async |connection| Ok(copy(connection, "subscriber").await?)).await
}

/// The module with the data.
struct Stock;

impl Module for Stock {
    fn name(&self) -> &str {
        "stock"
    }

    fn migrations(&self) -> &[Migration] {
        TABLES
    }

    fn on_register(&self, module: &mut Registration) -> Result<(), Failure> {
        module.service(ServiceHost::new("prices", || Prices));
        module.durable::<Account>().projection::<Account>("copies", project);
        module.entities_with("carts", EntityOptions::<Cart>::new().shards(4));
        module.singleton("clerk", || Clerk).registered_actor("pilot", || Clerk);
        Ok(())
    }
}

/// A module that restarts with the other one.
#[derive(Clone, Default)]
struct Front {
    beats: watch::Sender<()>,
    pings: watch::Sender<()>,
}

impl Module for Front {
    fn name(&self) -> &str {
        "front"
    }

    fn requires(&self) -> &[&str] {
        &["stock"]
    }

    fn on_register(&self, module: &mut Registration) -> Result<(), Failure> {
        let Self { beats, pings } = self.clone();
        module.task("beat", move |context| beat(beats.clone(), context));
        module.on_event(move |Ping, _| {
            pings.send_replace(());
            async { Ok(()) }
        });
        module.routes(Router::new().route("/hello", get("hello")));
        module.on_stored_event(deliver);
        module.agents(|it| it.model(Script::new().says("hello")).agent(Agent::new("desk")));
        Ok(())
    }
}

async fn beat(beats: watch::Sender<()>, context: ModuleContext) -> Result<(), Failure> {
    while timeout(PAUSE, context.retiring()).await.is_err() {
        beats.send_replace(());
    }
    Ok(())
}

/// The number of the writes that all nodes have confirmed.
#[derive(Default)]
struct Confirmed(i64);

/// The application on one machine.
pub(super) struct Shop {
    pub(super) app: App,
    machine: Machine,
    front: Front,
    /// This node's account in each shard, with its confirmed balance.
    accounts: Mutex<Vec<(String, u64)>>,
    confirmed: Arc<Mutex<Confirmed>>,
}

impl Shop {
    pub(super) async fn start(machine: &Machine) -> Self {
        let front = Front::default();
        let module = front.clone();
        let observe = Observe::new().without_socket().allow(Permission::Restart);
        let app = App::builder("shop").module(|| Stock).module(move || module.clone());
        let app = machine.start(app.with_node(|it| it.observe(observe))).await;
        let mut keys = (0..).map(|it| format!("{}-{it}", machine.number()));
        let accounts = shards().map(|shard| (keys.find(|it| shard_of(it) == shard).unwrap(), 0));
        let (accounts, confirmed) = (Mutex::new(accounts.collect()), machine.host().oracle());
        Self { app, machine: machine.clone(), front, accounts, confirmed }
    }

    /// Writes to each account in turn, until some machine has reached the step `end`.
    pub(super) async fn load(&self, end: &str) {
        let count = self.accounts.lock().len();
        let mut pace = interval(PAUSE);
        for id in (0..).take_while(|_| !self.machine.has_reached(end)) {
            let (key, before) = self.accounts.lock()[id % count].clone();
            let account = self.app.get::<Account>(&key);
            let began = Instant::now();
            let after = loop {
                pace.tick().await;
                match account.add().once(id.to_string()).await {
                    Ok(after) => break after,
                    Err(why) => assert!(began.elapsed() < MINUTE, "{key}: {why}"),
                }
            };
            assert_eq!(after, before + 1, "the balance of {key}");
            self.accounts.lock()[id % count].1 = after;
            self.confirmed.lock().0 += 1;
        }
    }

    /// Waits until all parts work. `after` names the occasion.
    pub(super) async fn until_all_works(&self, after: &str) {
        let began = Instant::now();
        let part = Mutex::new("");
        loop {
            let why = match timeout(CHECK_WITHIN, self.check(&part)).await {
                Ok(Ok(())) => return,
                Ok(Err(why)) => why.to_string(),
                Err(why) => why.to_string(),
            };
            assert!(began.elapsed() < MINUTE / 2, "{} after {after}: {why}", part.lock());
            sleep(PAUSE).await;
        }
    }

    /// Uses each part once, and leaves the name of the last one in `part`.
    async fn check(&self, part: &Mutex<&str>) -> Result<(), Box<dyn Error + Send + Sync>> {
        let app = &self.app;
        let confirmed = self.confirmed.lock().0;
        *part.lock() = "durable actors";
        let accounts = self.accounts.lock().clone();
        try_join_all(accounts.into_iter().map(|(key, confirmed)| async move {
            let balance = app.get::<Account>(&key).balance().await?;
            assert!(balance >= confirmed, "{key} has {balance} of {confirmed} writes");
            Ok::<_, Box<dyn Error + Send + Sync>>(())
        }))
        .await?;

        *part.lock() = "entities";
        let carts = app.entities::<Cart>("carts").await?;
        for key in 0..16 {
            CartRef::entity(&carts, key).touch().await?;
        }
        *part.lock() = "the singleton";
        ClerkRef::of(app.singleton("clerk").await?).touch().await?;
        *part.lock() = "the registered actor";
        ClerkRef::follow(app.node(), "pilot").touch().await?;
        *part.lock() = "the service";
        PricesRef::service(app.services(), "prices").touch().await?;
        *part.lock() = "agents";
        for key in ["ada", "bob", "eve"] {
            app.agent("desk", key)?.ask("hello").await?;
        }

        *part.lock() = "the route";
        let url = format!("http://n{}:8080/hello", self.machine.number());
        reqwest::get(url).await?.error_for_status()?;
        *part.lock() = "the topic";
        let mut pings = self.front.pings.subscribe();
        app.events().publish(Ping).await?;
        pings.changed().await?;
        *part.lock() = "the task";
        self.front.beats.subscribe().changed().await?;

        for reader in ["projection", "subscriber"] {
            *part.lock() = reader;
            while self.copies(reader).await? < confirmed {
                sleep(PAUSE).await;
            }
        }
        Ok(())
    }

    /// Asserts that both readers have each write once. The load must have ended.
    pub(super) async fn assert_copied_once(&self) {
        let confirmed = self.confirmed.lock().0;
        for reader in ["projection", "subscriber"] {
            assert_eq!(self.copies(reader).await.unwrap(), confirmed, "{reader}");
        }
    }

    async fn copies(&self, reader: &str) -> sqlx::Result<i64> {
        let count = sqlx::query_scalar("SELECT count(*) FROM copy WHERE reader = $1").bind(reader);
        count.fetch_one(self.app.database().pool()).await
    }
}
