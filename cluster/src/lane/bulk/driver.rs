//! The task that drives a bulk lane's stream.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, ReadBuf};
use tokio::time::{Instant, Sleep, sleep};
use umbel_actors::codec;
use umbel_actors::wire::{Unanswered, Wire};

use super::super::data::{DataLane, encoded};
use super::super::driver::LaneEnd;
use super::super::frame::{self, LENGTH_BYTES};
use super::super::write_buffer::WriteBuffer;
use super::delivery;
use super::incoming::{Begin, Begun, Incoming, IncomingMessage, STALL_TIMEOUT, TransferError};
use super::part::{CHUNK_BYTES, PART_BYTES_MAX, Part};
use crate::transport::ByteStream;

/// The state that only the lane's task uses.
pub(super) struct Driver {
    lane: Arc<DataLane>,
    wire: Arc<dyn Wire>,
    stream: Box<dyn ByteStream>,
    /// Always fully initialized, because tokio-rustls would otherwise zero it on each read.
    input: Vec<u8>,
    filled: usize,
    write_buffer: WriteBuffer,
    /// True after the peer has shut down its writing side.
    peer_done: bool,
    incoming: Incoming,
    /// Complete messages that wait for earlier messages of the data lane.
    ready: VecDeque<(u64, IncomingMessage)>,
    /// The timer for the next check for stalled messages.
    stall_timer: Option<Pin<Box<Sleep>>>,
    has_limit: bool,
}

/// The maximum number of read and write rounds before the task yields. They handle 256 KiB, which
/// takes about 0.2 ms if the task shares its thread with others.
const ROUNDS_MAX: usize = 16;

impl Driver {
    pub(super) fn new(lane: Arc<DataLane>, stream: Box<dyn ByteStream>, has_limit: bool) -> Self {
        let bulk = &lane.bulk;
        let incoming = Incoming::new(bulk.bytes_max, bulk.messages.clone(), bulk.answers.clone());
        Self {
            wire: lane.clone(),
            incoming,
            lane,
            stream,
            input: vec![0; LENGTH_BYTES + PART_BYTES_MAX],
            filled: 0,
            write_buffer: WriteBuffer::new(CHUNK_BYTES + 64),
            peer_done: false,
            ready: VecDeque::new(),
            stall_timer: None,
            has_limit,
        }
    }

