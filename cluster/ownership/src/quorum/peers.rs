//! The other voters, as openraft's network.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use openraft::error::{
    InstallSnapshotError, NetworkError, RPCError, RaftError, RemoteError, SnapshotMismatch,
    Unreachable,
};
use openraft::network::{Backoff, RPCOption, RaftNetwork, RaftNetworkFactory};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, InstallSnapshotRequest, InstallSnapshotResponse,
    VoteRequest, VoteResponse,
};
use openraft::storage::RaftLogStorage;
use openraft::{BasicNode, Raft, SnapshotSegmentId};
use parking_lot::Mutex;
use thiserror::Error;
use tokio::sync::{Semaphore, oneshot};
use tokio::time::Instant;

use super::format::{Position, decode, encode};
use super::group::Group;
use super::log::Log;
use super::packet::{Answer, Body, Packet, Request};
use super::{HEARTBEAT, Wire};

/// Maximum number of requests that a voter handles at the same time. Further ones are dropped, and
/// their senders repeat them. Each of the other voters has a few at most.
const REQUESTS_MAX: usize = 64;

/// The connection to the other voters. Clones are the same connection.
#[derive(Clone)]
pub(super) struct Peers(Arc<Inner>);

struct Inner {
    wire: Box<dyn Wire>,
    me: u64,
    log: Log,
    is_muted: AtomicBool,
    /// The last time at which this voter followed a leader or voted for a candidate.
    followed_at: Mutex<Instant>,
    /// The number of the next request. The first one is random, so that no answer to an earlier
    /// incarnation of this voter fits.
    next: AtomicU64,
    waiting: Mutex<BTreeMap<u64, oneshot::Sender<Answer>>>,
    requests: Arc<Semaphore>,
}

impl Peers {
    pub(super) fn new(wire: impl Wire, log: Log, first: u64) -> Self {
        Self(Arc::new(Inner {
            wire: Box::new(wire),
            me: log.voter(),
            is_muted: AtomicBool::new(false),
            log,
            followed_at: Mutex::new(Instant::now()),
            next: AtomicU64::new(first),
            waiting: Mutex::default(),
            requests: Arc::new(Semaphore::new(REQUESTS_MAX)),
        }))
    }

    /// Handles a packet from another voter. Ignores packets for another voter, and unreadable ones.
    pub(super) fn heard(&self, raft: &Raft<Group>, node: &str, packet: &[u8]) {
        let Ok(Packet { to, from, number, body }) = decode(packet) else { return };
        if to != self.0.me {
            return;
        }
        let request = match body {
            Body::Request(request) => request,
            Body::Answer(answer) => {
                if let Some(waiting) = self.0.waiting.lock().remove(&number) {
                    // The receiver is gone if the request has just timed out.
                    let _ = waiting.send(answer);
                }
                return;
            }
        };
        let Ok(permit) = self.0.requests.clone().try_acquire_owned() else { return };
        let (peers, raft, node) = (self.clone(), raft.clone(), node.to_owned());
        tokio::spawn(async move {
            let answer = request.serve(&raft, &peers).await;
            if answer.accepts_sender() {
                *peers.0.followed_at.lock() = Instant::now();
            }
            peers.send(&node, from, number, Body::Answer(answer));
            drop(permit);
        });
    }

    /// Sets whether requests fail instead of being sent.
    pub(super) fn mute(&self, is_muted: bool) {
        self.0.is_muted.store(is_muted, Ordering::Relaxed);
    }

    /// Fails the requests that wait for an answer, so that their tasks end with the voter.
    pub(super) fn fail_all(&self) {
        self.0.waiting.lock().clear();
    }

    /// Returns the time since this voter last followed a leader or voted for a candidate.
    pub(super) fn silence(&self) -> Duration {
        self.0.followed_at.lock().elapsed()
    }

    /// Returns the position of the last entry in this voter's log.
    pub(super) async fn last(&self) -> Option<Position> {
        self.0.log.clone().get_log_state().await.ok()?.last_log_id.map(Into::into)
    }

    /// Returns the id of another voter if it would vote for this one. The caller limits the time.
    pub(super) async fn pre_vote(&self, voter: u64, node: &BasicNode) -> Option<u64> {
        let peer = self.clone().new_client(voter, node).await;
        let answer = peer.ask(Request::PreVote { last: self.last().await }).await;
        matches!(answer, Ok(Answer::PreVoted { is_granted: true })).then_some(voter)
    }

