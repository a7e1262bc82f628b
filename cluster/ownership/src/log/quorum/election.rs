//! The start of elections, with Pre-Vote.
//!
//! The timer of openraft 0.9 is not used. It draws its timeout only once, so two voters can split
//! their votes again and again. It also lets a voter that was cut off depose a healthy leader. Leases
//! survive an election only if it ends quickly.
//!
//! A candidate syncs its own vote before it asks for others. No jitter is wide enough to keep a rival
//! out of that time on a slow disk. So the pre-vote, which needs no disk, selects one candidate.

use std::time::Duration;

use openraft::error::Fatal;
use openraft::{Raft, ServerState};
use tokio::time::{Instant, sleep, sleep_until, timeout};
use umbel_actors::System;

use super::format::Position;
use super::group::Group;
use super::packet::{Answer, Request};
use super::peers::{Peer, Peers, is_majority};

/// Interval at which a voter repeats a pre-vote that was refused.
const ASK_INTERVAL: Duration = Duration::from_millis(100);

/// Returns the time without a leader after which a voter supports an election. It is also the time in
/// which a voter must answer.
///
/// It is a sixth of the lease. The minimum outlasts two of openraft's heartbeats, which are 375 ms
/// apart. With the maximum, an election still ends within the default lease of another node.
#[must_use]
pub fn election_timeout(lease: Duration) -> Duration {
    (lease / 6).clamp(Duration::from_millis(900), Duration::from_secs(3))
}

/// The part that a voter has in the next election.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stance {
    Idle,
    /// The voter has granted a pre-vote, at this time.
    Supporting(Instant),
    /// The voter collects pre-votes.
    Asking,
    /// The voter has won the pre-vote, and collects votes.
    Running,
}

/// The end of a voter's log, and its id. Of two voters that ask at once, the greater one goes on.
type Rank = (Option<Position>, u64);

impl Stance {
    /// Returns whether a voter without a leader grants a pre-vote.
    fn supports(self, own: Rank, rival: Rank) -> bool {
        match self {
            Self::Idle | Self::Supporting(_) => rival.0 >= own.0,
            Self::Asking => rival > own,
            Self::Running => false,
        }
    }
}

/// Begins an election whenever no leader is heard and a majority would vote for this voter.
pub(super) async fn run(raft: Raft<Group>, peers: Peers, system: System) {
    let election_timeout = peers.election_timeout();
    loop {
        let jitter = Duration::from_millis(50 + system.random() % 300);
        let wait = election_timeout.saturating_sub(peers.silence()) + jitter;
        let _ = timeout(wait, peers.leader_suspected()).await;
        if blocks_election(&raft, &peers) {
            peers.mute(true);
            sleep(2 * election_timeout).await;
            peers.mute(false);
            sleep(election_timeout).await;
        }
        if is_leaderless(&raft, &peers) && campaign(&raft, &peers).await.is_err() {
            return;
        }
    }
}

/// Answers the pre-vote of another voter, whose log ends at `last`.
pub(super) fn pre_vote(
    raft: &Raft<Group>,
    peers: &Peers,
    rival: u64,
    last: Option<Position>,
) -> bool {
    let own = (peers.last(), peers.me());
    let support = Stance::Supporting(Instant::now());
    is_leaderless(raft, peers) && peers.take_stance(support, |it| it.supports(own, (last, rival)))
}

/// Makes one attempt to become the leader.
async fn campaign(raft: &Raft<Group>, peers: &Peers) -> Result<(), Box<Fatal<u64>>> {
    let election_timeout = peers.election_timeout();
    // Only once for each attempt, so that a rival that cannot win does not prevent all elections.
    if let Stance::Supporting(since) = peers.stance() {
        sleep_until(since + election_timeout).await;
    }
    // The voter may be storing the first entry of a new leader.
    written(raft).await?;
    peers.take_stance(Stance::Asking, |_| true);
    let would_win = timeout(election_timeout, would_win(raft, peers)).await == Ok(true);
    if would_win
        && is_leaderless(raft, peers)
        && peers.take_stance(Stance::Running, |it| it == Stance::Asking)
    {
        raft.trigger().elect().await?;
        written(raft).await?;
        sleep(election_timeout).await;
        written(raft).await?;
    }
    peers.take_stance(Stance::Idle, |it| !matches!(it, Stance::Supporting(_)));
    Ok(())
}

/// Returns when openraft has completed the writes that it has begun.
async fn written(raft: &Raft<Group>) -> Result<(), Box<Fatal<u64>>> {
    Ok(raft.with_raft_state(|_| ()).await?)
}

/// Returns whether this voter neither leads nor hears a leader.
fn is_leaderless(raft: &Raft<Group>, peers: &Peers) -> bool {
    peers.silence() >= peers.election_timeout()
        && raft.metrics().borrow().state != ServerState::Leader
}

/// Returns whether this voter leads without a majority, and could still have a follower. That one
/// would refuse the pre-votes of the others for ever, unless the leader is silent for a while.
fn blocks_election(raft: &Raft<Group>, peers: &Peers) -> bool {
    let metrics = raft.metrics();
    let metrics = metrics.borrow();
    let members = metrics.membership_config.membership();
    // openraft counts from the sending of a request, so distant voters can look silent to it.
    let is_stale = |millis| Duration::from_millis(millis) > peers.election_timeout();
    let answers = |id| {
        id == metrics.id || peers.since_answer(id).is_some_and(|it| it <= peers.election_timeout())
    };
    metrics.state == ServerState::Leader
        && members.voter_ids().count() > 3
        && metrics.millis_since_quorum_ack.is_some_and(is_stale)
        && !is_majority(members, answers)
}

async fn would_win(raft: &Raft<Group>, peers: &Peers) -> bool {
    let members = raft.metrics().borrow().membership_config.clone();
    let supports = |peer: Peer| async move {
        // The other voters notice the silence of a leader at slightly different times.
        while peers.stance() == Stance::Asking && is_leaderless(raft, peers) {
            match peer.ask(Request::PreVote { last: peers.last() }).await {
                Ok(Answer::PreVoted { is_granted: true }) => return true,
                Ok(_) => sleep(ASK_INTERVAL).await,
                Err(_) => break,
            }
        }
        false
    };
    members.voter_ids().any(|id| id == peers.me())
        && peers.canvass(members.membership(), peers.me(), async { true }, supports).await
}
