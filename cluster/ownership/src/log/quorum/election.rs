//! The time of an election, and the choice of its one candidate. openraft runs the pre-vote and the vote.
//!
//! Leases survive an election only if it ends quickly. openraft cannot do these things for that:
//!
//! * Its timer waits for its own lease, and then for up to another one. It also refuses commands without that
//!   lease, which must therefore outlast two round trips. So this module has the timer, and ends the lease early.
//! * Its pre-vote is granted to all who ask. Distant voters ask at the same time, and would split their votes again
//!   and again. So a voter that asks yields to a greater rival, and one that has supported a rival waits.
//! * Its `quorum_loss_probe_interval` silences each leader without a majority, also when a voter is back. Only a
//!   group of more than three voters needs that silence.

use std::collections::BTreeSet;
use std::time::Duration;

use openraft::Instant as _;
use openraft::ServerState;
use openraft::errors::Fatal;
use openraft::raft::{TransferLeaderRequest, VoteRequest, VoteResponse};
use tokio::time::{Instant, sleep, sleep_until, timeout};
use umbel_actors::System;

use super::HEARTBEAT;
use super::format::{Ballot, Position};
use super::group::{Group, Metrics, Raft, Vote};
use super::leadership::with_metrics;
use super::packet::{Answer, Request};
use super::peers::{ASK_INTERVAL, Peer, Peers};

/// Returns the time without a leader after which a voter supports an election. It is also the time in
/// which a voter must answer.
///
/// It is a sixth of the lease. The minimum outlasts two heartbeats. With the maximum, an election still ends
/// within the default lease of another node.
#[must_use]
pub fn election_timeout(lease: Duration) -> Duration {
    (lease / 6).clamp(Duration::from_millis(900), Duration::from_secs(3))
}

/// The part that a voter has in the next election.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stance {
    Idle,
    /// The voter has supported the pre-vote of a rival, at this time.
    Supporting(Instant),
    /// The voter collects pre-votes or votes.
    Asking,
}

/// Begins an election whenever no leader is heard and a majority would vote for this voter.
pub(super) async fn run(raft: Raft, peers: Peers, system: System) {
    let election_timeout = peers.election_timeout();
    loop {
        let jitter = Duration::from_millis(50 + system.random() % 300);
        let wait = election_timeout.saturating_sub(peers.silence()) + jitter;
        let _ = timeout(wait, peers.leader_suspected()).await;
        if with_metrics(&raft, |it| blocks_election(it, &peers)) {
            peers.mute(true);
            sleep(2 * election_timeout).await;
            peers.mute(false);
            sleep(election_timeout).await;
        }
        let is_due = is_leaderless(&raft, &peers) && with_metrics(&raft, may_lead);
        if is_due && campaign(&raft, &peers).await.is_err() {
            return;
        }
    }
}

/// Makes one attempt to become the leader.
async fn campaign(raft: &Raft, peers: &Peers) -> Result<(), Fatal<Group>> {
    // Only once for each attempt, so that a rival that cannot win does not prevent all elections.
    if let Stance::Supporting(since) = peers.stance() {
        sleep_until(since + peers.election_timeout()).await;
    }
    // The voter may be storing the first entry of a new leader.
    let term = stored_vote(raft).await?.leader_id.term;
    if !is_leaderless(raft, peers) {
        return Ok(());
    }
    peers.take_stance(Stance::Asking, |_| true);
    end_lease(raft).await?;
    raft.trigger().elect(true).await?;
    // The pre-vote and the vote each get one timeout.
    wait_while(raft, peers, |it| it.current_term <= term).await?;
    wait_while(raft, peers, |it| it.current_term > term && it.state == ServerState::Candidate)
        .await?;
    peers.take_stance(Stance::Idle, |it| it == Stance::Asking);
    Ok(())
}

/// Waits while this voter has no leader and `is_open` holds, for one election timeout and its own writes at most.
async fn wait_while(
    raft: &Raft,
    peers: &Peers,
    is_open: impl Fn(&Metrics) -> bool,
) -> Result<(), Fatal<Group>> {
    let end = Instant::now() + peers.election_timeout();
    while Instant::now() < end && is_leaderless(raft, peers) && with_metrics(raft, &is_open) {
        sleep_until(end.min(Instant::now() + ASK_INTERVAL)).await;
    }
    stored_vote(raft).await.map(drop)
}

