//! The lane for messages between actors.

mod answers;
mod ends;
mod obstacle;
mod publications;

use std::any::Any;
use std::cell::Cell;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};

use tokio::sync::{Semaphore, watch};
use umbel_actors::__private::owned::{Locator, Stamp};
use umbel_actors::codec::{self, EncodeError, Limits};
use umbel_actors::wire::{
    self, ActorPath, Answers, Deliver, Encode, Imported, Link, Pending, RouteError, Unanswered,
    Wire, WireError,
};
use umbel_actors::{TraceContext, Traces};

pub(crate) use self::obstacle::Obstacle;
use super::asks::{ASKS_MAX, OpenAsks, OwnAsks, PeersAsks};
use super::bulk::{Bulk, LargeMessage};
use super::draft::Draft;
use super::driver::{Driver, LaneEnd};
use super::frame::{self, ASKS_PER_MESSAGE_MAX, Header, LENGTH_BYTES};
use super::held_refusals::HeldRefusals;
use super::host::LaneHost;
use super::inbound::{Inbound, WINDOW_BYTES};
use super::outbox::{LaneClosed, Outbox};
use super::send_pauses::{SendPauses, Target};
use super::signals::Signals;
use super::watches::OwnWatches;
use crate::transport::ByteStream;

/// A data lane: the state that its senders, its readers and its task share.
///
/// Callers append whole frames to the [`Outbox`]. A **single task** does everything else, in its
/// [`Driver`]. Two tasks, one for each direction, had a higher tail latency. A channel of byte
/// vectors instead of the shared buffer reduced the rate of small messages by a quarter.
pub(crate) struct DataLane {
    me: Weak<Self>,
    pub(super) host: Arc<dyn LaneHost>,
    /// The peer's name.
    pub(super) peer: Arc<str>,
    pub(super) outbox: Outbox,
    pub(super) send_pauses: SendPauses,
    pub(super) own_asks: OwnAsks,
    pub(super) peers_asks: PeersAsks,
    /// The refusals that wait for a delivery of this lane, and for one of the bulk lane.
    pub(super) held: HeldRefusals,
    pub(super) held_by_bulk: HeldRefusals,
    pub(crate) own_watches: OwnWatches,
    pub(crate) signals: Arc<Signals>,
    pub(super) inbound: Arc<Inbound>,
    pub(super) frame_bytes_max: usize,
    pub(super) limits: Limits,
    /// The lane for messages that are too large for this one.
    pub(crate) bulk: Bulk,
    /// The number of running lanes that can carry answers: this one and the bulk lane.
    running_lanes: AtomicUsize,
    /// Becomes `true` when the last of those has stopped.
    is_lost: watch::Sender<bool>,
    /// The payload size up to which no message uses the bulk lane.
    small_bytes_max: usize,
    feeds: Arc<Semaphore>,
    pub(super) traces: Option<Arc<dyn Traces>>,
    peer_shuts_down_first: AtomicBool,
}

/// The size limits of a link's lanes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LaneBounds {
    pub(crate) frame_bytes_max: usize,
    /// The payload size above which a message uses the bulk lane.
    pub(crate) bulk_bytes_min: usize,
    /// The maximum payload size. Larger messages are not sent.
    pub(crate) message_bytes_max: usize,
    /// The maximum number of queued bytes of answers, refusals and credit for a peer that does not
    /// read. Above it, answers are refused as overloaded. Above twice as much, the lane is closed.
    pub(crate) backlog_bytes_max: usize,
}

impl LaneBounds {
    pub(crate) const BACKLOG_BYTES_MAX: usize = 16 << 20;
}

impl DataLane {
    pub(crate) fn new(host: Arc<dyn LaneHost>, peer: Arc<str>, bounds: &LaneBounds) -> Arc<Self> {
        let signals = Arc::<Signals>::default();
        Arc::new_cyclic(|me| Self {
            me: me.clone(),
            traces: host.traces(),
            host,
            peer,
            outbox: Outbox::new(bounds.backlog_bytes_max).behind(signals.clone()),
            send_pauses: SendPauses::default(),
            own_asks: OwnAsks::default(),
            peers_asks: PeersAsks::default(),
            held: HeldRefusals::new(),
            held_by_bulk: HeldRefusals::new(),
            own_watches: OwnWatches::default(),
            signals,
            inbound: Arc::new(Inbound::new(me.clone())),
            frame_bytes_max: bounds.frame_bytes_max,
            limits: Limits::default(),
            bulk: Bulk::new(me.clone(), bounds),
            running_lanes: AtomicUsize::new(0),
            is_lost: watch::Sender::new(false),
            small_bytes_max: bounds.bulk_bytes_min.min(bounds.frame_bytes_max / 2),
            feeds: Arc::new(Semaphore::new(Link::FEEDS_MAX)),
            peer_shuts_down_first: AtomicBool::new(false),
        })
    }

