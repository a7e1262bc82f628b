//! The lane for messages that are too large for the data lane.

mod delivery;
mod driver;
mod flush;
mod grants;
mod incoming;
mod outgoing;
mod part;
mod thread;

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::task::Waker;

use parking_lot::Mutex;
use tokio::io::AsyncReadExt;
use tokio::sync::{Notify, Semaphore, TryAcquireError};
use umbel_actors::codec::EncodeError;
use umbel_actors::wire::{RouteError, Unanswered, Waits};
use umbel_actors::{DeadLetter, DeadLetterReason};

use self::driver::Driver;
use self::flush::Tickets;
use self::grants::Grants;
use self::outgoing::{Cancelled, Outgoing, OutgoingMessage};
use self::part::{Account, Part};
use super::data::{DataLane, LaneBounds};
use super::driver::LaneEnd;
use super::frame;
use super::outbox::MESSAGE_COSTS_BYTES;
use super::send_pauses::{Flow, Target};
use crate::transport::ByteStream;

pub(crate) use self::incoming::TransferError;
pub(crate) use self::thread::BulkThread;

/// The maximum number of bytes of large messages that a peer may have in transfer or in the
/// mailboxes of this node, and the same again for large answers. A single message may be larger,
/// and then uses the whole window. This constant is a part of the protocol, because both ends rely
/// on it.
const WINDOW_BYTES: u64 = 16 << 20;

/// The minimum charge of a large message. It limits their number to 64 at once.
const CHARGE_MIN: u64 = WINDOW_BYTES / 64;

/// Returns the charge of a large message with this length.
fn charge_of(length: usize) -> u32 {
    let bytes = (length as u64).saturating_add(MESSAGE_COSTS_BYTES);
    bytes.clamp(CHARGE_MIN, WINDOW_BYTES) as u32
}

/// The maximum number of queued bytes of replies about the peer's large messages.
const REPLIES_BYTES_MAX: usize = 256 * 1024;

/// The lane for messages, answers and publications above a certain size, which are sent in chunks.
///
/// It has its own connection, which is opened when either end first needs it. If the transport
/// allows, its own thread drives it at low priority (see [`BulkThread`]), so large messages do not
/// delay others.
///
/// # Order
///
/// Messages from one sender to one receiver stay in order. A large message states how many bytes of
/// the data lane must be delivered before it, and later messages from the same sender to the same
/// receiver wait until it is delivered. Other messages do not wait.
///
/// # Limits
///
/// All actors of the receiving node share the window. So large messages in the mailbox of a stalled
/// actor delay those for all others. A message is encoded and decoded in one piece. The deadlines
/// of its asks are encoded before it waits for credit, so the receiver sees them later by that
/// wait.
///
/// # Memory
///
/// The sender holds one window of messages (or one message, if that is larger) and as much of
/// answers, plus answers that wait for credit, up to the maximum message size. Each sender that
/// waits for credit also holds its encoded message. The receiver holds one window or one message,
/// and as much of answers. While it decodes a message, it holds both the bytes and the value.
pub(crate) struct Bulk {
    lane: Weak<DataLane>,
    /// The payload size above which a message uses this lane, if the lane is open.
    bulk_bytes_min: usize,
    /// The frame size above which a message always uses this lane, and waits until the lane is
    /// open.
    frame_max: usize,
    /// The maximum payload size. Larger messages are not sent.
    bytes_max: usize,
    /// The maximum payload size that the peer accepts, once it has reported it.
    peer_bytes_max: AtomicUsize,
    state: Mutex<State>,
    /// The peer's credit for messages. Senders wait for it in order, so that a large message is not
    /// starved by smaller ones.
    credit: Semaphore,
    messages: Arc<Grants>,
    answers: Arc<Grants>,
    tickets: Tickets,
    /// The number of large messages with asks that are queued or in transfer. It is usually zero,
    /// so most cancelled asks need no search here.
    with_asks: AtomicUsize,
    is_wanted: AtomicBool,
    wanted: Notify,
    is_open: AtomicBool,
    peer_shuts_down_first: AtomicBool,
}

#[derive(Default)]
struct State {
    outgoing: Outgoing,
    /// The bytes that the peer has granted for messages since the lane opened.
    granted: u64,
    /// The part of `granted` that was added to `credit`.
    used: u64,
    /// Wakes the lane's task while it has nothing to write.
    waker: Option<Waker>,
    closed: bool,
    /// True if the peer leaves too many replies unread.
    overfull: bool,
}

