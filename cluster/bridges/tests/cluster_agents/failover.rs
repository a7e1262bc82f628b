//! Agents and anchors on three nodes.

use std::time::Duration;

use futures_util::future::join_all;
use umbel::database::Database;
use umbel::memory::DatabaseSessions;
use umbel_agents::trail::{FolderAnchor, Reader};
use umbel_agents::*;
use umbel_bridges::agents::{ClusterAgents, NodeAnchors};
use umbel_cluster::protocol::Identity;
use umbel_cluster::{MemoryNetwork, Node};
use umbel_ownership::Ownership;
use umbel_testkit::agents::*;

const NAMES: [&str; 3] = ["a", "b", "c"];

#[tokio::test]
async fn when_a_node_dies_another_continues_its_turn_and_knows_the_end_of_its_trail() {
    let (shared, network) = (Place::new().await, MemoryNetwork::new());
    let database = Database::open(&shared.database_url()).await.unwrap();
    let sessions = DatabaseSessions::open(&database).await.unwrap();
    let model = Script::new()
        .when("from the agent", Script::new().says("noted"))
        .calls(Pay { cents: 1 })
        .calls(Pay { cents: 4000 });
    let model =
        model.answers(Answer::call("send_to_desk", r#"{"key": "bob", "text": "paid"}"#)).echoes();
    let mut members = join_all(NAMES.map(async |name| {
        let transport =
            network.transport(Identity::new("dev".parse().unwrap(), name.parse().unwrap()));
        let node = Node::builder()
            .transport(transport)
            .listen(name)
            .join(NAMES.into_iter().filter(|it| *it != name))
            .start()
            .await
            .unwrap();
        let place = Place {
            system: node.system().clone(),
            services: shared.services.clone(),
            ..Place::new().await
        };
        let ownership = Ownership::builder(&node)
            .voters(NAMES)
            .storage(place.storage.clone())
            .start()
            .await
            .unwrap();
        let builder =
            place.builder(model.clone()).sessions(sessions.clone()).agent(desk().sends_to("desk"));
        let agents = ClusterAgents::start(&node, &ownership, builder).await.unwrap();
        agents.trail().add_anchor(NodeAnchors::start(&node, place.storage.clone()).await.unwrap());
        (agents, place)
    }))
    .await;
    let prompt = Prompt::new("go").id("1");
    for (agents, _) in &members {
        agents.get("desk", "ada").unwrap().send(prompt.clone()).await.unwrap();
    }
    let holder = async |members: &[(ClusterAgents, Place)]| {
        let mut found = None;
        let open = |at: usize| Some((at, members[at].0.local().approvals().pop()?.id));
        until(async || {
            found = (0..members.len()).find_map(open);
            found.is_some()
        })
        .await;
        found.unwrap()
    };
    let (at, id) = holder(&members).await;
    let (dead, disk) = members.remove(at);
    until(async || dead.trail().anchor().await.is_ok()).await;
    let checkpoint = dead.trail().status();
    disk.system.shutdown(Duration::ZERO).await;

    // No caller wakes the agent.
    let (at, same) = holder(&members).await;
    assert_eq!(same, id);
    let other = &members[1 - at].0;
    until(async || {
        matches!(
            other.decide(&id, Verdict::Grant("eve".into())).await,
            Ok(()) | Err(AgentError::NoSuchApproval)
        )
    })
    .await;
    assert_eq!(other.get("desk", "ada").unwrap().ask(prompt).await.unwrap().text, "delivered");
    // A shard can also move between the record of a payment and the payment, which is then left out.
    assert!(
        shared.paid().is_sorted_by(|a, b| a < b) && !shared.paid().is_empty(),
        "{:?}",
        shared.paid()
    );

    let reader = Reader::new(disk.storage.clone(), &checkpoint.durable.origin);
    let reader = members
        .iter()
        .fold(reader, |it, (_, place)| it.anchor(FolderAnchor(place.storage.clone())));
    assert!(reader.verify().await.unwrap().anchored >= checkpoint.anchored.max(2));
}
