//! The lane for cluster protocol messages between nodes.

mod window;

use std::sync::Arc;
use std::task::Poll;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use thiserror::Error;
use tokio::io::{AsyncReadExt, AsyncWriteExt, ReadHalf, WriteHalf};
use umbel_actors::__private::deadlock::Wait;
use umbel_actors::codec::{self, DecodeError, EncodeError, Limits};

use self::window::{Class, Window};
use super::frame::{FrameError, skip_field};
use super::outbox::Outbox;
use super::signals::Signals;
use crate::extension::{ExtensionName, PacketError};
use crate::protocol::Control;
use crate::topics::Announcement;
use crate::transport::ByteStream;

/// A message on the control lane of a link.
///
/// All but those of [`Control`] start with the byte [`TAGGED`] and a tag. A receiver must understand
/// tags that have their highest bit set, and skips other unknown ones.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ControlMessage {
    /// A message without a tag.
    Core(Control),
    /// A packet of an extension.
    Packet(ExtensionName, Vec<u8>),
    /// The second part of the answer to a heartbeat.
    Sent(SentBytes),
    /// A part of the answer to a heartbeat: a subscriber that makes publishers wait holds credit of this link.
    Holding,
    /// The long waits on the sender's node, for the detection of deadlocks.
    Blocked(Vec<Wait>),
    /// Changes of the sender's subscriptions.
    Subscriptions(Announcement),
}

/// The least number of bytes that the sender has queued on each lane since the lane opened. A lane
/// is absent if it is not open, or if its task has not run since the previous report.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SentBytes {
    pub(crate) data: Option<u64>,
    pub(crate) bulk: Option<u64>,
    pub(crate) rider: Option<u64>,
}

/// The first byte of a tagged message. No variant of [`Control`] has this index.
const TAGGED: u8 = 0x7f;
const PACKET: u8 = 2;
const SENT: u8 = 3;
const HOLDING: u8 = 5;
const BLOCKED: u8 = 6;
const SUBSCRIPTIONS: u8 = 7;

/// The maximum size of a message on a control lane: 256 registry entries of 7 KiB, plus some
/// headroom.
const CONTROL_BYTES_MAX: usize = 4 << 20;

/// The number of queued bytes above which the link to a slow peer is closed.
///
/// Snapshots are sent in parts, as room becomes available, and registrations wait while more than
/// [`CONGESTED_BYTES`] are queued. So only a peer that reads nothing reaches this limit.
const BACKLOG_BYTES_MAX: usize = 64 << 20;

/// The number of queued bytes above which messages that are not urgent should wait. The next part
/// of a snapshot is smaller than this.
const CONGESTED_BYTES: usize = 4 << 20;

/// The number of queued bytes below which the next part of a snapshot is sent. This is enough to
/// keep the lane busy.
const ROOM_BYTES: usize = 256 << 10;

/// The number of queued bytes above which packets of extensions are refused. Heartbeats behind them
/// arrive after at most 0.1 s on a network of 100 Mbit/s.
const PACKETS_BYTES_MAX: usize = 1 << 20;

/// The sending half of a control lane. It is shared and never blocks.
#[derive(Clone, Debug)]
pub(crate) struct ControlSender {
    outbox: Arc<Outbox>,
    /// Frames move from here to the outbox under this lock, so they keep their order.
    window: Arc<Mutex<Window>>,
    signals: Arc<Signals>,
}

