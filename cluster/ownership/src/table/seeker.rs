//! The task that finds a working path to the leader.
//!
//! A node that doubts its path seeks the leader in rounds. It asks the leader directly, and through a
//! few other nodes. The leader answers on each path, and the node uses the best one. It goes on seeking
//! while that is a relay, so it returns to the direct path as soon as that works again.

use std::time::Duration;

use tokio::time::sleep;

use crate::table::links::Links;

/// The duration of a round. Also the time without an answer after which a request raises a doubt.
pub(crate) const ROUND: Duration = Duration::from_millis(250);

/// Seeks while this node has no leader, uses a relay, or has a request that is overdue.
pub(crate) async fn run(links: &Links) {
    let (mut leaders, mut reported) = (links.leader.subscribe(), None);
    for round in 0.. {
        tokio::select! {
            biased;
            () = links.requests.doubts.notified() => {}
            _ = leaders.wait_for(|it| it.as_ref().is_none_or(|(path, _)| path.via.is_some())) => {}
        }
        links.begin_round(round);
        sleep(ROUND).await;
        links.end_round();
        let Some((path, _)) = links.leader.borrow().clone() else { continue };
        if std::mem::replace(&mut reported, path.via.clone()) != path.via {
            let leader = path.node;
            match path.via {
                Some(relay) => tracing::info!(
                    target: "umbel", %leader, %relay,
                    "the link with the leader of the voters does not work: this node uses a relay"
                ),
                None => tracing::info!(
                    target: "umbel", %leader, "this node reaches the leader of the voters directly again"
                ),
            }
        }
    }
}
