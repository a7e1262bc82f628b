//! Approvals of agents while the disk of the audit trail is full.

use std::sync::Arc;
use std::time::Duration;

use serde_json::json;
use umbel_actors::System;
use umbel_agents::trail::{Entry, Query};
use umbel_agents::*;
use umbel_services::ServiceManager;
use umbel_sims::Disk;

struct Till;

impl ToolSource for Till {
    fn tools(&self) -> Vec<Arc<Tool>> {
        vec![Arc::new(Tool::new("pay", "", json!({})))]
    }

    fn call(&self, _: Permit) -> BoxFuture<'_, ToolResult> {
        Box::pin(async { Ok("paid".into()) })
    }
}

#[tokio::test(start_paused = true)]
async fn a_decision_that_cannot_be_recorded_is_refused_and_changes_nothing() {
    let (system, disk, other) = (System::new("shop"), Disk::new(), Disk::new());
    let rules = Rules::new().allow_named(Action::Call, "pay");
    let agents = Agents::builder(&system, &ServiceManager::new(&system))
        .storage(Arc::new(disk.storage()))
        .sessions(FileSessions::new(Arc::new(other.storage())).await.unwrap())
        .policy(rules.require(Action::Call, "pay", Condition::approval(None)))
        .model(Script::new().answers(Answer::call("pay", "{}")).echoes())
        .tools(Till)
        .agent(Agent::new("desk").tools("pay"));
    let agents = agents.start().await.unwrap();
    let mut turn = agents.get("desk", "ada").unwrap().begin("go").await.unwrap();
    let Some(Event::ApprovalRequested(approval)) = turn.next().await else { panic!("no approval") };

    disk.full_at(disk.used_bytes());
    agents.trail().append(Entry::new("note", "", "done")).unwrap();
    agents.trail().sync().await.unwrap_err();
    approval.refuse("eve").await.unwrap_err();
    disk.heal();
    tokio::time::sleep(Duration::from_secs(1)).await;

    approval.grant("eve").await.unwrap();
    assert_eq!(turn.outcome().await.unwrap().text, "paid");
    let query = Query { action: Some("approval".into()), ..Query::default() };
    let found = agents.trail().reader().find(&query).await.unwrap();
    assert_eq!(Vec::from_iter(found.iter().map(|it| &*it.entry.decision)), ["granted"]);
}
