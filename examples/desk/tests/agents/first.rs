use std::{error::Error, path::Path, sync::Arc};
use umbel::agents::{Agent, Agents, Event, Model, Outcome, Prompt, Rules};
use umbel::services::{Context, Failure, Handle, Method, Methods, Service, ServiceHost, ServiceManager};
use umbel::{System, actors::storage::DirStorage, models::OpenAi, tokio};

/// Pays money back to the customer.
#[derive(Clone, serde::Serialize, serde::Deserialize, schemars::JsonSchema)]
struct Refund { order: u64, cents: u64 }
impl Method for Refund { const NAME: &'static str = "refund"; type Answer = String; }

struct Shop;
impl Service for Shop { fn methods(all: Methods<Self>) -> Methods<Self> { all.on::<Refund>() } }
impl Handle<Refund> for Shop {
    async fn handle(&self, refund: Refund, _: &Context) -> Result<String, Failure> {
        Ok(format!("paid {} cents for order {}", refund.cents, refund.order))
    }
}

async fn complain(model: impl Model, folder: &Path) -> Result<Outcome, Box<dyn Error>> {
    let system = System::new("shop");
    let services = ServiceManager::new(&system);
    services.start(ServiceHost::new("shop", || Shop)).await?;
    let agents = Agents::builder(&system, &services)
        .storage(Arc::new(DirStorage::open(folder).await?))
        .model(model)
        .policy(Rules::new().allow::<Refund>().require_approval_if(|it: &Refund| it.cents > 2_500))
        .agent(Agent::new("desk").instructions("You help our customers.").tool::<Refund>("shop"))
        .start().await?;

    // After a crash, the same id joins the open turn.
    let prompt = Prompt::new("My order 7 for 40 € never came.").id("complaint-7");
    let mut turn = agents.get("desk", "ada")?.begin(prompt).await?;
    while let Some(event) = turn.next().await {
        if let Event::ApprovalRequested(approval) = event {
            approval.grant("eve").await?; // ask a person here
        }
    }
    system.shutdown(std::time::Duration::from_secs(10)).await;
    Ok(turn.outcome().await?)
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let model = OpenAi::at("http://127.0.0.1:11434/v1")?.model("qwen3:8b");
    let outcome = complain(model, Path::new("data")).await?;
    println!("{:?}: {}", outcome.end, outcome.text);
    Ok(())
}

#[tokio::test]
async fn an_approved_refund_is_paid() {
    let model = umbel::agents::Script::new().calls(Refund { order: 7, cents: 4_000 }).echoes();
    let outcome = complain(model, tempfile::tempdir().unwrap().path()).await.unwrap();
    assert_eq!(outcome.text, "paid 4000 cents for order 7");
}