/// The reason why a control lane ended.
#[derive(Debug, Error)]
pub(crate) enum ControlEnd {
    #[error("closed by the peer")]
    ClosedByPeer,
    #[error("the connection failed: {0}")]
    Broken(#[source] std::io::Error),
    #[error("a control message of {0} bytes exceeds the limit of {CONTROL_BYTES_MAX} bytes")]
    TooLarge(usize),
    #[error("cannot decode a control message: {0}")]
    Undecodable(#[source] DecodeError),
    #[error("cannot read a control message: {0}")]
    Unknown(#[from] FrameError),
}

impl ControlEnd {
    /// Returns whether the peer violated the protocol, as opposed to a failed connection.
    pub(crate) fn is_violation(&self) -> bool {
        matches!(self, Self::TooLarge(_) | Self::Undecodable(_) | Self::Unknown(_))
    }
}

impl ControlSender {
    /// Creates the sending half of a lane. It shares `signals` with the data lane, whose messages wait for them.
    pub(crate) fn new(signals: Arc<Signals>) -> Self {
        Self { outbox: Arc::new(Outbox::new(BACKLOG_BYTES_MAX)), window: Arc::default(), signals }
    }

    /// Queues a message. Does nothing if the lane is closed.
    pub(crate) fn send(&self, message: &Control) {
        self.send_as(message, Class::of_core(message));
    }

    fn send_as(&self, message: &Control, class: Class) {
        let mut bytes = vec![0; 4];
        let encoded = codec::encode(message, &mut bytes, CONTROL_BYTES_MAX);
        Self::append([self], bytes, &encoded, class);
    }

    /// Queues a message on several lanes.
    pub(crate) fn send_to_all<'a>(
        lanes: impl IntoIterator<Item = &'a Self>,
        message: &ControlMessage,
    ) {
        // The change of one registration or subscription usually fits.
        let mut bytes = Vec::with_capacity(128);
        bytes.extend([0_u8; 4]);
        let encoded = match message {
            ControlMessage::Core(message) => codec::encode(message, &mut bytes, CONTROL_BYTES_MAX),
            ControlMessage::Packet(name, packet) => put_tagged(&mut bytes, PACKET, &(name, packet)),
            ControlMessage::Sent(sent) => put_tagged(&mut bytes, SENT, sent),
            ControlMessage::Holding => put_tagged(&mut bytes, HOLDING, &()),
            ControlMessage::Blocked(waits) => put_tagged(&mut bytes, BLOCKED, waits),
            ControlMessage::Subscriptions(changes) => {
                put_tagged(&mut bytes, SUBSCRIPTIONS, changes)
            }
        };
        Self::append(lanes, bytes, &encoded, Class::of(message));
    }

    /// Queues a packet of an extension, unless too much is queued already. Threads that send at the
    /// same time may exceed the limit by a packet each.
    pub(crate) fn send_packet(
        &self,
        extension: ExtensionName,
        packet: Vec<u8>,
    ) -> Result<(), PacketError> {
        if self.outbox.is_closed() {
            return Err(PacketError::NotLinked);
        }
        if self.outbox.bytes() > PACKETS_BYTES_MAX {
            return Err(PacketError::Full);
        }
        Self::send_to_all([self], &ControlMessage::Packet(extension, packet));
        Ok(())
    }

    /// Appends `bytes` to the lanes. The first four bytes are reserved for the length of the rest.
    fn append<'a>(
        lanes: impl IntoIterator<Item = &'a Self>,
        mut bytes: Vec<u8>,
        encoded: &Result<(), EncodeError>,
        class: Class,
    ) {
        let length = (bytes.len() - 4) as u32;
        bytes[..4].copy_from_slice(&length.to_le_bytes());
        for lane in lanes {
            if let Err(why) = encoded {
                // Our own messages keep within the size limit, so this is a bug. Close the link,
                // because it would lack a message.
                tracing::error!(target: "umbel", %why, "cannot encode a control message");
                lane.outbox.close();
                continue;
            }
            if class == Class::Urgent {
                lane.write(&bytes);
            } else {
                lane.enqueue(bytes.clone(), class);
            }
        }
    }

    fn write(&self, frame: &[u8]) {
        let queued = self.outbox.send_exempt(|buffer| buffer.extend_from_slice(frame));
        if queued.is_ok_and(|bytes| bytes > BACKLOG_BYTES_MAX) {
            self.outbox.close();
        }
    }

    fn enqueue(&self, frame: Vec<u8>, class: Class) {
        let mut window = self.window.lock();
        if self.outbox.is_closed() {
            return;
        }
        window.push(frame, self.signals.sent());
        if class == Class::Signal {
            self.signals.add();
        }
        self.release(&mut window);
        if window.waiting_bytes() + self.outbox.bytes() > BACKLOG_BYTES_MAX {
            self.outbox.close();
        }
    }

    fn release(&self, window: &mut Window) {
        while let Some((frame, ping)) = window.release() {
            self.write(&frame);
            if let Some(ping) = ping {
                self.send_as(&ping, Class::Urgent);
            }
        }
    }

    fn ping_signals(&self, window: &mut Window) {
        if let Some(ping) = window.ping_signals(self.signals.sent()) {
            self.send_as(&ping, Class::Urgent);
        }
    }

    /// Handles the peer's answer to a ping, for which frames may be waiting.
    pub(crate) fn ponged(&self, token: u64) {
        let mut window = self.window.lock();
        window.ponged(token);
        self.release(&mut window);
        self.ping_signals(&mut window);
    }

    /// Returns whether so much is queued for the peer that messages that are not urgent should
    /// wait.
    pub(crate) fn is_congested(&self) -> bool {
        !self.outbox.is_closed() && self.bytes() > CONGESTED_BYTES
    }

    /// Returns whether so little is queued that a message which is not urgent may be added.
    pub(crate) fn has_room(&self) -> bool {
        self.bytes() <= ROOM_BYTES
    }

    /// Returns the number of queued bytes.
    pub(crate) fn bytes(&self) -> usize {
        self.window.lock().waiting_bytes() + self.outbox.bytes()
    }

    /// Returns whether nothing is queued.
    pub(crate) fn is_idle(&self) -> bool {
        self.outbox.is_closed() || self.bytes() == 0
    }

    /// Writes what is queued, then ends the lane.
    pub(crate) fn close(&self) {
        let mut window = self.window.lock();
        for frame in window.drain() {
            self.write(&frame);
        }
        self.outbox.close();
    }
}

fn put_tagged(bytes: &mut Vec<u8>, tag: u8, body: &impl Serialize) -> Result<(), EncodeError> {
    bytes.extend([TAGGED, tag]);
    codec::encode(body, bytes, CONTROL_BYTES_MAX)
}

/// The two halves of a control lane's stream. Each half has its own task, because messages are rare
/// here and only their order matters.
pub(crate) struct ControlLane {
    reader: ReadHalf<Box<dyn ByteStream>>,
    writer: WriteHalf<Box<dyn ByteStream>>,
}

impl ControlLane {
    pub(crate) fn new(stream: Box<dyn ByteStream>) -> Self {
        let (reader, writer) = tokio::io::split(stream);
        Self { reader, writer }
    }