    /// Encodes a message without holding a lock, registers its asks, and passes it to `then`.
    fn encode<R>(
        &self,
        wire: &Arc<dyn Wire>,
        encode: Encode<'_>,
        trace: Option<&TraceContext>,
        then: impl FnOnce(Header<'_>, &mut Vec<u8>) -> R,
    ) -> Result<R, EncodeError> {
        let encode =
            |payload: &mut Vec<u8>| wire::scope(wire, || encode(payload, self.bulk.bytes_max()));
        Draft::write(encode, |Draft { payload, asks, fields, .. }, encoded| {
            encoded.inspect_err(|_| self.roll_back(asks))?;
            if let Some(stamp) = Stamp::current() {
                frame::put_stamp(fields, stamp);
            }
            self.put_trace(fields, trace, |fields| {
                Header { asks, fields }.bytes_max() + payload.len()
            });
            Ok(then(Header { asks, fields }, payload))
        })
    }

    /// Appends the trace, unless the message fits into a frame only without it.
    fn put_trace(
        &self,
        fields: &mut Vec<u8>,
        trace: Option<&TraceContext>,
        bytes_max: impl Fn(&[u8]) -> usize,
    ) {
        let Some(trace) = trace else { return };
        let untraced = fields.len();
        frame::put_trace(fields, trace);
        let fits = |fields: &[u8]| bytes_max(fields) <= self.frame_bytes_max;
        if !fits(fields) && fits(&fields[..untraced]) {
            fields.truncate(untraced);
        }
    }

    fn current_trace(&self) -> Option<TraceContext> {
        self.traces.as_ref().and_then(|traces| wire::current_trace(&**traces))
    }

    pub(super) fn roll_back(&self, asks: &[u64]) {
        for ask in asks {
            // These asks fail: encoding moved the right to answer from the reply to the ask.
            if let Some(pending) = self.own_asks.close(*ask) {
                pending.fail(Unanswered::Dropped);
            }
        }
    }

    /// Encodes a message and appends it, if the receiver's credit allows. `wire` must be this lane.
    /// It is an argument because the caller already has it, and creating it again would cost two
    /// contended atomic operations per message.
    pub(crate) fn try_send(
        &self,
        wire: &Arc<dyn Wire>,
        to: u64,
        schema: u32,
        encode: Encode<'_>,
    ) -> Result<(), RouteError> {
        self.look_for_room(self.outbox.has_room_for_message(), || Target::Actor(to))?;
        let too_many = Cell::new(false);
        let mut encode = |buffer: &mut Vec<u8>, max: usize| {
            let encoded = encode(buffer, max);
            too_many.set(encoded.is_err() && self.own_asks.is_full());
            encoded
        };
        let cancelled = self.own_asks.cancelled();
        let trace = self.current_trace();
        let sent = self.encode(wire, &mut encode, trace.as_ref(), |header, payload| {
            if self.bulk.is_for(payload.len(), header.bytes_max() + payload.len()) {
                let mut head = Vec::new();
                frame::message(&mut head, to, schema, header, &[]);
                // Asks that were already cancelled are cancelled again on delivery.
                return self.send_large(head, Target::Actor(to), header.asks, payload);
            }
            let sent = self.outbox.send(|buffer| {
                frame::message(buffer, to, schema, header, payload);
            });
            sent.map_err(|LaneClosed| {
                self.roll_back(header.asks);
                self.unreachable()
            })?;
            if self.own_asks.cancelled() != cancelled {
                self.cancel_again(header.asks);
            }
            Ok(())
        });
        match sent {
            Ok(sent) => sent,
            Err(_) if too_many.get() => Err(RouteError::TooManyAsks { max: ASKS_MAX }),
            Err(why) => Err(why.into()),
        }
    }

    /// Sends a message over the bulk lane. `head` is a frame without its payload.
    fn send_large(
        &self,
        mut head: Vec<u8>,
        target: Target,
        asks: &[u64],
        payload: &mut Vec<u8>,
    ) -> Result<(), RouteError> {
        let Some(lane) = self.me.upgrade() else { return Err(self.unreachable()) };
        head.drain(..LENGTH_BYTES);
        let mut payload = std::mem::take(payload);
        payload.shrink_to_fit();
        let (payload, asks) = (Arc::new(payload), asks.to_vec());
        Bulk::send(lane, LargeMessage { head, payload, asks, target })
    }

    /// Sends cancel frames for the asks that were cancelled before their message was sent. The peer
    /// ignored the first cancel frames, because it did not know these asks yet.
    #[cold]
    fn cancel_again(&self, asks: &[u64]) {
        for ask in asks {
            if !self.own_asks.is_open(*ask) {
                self.exempt(|buffer| {
                    frame::cancel(buffer, *ask);
                });
            }
        }
    }

    #[inline]
    fn look_for_room(
        &self,
        has_credit: bool,
        target: impl FnOnce() -> Target,
    ) -> Result<(), RouteError> {
        // Checked before the encoding, which uses up the replies in a message. The sender could not pass
        // it to another node then.
        if self.outbox.is_closed() {
            return Err(self.unreachable());
        }
        if has_credit && !self.send_pauses.is_paused(target) {
            return Ok(());
        }
        Err(RouteError::Full)
    }

    /// Waits until sending to `target` may succeed again, or the lane is closed.
    pub(crate) async fn wait_for_room(&self, target: &Target) {
        loop {
            self.send_pauses.wait(target, || self.outbox.is_closed()).await;
            self.outbox.wait_for_room().await;
            if self.outbox.is_closed() || !self.send_pauses.is_paused(|| target.clone()) {
                return;
            }
        }
    }

    /// Waits until the large messages that are now in transfer to an actor have arrived.
    pub(crate) async fn flush_large_messages(&self, actor: u64) {
        self.send_pauses.wait_for_flows(&Target::Actor(actor), || self.outbox.is_closed()).await;
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.outbox.is_closed()
    }

    pub(super) fn unreachable(&self) -> RouteError {
        RouteError::Unreachable(self.peer.to_string())
    }

    /// Rejects new messages and writes the queued ones. The lane ends when the peer has also
    /// written everything. The caller must enforce a time limit.
    pub(crate) fn close(&self) {
        self.peer_shuts_down_first.store(false, Ordering::Release);
        self.signals.close();
        self.outbox.close();
        self.send_pauses.wake_all();
    }

    /// Closes the lane like [`Self::close`], but keeps the stream open until the peer shuts down
    /// its side or `close` is called. The peer then learns the reason before the lane ends.
    pub(crate) fn close_after_peer(&self) {
        self.peer_shuts_down_first.store(true, Ordering::Release);
        self.signals.close();
        self.outbox.close();
        self.send_pauses.wake_all();
    }

    pub(super) fn peer_shuts_down_first(&self) -> bool {
        self.peer_shuts_down_first.load(Ordering::Acquire)
    }

    /// Returns the number of pending asks in both directions.
    pub(crate) fn asks_in_flight(&self) -> usize {
        self.own_asks.len() + self.peers_asks.len()
    }

    /// Handles a grant as if the peer had granted this many bytes in total.
    #[cfg(any(test, feature = "fuzzing"))]
    pub(crate) fn grant(&self, bytes: u64) {
        self.outbox.grant(bytes);
    }

    /// Returns an actor of the peer that has used up its share of the credit.
    pub(crate) fn paused_actor(&self) -> Option<u64> {
        self.send_pauses.first_paused()
    }

    /// Returns the number of this node's asks that have timed out since the last answer.
    pub(crate) fn expired_asks(&self) -> u64 {
        self.own_asks.expired()
    }

    pub(crate) fn open_asks(&self) -> OpenAsks {
        OpenAsks { ours: self.own_asks.len(), theirs: self.peers_asks.len() }
    }

    /// Returns the number of queued bytes.
    pub(crate) fn bytes(&self) -> usize {
        self.outbox.bytes()
    }

    pub(super) fn exempt(&self, write: impl FnOnce(&mut Vec<u8>)) {
        // An error can be ignored: on a closed lane, the other side has failed all its asks too.
        let _ = self.outbox.send_exempt(write);
    }

    /// Queues a frame that shows that the connection works. It grants all released credit, so that a
    /// peer that waits for credit can distinguish a slow node from a stuck one.
    pub(crate) fn send_sign_of_life(&self) {
        self.exempt(|buffer| {
            frame::credit(buffer, self.inbound.grant_released());
        });
    }

    pub(super) fn send_refusal(&self, correlation: u64, why: &Unanswered) {
        if !self.peers_asks.close(correlation) {
            return;
        }
        let why = encoded(why);
        self.exempt(|buffer| {
            frame::refusal(buffer, correlation, &why);
        });
    }

    /// Marks a lane that carries answers as running until the returned guard is dropped. When the
    /// last one stops, this node's pending asks fail and the peer's are cancelled.
    pub(super) fn mark_running(self: &Arc<Self>) -> RunningGuard {
        self.running_lanes.fetch_add(1, Ordering::AcqRel);
        RunningGuard(self.clone())
    }

    /// Drives the stream until the lane ends. When the future completes or is dropped, even before
    /// its first poll, all pending asks fail, unless the bulk lane can still carry answers.
    pub(crate) fn run(
        self: Arc<Self>,
        stream: Box<dyn ByteStream>,
    ) -> impl Future<Output = LaneEnd> + Send + 'static {
        struct Guard(Arc<DataLane>);
        impl Drop for Guard {
            fn drop(&mut self) {
                self.0.outbox.close();
                self.0.send_pauses.wake_all();
            }
        }
        let guard = (Guard(self.clone()), self.mark_running());
        self.exempt(|buffer| {
            frame::credit(buffer, WINDOW_BYTES);
        });
        let mut driver = Driver::new(self, stream);
        async move {
            let _guard = guard;
            std::future::poll_fn(|cx| driver.poll(cx)).await
        }
    }
}

