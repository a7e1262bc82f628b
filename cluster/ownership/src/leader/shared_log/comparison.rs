//! The check that a node has the same log as the leader.
//!
//! A leader answers a request for the index only after a new write, with a random stamp. A
//! node that does not find that write has another database, or a copy.

use std::cmp::Reverse;
use std::future::pending;
use std::mem::replace;
use std::time::Duration;

use tokio::time::{Instant, timeout};
use umbel_protocol::NodeName;

use super::records::Head;
use super::{HEARTBEAT, leader_timeout, voter};
use crate::holding::shared::Shared;
use crate::table::client::{Client, Comparison};
use crate::table::packet::{Answer, LeaderEpoch, Path, Request};

/// Time for which a starting node waits for its first links.
const FIRST_LINKS: Duration = Duration::from_secs(1);

/// Time for which a log must differ. After a failover, a pooled connection can lead to the former primary for 5 s.
const GRACE: Duration = Duration::from_secs(6);

/// Returns when this node has a log that it must not use.
pub(crate) async fn refused(shared: &Shared) -> String {
    let Some(client) = &shared.log else { return pending().await };
    let mut leaders = shared.links.leader.subscribe();
    let mut differs = false;
    loop {
        let mut outcome = Comparison::Open;
        if let Some(leader) = authority(shared, client) {
            let compared = compare(shared, client, &leader).await;
            if authority(shared, client) == Some(leader) {
                outcome = compared;
            }
        }
        // One difference is never enough, because a restore between the two reads can hide a write.
        let had_differed = replace(&mut differs, matches!(outcome, Comparison::Refused(_)));
        if had_differed || !differs {
            record(client, outcome);
        }
        if let Some(why) = client.refusal() {
            return why;
        }
        let _ = timeout(HEARTBEAT, leaders.changed()).await;
    }
}

/// Records the outcome of a comparison. Only a found write ends a difference, and the leader's absence does not.
fn record(client: &Client, outcome: Comparison) {
    // A failover explains neither a second group, nor a kind that stays refused.
    let has_group = *client.comparison.borrow() == Comparison::Same;
    let mut difference = client.difference.lock();
    match (outcome, &mut *difference) {
        (Comparison::Refused(why), None) if !has_group => *difference = Some((Instant::now(), why)),
        (Comparison::Same, Some(_)) => {
            *difference = None;
            client.conclude(Comparison::Same);
        }
        // The former primary may have gone, and the next connection then decides.
        (Comparison::Impossible, Some((since, _))) => *since = Instant::now(),
        // A failover can leave the cluster without a leader for any time, and only the next one can decide.
        (Comparison::Open, Some(_)) => {}
        (refused @ Comparison::Refused(_), Some((since, _))) => {
            if since.elapsed() >= client.bounded(GRACE) {
                client.conclude(refused);
            }
        }
        (outcome, None) => client.conclude(outcome),
    }
}

/// Returns whether this node must not claim its log yet, because a leader may have another one.
pub(super) fn is_pending(shared: &Shared, client: &Client, stamp: Option<i64>) -> bool {
    // After a restart of all nodes, one with the used log first waits for the former leader. An empty log waits longer.
    let yields = stamp.is_none() && shared.links.present().len() > 1;
    let time = if yields { 2 * FIRST_LINKS + leader_timeout(shared) } else { FIRST_LINKS };
    let has_leader = shared.links.leader.borrow().is_some();
    let differs = client.difference.lock().is_some();
    *client.comparison.borrow() != Comparison::Same
        && (has_leader || differs || client.listens(time))
}

/// Returns the peer with the newest table and its index, while this node starts with an unchecked log.
pub(super) fn newest_peer(shared: &Shared, client: &Client) -> Option<(u64, NodeName)> {
    if client.has_started() || *client.comparison.borrow() == Comparison::Same {
        return None;
    }
    let mut peers = shared.links.present();
    peers.retain(|node, it| *node != shared.links.me && it.group.is_some() && !it.leaves());
    peers.into_iter().map(|(node, status)| (status.index, node)).max()
}

/// Returns whether any node that stays has finished its start.
pub(super) fn any_node_runs(shared: &Shared) -> bool {
    shared.links.present().values().any(|status| status.has_started && !status.leaves())
}

/// Returns whether a log of this index has the table of the [`newest_peer`]. Only a running node may continue
/// a shorter log, because a starting one cannot tell a restore from another database.
pub(super) fn covers(client: &Client, index: u64, peer: Option<(u64, NodeName)>) -> bool {
    let Some((_, node)) = peer.filter(|(newest, _)| *newest > index) else { return true };
    client.fails(format!(
        "node {node} has a later table than this log, so it may have another database: correct the URL, or stop that node"
    ));
    false
}

/// Returns the leader whose log this node must have. That is first its own, and later the leader of any
/// group that is larger, or as large and older.
///
/// A node may have led a copy during an outage, which continues the same group. Only the check of a kind shows
/// which side ran first, so a node that it has refused also compares its log with the newest other leader.
fn authority(shared: &Shared, client: &Client) -> Option<(Path, LeaderEpoch)> {
    let links = &shared.links;
    if *client.comparison.borrow() != Comparison::Same {
        return links.leader.borrow().clone();
    }
    let own = links.own().group?;
    let present = links.present();
    let rank =
        |group| (present.values().filter(|it| it.group == Some(group)).count(), Reverse(group));
    let leaders = || present.iter().filter_map(|(node, status)| Some((node, status.leads?)));
    let mut leader = leaders().find(|(_, leader_epoch)| rank(leader_epoch.group) > rank(own));
    if leader.is_none() && shared.is_refused_for(GRACE) {
        let others = leaders()
            .filter(|(node, leader_epoch)| **node != links.me && leader_epoch.group == own);
        leader = others.max_by_key(|(_, leader_epoch)| leader_epoch.number);
    }
    let (node, leader_epoch) = leader?;
    Some((Path::direct(node.clone()), leader_epoch))
}

/// Lets a leader write between two reads of this node's log.
async fn compare(
    shared: &Shared,
    client: &Client,
    (path, leader_epoch): &(Path, LeaderEpoch),
) -> Comparison {
    let node = &path.node;
    if *node == shared.links.me {
        return Comparison::Same;
    }
    if voter(shared).is_some() {
        return Comparison::Impossible;
    }
    let Ok((before, _)) = Head::read(shared, client).await else { return Comparison::Impossible };
    let answer = shared.links.ask_leader(path, leader_epoch.group, Request::Index).await;
    let Ok((after, head)) = Head::read(shared, client).await else { return Comparison::Impossible };
    if after != before
        && head.is_some_and(|it| Some(it.stamp) == after && it.leader == node.as_str())
    {
        Comparison::Same
    } else if let Answer::Done(_) = answer {
        Comparison::Refused(format!(
            "node {node} leads the cluster with another database; give all nodes the same one"
        ))
    } else {
        Comparison::Open
    }
}