impl Bulk {
    pub(super) fn new(lane: Weak<DataLane>, bounds: &LaneBounds) -> Self {
        Self {
            bulk_bytes_min: bounds.bulk_bytes_min,
            frame_max: bounds.frame_bytes_max,
            bytes_max: bounds.message_bytes_max,
            peer_bytes_max: AtomicUsize::new(usize::MAX),
            state: Mutex::default(),
            credit: Semaphore::new(0),
            messages: Arc::new(Grants::new(lane.clone(), Account::Messages)),
            answers: Arc::new(Grants::new(lane.clone(), Account::Answers)),
            lane,
            tickets: Tickets::default(),
            with_asks: AtomicUsize::new(0),
            is_wanted: AtomicBool::new(false),
            wanted: Notify::new(),
            is_open: AtomicBool::new(false),
            peer_shuts_down_first: AtomicBool::new(false),
        }
    }

    /// Returns whether a payload with `payload` bytes must use this lane. `whole` is the size that
    /// its frame would have on the data lane. Until this lane is open, payloads that fit into such
    /// a frame use the data lane. They are then sent sooner, and before a goodbye message.
    #[inline]
    pub(super) fn is_for(&self, payload: usize, whole: usize) -> bool {
        let fits = whole <= self.frame_max;
        (payload > self.bulk_bytes_min || !fits) && {
            self.want();
            !fits || self.is_open()
        }
    }

    /// Returns the maximum payload size that both ends accept.
    pub(super) fn bytes_max(&self) -> usize {
        self.bytes_max.min(self.peer_bytes_max.load(Ordering::Acquire))
    }

    /// Sends a large message if there is credit for it. Otherwise returns [`RouteError::Waits`],
    /// with which the caller can wait for credit.
    pub(super) fn send(lane: Arc<DataLane>, message: LargeMessage) -> Result<(), RouteError> {
        let bulk = &lane.bulk;
        let charge = charge_of(message.payload.len());
        let credit = bulk.credit.try_acquire_many(charge).map(|permit| permit.forget());
        match credit {
            Ok(()) => WaitingMessage::new(lane, message).admit(charge),
            Err(TryAcquireError::Closed) => {
                lane.roll_back(&message.asks);
                Err(lane.unreachable())
            }
            Err(TryAcquireError::NoPermits) => {
                let waiting = WaitingMessage::new(lane, message);
                Err(RouteError::Waits(Waits::new(waiting.wait(charge))))
            }
        }
    }

    /// Returns whether so many bytes are queued that large answers must be refused.
    pub(super) fn is_overfull(&self) -> bool {
        self.state.lock().outgoing.bytes() > self.bytes_max
    }

    /// Returns a number that grows while the peer takes large messages, or grants credit for them.
    pub(super) fn progress(&self) -> u64 {
        let state = self.state.lock();
        state.used.wrapping_add(state.outgoing.message_chunks)
    }

    /// Queues a large answer.
    pub(super) fn answer(&self, head: Vec<u8>, payload: Vec<u8>, asks: Vec<u64>, signals: u64) {
        let asking = usize::from(!asks.is_empty());
        let (payload, flow, _ticket) = (Arc::new(payload), None, self.tickets.issue());
        let message = OutgoingMessage { head, payload, asks, flow, after: 0, signals, _ticket };
        self.change(|state| {
            // If the lane is closed, no caller is waiting for the answer any more.
            if !state.closed {
                self.with_asks.fetch_add(asking, Ordering::AcqRel);
                state.outgoing.answer(message);
            }
        });
    }

    /// Queues a reply about the peer's own large messages.
    fn reply(&self, part: &Part<'_>) {
        self.change(|state| {
            state.outgoing.reply(part);
            state.overfull |= state.outgoing.replies_bytes() > REPLIES_BYTES_MAX;
        });
    }

    /// Queues a grant of nothing, which only shows that the connection works.
    pub(crate) fn send_sign_of_life(&self) {
        self.reply(&Part::Credit { account: Account::Messages, granted: 0 });
    }

    /// Handles the cancellation of an ask of this node. Stops the message that contains it, if no
    /// other ask in that message is pending.
    pub(super) fn cancel(&self, ask: u64) {
        if self.with_asks.load(Ordering::Acquire) == 0 {
            return;
        }
        let Some(lane) = self.lane.upgrade() else { return };
        let is_open = |ask| lane.own_asks.is_open(ask);
        let cancelled = self.change(|state| state.outgoing.cancel(ask, is_open));
        if let Some(Cancelled { message, unsent }) = cancelled {
            if unsent {
                self.credit.add_permits(charge_of(message.payload.len()) as usize);
            }
            self.release(&lane, &message);
        }
    }

    /// Sets the number of bytes that the peer has granted in total.
    fn grant(&self, account: Account, granted: u64) {
        self.change(|state| match account {
            Account::Answers => state.outgoing.grant_answers(granted),
            Account::Messages => {
                state.granted = state.granted.max(granted);
                self.use_grant(state);
            }
        });
    }