/// A guard that marks a lane as running: see [`DataLane::mark_running`].
pub(super) struct RunningGuard(Arc<DataLane>);

impl Drop for RunningGuard {
    fn drop(&mut self) {
        if self.0.running_lanes.fetch_sub(1, Ordering::AcqRel) == 1 {
            self.0.own_asks.fail_all(&Unanswered::LinkLost(self.0.peer.to_string()));
            self.0.peers_asks.cancel_all();
            self.0.is_lost.send_replace(true);
        }
    }
}

pub(super) fn encoded(why: &Unanswered) -> Vec<u8> {
    let mut bytes = Vec::new();
    // The codec's errors bound the length of the texts, so a failure here is a bug.
    codec::encode(why, &mut bytes, 4096)
        .or_else(|_| codec::encode(&Unanswered::Dropped, &mut bytes, 4096))
        .expect("a refusal without text can be encoded");
    bytes
}

impl Wire for DataLane {
    fn export(&self, actor: Arc<dyn Deliver>) -> ActorPath {
        self.host.export(actor)
    }

    fn import(&self, path: &ActorPath) -> Result<Imported, WireError> {
        self.host.import(path)
    }

    fn owner(&self) -> Option<Arc<dyn Any + Send + Sync>> {
        self.host.owner()
    }