    pub(crate) fn split(self) -> (ControlReader, ControlWriter) {
        (ControlReader { stream: self.reader, bytes: Vec::new() }, ControlWriter(self.writer))
    }
}

pub(crate) struct ControlReader {
    stream: ReadHalf<Box<dyn ByteStream>>,
    bytes: Vec<u8>,
}

impl ControlReader {
    /// Receives the next message that this version knows. Unknown optional messages are skipped.
    pub(crate) async fn next(&mut self) -> Result<ControlMessage, ControlEnd> {
        loop {
            self.read().await?;
            let decoded = match &self.bytes[..] {
                [TAGGED, PACKET, body @ ..] => codec::decode(body, Limits::default())
                    .map(|(extension, packet)| ControlMessage::Packet(extension, packet)),
                [TAGGED, SENT, body @ ..] => {
                    codec::decode(body, Limits::default()).map(ControlMessage::Sent)
                }
                [TAGGED, HOLDING, ..] => Ok(ControlMessage::Holding),
                [TAGGED, BLOCKED, body @ ..] => {
                    codec::decode(body, Limits::default()).map(ControlMessage::Blocked)
                }
                [TAGGED, SUBSCRIPTIONS, body @ ..] => {
                    codec::decode(body, Limits::default()).map(ControlMessage::Subscriptions)
                }
                [TAGGED, tag, ..] => {
                    skip_field(*tag)?;
                    continue;
                }
                body => codec::decode(body, Limits::default()).map(ControlMessage::Core),
            };
            return decoded.map_err(ControlEnd::Undecodable);
        }
    }

    /// Reads the bytes of the next message.
    async fn read(&mut self) -> Result<(), ControlEnd> {
        let mut length = [0; 4];
        let read = self.stream.read_exact(&mut length).await;
        read.map_err(|why| match why.kind() {
            std::io::ErrorKind::UnexpectedEof => ControlEnd::ClosedByPeer,
            _ => ControlEnd::Broken(why),
        })?;
        let length = u32::from_le_bytes(length) as usize;
        if length > CONTROL_BYTES_MAX {
            return Err(ControlEnd::TooLarge(length));
        }
        self.bytes.clear();
        // The buffer grows with the received data, not with the announced length.
        let mut body = (&mut self.stream).take(length as u64);
        body.read_to_end(&mut self.bytes).await.map_err(ControlEnd::Broken)?;
        if self.bytes.len() < length {
            return Err(ControlEnd::ClosedByPeer);
        }
        Ok(())
    }
}

pub(crate) struct ControlWriter(WriteHalf<Box<dyn ByteStream>>);

impl ControlWriter {
    /// Writes queued messages until the sender is closed. Calls `room`, which may queue more,
    /// whenever little is left.
    pub(crate) async fn run(
        mut self,
        sender: ControlSender,
        room: impl Fn(),
    ) -> Result<(), std::io::Error> {
        let mut output = Vec::new();
        loop {
            let taken = std::future::poll_fn(|cx| {
                sender.ping_signals(&mut sender.window.lock());
                if sender.outbox.take(&mut output, cx.waker()) {
                    Poll::Ready(true)
                } else if sender.outbox.is_closed() {
                    Poll::Ready(false)
                } else {
                    Poll::Pending
                }
            });
            if !taken.await {
                return self.0.shutdown().await;
            }
            self.0.write_all(&output).await?;
            self.0.flush().await?;
            output.clear();
            if sender.has_room() {
                room();
            }
        }
    }
}

#[cfg(test)]
mod tests;
