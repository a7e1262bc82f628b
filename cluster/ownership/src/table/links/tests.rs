use std::time::Duration;

use umbel_cluster::{MemoryNetwork, Node};
use umbel_grants::{Command, Enrolment};
use umbel_protocol::{Identity, Incarnation, NodeId, Profile};

use super::*;
use crate::table::compat::AUTOMATIC_FORMAT_MAX;
use crate::{Ownership, VoterError};

const SECOND: Duration = Duration::from_secs(1);

async fn start(network: &MemoryNetwork, name: &str) -> Ownership {
    let identity = Identity::new("dev".parse().unwrap(), name.parse().unwrap());
    let node = Node::builder().transport(network.transport(identity)).listen(name);
    Ownership::start(&node.start().await.unwrap()).await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_new_cluster_keeps_format_1_after_the_session_of_a_node_that_its_leader_has_never_heard()
{
    let a = start(&MemoryNetwork::new(), "a").await;
    let node = NodeId { name: "relayed".parse().unwrap(), incarnation: Incarnation(1) };
    let enrolment = Enrolment { node, profile: Profile::default(), lease: 5 * SECOND, inbox: 0 };
    a.shared.links.decide(Command::Enrol(enrolment)).await.unwrap();
    tokio::time::sleep(130 * SECOND).await;
    assert_eq!((a.format(), a.shared.links.own().is_new), (1, false));
}

#[tokio::test(start_paused = true)]
async fn without_an_operator_the_format_rises_only_to_the_newest_one_of_release_0_1_1() {
    let a = start(&MemoryNetwork::new(), "a").await;
    tokio::time::sleep(130 * SECOND).await;
    assert!(!a.shared.links.own().is_new, "the time for automatic raises has ended");
    assert_eq!([a.format(), AUTOMATIC_FORMAT_MAX], [2, 2]);
}

#[tokio::test(start_paused = true)]
async fn a_change_of_the_voters_needs_a_leader_that_was_heard_on_its_current_link() {
    let a = start(&MemoryNetwork::new(), "a").await;
    let links = &a.shared.links;
    let leader = NodeId { name: "b".parse().unwrap(), incarnation: Incarnation(1) };
    let admit = async || {
        let path = Path { node: leader.name.clone(), via: Some("relay".parse().unwrap()) };
        links.leader.send_replace(Some((path, LeaderEpoch { group: 1, number: 1 })));
        a.admit_voter("unknown").await
    };
    for _ in 0..2 {
        links.peer_up(&leader);
        assert_eq!(admit().await, Err(VoterError::OldLeader("b".into())));
        links
            .heard(&leader, encode(&Packet::Status(Status { format_max: 2, ..Status::default() })));
        links.roster.lock().forget_silent(Instant::now() + 10 * SECOND);
        assert_eq!(admit().await, Err(VoterError::NoSuchNode("unknown".into())));
        links.peer_down(&leader);
    }
}