    /// Adds granted bytes to the credit for messages, up to one window.
    ///
    /// Grants beyond the window do not count, so a peer that grants everything and reads nothing
    /// cannot exhaust memory. A correct peer may return the credit of a message before it reports
    /// the message's outcome. That credit counts as soon as the outcome arrives.
    fn use_grant(&self, state: &mut State) {
        let promised = self.credit.available_permits() + state.outgoing.messages_bytes();
        let more = (state.granted - state.used).min(WINDOW_BYTES.saturating_sub(promised as u64));
        state.used += more;
        if !state.closed {
            self.credit.add_permits(more as usize);
        }
    }

    /// Handles the peer's report about a large message of this node.
    fn finished(&self, id: u64, refused: Option<Unanswered>) {
        let finished = self.change(|state| {
            let message = state.outgoing.finish(id);
            self.use_grant(state);
            message
        });
        let (Some(message), Some(lane)) = (finished, self.lane.upgrade()) else { return };
        match refused {
            Some(why) => report_lost(&lane, &message, &why),
            // The peer ignored earlier cancel frames for these asks, because it did not know the
            // asks yet.
            None => {
                message.asks.iter().filter(|ask| !lane.own_asks.is_open(**ask)).for_each(|ask| {
                    lane.exempt(|buffer| {
                        frame::cancel(buffer, *ask);
                    });
                })
            }
        }
        self.release(&lane, &message);
    }

    /// Releases what a large message held after its transfer ended: its sender may send to the
    /// receiver again.
    fn release(&self, lane: &DataLane, message: &OutgoingMessage) {
        self.with_asks.fetch_sub(usize::from(!message.asks.is_empty()), Ordering::AcqRel);
        if let Some(flow) = &message.flow {
            lane.send_pauses.resume_flow(flow);
        }
    }

    /// Requests that the lane is opened, because this end needs it.
    pub(super) fn want(&self) {
        if !self.is_wanted.load(Ordering::Acquire)
            && self.note_wanted()
            && let Some(lane) = self.lane.upgrade()
        {
            lane.exempt(|buffer| {
                frame::bulk_wanted(buffer);
            });
        }
    }

    /// Records that the lane is needed. Returns `true` if this is new.
    pub(super) fn note_wanted(&self) -> bool {
        let new = !self.is_wanted.swap(true, Ordering::AcqRel);
        self.wanted.notify_one();
        new
    }

    /// Waits until either end needs this lane.
    pub(crate) async fn until_wanted(&self) {
        while !self.is_wanted.load(Ordering::Acquire) {
            self.wanted.notified().await;
        }
    }

    pub(crate) fn is_open(&self) -> bool {
        self.is_open.load(Ordering::Acquire)
    }

    /// Closes the lane like [`DataLane::close`].
    pub(crate) fn close(&self) {
        self.peer_shuts_down_first.store(false, Ordering::Release);
        self.reject_new();
    }

    /// Closes the lane like [`DataLane::close_after_peer`].
    pub(crate) fn close_after_peer(&self) {
        self.peer_shuts_down_first.store(true, Ordering::Release);
        self.reject_new();
    }

    fn reject_new(&self) {
        self.change(|state| state.closed = true);
        self.credit.close();
        if !self.is_open() {
            self.fail_all();
        }
    }

    /// Fails all messages whose outcome is unknown, after the lane has ended.
    fn fail_all(&self) {
        let lost = self.change(|state| {
            state.closed = true;
            state.outgoing.drain()
        });
        self.credit.close();
        let Some(lane) = self.lane.upgrade() else { return };
        for message in lost {
            report_lost(&lane, &message, &Unanswered::LinkLost(lane.peer.to_string()));
            self.release(&lane, &message);
        }
    }

    fn change<R>(&self, change: impl FnOnce(&mut State) -> R) -> R {
        let mut state = self.state.lock();
        let result = change(&mut state);
        let waker = state.waker.take();
        drop(state);
        if let Some(waker) = waker {
            waker.wake();
        }
        result
    }

    /// Reads the peer's limit, which is the first frame on the lane. The side that dialled waits
    /// for it before it uses the lane. Until then the peer may not have accepted the connection,
    /// for example because it is shutting down. The link works without the lane.
    pub(crate) async fn read_limit(stream: &mut Box<dyn ByteStream>) -> std::io::Result<u64> {
        let mut bytes = Vec::new();
        Part::Limit { bytes: 0 }.write(&mut bytes);
        stream.read_exact(&mut bytes).await?;
        match Part::read(&bytes[frame::LENGTH_BYTES..]) {
            Ok(Part::Limit { bytes }) => Ok(bytes),
            _ => Err(std::io::ErrorKind::InvalidData.into()),
        }
    }

