//! The task that drives a data lane's stream.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use thiserror::Error;
use tokio::io::{AsyncRead, ReadBuf};
use umbel_actors::__private::TimeSlice;
use umbel_actors::wire::{self, Charge, Deliver, Unanswered, Wire};
use umbel_actors::{DeadLetter, DeadLetterReason, TraceContext, codec};

use super::asks::BadAsk;
use super::bulk::TransferError;
use super::data::{DataLane, encoded};
use super::delivery::{complete_ask, fenced, published, refusal, report_undeliverable, trace_of};
use super::frame::{self, Asks, Frame, FrameError, LENGTH_BYTES};
use super::frame_batch::FrameBatch;
use super::host::Publication;
use super::inbound::Accounts;
use super::outbox::{Barrier, MESSAGE_COSTS_BYTES};
use super::send_pauses::{PAUSED_MAX, TooManyPaused};
use super::write_buffer::WriteBuffer;
use crate::transport::ByteStream;

/// The state that only the lane's task uses.
///
/// A single `poll` drives the stream in both directions. It decodes many frames per read and
/// delivers their messages directly to mailboxes.
pub(super) struct Driver {
    lane: Arc<DataLane>,
    wire: Arc<dyn Wire>,
    stream: Box<dyn ByteStream>,
    /// Always fully initialized, because tokio-rustls would otherwise zero it on each read.
    input: Vec<u8>,
    filled: usize,
    slice: TimeSlice,
    /// True if the input has whole frames, for which the last slice had no time.
    has_frames: bool,
    write_buffer: WriteBuffer,
    /// The barriers in the write buffer that have not been passed.
    barriers: VecDeque<Barrier>,
    yielded: bool,
    /// True after the peer has shut down its writing side.
    peer_done: bool,
    /// The receiver of the last message. Consecutive messages often have the same one.
    last: Option<(u64, Arc<dyn Deliver>)>,
    accounts: Accounts,
}