    pub(super) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<LaneEnd> {
        for _ in 0..ROUNDS_MAX {
            let turn = self.read(cx).and_then(|read| {
                self.deliver_ready(cx);
                Ok(read | self.write(cx)?)
            });
            match turn {
                Err(end) => return Poll::Ready(end),
                Ok(true) => {}
                Ok(false) if self.drop_stalled(cx) => {}
                Ok(false) => return Poll::Pending,
            }
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    }

    /// Reads once from the stream. Returns whether any bytes were read.
    fn read(&mut self, cx: &mut Context<'_>) -> Result<bool, LaneEnd> {
        if self.peer_done {
            return Ok(false);
        }
        let mut space = ReadBuf::new(&mut self.input[self.filled..]);
        match Pin::new(&mut self.stream).poll_read(cx, &mut space) {
            Poll::Pending => Ok(false),
            Poll::Ready(Err(why)) => Err(LaneEnd::Broken(why)),
            Poll::Ready(Ok(())) => {
                let bytes = space.filled().len();
                if bytes > 0 {
                    self.filled += bytes;
                    return self.take_parts().map(|()| true);
                }
                if !self.lane.bulk.state.lock().closed {
                    return Err(LaneEnd::ClosedByPeer);
                }
                if self.write_buffer.is_finished() {
                    return Err(LaneEnd::Closed);
                }
                self.peer_done = true;
                Ok(false)
            }
        }
    }

    fn take_parts(&mut self) -> Result<(), LaneEnd> {
        let input = std::mem::take(&mut self.input);
        let (mut taken, mut result) = (0, Ok(()));
        while result.is_ok() {
            let rest = &input[taken..self.filled];
            let length = match frame::first_length(rest, PART_BYTES_MAX) {
                Ok(Some(length)) => length,
                Ok(None) => break,
                Err(why) => {
                    result = Err(LaneEnd::Malformed(why));
                    break;
                }
            };
            let Some(body) = rest.get(LENGTH_BYTES..LENGTH_BYTES + length) else { break };
            taken += LENGTH_BYTES + length;
            result = Part::read(body)
                .map_err(LaneEnd::Malformed)
                .and_then(|part| self.take(part).map_err(LaneEnd::TransferError));
        }
        self.input = input;
        self.input.copy_within(taken..self.filled, 0);
        self.filled -= taken;
        result?;
        if self.lane.bulk.state.lock().overfull { Err(LaneEnd::Overfull) } else { Ok(()) }
    }

    fn take(&mut self, part: Part<'_>) -> Result<(), TransferError> {
        let bulk = &self.lane.bulk;
        match part {
            Part::Begin { id, length, after, head } => {
                let begin = Begin { id, length, after, head };
                let begun = self.incoming.begin(&begin, Instant::now())?;
                let wanted = match begun {
                    Begun::Accepted => delivery::is_wanted(&self.lane, head),
                    Begun::TooLarge => Err(too_large(length, bulk.bytes_max)),
                };
                if let Err(why) = wanted {
                    self.incoming.remove(id)?;
                    self.refuse(id, head, &why);
                }
            }
            Part::Chunk { id, offset, bytes } => {
                let now = Instant::now();
                if let Some(whole) = self.incoming.chunk(id, offset, bytes, now)? {
                    self.ready.push_back((id, whole));
                } else if let Some(head) = self.incoming.head(id)
                    && let Err(why) = delivery::is_wanted(&self.lane, head)
                    && let Some(dropped) = self.incoming.remove(id)?
                {
                    self.refuse(id, &dropped.head, &why);
                }
            }
            Part::Abort { id } => drop(self.incoming.remove(id)?),
            Part::Delivered { id } => bulk.finished(id, None),
            Part::Refused { id, why } => {
                let why = codec::decode(why, self.lane.limits).unwrap_or_else(|why| {
                    Unanswered::Undecodable(format!("the refusal itself: {why}"))
                });
                bulk.finished(id, Some(why));
            }
            Part::Credit { account, granted } => bulk.grant(account, granted),
            Part::Limit { bytes } => {
                if std::mem::replace(&mut self.has_limit, true) {
                    return Err(TransferError::Limit);
                }
                bulk.limit(bytes);
            }
        }
        Ok(())
    }

    /// Delivers each complete message for which all earlier messages have been delivered.
    fn deliver_ready(&mut self, cx: &Context<'_>) {
        for _ in 0..self.ready.len() {
            let (id, whole) = self.ready.pop_front().expect("the queue has this many messages");
            if self.lane.inbound.must_wait_for(whole.after, cx.waker()) {
                self.ready.push_back((id, whole));
                continue;
            }
            let IncomingMessage { head, payload, started, charge, .. } = whole;
            match delivery::deliver(&self.lane, &self.wire, &head, &payload, started, charge) {
                Ok(()) => self.lane.bulk.reply(&Part::Delivered { id }),
                Err(why) => self.refuse(id, &head, &why),
            }
        }
    }

    fn refuse(&self, id: u64, head: &[u8], why: &Unanswered) {
        delivery::report_undeliverable(&self.lane, head, why);
        self.lane.bulk.reply(&Part::Refused { id, why: &encoded(why) });
    }

    /// Drops stalled messages. Returns `true` if the timer had expired.
    fn drop_stalled(&mut self, cx: &mut Context<'_>) -> bool {
        if self.incoming.is_empty() && self.ready.is_empty() {
            self.stall_timer = None;
            return false;
        }
        let stall_timer = self.stall_timer.get_or_insert_with(|| Box::pin(sleep(STALL_TIMEOUT)));
        if stall_timer.as_mut().poll(cx).is_pending() {
            return false;
        }
        self.stall_timer = None;
        let Some(since) = Instant::now().checked_sub(STALL_TIMEOUT) else { return true };
        let mut stalled = self.incoming.stalled(since);
        // Also drop messages that wait for data lane bytes that never arrive, because the sender
        // announced a wrong number.
        let (late, waiting) = std::mem::take(&mut self.ready)
            .into_iter()
            .partition(|(_, one)| one.last_received <= since);
        self.ready = waiting;
        stalled.extend::<VecDeque<_>>(late);
        for (id, IncomingMessage { head, payload, length, .. }) in stalled {
            let arrived = payload.len();
            let why =
                format!("{arrived} of {length} bytes arrived, then none for {STALL_TIMEOUT:?}");
            self.refuse(id, &head, &Unanswered::Undecodable(why));
        }
        true
    }

    /// Writes queued frames to the stream. Returns whether any bytes were written.
    fn write(&mut self, cx: &mut Context<'_>) -> Result<bool, LaneEnd> {
        if self.write_buffer.is_finished() {
            return Ok(false);
        }
        if self.write_buffer.is_empty() {
            let mut state = self.lane.bulk.state.lock();
            if !state.outgoing.write(self.write_buffer.buffer(), &self.lane.signals) {
                match &mut state.waker {
                    Some(kept) => kept.clone_from(cx.waker()),
                    none => *none = Some(cx.waker().clone()),
                }
                let closed = state.closed && (self.peer_done || state.outgoing.is_idle());
                drop(state);
                return if closed {
                    self.finish(cx)
                } else {
                    self.write_buffer.flush(&mut self.stream, cx).map(|()| false)
                };
            }
        }
        self.write_buffer.write(&mut self.stream, cx)
    }

    /// Shuts down the stream after the lane was closed, everything is written, and every outcome is
    /// known.
    fn finish(&mut self, cx: &mut Context<'_>) -> Result<bool, LaneEnd> {
        let peer_first = self.lane.bulk.peer_shuts_down_first.load(Ordering::Acquire);
        self.write_buffer.finish(&mut self.stream, cx, peer_first, self.peer_done)?;
        Ok(false)
    }
}

fn too_large(length: u64, bytes_max: usize) -> Unanswered {
    Unanswered::Undecodable(format!("its {length} bytes exceed the limit of {bytes_max} bytes"))
}
