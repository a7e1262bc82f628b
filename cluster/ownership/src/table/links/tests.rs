use std::time::Duration;

use umbel_cluster::protocol::{Identity, Incarnation, NodeId};
use umbel_cluster::{MemoryNetwork, Node};

use super::*;
use crate::{Ownership, VoterError};

const SECOND: Duration = Duration::from_secs(1);

async fn start(network: &MemoryNetwork, name: &str) -> Ownership {
    let identity = Identity::new("dev".parse().unwrap(), name.parse().unwrap());
    let node = Node::builder().transport(network.transport(identity)).listen(name);
    Ownership::start(&node.start().await.unwrap()).await.unwrap()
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
        assert_eq!(admit().await, Err(VoterError::LeaderNotLinked("b".into())));
        links.heard(&leader, encode(&Packet::Status(Status::default())));
        links.roster.lock().forget_silent(Instant::now() + 10 * SECOND);
        assert_eq!(admit().await, Err(VoterError::NoSuchNode("unknown".into())));
        links.peer_down(&leader);
    }
}
