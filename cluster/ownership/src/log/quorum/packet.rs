//! The packets between voters.

use openraft::errors::RaftError;
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, TransferLeaderRequest, VoteRequest,
    VoteResponse,
};
use serde::{Deserialize, Serialize};

use super::format::{Ballot, Line, Position, encode_as, version_of};
use super::group::{Entry, Group, LogId, Raft, Vote};
use super::leadership::with_metrics;
use super::peers::Peers;
use super::snapshot::Part;
use super::{election, machine};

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
    /// Asks whether the voter would vote for a log that ends here. Nothing is stored.
    PreVote { vote: Ballot, last: Option<Position> },
    /// Asks for a vote. `successor_of` is the leader that has handed over to the candidate.
    Vote { vote: Ballot, last: Option<Position>, successor_of: Option<Ballot> },
    /// Sends a part of a snapshot.
    Snapshot(Part),
    /// Announces that the leader hands over to the voter `to`, which needs the log up to `last`.
    Transfer { leader: Ballot, to: u64, last: Option<Position> },
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Answer {
    /// The log is equal up to this position.
    Appended(Option<Position>),
    /// The log has another entry, or none, at this position. The hint has some positions that it does have.
    Conflict {
        at: Position,
        hint: Option<Vec<Position>>,
    },
    /// The voter has accepted a newer leader or candidate.
    Outvoted(Ballot),
    PreVoted(Verdict),
    Voted(Verdict),
    /// The voter has this many bytes of the snapshot.
    Received(usize),
    /// The voter has stored the snapshot, unless this vote of it is newer than the leader's.
    Installed(Ballot),
    /// The voter no longer waits for the leader that hands over.
    Released,
    /// The voter does not take part in this election now.
    Refused,
    /// The voter has stopped.
    Stopped,
}

/// The answer to a candidate, with the vote and the end of the log that the answering voter has.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Verdict {
    is_granted: bool,
    vote: Ballot,
    last: Option<Position>,
}

impl Packet {
    pub(super) fn encode(&self) -> Vec<u8> {
        let version = match &self.body {
            Body::Request(Request::Append { entries, .. }) => {
                version_of(entries.iter().flat_map(Line::commands))
            }
            Body::Request(Request::Snapshot(part)) => part.version(),
            _ => 1,
        };
        encode_as(version, self)
    }
}

impl Answer {
    /// Returns whether the voter has accepted the sender as its leader, or has voted for it.
    pub(super) fn accepts_sender(&self) -> bool {
        matches!(
            self,
            Self::Appended(_)
                | Self::Conflict { .. }
                | Self::Voted(Verdict { is_granted: true, .. })
        )
    }
}

impl Request {
    /// Lets the voter of this node handle the request of the voter `from`. Fails if it has stopped.
    pub(super) async fn serve(
        self,
        raft: &Raft,
        peers: &Peers,
        from: u64,
    ) -> Result<Answer, RaftError<Group>> {
        let answer = match self {
            Self::Append { leader, after, entries, committed } => {
                let request = AppendEntriesRequest::<Group> {
                    vote: Vote::from(leader),
                    prev_log_id: after.map(LogId::from),
                    entries: entries.into_iter().map(Entry::from).collect(),
                    leader_commit: committed.map(LogId::from),
                };
                Answer::from(raft.append_entries(request).await?)
            }
            Self::PreVote { vote, last } => {
                if !election::supports(raft, peers, from, last) {
                    return Ok(Answer::Refused);
                }
                election::end_lease(raft).await?;
                let request = VoteRequest::<Group>::new(Vote::from(vote), last.map(LogId::from));
                Answer::PreVoted(Verdict::from(raft.pre_vote(request).await?))
            }
            Self::Vote { vote, last, successor_of } => {
                let request = VoteRequest::<Group> {
                    vote: Vote::from(vote),
                    last_log_id: last.map(LogId::from),
                    leadership_transfer_from: successor_of.map(Vote::from),
                };
                Answer::Voted(Verdict::from(raft.vote(request).await?))
            }
            Self::Snapshot(part) => {
                let (leader, own) = (Vote::from(part.leader), with_metrics(raft, |it| it.vote));
                // The parts of a former leader would displace those of the present one.
                if own > leader {
                    return Ok(Answer::Installed(Ballot::from(own)));
                }
                let base = match peers.assembly().add(part) {
                    Ok(base) => base,
                    Err(length) => return Ok(Answer::Received(length)),
                };
                let response = raft.install_full_snapshot(leader, machine::snapshot(base)).await?;
                Answer::Installed(Ballot::from(response.vote))
            }
            Self::Transfer { leader, to, last } => {
                let (leader, last) = (Vote::from(leader), last.map(LogId::from));
                let request = TransferLeaderRequest::<Group>::new(leader, to, last);
                let is_accepted = raft.handle_transfer_leader(request).await?.is_ok();
                if is_accepted { Answer::Released } else { Answer::Refused }
            }
        };
        Ok(answer)
    }
}

impl From<AppendResult<Group>> for Answer {
    fn from(result: AppendResult<Group>) -> Self {
        match result {
            Ok(last) => Self::Appended(last.map(Position::from)),
            Err(AppendError::Conflict { log_id, hint }) => {
                let hint = hint.map(|it| it.log_ids.into_iter().map(Position::from).collect());
                Self::Conflict { at: Position::from(log_id), hint }
            }
            Err(AppendError::HigherVote(vote)) => Self::Outvoted(Ballot::from(vote)),
        }
    }
}

impl From<VoteResponse<Group>> for Verdict {
    fn from(response: VoteResponse<Group>) -> Self {
        let VoteResponse { vote, vote_granted, last_log_id } = response;
        let (vote, last) = (Ballot::from(vote), last_log_id.map(Position::from));
        Self { is_granted: vote_granted, vote, last }
    }
}

impl From<Verdict> for VoteResponse<Group> {
    fn from(verdict: Verdict) -> Self {
        let Verdict { is_granted, vote, last } = verdict;
        Self {
            vote: Vote::from(vote),
            vote_granted: is_granted,
            last_log_id: last.map(LogId::from),
        }
    }
}