    fn send(&self, node: &str, to: u64, number: u64, body: Body) -> bool {
        let packet = Packet { to, from: self.0.me, number, body };
        let is_muted =
            matches!(packet.body, Body::Request(_)) && self.0.is_muted.load(Ordering::Relaxed);
        !is_muted && self.0.wire.send(node, encode(&packet))
    }
}

impl RaftNetworkFactory<Group> for Peers {
    type Network = Peer;

    async fn new_client(&mut self, voter: u64, node: &BasicNode) -> Peer {
        Peer { peers: self.clone(), voter, node: node.addr.clone() }
    }
}

/// Another voter.
pub(super) struct Peer {
    peers: Peers,
    voter: u64,
    node: String,
}

/// The reason why a request has no usable answer.
#[derive(Debug, Error)]
enum NoAnswer {
    #[error("the node is not connected")]
    NotConnected,
    #[error("the voter has stopped")]
    Stopped,
    #[error("the answer does not fit the request")]
    Unexpected,
}

impl<E: std::error::Error> From<NoAnswer> for RPCError<u64, BasicNode, E> {
    fn from(why: NoAnswer) -> Self {
        match why {
            NoAnswer::NotConnected | NoAnswer::Stopped => Unreachable::new(&why).into(),
            NoAnswer::Unexpected => NetworkError::new(&why).into(),
        }
    }
}

impl Peer {
    /// Sends a request and waits for the answer. The caller limits the time.
    async fn ask(&self, request: impl Into<Request>) -> Result<Answer, NoAnswer> {
        let inner = &*self.peers.0;
        let number = inner.next.fetch_add(1, Ordering::Relaxed);
        let (sender, answer) = oneshot::channel();
        inner.waiting.lock().insert(number, sender);
        let _waiting = Waiting { inner, number };
        if !self.peers.send(&self.node, self.voter, number, Body::Request(request.into())) {
            return Err(NoAnswer::NotConnected);
        }
        match answer.await {
            Ok(Answer::Stopped) | Err(_) => Err(NoAnswer::Stopped),
            Ok(answer) => Ok(answer),
        }
    }
}

/// Removes a request from those that wait for an answer when it is dropped.
struct Waiting<'a> {
    inner: &'a Inner,
    number: u64,
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.inner.waiting.lock().remove(&self.number);
    }
}

type Answered<T, E = openraft::error::Infallible> =
    Result<T, RPCError<u64, BasicNode, RaftError<u64, E>>>;

impl RaftNetwork<Group> for Peer {
    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Group>,
        _: RPCOption,
    ) -> Answered<AppendEntriesResponse<u64>> {
        Ok(match self.ask(request).await? {
            Answer::Appended => AppendEntriesResponse::Success,
            Answer::AppendedTo(to) => AppendEntriesResponse::PartialSuccess(to.map(Into::into)),
            Answer::Conflict => AppendEntriesResponse::Conflict,
            Answer::Outvoted(vote) => AppendEntriesResponse::HigherVote(vote.into()),
            _ => return Err(NoAnswer::Unexpected.into()),
        })
    }

    async fn install_snapshot(
        &mut self,
        request: InstallSnapshotRequest<Group>,
        _: RPCOption,
    ) -> Answered<InstallSnapshotResponse<u64>, InstallSnapshotError> {
        let part =
            SnapshotSegmentId { id: request.meta.snapshot_id.clone(), offset: request.offset };
        match self.ask(request).await? {
            Answer::Received(vote) => Ok(InstallSnapshotResponse { vote: vote.into() }),
            Answer::Restart => {
                let expect = SnapshotSegmentId { offset: 0, ..part.clone() };
                let mismatch = SnapshotMismatch { expect, got: part };
                let error = RaftError::APIError(mismatch.into());
                Err(RemoteError::new(self.voter, error).into())
            }
            _ => Err(NoAnswer::Unexpected.into()),
        }
    }

    async fn vote(
        &mut self,
        request: VoteRequest<u64>,
        _: RPCOption,
    ) -> Answered<VoteResponse<u64>> {
        match self.ask(request).await? {
            Answer::Voted { vote, is_granted, last } => {
                Ok(VoteResponse::new(openraft::Vote::from(vote), last.map(Into::into), is_granted))
            }
            _ => Err(NoAnswer::Unexpected.into()),
        }
    }

    fn backoff(&self) -> Backoff {
        Backoff::new(std::iter::repeat(HEARTBEAT))
    }
}

impl fmt::Debug for Peers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Peers").field("me", &self.0.me).finish_non_exhaustive()
    }
}