/// Asks another voter for its pre-vote. Only an answer that arrives while this voter still asks counts.
pub(super) async fn ask(peer: &Peer, request: VoteRequest<Group>) -> VoteResponse<Group> {
    let peers = peer.peers();
    let is_asking = || peers.stance() == Stance::Asking && !hears_leader(peers);
    let (vote, last) = (Ballot::from(request.vote), request.last_log_id.map(Position::from));
    // The other voters notice the silence of a leader at slightly different times.
    match peer.ask_until_accepted(|| is_asking().then_some(Request::PreVote { vote, last })).await {
        Ok(Answer::PreVoted(verdict)) if is_asking() => verdict.into(),
        // openraft would log an error, and would adopt any vote but the lowest.
        _ => {
            VoteResponse { vote: Vote::new(0, peers.me()), vote_granted: false, last_log_id: None }
        }
    }
}

/// Returns whether this voter supports the pre-vote of a rival, whose log ends at `last`. If so, it stops asking.
///
/// Of two voters that ask at once, the one with the longer log goes on, or else the one with the greater id.
pub(super) fn supports(raft: &Raft, peers: &Peers, rival: u64, last: Option<Position>) -> bool {
    let own = peers.last();
    let yields = |stance: Stance| match stance {
        Stance::Idle | Stance::Supporting(_) => last >= own,
        Stance::Asking => (last, rival) > (own, peers.me()),
    };
    is_leaderless(raft, peers) && peers.take_stance(Stance::Supporting(Instant::now()), yields)
}

/// Ends the lease for which openraft would refuse all elections.
///
/// The lease stays off until the next vote, so [`supports`] protects a leader that is heard again. No read relies
/// on the lease: each one asks a majority.
pub(super) async fn end_lease(raft: &Raft) -> Result<(), Fatal<Group>> {
    // A transfer to any other voter has only this effect.
    let other = !*raft.node_id();
    let request = TransferLeaderRequest::<Group>::new(stored_vote(raft).await?, other, None);
    raft.handle_transfer_leader(request).await.map(drop)
}

/// Returns the vote of this voter, when openraft has completed the writes that it has begun.
async fn stored_vote(raft: &Raft) -> Result<Vote, Fatal<Group>> {
    raft.with_raft_state(|state| *state.vote_ref()).await
}

fn hears_leader(peers: &Peers) -> bool {
    peers.silence() < peers.election_timeout()
}

/// Returns whether this voter neither leads nor hears a leader.
fn is_leaderless(raft: &Raft, peers: &Peers) -> bool {
    !hears_leader(peers) && !raft.is_leader()
}

/// Returns whether this member votes. Until its removal is committed, only it may have the newest entries.
fn may_lead(metrics: &Metrics) -> bool {
    let (newest, committed) = (&metrics.membership_config, &metrics.committed_membership_config);
    newest.voter_ids().chain(committed.voter_ids()).any(|id| id == metrics.id)
}

/// Returns whether this voter leads without a majority, and could still have a follower. That one
/// would refuse the pre-votes of the others for ever, unless the leader is silent for a while.
fn blocks_election(metrics: &Metrics, peers: &Peers) -> bool {
    let (members, within) = (&metrics.membership_config, peers.election_timeout());
    // openraft counts from the sending of a request, so distant voters can look silent to it.
    let is_stale = metrics.last_quorum_acked.is_some_and(|it| it.into_inner().elapsed() > within);
    // The request that follows an answer may leave one heartbeat later.
    let answers = |id: u64| {
        id == metrics.id || peers.since_answer(id).is_some_and(|it| it <= HEARTBEAT + within)
    };
    let has_majority = |voters: &BTreeSet<u64>| {
        2 * voters.iter().filter(|id| answers(**id)).count() > voters.len()
    };
    metrics.state == ServerState::Leader
        && members.voter_ids().count() > 3
        && is_stale
        && !members.get_joint_config().iter().all(has_majority)
}