/// The reason why a lane ended.
#[derive(Debug, Error)]
pub(crate) enum LaneEnd {
    /// This node closed the lane.
    #[error("closed by this node")]
    Closed,
    /// The peer closed the lane.
    #[error("closed by the peer")]
    ClosedByPeer,
    /// The connection failed.
    #[error("the connection failed: {0}")]
    Broken(#[source] std::io::Error),
    /// The peer sent an invalid frame.
    #[error("the peer sent {0}")]
    Malformed(#[source] FrameError),
    /// The peer used a correlation id that is out of bounds or in use.
    #[error("the peer used the correlation id {0:#x}, which is out of bounds or in use")]
    BadCorrelation(u64),
    /// The peer sent parts of large messages that do not fit together.
    #[error("the peer sent {0}")]
    TransferError(#[source] TransferError),
    /// The peer sent more than its credit allows.
    #[error("the peer sent more than its credit")]
    CreditExceeded,
    /// The peer paused more actors than can hold messages of this lane.
    #[error("the peer paused more than {PAUSED_MAX} actors")]
    TooManyPaused,
    /// The peer does not read the answers to its own messages.
    #[error("the peer does not read its answers")]
    Overfull,
}

/// The size of the read buffer between bursts. tokio-rustls returns at most one TLS record (16 KiB)
/// per read.
pub(super) const READ_BYTES: usize = 64 * 1024;

/// The number of bytes after which the lane's task yields to other tasks.
///
/// tokio runs an actor that this task wakes on the same thread, next after this task. Other threads
/// can only steal tasks from the run queue, which is where this task goes when it yields. Without
/// the yield, one thread did all the work of a node while others slept, which reduced the rate by a
/// fifth at 1 KiB per message.
pub(super) const READ_AT_ONCE_BYTES: usize = 256 * 1024;

/// The maximum number of read and write rounds before the task yields to other tasks.
const ROUNDS_MAX: usize = 64;

impl Driver {
    pub(super) fn new(lane: Arc<DataLane>, stream: Box<dyn ByteStream>) -> Self {
        Self {
            wire: lane.clone(),
            accounts: Accounts::new(lane.inbound.clone()),
            lane,
            stream,
            input: vec![0; READ_BYTES],
            filled: 0,
            slice: TimeSlice::default(),
            has_frames: false,
            write_buffer: WriteBuffer::new(0),
            barriers: VecDeque::new(),
            yielded: false,
            peer_done: false,
            last: None,
        }
    }

    pub(super) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<LaneEnd> {
        self.slice.reset();
        let mut all_read = 0;
        for _ in 0..ROUNDS_MAX {
            let read = match self.read(cx) {
                Ok(read) => read,
                Err(end) => return Poll::Ready(end),
            };
            let wrote = match self.write(cx) {
                Ok(wrote) => wrote,
                Err(end) => return Poll::Ready(end),
            };
            if self.has_frames {
                ready!(self.slice.poll_yield(cx));
            }
            if read == 0 && !wrote {
                return Poll::Pending;
            }
            all_read += read;
            if all_read >= READ_AT_ONCE_BYTES {
                break;
            }
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    }

    /// Reads once from the stream. Returns the number of bytes.
    fn read(&mut self, cx: &mut Context<'_>) -> Result<usize, LaneEnd> {
        if std::mem::take(&mut self.has_frames) {
            self.take_frames()?;
        }
        if self.peer_done || self.has_frames {
            return Ok(0);
        }
        let mut space = ReadBuf::new(&mut self.input[self.filled..]);
        match Pin::new(&mut self.stream).poll_read(cx, &mut space) {
            Poll::Pending => Ok(0),
            Poll::Ready(Err(why)) => Err(LaneEnd::Broken(why)),
            Poll::Ready(Ok(())) => {
                let bytes = space.filled().len();
                if bytes == 0 {
                    self.handle_end_of_stream()?;
                } else {
                    self.filled += bytes;
                    self.take_frames()?;
                }
                Ok(bytes)
            }
        }
    }

    fn handle_end_of_stream(&mut self) -> Result<(), LaneEnd> {
        if !self.lane.outbox.is_closed() {
            return Err(LaneEnd::ClosedByPeer);
        }
        if self.write_buffer.is_finished() {
            return Err(LaneEnd::Closed);
        }
        self.peer_done = true;
        Ok(())
    }

    fn take_frames(&mut self) -> Result<(), LaneEnd> {
        let input = std::mem::take(&mut self.input);
        let wire = self.wire.clone();
        let mut taken = 0;
        let mut wanted = READ_BYTES;
        let result = wire::scope(&wire, || {
            let mut batch = None;
            let all = loop {
                match self.first_frame(&input[taken..self.filled], &mut wanted) {
                    Ok(None) => break Ok(()),
                    Err(end) => break Err(end),
                    Ok(Some(_)) if self.slice.is_used_up() => {
                        self.has_frames = true;
                        break Ok(());
                    }
                    Ok(Some((frame, whole))) => {
                        self.slice.begin_turn();
                        taken += whole;
                        if let Err(end) = self.handle(frame, whole, &mut batch) {
                            break Err(end);
                        }
                    }
                }
            };
            // These messages were received before any error, so they are delivered in any case.
            self.deliver_batch(batch);
            all
        });
        self.lane.inbound.has_received(self.accounts.received());
        self.input = input;
        self.input.copy_within(taken..self.filled, 0);
        self.filled -= taken;
        // Make room for the frame that has begun, and shrink the buffer after a burst.
        if self.input.len() < wanted || self.input.len() > 2 * wanted.max(self.filled) {
            self.input.resize(wanted.max(self.filled), 0);
            self.input.shrink_to_fit();
        }
        result
    }

    /// Returns the first frame in `bytes` and its length with the length field. If the frame is
    /// incomplete, sets `wanted` to the buffer size that it needs.
    fn first_frame<'a>(
        &self,
        bytes: &'a [u8],
        wanted: &mut usize,
    ) -> Result<Option<(Frame<'a>, usize)>, LaneEnd> {
        let length =
            frame::first_length(bytes, self.lane.frame_bytes_max).map_err(LaneEnd::Malformed)?;
        let Some(length) = length else { return Ok(None) };
        let whole = LENGTH_BYTES + length;
        let Some(frame) = bytes.get(LENGTH_BYTES..whole) else {
            *wanted = whole.max(READ_BYTES);
            return Ok(None);
        };
        Ok(Some((Frame::read(frame).map_err(LaneEnd::Malformed)?, whole)))
    }

    /// Handles the frame that follows `batch` in the buffer. A message that can join the batch is
    /// delivered later with it. Any other frame causes the batch to be delivered first.
    fn handle<'a>(
        &mut self,
        frame: Frame<'a>,
        bytes: usize,
        batch: &mut Option<FrameBatch<'a>>,
    ) -> Result<(), LaneEnd> {
        if let Frame::Message { actor, schema, asks, trace, stamp: None, payload } = frame
            && asks.is_empty()
            && (trace.is_none() || self.lane.traces.is_none())
        {
            let charged = self.receive(bytes)?;
            if !batch.as_ref().is_some_and(|batch| batch.is_for(actor, schema)) {
                self.deliver_batch(batch.take());
            }
            let current = batch.get_or_insert_with(|| FrameBatch::new(actor, schema));
            current.push(payload, charged);
            if current.is_full() {
                self.deliver_batch(batch.take());
            }
            return Ok(());
        }
        self.deliver_batch(batch.take());
        // Borrow instead of cloning the `Arc`, which would cost two atomic operations per frame.
        let lane = &self.lane;
        match frame {
            Frame::Message { actor, schema, asks, trace, stamp, payload } => {
                let charged = self.receive(bytes)?;
                let outdated = !self.open_asks(asks)?;
                let charge = self.accounts.charge(actor, charged);
                self.lane.held.begin(asks.map(|ask| ask.correlation));
                let delivered = if asks.are_late() {
                    Err(Unanswered::Expired)
                } else if outdated {
                    Err(Unanswered::Dropped)
                } else {
                    let trace = trace_of(&self.lane, trace);
                    let fence = stamp.map(|stamp| (self.lane.host.clone(), stamp));
                    let undelivered =
                        fenced(fence, || self.deliver(actor, schema, &[payload], charge, trace));
                    undelivered.into_iter().next().map_or(Ok(()), Err)
                };
                if let Err(why) = delivered {
                    self.undelivered(actor, asks, why);
                }
                self.lane.held.end(|ask, why| self.lane.send_refusal(ask, &why));
            }
            Frame::Answer { correlation, asks, payload } => {
                // If an ask is already cancelled, decoding the answer fails, because the ask is
                // unknown.
                self.open_asks(asks)?;
                complete_ask(lane, correlation, asks, payload);
            }
            Frame::Refusal { correlation, why } => {
                if let Some(pending) = lane.own_asks.close(correlation) {
                    pending.fail(refusal(why, lane));
                }
            }
            Frame::Credit { granted } => lane.outbox.grant(granted),
            Frame::Cancel { correlation } => lane.peers_asks.cancel(correlation),
            Frame::Publication { topic, schema, trace, place, payload } => {
                let charged = self.receive(bytes)?;
                let charge = Charge::new(self.lane.inbound.clone(), charged);
                // A publication goes to no mailbox but still uses the window.
                self.accounts.make_room();
                let lane = &self.lane;
                let (from, limits) = (&lane.peer, lane.limits);
                let publication = Publication { from, place, topic, schema, payload, limits };
                published(trace_of(lane, trace), || lane.host.publication(&publication, charge));
            }
            Frame::Undelivered { actor, why } => {
                let why = DeadLetterReason::Refused(refusal(why, lane));
                let to = format!("{}/{actor}", lane.peer);
                lane.host.dead_letter(DeadLetter::new(to, "?", 1, why));
            }
            Frame::Pause { actor } => {
                lane.send_pauses.pause(actor).map_err(|_: TooManyPaused| LaneEnd::TooManyPaused)?;
            }
            Frame::Resume { actor } => lane.send_pauses.resume(actor),
            Frame::BulkWanted => {
                lane.bulk.note_wanted();
            }
            Frame::Ended { token, why } => {
                let why = codec::decode(why, lane.limits)
                    .map_err(|_| LaneEnd::Malformed(FrameError::Ended))?;
                lane.own_watches.ended(token, why);
            }
        }
        Ok(())
    }

    /// Charges a received message to the peer's credit, and returns the charge in bytes. The peer
    /// may exceed its credit by one frame per thread, because all its threads may see the last free
    /// byte at the same time.
    fn receive(&mut self, bytes: usize) -> Result<u32, LaneEnd> {
        let overdraft = 64 * self.lane.frame_bytes_max as u64;
        let granted = self.lane.inbound.granted();
        if self.accounts.received() > granted.saturating_add(overdraft) {
            return Err(LaneEnd::CreditExceeded);
        }
        let charged = bytes as u64 + MESSAGE_COSTS_BYTES;
        self.accounts.receive(charged);
        Ok(charged as u32)
    }

    fn deliver_batch(&mut self, batch: Option<FrameBatch<'_>>) {
        let Some(FrameBatch { actor, schema, payloads, charged }) = batch else { return };
        let charge = self.accounts.charge(actor, charged);
        for why in self.deliver(actor, schema, &payloads, charge, None) {
            self.undelivered(actor, Asks::default(), why);
        }
    }

    /// Registers the asks of a received message. Returns `false` if the slot of one of them already
    /// holds a later ask. In that case the peer had cancelled the older ask before its message was
    /// written, and another thread reused the slot first.
    fn open_asks(&self, asks: Asks<'_>) -> Result<bool, LaneEnd> {
        let mut all = true;
        for ask in asks {
            match self.lane.peers_asks.open(ask.correlation, ask.deadline()) {
                Ok(()) => {}
                Err(BadAsk::Stale) => all = false,
                Err(BadAsk::Slot | BadAsk::InUse) => {
                    return Err(LaneEnd::BadCorrelation(ask.correlation));
                }
            }
        }
        Ok(all)
    }

    /// Delivers messages to an actor's mailbox. Returns the reason for each message that was not
    /// delivered.
    fn deliver(
        &mut self,
        actor: u64,
        schema: u32,
        payloads: &[&[u8]],
        charge: Charge,
        trace: Option<TraceContext>,
    ) -> Vec<Unanswered> {
        let receiver = match &self.last {
            Some((id, receiver)) if *id == actor => receiver,
            _ => {
                let Some(receiver) = self.lane.host.actor(actor) else {
                    return vec![Unanswered::NoSuchActor; payloads.len()];
                };
                &self.last.insert((actor, receiver)).1
            }
        };
        let undelivered = receiver.deliver(payloads, schema, self.lane.limits, charge, trace);
        if !undelivered.is_empty() {
            self.last = None;
        }
        undelivered
    }

    fn undelivered(&self, actor: u64, asks: Asks<'_>, why: Unanswered) {
        let lane = &self.lane;
        if asks.is_empty() {
            let bytes = encoded(&why);
            lane.exempt(|buffer| {
                frame::undelivered(buffer, actor, &bytes);
            });
        }
        for ask in asks {
            lane.send_refusal(ask.correlation, &why);
        }
        report_undeliverable(lane, actor, why);
    }

    /// Writes queued frames to the stream. Returns whether any bytes were written.
    fn write(&mut self, cx: &mut Context<'_>) -> Result<bool, LaneEnd> {
        if self.write_buffer.is_finished() {
            return Ok(false);
        }
        let lane = &self.lane;
        if lane.outbox.has_overflowed() {
            return Err(LaneEnd::Overfull);
        }
        if self.write_buffer.is_empty() {
            // With several asks in flight, the actors that answer or ask next will probably run
            // soon. Yielding once lets their frames go out together. With a single ask it would
            // only add latency.
            if lane.asks_in_flight() > 1 && !self.yielded && !lane.outbox.is_empty() {
                self.yielded = true;
                cx.waker().wake_by_ref();
                return Ok(false);
            }
            self.yielded = false;
            let buffer = self.write_buffer.buffer();
            if !lane.outbox.take_with_barriers(buffer, &mut self.barriers, cx.waker())
                && lane.outbox.is_closed()
            {
                return self.finish(cx);
            }
        }
        let is_open = |it: &mut Barrier| !lane.signals.must_wait_for(it.signals, cx.waker());
        while self.barriers.pop_front_if(is_open).is_some() {}
        let wrote = match self.barriers.front() {
            Some(barrier) => self.write_buffer.write_until(barrier.offset, &mut self.stream, cx)?,
            None => self.write_buffer.write(&mut self.stream, cx)?,
        };
        if !self.write_buffer.is_empty() {
            lane.outbox.set_blocked(cx.waker());
            if lane.outbox.has_overflowed() {
                return Err(LaneEnd::Overfull);
            }
        }
        Ok(wrote)
    }

    /// Shuts down the stream after the lane was closed and everything is written.
    fn finish(&mut self, cx: &mut Context<'_>) -> Result<bool, LaneEnd> {
        let peer_first = self.lane.peer_shuts_down_first();
        self.write_buffer.finish(&mut self.stream, cx, peer_first, self.peer_done)?;
        Ok(false)
    }
}
