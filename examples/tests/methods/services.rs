//! Methods behind a service, and as the tools of an agent.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::time::{Instant, sleep};
use umbel::actors::storage::DirStorage;
use umbel::agents::{Agent, Agents, Rules, Script};
use umbel::cluster::ClusterDirectory;
use umbel::methods::Error;
use umbel::services::{
    CallContext, CallError, CallOptions, Executed, Failure, Method, ServiceHost, ServiceManager,
    serve,
};
use umbel::{Node, System};

use crate::nodes::{SECOND, nodes};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Balance(i64);

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Short {
    missing: i64,
}

impl std::fmt::Display for Short {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} cents are missing", self.missing)
    }
}

struct Account(i64);

#[umbel::actor(tools)]
impl Account {
    #[idempotent]
    pub fn balance(&self) -> Balance {
        Balance(self.0)
    }

    /// Pays money out.
    pub fn withdraw(
        &mut self,
        /// The amount.
        cents: i64,
        #[default] overdraw: bool,
    ) -> Result<i64, Short> {
        if cents > self.0 && !overdraw {
            return Err(Short { missing: cents - self.0 });
        }
        self.0 -= cents;
        Ok(self.0)
    }

    pub fn jam(&mut self) {
        panic!("jammed");
    }

    #[local]
    pub fn reset(&mut self) {
        self.0 = 0;
    }
}

async fn bank(services: &ServiceManager) -> AccountRef {
    let account = AccountRef::start(services.system(), Account(100)).await.unwrap();
    services.start(serve("bank", move |_| account.clone())).await.unwrap();
    AccountRef::service(services, "bank")
}

fn manager(node: &Node) -> ServiceManager {
    ServiceManager::builder(node.system()).directory(ClusterDirectory::new(node)).build()
}

#[tokio::test(start_paused = true)]
async fn an_error_keeps_its_type_behind_a_service_on_another_node() {
    let [a, b] = nodes().await;
    let (here, there) = (manager(&a), manager(&b));
    bank(&there).await;
    let account = AccountRef::service(&here, "bank");
    assert_eq!(account.withdraw(130, false).await, Err(Error::Failed(Short { missing: 30 })));
    account.withdraw(130, true).tell().await.unwrap();
    assert_eq!(account.balance().await, Ok(Balance(-30)));
    let by_json = here.call_json("bank", "withdraw", json!({ "cents": 1 })).await;
    assert_eq!(by_json.unwrap_err().to_string(), "31 cents are missing");
    let unknown = here.call_json("bank", "withdraw", json!({ "cents": 1, "dry_run": true })).await;
    assert_eq!(unknown.unwrap_err().executed(), Executed::No);
    const { assert!(account::Balance::IDEMPOTENT && !account::Withdraw::IDEMPOTENT) };
}

#[tokio::test(start_paused = true)]
async fn a_call_through_a_service_reports_whether_its_method_may_have_run() {
    let services = ServiceManager::new(&System::new("test"));
    let account = bank(&services).await;
    assert!(matches!(account.reset().await, Err(Error::Unsupported(_))));
    assert!(account.balance().try_tell().unwrap_err().was_not_handled());
    let Err(Error::Service(why)) = account.jam().await else { panic!() };
    assert_eq!(why.downcast_ref::<CallError>().unwrap().executed(), Executed::Unknown);
    assert!(!Error::<Short>::Service(why).was_not_handled());
    // The actor has ended.
    assert!(account.balance().await.unwrap_err().was_not_handled());
    assert!(AccountRef::service(&services, "none").balance().await.unwrap_err().was_not_handled());
}

struct Catalog;

#[umbel::actor(service)]
impl Catalog {
    pub async fn price(&self, item: String, call: &CallContext) -> Result<String, Failure> {
        sleep(SECOND).await;
        match &*item {
            "tea" => Ok(format!("250 for {}", call.headers.get("user").map_or("all", |it| it))),
            "locked" => Err(Failure::new("locked").transient()),
            _ => Err(Failure::new("unknown").code("no_item")),
        }
    }
}

#[tokio::test(start_paused = true)]
async fn methods_that_only_read_run_in_parallel_and_keep_the_kinds_of_failures() {
    let services = ServiceManager::new(&System::new("test"));
    services.start(ServiceHost::new("catalog", || Catalog)).await.unwrap();
    let (catalog, since) = (CatalogRef::service(&services, "catalog"), Instant::now());
    let (tea, other) = tokio::join!(catalog.price("tea".into()), catalog.price("gin".into()));
    assert_eq!(since.elapsed(), SECOND);
    assert_eq!(tea.as_deref(), Ok("250 for all"));
    assert_eq!(other, Err(Error::Failed(Failure::new("unknown").code("no_item"))));
    assert!(
        catalog.price("locked".into()).within(60 * SECOND).await.unwrap_err().was_not_handled()
    );
    let (options, request) =
        (CallOptions::new().header("user", "ada"), catalog::Price { item: "tea".into() });
    assert_eq!(
        services.service("catalog").call_with(options, request).await.unwrap(),
        "250 for ada"
    );
}

#[tokio::test]
async fn a_model_reads_the_documentation_of_a_method_and_calls_it_as_a_tool() {
    let schema = schemars::schema_for!(account::Withdraw).to_value();
    assert_eq!(schema["description"], "Pays money out.");
    assert_eq!(schema["properties"]["cents"]["description"], "The amount.");
    assert_eq!(schema["required"], json!(["cents"]));

    let (system, folder) = (System::new("test"), tempfile::tempdir().unwrap());
    let services = ServiceManager::new(&system);
    let account = bank(&services).await;
    let agents = Agents::builder(&system, &services)
        .storage(Arc::new(DirStorage::open(folder.path()).await.unwrap()))
        .model(Script::new().calls(account::Withdraw { cents: 25, overdraw: false }).echoes())
        .policy(Rules::new().allow::<account::Withdraw>())
        .agent(Agent::new("desk").tool::<account::Withdraw>("bank"))
        .start()
        .await
        .unwrap();
    let turn = agents.get("desk", "ada").unwrap().begin("Pay 25 cents.").await.unwrap();
    assert_eq!(turn.outcome().await.unwrap().text, "75");
    assert_eq!(account.balance().within(60 * SECOND).await, Ok(Balance(75)));
}