    fn locate(&self, path: &ActorPath) -> Option<Arc<Locator>> {
        self.host.locate(path)
    }

    fn link(&self) -> Option<Link> {
        let (system, runtime) = self.host.application()?;
        let is_lost = self.is_lost.subscribe();
        Some(Link::new(system, runtime, is_lost, self.small_bytes_max, self.feeds.clone()))
    }

    fn expect_answer(&self, pending: Arc<dyn Pending>) -> Result<u64, WireError> {
        let too_many = WireError::TooManyAsks { max: ASKS_MAX };
        Draft::with_current(|draft| {
            if draft.asks.len() == ASKS_PER_MESSAGE_MAX {
                return Err(WireError::TooManyAsks { max: ASKS_PER_MESSAGE_MAX });
            }
            let correlation = self.own_asks.open(pending.clone()).ok_or(too_many)?;
            draft.asks.push(correlation);
            draft.deadlines.push(pending.until());
            let lane = self.me.clone();
            pending.on_cancel(Box::new(move || {
                if let Some(lane) = lane.upgrade()
                    && lane.own_asks.cancel(correlation)
                {
                    lane.exempt(|buffer| {
                        frame::cancel(buffer, correlation);
                    });
                    lane.bulk.cancel(correlation);
                }
            }));
            Ok(correlation)
        })
    }

    fn answers(&self, correlation: u64) -> Result<Arc<dyn Answers>, WireError> {
        match self.me.upgrade() {
            Some(lane) if self.peers_asks.find(correlation).is_some() => Ok(lane),
            _ => Err(WireError::UnknownCorrelation(correlation)),
        }
    }
}

#[cfg(test)]
pub(super) mod tests;
