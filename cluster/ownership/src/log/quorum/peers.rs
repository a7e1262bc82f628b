//! The requests to the other voters, and those from them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use openraft::BasicNode;
use parking_lot::Mutex;
use thiserror::Error;
use tokio::sync::{Notify, Semaphore, oneshot};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::Wire;
use super::election::Stance;
use super::format::{Position, decode};
use super::group::Raft;
use super::log::Log;
use super::packet::{Answer, Body, Packet, Request};
use super::snapshot::Assembly;

/// Interval at which a request without an answer is repeated.
pub(super) const REPEAT_INTERVAL: Duration = Duration::from_millis(250);

/// Interval at which a candidate repeats a request that was refused, or could not be sent.
pub(super) const ASK_INTERVAL: Duration = Duration::from_millis(100);

/// Minimum time in which a part of a snapshot must arrive.
const PART_TIMEOUT: Duration = Duration::from_secs(2);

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
    /// The voters for which openraft is in its back-off. Each snapshot empties the set.
    away: Mutex<BTreeSet<u64>>,
    assembly: Assembly,
    /// The last time at which this voter followed a leader or voted for a candidate. `None` if that leader is gone.
    followed_at: Mutex<Option<Instant>>,
    suspicions: Notify,
    /// The number of the next request. The first one is random, so that no answer to an earlier
    /// incarnation of this voter fits.
    next: AtomicU64,
    waiting: Mutex<BTreeMap<u64, oneshot::Sender<Answer>>>,
    requests: Arc<Semaphore>,
    closed: CancellationToken,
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
            away: Mutex::default(),
            assembly: Assembly::default(),
            log,
            followed_at: Mutex::new(Some(Instant::now())),
            suspicions: Notify::new(),
            next: AtomicU64::new(first),
            waiting: Mutex::default(),
            requests: Arc::new(Semaphore::new(REQUESTS_MAX)),
            closed: CancellationToken::new(),
        }))
    }

    /// Handles a packet from another voter. Ignores packets for another voter, and unreadable ones.
    pub(super) fn heard(&self, raft: &Raft, node: &str, packet: &[u8]) {
        let Ok(Packet { to, from, number, body }) = decode(packet) else { return };
        if to != self.0.me {
            return;
        }
        let request = match body {
            Body::Request(request) => request,
            Body::Answer(answer) => {
                if !matches!(answer, Answer::Stopped) && self.0.away.lock().remove(&from) {
                    let raft = raft.clone();
                    // A voter that has stopped has no back-off.
                    tokio::spawn(async move { raft.trigger().reset_backoff([from]).await.is_ok() });
                }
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
    pub(super) async fn serve(&self, raft: &Raft, from: u64, request: Request) -> Answer {
        let served = self.0.closed.run_until_cancelled(request.serve(raft, self, from)).await;
        let answer = served.and_then(Result::ok).unwrap_or(Answer::Stopped);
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

    /// Fails all requests from now on, so that their tasks end with the voter. openraft waits for each one.
    pub(super) fn close(&self) {
        self.0.closed.cancel();
    }

    /// Returns the voters for which openraft is in its back-off, and forgets them.
    pub(super) fn take_away(&self) -> BTreeSet<u64> {
        std::mem::take(&mut *self.0.away.lock())
    }

    pub(super) fn assembly(&self) -> &Assembly {
        &self.0.assembly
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

    /// Waits for a future, unless the time passes or the voter stops.
    async fn within<F: Future>(&self, time: Duration, future: F) -> Result<F::Output, NoAnswer> {
        let timed = self.0.closed.run_until_cancelled(timeout(time, future)).await;
        timed.ok_or(NoAnswer::Stopped)?.map_err(|_| NoAnswer::Late)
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

/// Another voter.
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

impl Peer {
    pub(super) fn peers(&self) -> &Peers {
        &self.peers
    }

    pub(super) fn voter(&self) -> u64 {
        self.voter
    }

    /// Lets the next answer of this voter end openraft's back-off.
    pub(super) fn note_away(&self) {
        self.peers.0.away.lock().insert(self.voter);
    }

    /// Sends a request, and waits for the answer for one election timeout.
    ///
    /// The request is repeated meanwhile. So neither a lost packet nor a late answer leaves the other
    /// voter without heartbeats.
    pub(super) async fn ask(&self, request: Request) -> Result<Answer, NoAnswer> {
        let time = self.peers.election_timeout();
        // Copies of a part would fill a slow link.
        let is_long = matches!(&request, Request::Snapshot(part) if !part.is_empty());
        let (time, interval) =
            if is_long { (time.max(PART_TIMEOUT), None) } else { (time, Some(REPEAT_INTERVAL)) };
        self.peers.within(time, self.exchange(request, interval)).await?
    }

    /// Sends the requests of `next` until one is neither refused nor lost, for one election timeout at most.
    pub(super) async fn ask_until_accepted(
        &self,
        next: impl Fn() -> Option<Request>,
    ) -> Result<Answer, NoAnswer> {
        let attempts = async {
            while let Some(request) = next() {
                match self.ask(request).await {
                    Ok(Answer::Refused) | Err(_) => sleep(ASK_INTERVAL).await,
                    Ok(answer) => return Some(answer),
                }
            }
            None
        };
        self.peers.within(self.peers.election_timeout(), attempts).await?.ok_or(NoAnswer::Late)
    }

    /// Sends a request, again after each `interval`, and waits for the answer.
    async fn exchange(
        &self,
        request: Request,
        interval: Option<Duration>,
    ) -> Result<Answer, NoAnswer> {
        let inner = &*self.peers.0;
        let number = inner.next.fetch_add(1, Ordering::Relaxed);
        let (sender, mut answer) = oneshot::channel();
        inner.waiting.lock().insert(number, sender);
        let _waiting = Waiting { inner, number };
        let packet =
            Packet { to: self.voter, from: inner.me, number, body: Body::Request(request) };
        let answer = loop {
            if inner.is_muted.load(Ordering::Relaxed)
                || !inner.wire.send(&self.node, packet.encode())
            {
                return Err(NoAnswer::NotConnected);
            }
            let Some(interval) = interval else { break answer.await };
            if let Ok(answer) = timeout(interval, &mut answer).await {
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
