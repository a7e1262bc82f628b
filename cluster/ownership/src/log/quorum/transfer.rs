//! The transfer of the lead to a chosen voter.
//!
//! openraft 0.9 has none, and no packet makes a voter begin an election. So the leader runs the election for its
//! successor.
//!
//! The election is as safe as any other. A majority stores its vote for the successor in the next term,
//! and each of them has compared its log with the successor's. The successor accepts the result only if
//! its log has not grown since, and if it knows no later term.

use openraft::{BasicNode, Membership, Raft, Vote};
use tokio::sync::RwLock;
use tokio::time::timeout;

use super::error::TransferError;
use super::format::{Ballot, Position};
use super::group::Group;
use super::leadership::{Metrics, matched, while_leading};
use super::packet::{Answer, Request};
use super::peers::{Peer, Peers};

/// A position that no log has.
const NOWHERE: Position = Position { term: 0, index: u64::MAX / 2 };

/// The state of the leader at a moment at which its successor has the whole log.
struct Handover {
    to: u64,
    term: u64,
    last: Position,
    members: Membership<u64, BasicNode>,
}

/// Hands the lead to the voter `to`. The tasks that add entries hold `log_end` for reading.
pub(super) async fn run(
    raft: &Raft<Group>,
    peers: &Peers,
    log_end: &RwLock<()>,
    to: u64,
) -> Result<(), TransferError> {
    let is_voter = |it: &Metrics| Some(it.membership_config.voter_ids().any(|id| id == to));
    if !while_leading(raft, is_voter).await? {
        return Err(TransferError::NotAVoter);
    }
    if to == peers.me() {
        return Ok(());
    }
    let prepared = async { (log_end.write().await, Handover::prepare(raft, peers, to).await) };
    let within = 2 * peers.election_timeout();
    let (_frozen, handover) =
        timeout(within, prepared).await.map_err(|_| TransferError::NotReady)?;
    match timeout(within, handover?.elect(raft, peers)).await {
        Ok(true) => Ok(()),
        Ok(false) | Err(_) => Err(TransferError::Unknown),
    }
}

impl Handover {
    /// Waits until the successor has the whole log, and checks that it and a majority answer.
    async fn prepare(raft: &Raft<Group>, peers: &Peers, to: u64) -> Result<Self, TransferError> {
        let handover = while_leading(raft, |metrics| {
            let last =
                matched(metrics, to).filter(|it| Some(it.index) == metrics.last_log_index)?;
            let members = metrics.membership_config.membership().clone();
            Some(Self { to, term: metrics.current_term, last, members })
        })
        .await?;
        let leader = Vote::new_committed(handover.term, peers.me()).into();
        let answers = |peer: Peer| async move {
            peer.ask(heartbeat(leader, None)).await.is_ok_and(|it| it.accepts_sender())
        };
        let is_ready = peers.canvass(&handover.members, to, async { true }, answers).await;
        is_ready.then_some(handover).ok_or(TransferError::NotReady)
    }

    /// Collects the votes for the successor, and reports them to it. Returns whether it leads.
    async fn elect(&self, raft: &Raft<Group>, peers: &Peers) -> bool {
        let &Self { to, term, last, ref members } = self;
        let (vote, last) = (Vote::new(term + 1, to).into(), Some(last));
        // A voter refuses votes while it follows a leader. A heartbeat in the next term ends that,
        // and its position keeps the voter from treating the candidate as a leader.
        let release = || heartbeat(vote, Some(NOWHERE));
        let request = || Request::Vote { vote, last };
        let own = async {
            peers.serve(raft, peers.me(), release()).await;
            peers.serve(raft, peers.me(), request()).await.accepts_sender()
        };
        let votes = |peer: Peer| async move {
            peer.ask(release()).await.is_ok()
                && peer.ask(request()).await.is_ok_and(|it| it.accepts_sender())
        };
        let Some(node) = members.get_node(&to) else { return false };
        if !peers.canvass(members, to, own, votes).await {
            return false;
        }
        let elected = Vote::new_committed(term + 1, to).into();
        let answer = peers.peer(to, node).ask(Request::Vote { vote: elected, last }).await;
        matches!(answer, Ok(Answer::Voted { vote, .. }) if vote == elected)
    }
}

fn heartbeat(leader: Ballot, after: Option<Position>) -> Request {
    Request::Append { leader, after, entries: Vec::new(), committed: None }
}
