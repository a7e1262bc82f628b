use std::time::Duration;

use serde::{Deserialize, Serialize};
use umbel_actors::{Message, Reply};
use umbel_cluster::{MemoryNetwork, Node};
use umbel_grants::{Command, Enrolment};
use umbel_protocol::{Identity, Incarnation, NodeId, Profile};

use crate::table::compat::Version;
use crate::{Entity, EntityContext, EntityOptions, Ownership};

const SECOND: Duration = Duration::from_secs(1);

/// Waits for a second and counts, or asks for the count.
#[derive(Message, Serialize, Deserialize)]
#[message(remote)]
struct Count(Option<Reply<u64>>);

#[derive(Default, Serialize, Deserialize)]
struct Sent {
    #[serde(rename = "@count")]
    count: u64,
}

/// A state with another layout, so that only the bare form can arrive.
#[derive(Default, Serialize, Deserialize)]
struct Received(u64);

impl Entity for Sent {
    type Key = u64;
    type Message = Count;

    fn handle(&mut self, Count(reply): Count, context: &mut EntityContext<'_, Self>) {
        match reply {
            Some(reply) => reply.send(self.count),
            None => context.wait(tokio::time::sleep(SECOND), |this, (), _| this.count += 1),
        }
    }
}

impl Entity for Received {
    type Key = u64;
    type Message = Count;

    fn handle(&mut self, Count(reply): Count, _: &mut EntityContext<'_, Self>) {
        reply.unwrap().send(self.0);
    }
}

async fn start(network: &MemoryNetwork, name: &str, seed: Option<&str>) -> Ownership {
    let identity = Identity::new("dev".parse().unwrap(), name.parse().unwrap());
    let node = Node::builder().transport(network.transport(identity)).listen(name);
    Ownership::start(&node.join(seed).start().await.unwrap()).await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_node_that_does_not_check_layouts_gets_idle_and_busy_states_in_the_bare_form() {
    let network = MemoryNetwork::new();
    let a = start(&network, "a", None).await;
    a.shared.links.roster.lock().versions.insert(a.shared.links.me.clone(), Version::V2);
    let b = start(&network, "b", Some("a")).await;
    let options = EntityOptions::<Sent>::new().shards(1).move_states();
    let sent = b.entities_with("counts", options).await.unwrap();
    sent.tell(0, Count(None)).await.unwrap();
    assert_eq!(sent.ask(0, |reply| Count(Some(reply))).await, Ok(1));
    let options = EntityOptions::<Received>::new().shards(1).move_states();
    let received = a.entities_with("counts", options).await.unwrap();
    assert_eq!(b.shared.links.version(&a.shared.links.me), Version::V2);
    sent.tell(1, Count(None)).await.unwrap();
    assert!(b.shared.node.leave(30 * SECOND).await.is_clean());
    for key in [0, 1] {
        assert_eq!(received.ask(key, |reply| Count(Some(reply))).await, Ok(1));
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_that_has_missed_the_first_announcements_still_learns_the_version_of_its_peer() {
    let network = MemoryNetwork::new();
    let a = start(&network, "a", None).await;
    let b = start(&network, "b", Some("a")).await;
    b.shared.links.roster.lock().versions.insert(a.shared.links.me.clone(), Version::V2);
    tokio::time::sleep(2 * SECOND).await;
    assert_eq!(b.shared.links.version(&a.shared.links.me), Version::V3);
}

#[tokio::test(start_paused = true)]
async fn a_new_cluster_keeps_format_1_after_the_session_of_a_node_that_its_leader_has_never_heard()
{
    let a = start(&MemoryNetwork::new(), "a", None).await;
    let node = NodeId { name: "relayed".parse().unwrap(), incarnation: Incarnation(1) };
    let enrolment = Enrolment { node, profile: Profile::default(), lease: 5 * SECOND, inbox: 0 };
    a.shared.links.decide(Command::Enrol(enrolment)).await.unwrap();
    tokio::time::sleep(130 * SECOND).await;
    assert_eq!((a.format(), a.shared.links.own().is_new), (1, false));
}
