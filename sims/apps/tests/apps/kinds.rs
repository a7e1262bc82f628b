//! The shards of a durable kind whose module has failed.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio::time::{interval, timeout};
use umbel::App;
use umbel::app::{Register, StoredEvent};
use umbel::durable::Turn;
use umbel::modules::{Dependents, Failure, Module, ModuleContext, Registration};
use umbel_testkit::agents::MINUTE;
use umbel_testkit::holds_within;
use umbel_testkit::modules::fragile::fail_at;

use crate::machine::{Machine, on_machines, stop};

/// Enough actors for some to live on each node.
const KEYS: usize = 30;

#[derive(Default, Serialize, Deserialize)]
struct Subscription;

#[umbel::actor(durable)]
impl Subscription {
    pub fn bank(&self, turn: &mut Turn<Self>) -> String {
        turn.resource::<Billing>().unwrap().bank.to_owned()
    }

    pub async fn charge(&self, turn: &mut Turn<Self>) {
        turn.resource::<Billing>().unwrap().charges.lock().push(turn.key().to_owned());
        tokio::task::yield_now().await;
    }
}

#[derive(Serialize, Deserialize)]
struct Placed;

impl StoredEvent for Placed {
    const TOPIC: &str = "placed";
}

/// An optional module that is down while its flag is set.
#[derive(Clone, Default)]
struct Billing {
    bank: &'static str,
    /// The keys that this node has charged.
    charges: Arc<Mutex<Vec<String>>>,
    is_down: watch::Sender<bool>,
}

impl Module for Billing {
    fn name(&self) -> &str {
        "billing"
    }

    fn is_optional(&self) -> bool {
        true
    }

    fn on_register(&self, module: &mut Registration) -> Result<(), Failure> {
        let is_down = self.is_down.clone();
        fail_at(module, move || {
            let mut is_down = is_down.subscribe();
            async move { _ = is_down.wait_for(|it| *it).await }
        });
        module.on_stored_event(|_: Placed, _| async { Ok(()) });
        module.durable::<Subscription>().resource(self.clone());
        Ok(())
    }

    async fn on_startup(&self, _: &ModuleContext) -> Result<(), Failure> {
        if *self.is_down.borrow() { Err(Failure::new("the line is down")) } else { Ok(()) }
    }
}

impl Billing {
    async fn start(machine: &Machine, bank: &'static str) -> (Self, App) {
        let billing = Self { bank, ..Self::default() };
        let module = billing.clone();
        (billing, machine.start(App::builder("shop").module(move || module.clone())).await)
    }

    async fn until_charged(&self, count: usize) {
        let has_all = holds_within(MINUTE, || self.charges.lock().len() >= count).await;
        assert!(has_all, "{:?}", self.charges);
    }
}

/// Calls all actors every 2 s, until exactly the nodes with these banks answer. No call may fail.
async fn until_banks(app: &App, expected: &[&str]) {
    let mut banks = BTreeSet::<String>::new();
    let mut rounds = interval(Duration::from_secs(2));
    let calls = async {
        while !banks.iter().eq(expected) {
            rounds.tick().await;
            banks.clear();
            for key in 0..KEYS {
                let subscription = app.get::<Subscription>(key.to_string());
                banks.insert(subscription.bank().within(MINUTE).await.unwrap());
            }
        }
    };
    assert!(timeout(MINUTE, calls).await.is_ok(), "{banks:?} answer instead of {expected:?}");
}

#[test]
fn a_module_that_stays_down_holds_shards_only_if_no_other_node_does() {
    async fn first(machine: &Machine) {
        let (billing, app) = Billing::start(machine, "first").await;
        until_banks(&app, &["first", "second"]).await;
        billing.is_down.send_replace(true);
        until_banks(&app, &["second"]).await;
        for key in 0..KEYS {
            app.get::<Subscription>(key.to_string()).charge().tell().await.unwrap();
        }

        machine.meet("unloaded").await;
        until_banks(&app, &["first"]).await;
        machine.reach("may load");
        machine.meet("loaded").await;
        until_banks(&app, &["second"]).await;

        billing.is_down.send_replace(false);
        until_banks(&app, &["first", "second"]).await;
        machine.reach("may stop");
        machine.meet("stopped").await;
        app.get::<Subscription>("ada").charge().tell().await.unwrap();
        billing.until_charged(1).await;
        assert_eq!(*billing.charges.lock(), ["ada"]);
        stop(&app).await;
    }

    async fn second(machine: &Machine) {
        let (billing, app) = Billing::start(machine, "second").await;
        billing.until_charged(KEYS).await;
        app.runtime().unload("billing", Dependents::Refuse).await.unwrap();
        machine.meet("unloaded").await;
        machine.wait_for("may load").await;
        app.runtime().load_known("billing").await.unwrap();
        machine.meet("loaded").await;
        machine.wait_for("may stop").await;
        stop(&app).await;
        assert_eq!(billing.charges.lock().len(), KEYS);
        machine.meet("stopped").await;
    }

    on_machines(2, |machine| async move {
        match machine.number() {
            0 => first(&machine).await,
            _ => second(&machine).await,
        }
    });
}
