//! The other voters, as openraft's network.
//!
//! openraft logs each failed request with entries. So its back-off is long, and the next answer of the voter ends it.
//! Heartbeats go on meanwhile.

use std::iter::repeat;
use std::sync::Arc;
use std::time::Duration;

use openraft::BasicNode;
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{Backoff, RPCOption, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, ConflictHint, SnapshotResponse,
    TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
};

use super::format::{Ballot, Line, Position};
use super::group::{Group, LogId, Raft, Vote};
use super::kept::Base;
use super::machine::Snapshot;
use super::packet::{Answer, Request};
use super::peers::{NoAnswer, Peer, Peers, REPEAT_INTERVAL};
use super::{election, snapshot};

/// Time of the back-off for entries. The log then reminds of the voter.
const BACKOFF: Duration = Duration::from_secs(60);

/// The target of openraft's requests.
pub(super) struct Client {
    peer: Peer,
    backoff: Duration,
}

impl RaftNetworkFactory<Group> for Peers {
    type Network = Client;

    async fn new_client(&mut self, voter: u64, node: &BasicNode) -> Client {
        Client { peer: self.peer(voter, node), backoff: BACKOFF }
    }

    /// Returns a client with a short back-off. openraft logs no failed snapshot, and cannot end its back-off early.
    async fn new_snapshot_client(&mut self, voter: u64, node: &BasicNode) -> Client {
        Client { peer: self.peer(voter, node), backoff: REPEAT_INTERVAL }
    }
}

impl RaftNetworkV2<Group> for Client {
    type SnapshotData = Arc<Base>;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Group>,
        _: RPCOption,
    ) -> Result<AppendResult<Group>, RPCError<Group>> {
        let request = Request::Append {
            leader: Ballot::from(request.vote),
            after: request.prev_log_id.map(Position::from),
            entries: request.entries.iter().map(Line::from).collect(),
            committed: request.leader_commit.map(Position::from),
        };
        match self.peer.ask(request).await? {
            Answer::Appended(last) => Ok(Ok(last.map(LogId::from))),
            Answer::Conflict { at, hint } => {
                let hint = hint.map(|it| it.into_iter().map(LogId::from).collect::<Vec<_>>());
                let hint = hint.map(ConflictHint::<Group>::new);
                Ok(Err(AppendError::Conflict { log_id: LogId::from(at), hint }))
            }
            Answer::Outvoted(vote) => Ok(Err(AppendError::HigherVote(Vote::from(vote)))),
            _ => Err(NoAnswer::Unexpected.into()),
        }
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<Group>,
        _: RPCOption,
    ) -> Result<VoteResponse<Group>, RPCError<Group>> {
        Ok(election::ask(&self.peer, request).await)
    }

    async fn vote(
        &mut self,
        request: VoteRequest<Group>,
        _: RPCOption,
    ) -> Result<VoteResponse<Group>, RPCError<Group>> {
        let (vote, last) = (Ballot::from(request.vote), request.last_log_id.map(Position::from));
        let successor_of = request.leadership_transfer_from.map(Ballot::from);
        // A former leader asks as soon as it starts, which may be before it has a link.
        let request = || Some(Request::Vote { vote, last, successor_of });
        match self.peer.ask_until_accepted(request).await? {
            Answer::Voted(verdict) => Ok(verdict.into()),
            _ => Err(NoAnswer::Unexpected.into()),
        }
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        whole: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<Group>, StreamingError<Group>> {
        tokio::select! {
            biased;
            closed = cancel => Err(StreamingError::Closed(closed)),
            sent = snapshot::send(&self.peer, Ballot::from(vote), &whole.snapshot) => match sent {
                Ok(vote) => Ok(SnapshotResponse { vote: Vote::from(vote) }),
                Err(why) => Err(StreamingError::Unreachable(Unreachable::new(&why))),
            },
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<Group>,
        _: RPCOption,
    ) -> Result<TransferLeaderResponse<Group>, RPCError<Group>> {
        let request = Request::Transfer {
            leader: Ballot::from(*request.from_leader()),
            to: *request.to_node_id(),
            last: request.last_log_id().copied().map(Position::from),
        };
        match self.peer.ask(request).await? {
            Answer::Released => Ok(Ok(())),
            _ => Err(NoAnswer::Unexpected.into()),
        }
    }

    /// Returns the delays of a back-off. openraft calls this when one begins.
    fn backoff(&self) -> Option<Backoff> {
        self.peer.note_away();
        Some(Backoff::new(repeat(self.backoff)))
    }
}

impl From<NoAnswer> for RPCError<Group> {
    fn from(why: NoAnswer) -> Self {
        Self::Unreachable(Unreachable::new(&why))
    }
}

/// Ends each back-off after a snapshot. openraft keeps all entries that a request in its back-off needs.
pub(super) async fn release_entries(raft: Raft, peers: Peers) {
    let mut snapshots = raft.watch_snapshot_progress();
    while snapshots.changed().await.is_ok() {
        let away = peers.take_away();
        if !away.is_empty() && raft.trigger().reset_backoff(away).await.is_err() {
            return;
        }
    }
}
