//! Durable actors as services and as tools.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::time::{sleep, timeout};
use umbel::System;
use umbel::agents::schemars::schema_for;
use umbel::agents::{Agent, Agents, Script};
use umbel::durable::{Durables, MemoryStore, Turn, serve};
use umbel::services::{CallError, CallOptions, Executed, RequestId, ServiceManager};

const SECOND: Duration = Duration::from_secs(1);

#[derive(Debug, PartialEq, Serialize, Deserialize, thiserror::Error)]
#[error("{0} cents are missing")]
struct Missing(u64);

#[derive(Default, Serialize, Deserialize)]
struct Account(u64);

#[umbel::actor(durable, tools)]
impl Account {
    /// Adds money.
    pub async fn credit(&mut self, cents: u64, #[default] seconds: u32) -> u64 {
        sleep(SECOND * seconds).await;
        self.0 += cents;
        self.0
    }

    pub(crate) fn debit(&mut self, cents: u64) -> Result<(), Missing> {
        self.0 = self.0.checked_sub(cents).ok_or_else(|| Missing(cents - self.0))?;
        Ok(())
    }

    pub fn fail(&mut self, turn: &mut Turn<Self>) -> anyhow::Result<()> {
        self.0 += 1;
        anyhow::bail!("the bank of {} is closed", turn.key())
    }

    pub fn balance(&self) -> u64 {
        self.0
    }

    #[local]
    pub fn reset(&mut self, key: u64) {
        self.0 = key;
    }
}

#[umbel::actor(durable, service)]
trait Counter {
    fn add(&mut self, #[name = "by"] step: u64) -> u64;
}

#[derive(Default, Serialize, Deserialize)]
struct Visits(u64);

#[umbel::actor(durable)]
impl Counter for Visits {
    fn add(&mut self, step: u64) -> u64 {
        self.0 += step;
        self.0
    }
}

/// Starts a system on the store, with the service `accounts`. The kind does not run yet.
async fn without_holder(store: &MemoryStore) -> (Durables, ServiceManager) {
    let system = System::new("bank");
    let durables = Durables::start(&system, store.clone()).await.unwrap();
    let services = ServiceManager::new(&system);
    services.start(serve("accounts", durables.actors::<Account>())).await.unwrap();
    (durables, services)
}

async fn bank(store: &MemoryStore) -> (Durables, ServiceManager) {
    let (durables, services) = without_holder(store).await;
    durables.run::<Account>().await.unwrap();
    (durables, services)
}

fn credit(key: &str, cents: u64) -> account::Credit {
    account::Credit { key: key.into(), cents, seconds: 0 }
}

fn with_id() -> CallOptions {
    CallOptions::new().id(RequestId(7))
}

async fn balance(services: &ServiceManager, key: &str) -> u64 {
    services.call("accounts", account::Balance { key: key.into() }).await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_call_that_is_repeated_after_a_restart_takes_effect_once() {
    let store = MemoryStore::new();
    for _ in 0..2 {
        let (_durables, services) = bank(&store).await;
        assert_eq!(
            services.service("accounts").call_with(with_id(), credit("ada", 5)).await,
            Ok(5)
        );
        assert_eq!((balance(&services, "ada").await, balance(&services, "bob").await), (5, 0));
        services.system().shutdown(10 * SECOND).await;
    }
    let (_durables, services) = bank(&store).await;
    let other = services.service("accounts").call_with(with_id(), credit("ada", 6)).await;
    assert!(matches!(other, Err(CallError::BadRequest { .. })), "{other:?}");
    assert_eq!(services.call("accounts", credit("ada", 5)).await, Ok(10));
}

#[tokio::test(start_paused = true)]
async fn a_turn_that_outlasts_its_call_is_unknown_and_a_repetition_gets_its_answer() {
    let (_durables, services) = bank(&MemoryStore::new()).await;
    let accounts = services.service("accounts");
    let slow = account::Credit { seconds: 5, ..credit("ada", 5) };
    let late = accounts.call_with(with_id().deadline(SECOND), slow.clone()).await;
    assert_eq!(late.unwrap_err().executed(), Executed::Unknown);
    assert_eq!(accounts.call_with(with_id(), slow).await, Ok(5));
    assert_eq!(balance(&services, "ada").await, 5);
}

#[tokio::test(start_paused = true)]
async fn without_a_holder_or_a_valid_key_a_call_is_not_executed() {
    let (durables, services) = without_holder(&MemoryStore::new()).await;
    for key in ["ada", "", &"a".repeat(257)] {
        let why = services.call("accounts", credit(key, 5)).await.unwrap_err();
        assert_eq!(why.executed(), Executed::No, "{why}");
    }
    durables.run::<Account>().await.unwrap();
    assert_eq!(balance(&services, "ada").await, 0);
}

#[tokio::test(start_paused = true)]
async fn a_refusal_keeps_its_type_and_a_failed_turn_is_transient() {
    let (_durables, services) = bank(&MemoryStore::new()).await;
    let refused = services.call("accounts", account::Debit { key: "ada".into(), cents: 3 }).await;
    let Err(CallError::Failed(refusal)) = refused else { panic!("{refused:?}") };
    assert_eq!((refusal.details(), refusal.is_transient), (Some(Missing(3)), false));
    let failed = services.call("accounts", account::Fail { key: "ada".into() }).await;
    assert!(matches!(&failed, Err(CallError::Failed(why)) if why.is_transient), "{failed:?}");
    assert_eq!(balance(&services, "ada").await, 0);
    let local = services.call_json("accounts", "reset", json!({ "key": "ada" })).await;
    assert!(matches!(local, Err(CallError::NoSuchMethod { .. })), "{local:?}");
}

#[tokio::test(start_paused = true)]
async fn a_durable_trait_is_a_service_and_its_stored_calls_have_no_key() {
    let (durables, services) = bank(&MemoryStore::new()).await;
    services.start(serve("visits", durables.run::<Visits>().await.unwrap())).await.unwrap();
    let answer = services.call_json("visits", "add", json!({ "key": "home", "by": 2 })).await;
    assert_eq!(answer, Ok(json!(2)));
    assert_eq!(
        json!(CounterStored::Add(CounterAddArgs { step: 2 })),
        json!({ "add": { "by": 2 } })
    );
}

#[tokio::test]
async fn an_agent_calls_a_durable_actor_by_the_key_in_its_schema() {
    let schema = schema_for!(account::Credit).to_value();
    assert_eq!(schema["required"], json!(["key", "cents"]));
    assert_eq!(schema["description"], "Adds money.");

    let (durables, services) = bank(&MemoryStore::new()).await;
    let folder = tempfile::tempdir().unwrap();
    let agents = Agents::in_folder(folder.path())
        .service(serve("accounts", durables.actors::<Account>()))
        .model(Script::new().calls(credit("ada", 40)).says("done"))
        .agent(Agent::new("desk").tool::<account::Credit>("accounts"));
    let agents = agents.start().await.unwrap();
    let asked = async { agents.get("desk", "ada").unwrap().ask("Refund me.").await.unwrap() };
    assert_eq!(timeout(120 * SECOND, asked).await.unwrap().text, "done");
    assert_eq!(balance(&services, "ada").await, 40);
}
