//! The other voters, as openraft's network.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use futures_util::future::{Either, FutureExt};
use futures_util::stream::{FuturesUnordered, StreamExt};
use openraft::error::{
    InstallSnapshotError, NetworkError, RPCError, RaftError, RemoteError, SnapshotMismatch,
    Unreachable,
};
use openraft::network::{Backoff, RPCOption, RaftNetwork, RaftNetworkFactory};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, InstallSnapshotRequest, InstallSnapshotResponse,
    VoteRequest, VoteResponse,
};
use openraft::{BasicNode, Membership, Raft, SnapshotSegmentId};
use parking_lot::Mutex;
use thiserror::Error;
use tokio::sync::{Notify, Semaphore, oneshot};
use tokio::time::{Instant, timeout};

use super::election::Stance;
use super::format::{Position, decode};
use super::group::Group;
use super::log::Log;
use super::packet::{Answer, Body, Packet, Request};
use super::replica::Replica;
use super::{HEARTBEAT, Wire};

/// Maximum number of requests that a voter handles at the same time. Further ones are dropped, and
/// their senders repeat them. Each of the other voters has a few at most.
const REQUESTS_MAX: usize = 64;

/// Maximum number of voters whose last answer is remembered. The oldest answer is forgotten.
const ANSWERS_MAX: usize = 64;

/// The connection to the other voters. Clones are the same connection.
#[derive(Clone)]
pub(super) struct Peers(Arc<Inner>);

struct Inner {
    wire: Box<dyn Wire>,
    me: u64,
    log: Log,
    election_timeout: Duration,
    stance: Mutex<Stance>,
    is_muted: AtomicBool,
    /// The time of each voter's last answer.
    answered_at: Mutex<BTreeMap<u64, Instant>>,
    /// The last time at which this voter followed a leader or voted for a candidate. `None` if that leader is gone.
    followed_at: Mutex<Option<Instant>>,
    suspicions: Notify,
    /// The number of the next request. The first one is random, so that no answer to an earlier
    /// incarnation of this voter fits.
    next: AtomicU64,
    waiting: Mutex<BTreeMap<u64, oneshot::Sender<Answer>>>,
    requests: Arc<Semaphore>,
}

impl Peers {
    pub(super) fn new(wire: impl Wire, log: Log, election_timeout: Duration, first: u64) -> Self {
        Self(Arc::new(Inner {
            wire: Box::new(wire),
            me: log.voter(),
            election_timeout,
            stance: Mutex::new(Stance::Idle),
            is_muted: AtomicBool::new(false),
            answered_at: Mutex::default(),
            log,
            followed_at: Mutex::new(Some(Instant::now())),
            suspicions: Notify::new(),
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
            let body = Body::Answer(peers.serve(&raft, from, request).await);
            peers.0.wire.send(&node, Packet { to: from, from: to, number, body }.encode());
            drop(permit);
        });
    }

    /// Lets this voter handle a request of the voter `from`.
    pub(super) async fn serve(&self, raft: &Raft<Group>, from: u64, request: Request) -> Answer {
        let answer = request.serve(raft, self, from).await;
        if answer.accepts_sender() {
            *self.0.followed_at.lock() = Some(Instant::now());
        }
        answer
    }

    pub(super) fn me(&self) -> u64 {
        self.0.me
    }

    pub(super) fn election_timeout(&self) -> Duration {
        self.0.election_timeout
    }

    pub(super) fn stance(&self) -> Stance {
        *self.0.stance.lock()
    }

    /// Changes the stance if the present one allows it. Returns whether it does.
    pub(super) fn take_stance(&self, new: Stance, allows: impl FnOnce(Stance) -> bool) -> bool {
        let mut stance = self.0.stance.lock();
        allows(*stance).then(|| *stance = new).is_some()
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
        self.0.followed_at.lock().map_or(Duration::MAX, |at| at.elapsed())
    }

    /// Counts the leader as silent for longer than any timeout.
    pub(super) fn suspect_leader(&self) {
        *self.0.followed_at.lock() = None;
        self.0.suspicions.notify_one();
    }

    /// Waits for a call of [`suspect_leader`](Self::suspect_leader).
    pub(super) async fn leader_suspected(&self) {
        self.0.suspicions.notified().await;
    }

    /// Returns the time since another voter last answered this one.
    pub(super) fn since_answer(&self, voter: u64) -> Option<Duration> {
        self.0.answered_at.lock().get(&voter).map(Instant::elapsed)
    }

    /// Returns the position of the last entry in this voter's log.
    pub(super) fn last(&self) -> Option<Position> {
        self.0.log.last()
    }

    pub(super) fn peer(&self, voter: u64, node: &BasicNode) -> Peer {
        Peer { peers: self.clone(), voter, node: node.addr.clone() }
    }

    /// Asks all voters at once: this one by `own`, and the others by `ask`. Returns whether a majority
    /// agrees that includes the voter `needed`. The caller limits the time.
    pub(super) async fn canvass<F: Future<Output = bool>>(
        &self,
        members: &Membership<u64, BasicNode>,
        needed: u64,
        own: impl Future<Output = bool>,
        ask: impl Fn(Peer) -> F,
    ) -> bool {
        let named = |id, agrees: Either<_, F>| agrees.map(move |it: bool| it.then_some(id));
        let mut answers = FuturesUnordered::new();
        answers.push(named(self.me(), Either::Left(own)));
        for id in members.voter_ids().filter(|id| *id != self.me()) {
            let Some(node) = members.get_node(&id) else { continue };
            answers.push(named(id, Either::Right(ask(self.peer(id, node)))));
        }
        let mut agreed = BTreeSet::new();
        while !(agreed.contains(&needed) && is_majority(members, |id| agreed.contains(&id))) {
            let Some(answer) = answers.next().await else { return false };
            agreed.extend(answer);
        }
        true
    }

    fn note_answer(&self, voter: u64) {
        let mut answered_at = self.0.answered_at.lock();
        answered_at.insert(voter, Instant::now());
        if answered_at.len() > ANSWERS_MAX {
            let oldest = answered_at.values().min().copied();
            answered_at.retain(|_, at| Some(*at) != oldest);
        }
    }
}

/// Returns whether the voters that count are a majority. During a change, both sets need one.
pub(super) fn is_majority(
    members: &Membership<u64, BasicNode>,
    counts: impl Fn(u64) -> bool,
) -> bool {
    let is_won = |all: &BTreeSet<u64>| 2 * all.iter().filter(|id| counts(**id)).count() > all.len();
    members.get_joint_config().iter().all(is_won)
}

impl RaftNetworkFactory<Group> for Peers {
    type Network = Replica;

