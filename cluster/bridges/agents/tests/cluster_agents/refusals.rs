//! Refusals with a reason, also in a cluster with an earlier release.

use serde::Deserialize;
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
async fn a_node_that_knows_no_reasons_takes_a_plain_decision_and_no_reason_is_lost_silently() {
    /// The decisions that the commit 9655c8e reads.
    #[derive(Deserialize)]
    enum Order {
        Decide(String, Verdict),
    }
    let network = MemoryNetwork::new();
    let (a, b) = (Member::start(&network, "a").await, Member::start(&network, "b").await);
    let old = a.pose(|_, order| {
        let result = match serde_json::from_str(&order) {
            Ok(Order::Decide(id, Verdict::Refuse(by))) if id.ends_with(&by.name) => Ok(()),
            Ok(_) => Err(AgentError::NoSuchApproval),
            Err(why) => Err(AgentError::Interrupted(why.to_string())),
        };
        Box::pin(std::future::ready(json!(result).to_string()))
    });
    let (_old, agents) = (old.await, b.host(b.place.builder(obedient()).agent(desk())).await);
    // The new node knows none of these approvals.
    let mut on_old = 0;
    for id in (0..32).map(|key| format!("desk/{key}/eve")) {
        if agents.decide(&id, Verdict::Refuse("eve".into())).await.is_ok() {
            on_old += 1;
            assert_eq!(agents.refuse_because(&id, "eve", "").await, Ok(()));
            has(agents.refuse_because(&id, "eve", "no").await.unwrap_err(), "too old for a reason");
        }
    }
    assert!(on_old > 0);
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
