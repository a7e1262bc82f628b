//! The start of elections, with Pre-Vote.
//!
//! The timer of openraft 0.9 is not used. It draws its timeout only once, so two voters can split
//! their votes again and again. It also lets a voter that was cut off depose a healthy leader. Leases
//! survive an election only if it ends quickly.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use openraft::{Raft, ServerState};
use tokio::time::{sleep, timeout};
use umbel_actors::System;

use super::group::Group;
use super::peers::Peers;

/// Time without a leader after which a voter supports an election. openraft sends a heartbeat every
/// 375 ms.
pub(super) const SILENCE: Duration = Duration::from_millis(900);

/// Time for the answers to a pre-vote or a vote.
pub(super) const VOTE_TIMEOUT: Duration = Duration::from_millis(700);

/// Begins an election whenever no leader is heard and a majority would vote for this voter.
pub(super) async fn run(raft: Raft<Group>, peers: Peers, system: System) {
    loop {
        let jitter = Duration::from_millis(50 + system.random() % 300);
        sleep(SILENCE.saturating_sub(peers.silence()) + jitter).await;
        if blocks_election(&raft) {
            peers.mute(true);
            sleep(2 * SILENCE).await;
            peers.mute(false);
            sleep(SILENCE).await;
        }
        if !is_leaderless(&raft, &peers) {
            continue;
        }
        let would_win = timeout(VOTE_TIMEOUT, would_win(&raft, &peers)).await == Ok(true);
        if would_win && is_leaderless(&raft, &peers) {
            if raft.trigger().elect().await.is_err() {
                return;
            }
            sleep(VOTE_TIMEOUT).await;
        }
    }
}

/// Returns whether this voter neither leads nor hears a leader.
pub(super) fn is_leaderless(raft: &Raft<Group>, peers: &Peers) -> bool {
    peers.silence() >= SILENCE && raft.metrics().borrow().state != ServerState::Leader
}

/// Returns whether this voter leads without a majority, and could still have a follower. That one
/// would refuse the pre-votes of the others for ever, unless the leader is silent for a while.
fn blocks_election(raft: &Raft<Group>) -> bool {
    let metrics = raft.metrics();
    let metrics = metrics.borrow();
    let is_stale = |millis| Duration::from_millis(millis) > SILENCE;
    metrics.state == ServerState::Leader
        && metrics.membership_config.voter_ids().count() > 3
        && metrics.millis_since_quorum_ack.is_some_and(is_stale)
}

async fn would_win(raft: &Raft<Group>, peers: &Peers) -> bool {
    let metrics = raft.metrics().borrow().clone();
    let members = metrics.membership_config.membership();
    if members.voter_ids().all(|id| id != metrics.id) {
        return false;
    }
    let mut answers = FuturesUnordered::new();
    for (id, node) in members.nodes().filter(|(id, _)| **id != metrics.id) {
        answers.push(peers.pre_vote(*id, node));
    }
    let mut supporters = BTreeSet::from([metrics.id]);
    loop {
        let is_won = |all: &BTreeSet<u64>| 2 * all.intersection(&supporters).count() > all.len();
        if members.get_joint_config().iter().all(is_won) {
            return true;
        }
        let Some(supporter) = answers.next().await else { return false };
        supporters.extend(supporter);
    }
}
