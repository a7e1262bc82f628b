//! The sending of a snapshot, in parts that each fit a packet.

use std::sync::Arc;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::format::{Applied, Ballot, Bytes, version_of};
use super::kept::Base;
use super::packet::{Answer, Request};
use super::peers::{NoAnswer, Peer};

/// Maximum length of a part.
const PART_BYTES: usize = 16 * 1024;

/// A part of a snapshot. An empty one only asks how much the voter has.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Part {
    pub(super) leader: Ballot,
    applied: Applied,
    /// The length of the whole table.
    length: usize,
    offset: usize,
    bytes: Bytes,
}

impl Part {
    /// Returns the part of a snapshot that begins at `offset`. It is empty beyond the end.
    pub(super) fn of(leader: Ballot, base: &Base, offset: usize) -> Self {
        let table = &base.table.0;
        let rest = table.get(offset..).unwrap_or_default();
        let bytes = Bytes(rest[..rest.len().min(PART_BYTES)].to_vec());
        Self { leader, applied: base.applied.clone(), length: table.len(), offset, bytes }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.bytes.0.is_empty()
    }

    /// Returns the version that a receiver needs. Only the first part shows that of the snapshot.
    pub(super) fn version(&self) -> u8 {
        version_of((self.offset == 0).then_some(&self.bytes.0))
    }
}

/// Sends the parts that a voter lacks. Returns the vote with which it has accepted or refused the snapshot.
pub(super) async fn send(peer: &Peer, leader: Ballot, base: &Base) -> Result<Ballot, NoAnswer> {
    let mut offset = base.table.0.len();
    loop {
        match peer.ask(Request::Snapshot(Part::of(leader, base, offset))).await? {
            Answer::Received(length) => offset = length,
            Answer::Installed(vote) => return Ok(vote),
            _ => return Err(NoAnswer::Unexpected),
        }
    }
}

/// The newest snapshot that a voter receives, and its sender. It stays until the next one begins, because the
/// answer to its last part may be lost.
#[derive(Default)]
pub(super) struct Assembly(Mutex<Option<(Ballot, Arc<Base>)>>);

impl Assembly {
    /// Adds a part, if it is the next one. Returns the snapshot if that is complete, and otherwise its length so far.
    pub(super) fn add(&self, part: Part) -> Result<Arc<Base>, usize> {
        let Part { leader, applied, length, offset, bytes } = part;
        let mut newest = self.0.lock();
        // A leader has only one snapshot for each position, so parts of different attempts fit together.
        newest.take_if(|(sender, base)| *sender != leader || base.applied != applied);
        let empty = || (leader, Arc::new(Base { applied, table: Bytes(Vec::new()) }));
        let (_, base) = newest.get_or_insert_with(empty);
        if offset < length && offset == base.table.0.len() {
            Arc::make_mut(base).table.0.extend(bytes.0);
        }
        let received = base.table.0.len();
        if received < length { Err(received) } else { Ok(base.clone()) }
    }
}
