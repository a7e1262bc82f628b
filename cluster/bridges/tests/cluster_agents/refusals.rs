//! Refusals with a reason, and kinds that a node lacks.

use serde_json::json;
use umbel_agents::*;
use umbel_cluster::MemoryNetwork;
use umbel_testkit::agents::*;

use crate::members::Member;

#[tokio::test(start_paused = true)]
async fn the_reason_of_a_refusal_reaches_the_model_of_a_delegate() {
    let a = Member::start(&MemoryNetwork::new(), "a").await;
    let boss = Agent::new("boss").delegates_to("desk");
    let agents = a.host(a.place.builder(obedient()).agent(desk()).agent(boss)).await;
    let task = format!("ask_desk {}", json!({ "task": r#"pay {"cents": 4000}"# }));
    let (ada, prompt) = (agents.get("boss", "ada").unwrap(), Prompt::new(task).id("1"));
    ada.send(prompt.clone()).await.unwrap();
    until(async || !agents.local().approvals().is_empty()).await;
    let id = agents.local().approvals().remove(0).id;
    let long = "x".repeat(2049);
    assert_eq!(agents.refuse_because(&id, "eve", &long).await, Err(AgentError::ReasonTooLong));
    agents.refuse_because(&id, "eve", "offer a voucher").await.unwrap();
    has(ada.ask(prompt).await.unwrap().text, "offer a voucher");
}

#[tokio::test(start_paused = true)]
async fn a_kind_that_only_the_callers_node_defines_is_unavailable_and_not_unknown() {
    let network = MemoryNetwork::new();
    let (a, b) = (Member::start(&network, "a").await, Member::start(&network, "b").await);
    let _old = a.host(a.place.builder(obedient()).agent(desk())).await;
    let new = b.host(b.place.builder(obedient()).agent(desk()).agent(Agent::new("tyres"))).await;
    let mut errors = Vec::new();
    for key in 0..32 {
        errors.extend(new.get("tyres", &key.to_string()).unwrap().send("tea").await.err());
    }
    assert!(errors.contains(&AgentError::KindUnavailable("tyres".into())), "{errors:?}");
    assert!(matches!(new.get("nope", "ada"), Err(AgentError::NoSuchKind { .. })));
}
