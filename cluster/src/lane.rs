//! The lanes of a link: one for control, one for the messages of actors.

mod asks;
mod bulk;
mod control;
mod data;
mod delivery;
mod draft;
mod driver;
mod frame;
mod frame_batch;
mod held_refusals;
mod host;
mod inbound;
mod outbox;
mod send_pauses;
mod signals;
mod watches;
mod write_buffer;

use serde::{Deserialize, Serialize};

pub use asks::OpenAsks;
pub(crate) use bulk::{Bulk, BulkThread};
pub(crate) use control::{
    ControlEnd, ControlLane, ControlMessage, ControlReader, ControlSender, SentBytes,
};
pub(crate) use data::{DataLane, LaneBounds, Obstacle};
pub(crate) use driver::LaneEnd;
#[cfg(feature = "fuzzing")]
pub(crate) use frame::read_frames;
pub(crate) use frame::{FRAME_BYTES_MAX, FrameError, Place, Tally, next_field, skip_field};
pub(crate) use host::{LaneHost, Publication};
pub(crate) use send_pauses::Target;

/// The number of bytes that are queued for one peer. Bytes that are currently being written are not
/// included.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Unsent {
    /// Bytes of cluster protocol messages. The link is closed when they exceed 64 MiB.
    pub control_bytes: usize,
    /// Bytes of messages, answers and publications, except large ones.
    ///
    /// Messages that have no credit from the peer wait in their senders and are not included.
    /// Queued messages therefore take at most 4 MiB plus one message per thread, or 16 MiB if the
    /// peer grants more. Answers take at most 16 MiB; at twice that, the link is closed.
    pub data_bytes: usize,
}
