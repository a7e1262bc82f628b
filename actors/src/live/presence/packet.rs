//! The one message that nodes exchange about presence.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::value::{VALUE_BYTES_MAX, Value};
use crate::codec::{self, Limits};

pub(super) const NAME_BYTES_MAX: usize = 1024;

const PACKET_BYTES_MAX: usize = 32 << 10;

/// The size of the entries at which a packet takes no further one.
pub(super) const FULL_BYTES: usize = 24 << 10;

/// The most that an entry takes beside its name or value.
pub(super) const ENTRY_BYTES: usize = 24;

/// The news of one node for one peer. Another layout needs another [`Packet::EXTENSION`].
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Packet {
    /// The first part of the ids of the sender's members.
    pub(super) origin: u64,
    /// True if the sender has handled the receiver's last news.
    pub(super) confirms: bool,
    /// The rooms that the sender uses no more. They apply before `opened`.
    pub(super) closed: Vec<Arc<str>>,
    /// The rooms whose members the sender wants, each with a rising number.
    pub(super) opened: Vec<(u64, Arc<str>)>,
    pub(super) updates: Vec<Update>,
    /// The sender has sent its members of the receiver's rooms up to this number.
    pub(super) answered: Option<u64>,
}

/// The current state of one of the sender's members.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Update {
    /// The receiver's number of the room. A room that is opened again has a new one.
    pub(super) room: u64,
    pub(super) member: u64,
    /// `None` if the member has left.
    pub(super) value: Option<Value>,
}

impl Packet {
    /// The name under which packets travel, with the version of their layout.
    pub const EXTENSION: &str = "umbel.presence.1";

    /// Returns the bytes of the packet.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        codec::encode(self, &mut bytes, PACKET_BYTES_MAX)
            .expect("a packet is filled only up to its limit");
        bytes
    }

    /// Reads a packet. Returns `None` if it is malformed or exceeds a limit.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        if bytes.len() > PACKET_BYTES_MAX {
            return None;
        }
        let packet: Self = codec::decode(bytes, Limits::default()).ok()?;
        let mut values = packet.updates.iter().filter_map(|it| it.value.as_ref());
        let is_valid = values.all(|it| it.len() <= VALUE_BYTES_MAX)
            && packet.opened.iter().all(|(_, name)| name.len() <= NAME_BYTES_MAX);
        is_valid.then_some(packet)
    }

    /// Returns whether the receiver must confirm the packet.
    pub(super) fn has_news(&self) -> bool {
        !(self.closed.is_empty() && self.opened.is_empty() && self.updates.is_empty())
            || self.answered.is_some()
    }
}
