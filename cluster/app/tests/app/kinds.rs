//! Durable kinds follow the reloads, the unload and the shutdown of their module.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use umbel::App;
use umbel::app::{Register, StoredEvent};
use umbel::database::sqlx;
use umbel::durable::{self, Options, Turn};
use umbel::modules::{Dependents, Failure, Module, ModuleContext, Registration};
use umbel::services::{ServiceHost, ServiceManager};
use umbel_testkit::until;

use crate::fixture::{self, PATIENCE, stop};

/// The key and the bank of each charge.
type Charges = Arc<Mutex<Vec<(String, String)>>>;

#[derive(Clone, Deserialize)]
struct Settings {
    bank: String,
}

struct Bank(String);

#[umbel::actor(service)]
impl Bank {
    pub fn title(&self) -> String {
        self.0.clone()
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Subscription;

#[umbel::actor(durable)]
impl Subscription {
    pub fn bank(&self, turn: &mut Turn<Self>) -> String {
        turn.resource::<Settings>().unwrap().bank.clone()
    }

    pub async fn charge(&self, turn: &mut Turn<Self>) {
        let charge = (turn.key().to_owned(), self.bank(turn));
        turn.resource::<Charges>().unwrap().lock().push(charge);
        tokio::task::yield_now().await;
    }

    pub async fn charge_at_the_end(&self, turn: &mut Turn<Self>) -> Result<(), durable::Failure> {
        self.charge(turn).await;
        turn.resource::<ModuleContext>()?.retiring().await;
        BankRef::service(&*turn.resource::<ServiceManager>()?, "bank").title().await?;
        let other = turn.resource::<App>()?.get::<Self>("other");
        Ok(other.charge().await?)
    }

    pub async fn hang(&self, turn: &mut Turn<Self>) {
        self.charge(turn).await;
        std::future::pending::<()>().await;
    }
}

struct Billing(Charges);

impl Module for Billing {
    fn name(&self) -> &str {
        "billing"
    }

    fn on_register(&self, module: &mut Registration) -> Result<(), Failure> {
        let settings: Settings = module.config()?;
        let bank = settings.bank.clone();
        let options = Options::new().resource(self.0.clone());
        module.durable_with::<Subscription>(if bank == "strict" {
            options.in_order()
        } else {
            options
        });
        module.resource(settings).service(ServiceHost::new("bank", move || Bank(bank.clone())));
        Ok(())
    }

    async fn on_startup(&self, context: &ModuleContext) -> Result<(), Failure> {
        App::of(context)?.get::<Subscription>("first").bank().await?;
        match &*context.config::<Settings>()?.bank {
            "closed" => Err(Failure::new("the bank is closed")),
            _ => Ok(()),
        }
    }
}

/// An optional `Billing` that cannot start while the flag is set.
#[derive(Clone)]
struct Fragile(Charges, watch::Sender<bool>);

#[derive(Serialize, Deserialize)]
struct Placed;

impl StoredEvent for Placed {
    const TOPIC: &str = "placed";
}

impl Module for Fragile {
    fn name(&self) -> &str {
        "billing"
    }

    fn is_optional(&self) -> bool {
        true
    }

    fn on_register(&self, module: &mut Registration) -> Result<(), Failure> {
        module.on_stored_event(|_: Placed, _| async { Ok(()) });
        Billing(self.0.clone()).on_register(module)
    }

    async fn on_startup(&self, _: &ModuleContext) -> Result<(), Failure> {
        if *self.1.borrow() { Err(Failure::new("the line is down")) } else { Ok(()) }
    }
}

impl Fragile {
    async fn start(self, folder: &Path, bank: &str) -> App {
        let builder = fixture::app("shop", folder, &settings("development", bank));
        builder.module(move || self.clone()).start().await.unwrap()
    }
}

fn settings(mode: &str, bank: &str) -> String {
    format!("app.mode = '{mode}'\nmodules.billing.bank = '{bank}'")
}

async fn start(folder: &Path, settings: &str, charges: &Charges) -> App {
    let charges = charges.clone();
    let builder = fixture::app("shop", folder, settings);
    builder.module(move || Billing(charges.clone())).start().await.unwrap()
}

async fn charged(charges: &Charges, count: usize) -> Vec<(String, String)> {
    until(PATIENCE, "the charges", async || charges.lock().len() >= count).await;
    std::mem::take(&mut *charges.lock())
}

#[tokio::test]
async fn reloads_change_the_resources_of_a_kind_and_fail_no_call_and_double_no_job() {
    let (folder, charges) = (tempfile::tempdir().unwrap(), Charges::default());
    let app = start(folder.path(), &settings("development", "old"), &charges).await;
    let reload = async |bank: &str| {
        let config = fixture::config(folder.path(), &settings("development", bank));
        app.runtime().reconfigure(config).unwrap();
        app.runtime().reload("billing").await
    };
    let ada = app.get::<Subscription>("ada");
    for round in 0..20 {
        let bank = round.to_string();
        let calls = async {
            for key in 0..5 {
                app.get::<Subscription>(format!("{round}/{key}")).charge().tell().await.unwrap();
                ada.bank().within(PATIENCE).await.unwrap();
            }
        };
        tokio::join!(calls, reload(&bank)).1.unwrap();
        assert_eq!(ada.bank().within(PATIENCE).await.unwrap(), bank);
    }
    let all = charged(&charges, 100).await;
    assert_eq!((all.len(), BTreeSet::from_iter(all.iter().map(|it| &it.0)).len()), (100, 100));

    assert!(reload("strict").await.unwrap_err().to_string().contains("`in_order`"));
    reload("closed").await.unwrap_err();
    ada.charge().tell().await.unwrap();
    assert_eq!(charged(&charges, 1).await, [("ada".into(), "19".into())]);
    stop(&app).await;
}

#[tokio::test]
async fn after_an_unload_calls_are_not_executed_and_mail_waits_for_the_next_load() {
    for mode in ["production", "development"] {
        let (folder, charges) = (tempfile::tempdir().unwrap(), Charges::default());
        let app = start(folder.path(), &settings(mode, "old"), &charges).await;
        let ada = app.get::<Subscription>("ada");
        ada.bank().within(PATIENCE).await.unwrap();
        app.runtime().unload("billing", Dependents::Refuse).await.unwrap();
        ada.charge().tell().await.unwrap();
        let hurried = app.actors::<Subscription>().within(Duration::from_secs(1));
        assert!(hurried.get("bob").bank().await.unwrap_err().was_not_handled());

        let config = fixture::config(folder.path(), &settings(mode, "new"));
        app.runtime().reconfigure(config).unwrap();
        let shared = charges.clone();
        app.runtime().load(move || Billing(shared.clone())).await.unwrap();
        assert_eq!(charged(&charges, 1).await, [("ada".into(), "new".into())]);
        stop(&app).await;
    }
}

#[tokio::test]
async fn after_an_unload_on_one_node_the_other_one_runs_all_actors() {
    let (folder, charges) = (tempfile::tempdir().unwrap(), Charges::default());
    let first = start(folder.path(), &settings("development", "first"), &charges).await;
    let second = start(folder.path(), &settings("development", "second"), &charges).await;
    first.runtime().unload("billing", Dependents::Refuse).await.unwrap();
    for key in 0..30 {
        let subscription = first.get::<Subscription>(key.to_string());
        assert_eq!(subscription.bank().within(PATIENCE).await.unwrap(), "second");
        subscription.charge().tell().await.unwrap();
    }
    assert!(charged(&charges, 30).await.iter().all(|it| it.1 == "second"));
    stop(&first).await;
    stop(&second).await;
}

#[tokio::test]
async fn at_a_shutdown_a_running_job_still_reaches_services_and_other_actors() {
    let (folder, charges) = (tempfile::tempdir().unwrap(), Charges::default());
    let app = start(folder.path(), &settings("development", "old"), &charges).await;
    app.get::<Subscription>("ada").charge_at_the_end().tell().await.unwrap();
    charged(&charges, 1).await;
    stop(&app).await;
    drop(app);
    assert_eq!(*charges.lock(), [("other".into(), "old".into())]);
    until(PATIENCE, "the drop of the resources", async || Arc::strong_count(&charges) == 1).await;
}

#[tokio::test]
async fn a_job_that_a_shutdown_cancels_is_in_its_report() {
    let (folder, charges) = (tempfile::tempdir().unwrap(), Charges::default());
    let app = start(folder.path(), &settings("production", "old"), &charges).await;
    app.get::<Subscription>("ada").hang().tell().await.unwrap();
    charged(&charges, 1).await;
    let report = app.shutdown(Duration::from_secs(2)).await;
    assert!(report.failed.iter().any(|it| it.contains("durable/Subscription")), "{report}");
}

#[tokio::test]
async fn a_module_is_subscribed_only_after_a_load_has_succeeded() {
    let (folder, is_down) = (tempfile::tempdir().unwrap(), watch::Sender::new(true));
    let app = Fragile(Charges::default(), is_down.clone()).start(folder.path(), "old").await;
    let is_subscribed = async || {
        let cursors = sqlx::query("SELECT name FROM umbel_cursor");
        cursors.fetch_optional(app.database().pool()).await.unwrap().is_some()
    };
    assert!(!is_subscribed().await);
    is_down.send_replace(false);
    until(PATIENCE, "the cursor", is_subscribed).await;
    stop(&app).await;
}
