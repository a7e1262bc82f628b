//! The checks before openraft transfers the lead, and the wait for its result.
//!
//! openraft begins a transfer to any member, and reports no result. Its leader then takes no more commands, even if
//! the successor never answers.

use futures_util::future::join;
use openraft::async_runtime::WatchReceiver;
use tokio::sync::RwLock;
use tokio::time::timeout;

use super::callers::confirm;
use super::error::TransferError;
use super::format::Position;
use super::group::{Metrics, Raft, Vote};
use super::leadership::{matched, while_leading};
use super::packet::Request;
use super::peers::{Peer, Peers};

/// Hands the lead to the voter `to`. The tasks that add entries hold `log_end` for reading.
pub(super) async fn run(
    raft: &Raft,
    peers: &Peers,
    log_end: &RwLock<()>,
    to: u64,
) -> Result<(), TransferError> {
    let find = |metrics: &Metrics| {
        let members = &metrics.membership_config;
        let node = members.get_node(&to).filter(|_| members.voter_ids().any(|id| id == to));
        Some((metrics.current_term, node.map(|node| peers.peer(to, node))))
    };
    let (term, successor) = while_leading(raft, find).await?;
    let successor = successor.ok_or(TransferError::NotAVoter)?;
    if to == peers.me() {
        return Ok(());
    }
    let leader = Vote::new_committed(term, peers.me());
    let prepared = async { (log_end.write().await, prepare(raft, &successor, leader).await) };
    let within = 2 * peers.election_timeout();
    let (_frozen, last) = timeout(within, prepared).await.map_err(|_| TransferError::NotReady)?;
    match timeout(within, hand_over(raft, peers, leader, to, last?)).await {
        Ok(true) => Ok(()),
        Ok(false) | Err(_) => Err(TransferError::Unknown),
    }
}

/// Checks that the successor and a majority answer. Returns the end of the log when the successor has all of it.
async fn prepare(raft: &Raft, successor: &Peer, leader: Vote) -> Result<Position, TransferError> {
    let heartbeat =
        Request::Append { leader: leader.into(), after: None, entries: vec![], committed: None };
    let (confirmed, answer) = join(confirm(raft), successor.ask(heartbeat)).await;
    let is_ready = confirmed.is_ok() && answer.is_ok_and(|it| it.accepts_sender());
    let to = successor.voter();
    let outcome = |metrics: &Metrics| {
        if !is_ready {
            return Some(Err(TransferError::NotReady));
        }
        matched(metrics, to).filter(|it| Some(it.index) == metrics.last_log_index).map(Ok)
    };
    while_leading(raft, outcome).await?
}

/// Makes the successor begin its election, and waits for the next leader. Returns whether that is the successor.
async fn hand_over(raft: &Raft, peers: &Peers, leader: Vote, to: u64, last: Position) -> bool {
    if raft.trigger().transfer_leader(to).await.is_err() {
        return false;
    }
    // This voter votes for its successor before it is asked. If that one fails, no voter waits for this leader.
    let vote = Vote::new(leader.leader_id.term + 1, to).into();
    let request = Request::Vote { vote, last: Some(last), successor_of: Some(leader.into()) };
    peers.serve(raft, to, request).await;
    let (me, mut metrics) = (peers.me(), raft.metrics());
    loop {
        let next = metrics.borrow_and_update().current_leader.filter(|id| *id != me);
        if next.is_some() || metrics.changed().await.is_err() {
            return next == Some(to);
        }
    }
}