    /// Sets the maximum payload size that the peer accepts.
    fn limit(&self, bytes: u64) {
        let bytes = usize::try_from(bytes).unwrap_or(usize::MAX);
        self.peer_bytes_max.store(bytes, Ordering::Release);
    }

    /// Drives the stream until the lane ends. Dropping the future also ends the lane. All pending
    /// messages and asks then fail. `limit` is the peer's limit, if it is already known.
    pub(crate) fn run(
        lane: Arc<DataLane>,
        stream: Box<dyn ByteStream>,
        limit: Option<u64>,
    ) -> impl Future<Output = LaneEnd> + Send + 'static {
        struct Guard(Arc<DataLane>);
        impl Drop for Guard {
            fn drop(&mut self) {
                self.0.bulk.fail_all();
            }
        }
        let bulk = &lane.bulk;
        if let Some(limit) = limit {
            bulk.limit(limit);
        }
        bulk.is_open.store(true, Ordering::Release);
        bulk.is_wanted.store(true, Ordering::Release);
        bulk.reply(&Part::Limit { bytes: bulk.bytes_max as u64 });
        bulk.reply(&bulk.messages.part());
        bulk.reply(&bulk.answers.part());
        let guard = (Guard(lane.clone()), lane.mark_running());
        async move {
            let mut driver = Driver::new(lane, stream, limit.is_some());
            let _guard = guard;
            std::future::poll_fn(|cx| driver.poll(cx)).await
        }
    }
}

/// An encoded large message.
pub(super) struct LargeMessage {
    pub(super) head: Vec<u8>,
    pub(super) payload: Arc<Vec<u8>>,
    pub(super) asks: Vec<u64>,
    pub(super) target: Target,
}

/// A large message that waits for credit. If it is dropped, its asks fail.
struct WaitingMessage {
    lane: Arc<DataLane>,
    message: Option<LargeMessage>,
}

impl WaitingMessage {
    fn new(lane: Arc<DataLane>, message: LargeMessage) -> Self {
        Self { lane, message: Some(message) }
    }

    async fn wait(self, charge: u32) -> Result<(), RouteError> {
        match self.lane.bulk.credit.acquire_many(charge).await {
            Ok(permit) => permit.forget(),
            Err(_) => return Err(self.lane.unreachable()),
        }
        self.admit(charge)
    }

    /// Queues the message. The caller must have acquired `charge` of the credit.
    fn admit(mut self, charge: u32) -> Result<(), RouteError> {
        let bulk = &self.lane.bulk;
        let LargeMessage { payload, .. } =
            self.message.as_ref().expect("a message is queued only once");
        if payload.len() > bulk.bytes_max() {
            bulk.credit.add_permits(charge as usize);
            return Err(EncodeError::TooLarge { bytes_max: bulk.bytes_max() }.into());
        }
        let mut state = bulk.state.lock();
        if state.closed {
            return Err(self.lane.unreachable());
        }
        let message = self.message.take().expect("a message is queued only once");
        let LargeMessage { head, payload, asks, target } = message;
        let (flow, after) = (Flow::current(target), self.lane.outbox.charged());
        self.lane.send_pauses.pause_flow(flow.clone());
        bulk.with_asks.fetch_add(usize::from(!asks.is_empty()), Ordering::AcqRel);
        let (flow, signals, _ticket) = (Some(flow), self.lane.signals.sent(), bulk.tickets.issue());
        state.outgoing.send(OutgoingMessage { head, payload, asks, flow, after, signals, _ticket });
        let waker = state.waker.take();
        drop(state);
        if let Some(waker) = waker {
            waker.wake();
        }
        Ok(())
    }
}

impl Drop for WaitingMessage {
    fn drop(&mut self) {
        if let Some(message) = &self.message {
            self.lane.roll_back(&message.asks);
        }
    }
}

/// Reports that a large message was lost: to its asks, or as a dead letter if it has none.
fn report_lost(lane: &DataLane, message: &OutgoingMessage, why: &Unanswered) {
    for ask in &message.asks {
        if let Some(pending) = lane.own_asks.close(*ask) {
            pending.fail(why.clone());
        }
    }
    let Some(flow) = message.flow.as_ref().filter(|_| message.asks.is_empty()) else { return };
    let to = match flow.target() {
        Target::Actor(actor) => format!("{}/{actor}", lane.peer),
        Target::Topic(topic) => format!("topic {topic} at {}", lane.peer),
    };
    lane.host.dead_letter(DeadLetter::new(to, "?", 1, DeadLetterReason::Refused(why.clone())));
}

#[cfg(test)]
mod tests;

#[cfg(test)]
mod head_tests;
