//! The packets between voters.

use openraft::error::{InstallSnapshotError, RaftError};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, InstallSnapshotRequest, InstallSnapshotResponse,
    VoteRequest, VoteResponse,
};
use openraft::{Raft, SnapshotMeta};
use serde::{Deserialize, Serialize};

use super::election;
use super::format::{Applied, Ballot, Line, Position, encode_as, version_of};
use super::group::Group;
use super::peers::Peers;

/// A packet from one voter to another.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Packet {
    /// The id of the receiver. A node that has lost its disk has a new one, and ignores packets for
    /// the old one.
    pub(super) to: u64,
    pub(super) from: u64,
    /// The number of the request. An answer repeats it.
    pub(super) number: u64,
    pub(super) body: Body,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Body {
    Request(Request),
    Answer(Answer),
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Request {
    /// Appends entries after a position, or only confirms the leader.
    Append {
        leader: Ballot,
        after: Option<Position>,
        entries: Vec<Line>,
        committed: Option<Position>,
    },
    /// Asks for a vote.
    Vote { vote: Ballot, last: Option<Position> },
    /// Sends a part of a snapshot.
    Snapshot {
        leader: Ballot,
        applied: Applied,
        id: String,
        offset: u64,
        part: Vec<u8>,
        is_last: bool,
    },
    /// Asks whether the voter would vote for a log that ends here. Nothing is stored.
    PreVote { last: Option<Position> },
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Answer {
    /// The log is equal up to the last entry of the request.
    Appended,
    /// The log is equal up to this position.
    AppendedTo(Option<Position>),
    /// The log has another entry, or none, at the position before the first entry of the request.
    Conflict,
    /// The voter has accepted a newer leader or candidate.
    Outvoted(Ballot),
    Voted {
        vote: Ballot,
        is_granted: bool,
        last: Option<Position>,
    },
    Received(Ballot),
    /// The part does not continue the snapshot: the leader must begin again.
    Restart,
    /// The voter has stopped.
    Stopped,
    PreVoted {
        is_granted: bool,
    },
}

impl Packet {
    pub(super) fn encode(&self) -> Vec<u8> {
        let version = match &self.body {
            Body::Request(Request::Append { entries, .. }) => {
                version_of(entries.iter().flat_map(Line::commands))
            }
            Body::Request(Request::Snapshot { offset: 0, part, .. }) => version_of([part]),
            _ => 1,
        };
        encode_as(version, self)
    }
}

impl Answer {
    /// Returns whether the voter has accepted the sender as its leader, or has voted for it.
    pub(super) fn accepts_sender(&self) -> bool {
        match self {
            Self::Appended | Self::AppendedTo(_) | Self::Conflict | Self::Received(_) => true,
            Self::Voted { is_granted, .. } => *is_granted,
            Self::Outvoted(_) | Self::Restart | Self::Stopped | Self::PreVoted { .. } => false,
        }
    }
}

impl Request {
    /// Lets the voter of this node handle the request of the voter `from`.
    pub(super) async fn serve(self, raft: &Raft<Group>, peers: &Peers, from: u64) -> Answer {
        match self {
            Self::PreVote { last } => {
                Answer::PreVoted { is_granted: election::pre_vote(raft, peers, from, last) }
            }
            Self::Append { leader, after, entries, committed } => {
                let request = AppendEntriesRequest {
                    vote: leader.into(),
                    prev_log_id: after.map(Into::into),
                    entries: entries.into_iter().map(Into::into).collect(),
                    leader_commit: committed.map(Into::into),
                };
                raft.append_entries(request).await.map_or(Answer::Stopped, Into::into)
            }
            Self::Vote { vote, last } => {
                let request = VoteRequest::new(vote.into(), last.map(Into::into));
                raft.vote(request).await.map_or(Answer::Stopped, Into::into)
            }
            Self::Snapshot { leader, applied, id, offset, part, is_last } => {
                let meta = SnapshotMeta {
                    last_log_id: applied.last.map(Into::into),
                    last_membership: applied.members(),
                    snapshot_id: id,
                };
                let vote = leader.into();
                let request =
                    InstallSnapshotRequest { vote, meta, offset, data: part, done: is_last };
                match raft.install_snapshot(request).await {
                    Ok(InstallSnapshotResponse { vote }) => Answer::Received(vote.into()),
                    Err(RaftError::APIError(InstallSnapshotError::SnapshotMismatch(_))) => {
                        Answer::Restart
                    }
                    Err(RaftError::Fatal(_)) => Answer::Stopped,
                }
            }
        }
    }
}

impl From<AppendEntriesRequest<Group>> for Request {
    fn from(request: AppendEntriesRequest<Group>) -> Self {
        Self::Append {
            leader: request.vote.into(),
            after: request.prev_log_id.map(Into::into),
            entries: request.entries.iter().map(Into::into).collect(),
            committed: request.leader_commit.map(Into::into),
        }
    }
}

impl From<VoteRequest<u64>> for Request {
    fn from(request: VoteRequest<u64>) -> Self {
        Self::Vote { vote: request.vote.into(), last: request.last_log_id.map(Into::into) }
    }
}

impl From<InstallSnapshotRequest<Group>> for Request {
    fn from(request: InstallSnapshotRequest<Group>) -> Self {
        let InstallSnapshotRequest { vote, meta, offset, data, done } = request;
        let applied = Applied::new(meta.last_log_id, &meta.last_membership);
        let (leader, id) = (vote.into(), meta.snapshot_id);
        Self::Snapshot { leader, applied, id, offset, part: data, is_last: done }
    }
}

impl From<AppendEntriesResponse<u64>> for Answer {
    fn from(response: AppendEntriesResponse<u64>) -> Self {
        match response {
            AppendEntriesResponse::Success => Self::Appended,
            AppendEntriesResponse::PartialSuccess(to) => Self::AppendedTo(to.map(Into::into)),
            AppendEntriesResponse::Conflict => Self::Conflict,
            AppendEntriesResponse::HigherVote(vote) => Self::Outvoted(vote.into()),
        }
    }
}

impl From<VoteResponse<u64>> for Answer {
    fn from(response: VoteResponse<u64>) -> Self {
        let VoteResponse { vote, vote_granted, last_log_id } = response;
        let last = last_log_id.map(Into::into);
        Self::Voted { vote: vote.into(), is_granted: vote_granted, last }
    }
}