    async fn new_client(&mut self, voter: u64, node: &BasicNode) -> Replica {
        Replica::new(self.peer(voter, node), self.0.log.clone(), self.0.election_timeout)
    }
}

/// Another voter.
#[derive(Clone)]
pub(super) struct Peer {
    peers: Peers,
    voter: u64,
    node: String,
}

/// The reason why a request has no usable answer.
#[derive(Debug, Error)]
pub(super) enum NoAnswer {
    #[error("the node is not connected")]
    NotConnected,
    #[error("the voter has stopped")]
    Stopped,
    #[error("the voter has not answered in time")]
    Late,
    #[error("the answer does not fit the request")]
    Unexpected,
}

impl<E: std::error::Error> From<NoAnswer> for RPCError<u64, BasicNode, E> {
    fn from(why: NoAnswer) -> Self {
        match why {
            NoAnswer::NotConnected | NoAnswer::Stopped | NoAnswer::Late => {
                Unreachable::new(&why).into()
            }
            NoAnswer::Unexpected => NetworkError::new(&why).into(),
        }
    }
}

impl Peer {
    /// Sends a request and waits for the answer. The caller limits the time.
    ///
    /// The request is repeated meanwhile. So neither a lost packet nor a late answer leaves the other
    /// voter without heartbeats.
    pub(super) async fn ask(&self, request: impl Into<Request>) -> Result<Answer, NoAnswer> {
        let inner = &*self.peers.0;
        let number = inner.next.fetch_add(1, Ordering::Relaxed);
        let (sender, mut answer) = oneshot::channel();
        inner.waiting.lock().insert(number, sender);
        let _waiting = Waiting { inner, number };
        let body = Body::Request(request.into());
        // A voter that gets the last part of a snapshot twice asks for the whole snapshot again.
        let is_repeated = !matches!(body, Body::Request(Request::Snapshot { .. }));
        let packet = Packet { to: self.voter, from: inner.me, number, body };
        let answer = loop {
            if inner.is_muted.load(Ordering::Relaxed)
                || !inner.wire.send(&self.node, packet.encode())
            {
                return Err(NoAnswer::NotConnected);
            }
            if !is_repeated {
                break answer.await;
            }
            if let Ok(answer) = timeout(HEARTBEAT, &mut answer).await {
                break answer;
            }
        };
        let answer = answer.ok().filter(|it| !matches!(it, Answer::Stopped));
        answer.inspect(|_| self.peers.note_answer(self.voter)).ok_or(NoAnswer::Stopped)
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

pub(super) type Answered<T, E = openraft::error::Infallible> =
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
