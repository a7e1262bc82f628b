//! Requests that pass through the cluster.

use tokio::time::sleep;
use umbel_agents::*;
use umbel_bridges::agents::ClusterAgents;
use umbel_cluster::protocol::Identity;
use umbel_cluster::{MemoryNetwork, Node};
use umbel_ownership::Ownership;
use umbel_testkit::agents::*;

async fn alone(kind: Agent) -> (ClusterAgents, Place) {
    let identity = Identity::new("dev".parse().unwrap(), "a".parse().unwrap());
    let node = Node::builder().transport(MemoryNetwork::new().transport(identity)).listen("a");
    let node = node.start().await.unwrap();
    let place = Place { system: node.system().clone(), ..Place::new().await };
    let ownership = Ownership::builder(&node).voters(["a"]).storage(place.storage.clone());
    let ownership = ownership.start().await.unwrap();
    let sessions = FileSessions::new(place.storage.clone()).await.unwrap();
    let builder = place.builder(obedient()).sessions(sessions).agent(kind);
    (ClusterAgents::start(&node, &ownership, builder).await.unwrap(), place)
}

#[tokio::test(start_paused = true)]
async fn a_prompt_does_not_run_again_when_its_agent_is_forgotten_between_two_polls() {
    let (agents, _place) = alone(desk()).await;
    let ada = agents.get("desk", "ada").unwrap();
    let mut ask = Box::pin(ada.ask(r#"pay {"cents": 4000}"#));
    let is_held = || until(async || !agents.local().approvals().is_empty());
    tokio::select! {
        ended = &mut ask => panic!("{ended:?}"),
        () = is_held() => {}
    }
    sleep(MINUTE / 10).await;
    assert_eq!(agents.approvals().await.unwrap()[0].tool, "pay");
    ada.forget().await.unwrap();
    tokio::select! {
        ended = ask => has(ended.unwrap_err(), "forgotten"),
        () = is_held() => panic!("the prompt runs again"),
    }
}

#[tokio::test(start_paused = true)]
async fn a_session_expires_in_a_cluster() {
    let (agents, place) = alone(desk().expire_after(std::time::Duration::ZERO)).await;
    assert_eq!(agents.get("desk", "ada").unwrap().ask("tea").await.unwrap().text, "tea");
    until(async || contents(&place.path("sessions")).is_empty()).await;
}

#[tokio::test(start_paused = true)]
async fn a_damaged_session_does_not_hide_the_approvals_of_other_agents() {
    let (agents, place) = alone(desk()).await;
    let sessions = FileSessions::new(place.storage.clone()).await.unwrap();
    sessions.open("desk/bob").await.unwrap().0.append(vec!["no session".into()]).await.unwrap();
    agents.get("desk", "ada").unwrap().send(r#"pay {"cents": 4000}"#).await.unwrap();
    until(async || !agents.local().approvals().is_empty()).await;
    assert_eq!(sessions.busy().await.unwrap().len(), 2);
    assert_eq!(agents.approvals().await.unwrap()[0].tool, "pay");
}

#[tokio::test(start_paused = true)]
async fn a_typed_answer_is_corrected_and_an_attachment_arrives_in_a_cluster() {
    let (agents, _place) = alone(desk()).await;
    let (ada, photo) = (agents.get("desk", "ada").unwrap(), Attachment::new("image/png", [1, 2]));
    let pay = ada.ask_for::<Pay>(Prompt::new(r#"{"cents":7}"#).attach(photo.clone())).await;
    assert_eq!(pay.unwrap().cents, 7);
    assert!(matches!(ada.ask_for::<Pay>("no").await, Err(AgentError::Unfit { .. })));
    let Transcript { messages, attachments, .. } = ada.transcript().await.unwrap();
    assert_eq!(attachments[&0], [photo]);
    let corrections = messages.iter().filter(|it| it.text().starts_with("[Your answer cannot"));
    assert_eq!(corrections.count(), 2);
}
