//! The task that finds a working path to the leader.
//!
//! A node that doubts its path seeks the leader in rounds. It asks the leader directly, and through a
//! few other nodes. The leader answers on each path, and the node uses the best one. It goes on seeking
//! while that is a relay, so it returns to the direct path as soon as that works again.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::table::links::Links;

/// The duration of a round. Also the time without an answer after which a request raises a doubt.
pub(crate) const ROUND: Duration = Duration::from_millis(250);

/// Seeks while this node has no leader, uses a relay, or has a request that is overdue.
pub(crate) async fn run(links: &Links) {
    let (mut leaders, mut reported) = (links.leader.subscribe(), None);
    let mut relayed = None;
    for round in 0.. {
        tokio::select! {
            biased;
            () = links.requests.doubts.notified() => {}
            _ = leaders.wait_for(|it| it.as_ref().is_none_or(|(path, _)| path.via.is_some())) => {}
        }
        let began = Instant::now();
        links.begin_round(round);
        sleep(ROUND).await;
        links.end_round();
        let before = std::mem::replace(&mut relayed, links.read(|it| it.relayed_since(began)));
        let Some((path, _)) = links.leader.borrow().clone() else { continue };
        // One round proves nothing about the link: it asks a new leader only through relays.
        if path.via.is_some() && (relayed.is_none() || relayed != before) {
            continue;
        }
        if std::mem::replace(&mut reported, path.via.clone()) != path.via {
            let leader = path.node;
            match path.via {
                Some(relay) => tracing::info!(
                    target: "umbel", %leader, %relay,
                    "the link with the leader does not work: this node uses a relay"
                ),
                None => tracing::info!(
                    target: "umbel", %leader, "this node reaches the leader directly again"
                ),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use tracing::subscriber::{NoSubscriber, set_default};
    use umbel_cluster::Extension;
    use umbel_cluster::protocol::{Incarnation, NodeId};

    use super::*;
    use crate::log::quorum::format::encode;
    use crate::table::links::OF_RELAY;
    use crate::table::packet::{LeaderEpoch, Packet, Relayed, Status};

    #[tokio::test(start_paused = true)]
    async fn a_link_is_blamed_only_after_two_rounds_in_a_row_with_relayed_answers() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let _second = tracing::Dispatch::new(NoSubscriber::new());
        let _log =
            set_default(tracing_subscriber::fmt().with_writer(file.reopen().unwrap()).finish());
        let links = Links::new("me".parse().unwrap(), 0);
        let relay = NodeId { name: "relay".parse().unwrap(), incarnation: Incarnation(1) };
        let answers = async {
            sleep(ROUND / 2).await;
            for round in 0..4 {
                if round != 1 {
                    let leads = Some(LeaderEpoch { group: 7, number: 1 });
                    let status = Status { leads, ..Status::default() };
                    let found =
                        Relayed::From("leader".parse().unwrap(), Packet::Found { round, status });
                    links.heard(&relay, [vec![OF_RELAY], encode(&found)].concat());
                }
                sleep(ROUND).await;
                let text = std::fs::read_to_string(file.path()).unwrap();
                assert_eq!(text.contains("uses a relay"), round == 3, "round {round}");
            }
        };
        tokio::select! {
            biased;
            () = run(&links) => unreachable!("the seeker never ends"),
            () = answers => {}
        }
    }
}
