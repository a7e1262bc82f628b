//! Entities and singletons follow the reloads and the unload of their module, and the settings of their node.

use std::path::Path;

use serde::{Deserialize, Serialize};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use umbel::app::{AppBuilder, Register};
use umbel::methods::Error;
use umbel::modules::{Dependents, Failure, Module, Registration};
use umbel::ownership::{EntityContext, EntityOptions};
use umbel::{App, AskError};

use crate::fixture::{self, PATIENCE, SHORT_LEASE, stop};

#[derive(Deserialize)]
struct Settings {
    fee: u32,
    workers: u16,
}

#[derive(Default, Serialize, Deserialize)]
struct Cart(u32);

#[umbel::actor(entity(key = u8, resources = u32))]
impl Cart {
    pub fn add(&mut self, context: &mut EntityContext<'_, Self>) -> (u32, u32) {
        self.0 += 1;
        (self.0, *context.resources())
    }
}

struct Clerk(u32);

#[umbel::actor(remote)]
impl Clerk {
    pub fn fee(&self) -> u32 {
        self.0
    }
}

struct Till;

impl Module for Till {
    fn name(&self) -> &str {
        "till"
    }

    fn on_register(&self, module: &mut Registration) -> Result<(), Failure> {
        let Settings { fee, workers } = module.config()?;
        let options = EntityOptions::<Cart>::with_resources(fee).shards(4).workers(workers);
        module.entities_with("carts", options.move_states()).singleton("clerk", move || Clerk(fee));
        Ok(())
    }
}

fn settings(fee: u32, workers: u16) -> String {
    format!("modules.till = {{ fee = {fee}, workers = {workers} }}")
}

async fn start(folder: &Path, fee: u32) -> App {
    fixture::app("shop", folder, &settings(fee, 1)).module(|| Till).start().await.unwrap()
}

/// Returns the items of a cart, its fee, and the fee of the clerk.
async fn call(app: &App) -> Result<[u32; 3], Error> {
    let cart = CartRef::entity(&app.entities::<Cart>("carts").await?, 0);
    let (items, fee) = cart.add().within(PATIENCE).await?;
    Ok([items, fee, ClerkRef::of(app.singleton("clerk").await?).fee().within(PATIENCE).await?])
}

#[tokio::test]
async fn reloads_change_the_resources_and_fail_no_call_and_keep_the_states_of_entities() {
    let folder = tempfile::tempdir().unwrap();
    let app = start(folder.path(), 0).await;
    let config = |fee, workers| fixture::config(folder.path(), &settings(fee, workers));
    for fee in 1..=20 {
        app.runtime().reconfigure(config(fee, 1)).unwrap();
        let caller = app.clone();
        let called = tokio::spawn(async move { call(&caller).await });
        app.runtime().reload("till").await.unwrap();
        called.await.unwrap().unwrap();
        assert_eq!(call(&app).await.unwrap(), [2 * fee, fee, fee]);
    }
    app.runtime().reconfigure(config(99, 2)).unwrap();
    let refusal = app.runtime().reload("till").await.unwrap_err().to_string();
    assert!(refusal.contains("`workers`"), "{refusal}");
    assert_eq!(call(&app).await.unwrap(), [41, 20, 20]);

    let mut trees = String::new();
    for tree in app.system().trees(100).0 {
        trees += &format!("{:?}", tree.snapshot().await);
    }
    for name in ["entities/carts", "singleton/clerk", "carts@", "clerk@"] {
        assert!(trees.contains(name), "{name}: {trees}");
    }
    app.shutdown(PATIENCE).await;
}

#[tokio::test]
async fn a_process_without_the_module_reaches_its_actors_across_unloads_and_loads() {
    let folder = tempfile::tempdir().unwrap();
    let front = fixture::app("shop", folder.path(), "").start().await.unwrap();
    assert!(matches!(call(&front).await, Err(Error::Ask(AskError::NoOwner))));
    let first = start(folder.path(), 1).await;
    assert_eq!(call(&front).await.unwrap(), [1, 1, 1]);

    let second = start(folder.path(), 2).await;
    first.runtime().unload("till", Dependents::Refuse).await.unwrap();
    assert_eq!(call(&front).await.unwrap(), [2, 2, 2]);

    first.runtime().load_known("till").await.unwrap();
    stop(&second).await;
    assert_eq!(call(&front).await.unwrap(), [3, 1, 1]);
    tokio::join!(first.shutdown(PATIENCE), front.shutdown(PATIENCE));
}

#[derive(Clone, Default)]
struct Stuck {
    entered: CancellationToken,
    killed: CancellationToken,
}

#[umbel::actor(remote)]
impl Stuck {
    pub async fn hang(&mut self) {
        let _guard = self.killed.clone().drop_guard();
        self.entered.cancel();
        std::future::pending::<()>().await;
    }
}

/// Starts an application whose singleton is in an endless turn. The token reports its kill.
async fn start_stuck(builder: AppBuilder) -> (App, CancellationToken) {
    let stuck = Stuck::default();
    let Stuck { entered, killed } = stuck.clone();
    let app = builder.singleton("stuck", move || stuck.clone()).start().await.unwrap();
    StuckRef::of(app.singleton("stuck").await.unwrap()).hang().tell().await.unwrap();
    timeout(PATIENCE, entered.cancelled()).await.unwrap();
    (app, killed)
}

#[tokio::test]
async fn with_move_within_a_stuck_singleton_is_killed_after_that_time() {
    let folder = tempfile::tempdir().unwrap();
    let builder = fixture::app("shop", folder.path(), "cluster.move_within = '2s'");
    let (app, _) = start_stuck(builder).await;
    let report = app.shutdown(PATIENCE).await;
    assert!(report.to_string().contains("its work within 2s"), "{report}");
}

#[cfg(unix)]
#[tokio::test]
async fn with_a_freeze_max_of_zero_a_singleton_is_killed_with_the_lease() {
    let Some(mut server) = umbel_testkit::postgres::Server::start() else { return };
    let folder = tempfile::tempdir().unwrap();
    let url = server.url("postgres");
    let cluster = format!("{{ lease = '{SHORT_LEASE}', freeze_max = '0s' }}");
    let settings = format!("app.mode = 'production'\ndatabase.url = '{url}'\ncluster = {cluster}");
    let builder = fixture::app("shop", folder.path(), &settings);
    let (_app, killed) = start_stuck(builder).await;
    server.stop();
    timeout(PATIENCE, killed.cancelled()).await.unwrap();
}
