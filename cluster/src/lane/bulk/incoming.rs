//! The large messages that are being received.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use thiserror::Error;
use tokio::time::Instant;
use umbel_actors::wire::Charge;

use super::super::frame::Frame;
use super::charge_of;
use super::grants::Grants;
use super::part::{Account, CHUNK_BYTES};

/// The time without new data after which a large message is dropped. It is long because the lane's
/// thread has a low priority and may not run for seconds on a busy machine.
pub(super) const STALL_TIMEOUT: Duration = Duration::from_secs(30);

/// The large messages that are being received from the peer, and assembled from chunks.
///
/// Memory grows with the received data, because an announced length reserves nothing. Credit bounds
/// the number of messages and their bytes.
pub(super) struct Incoming {
    bytes_max: usize,
    latest: u64,
    receiving: BTreeMap<u64, IncomingMessage>,
    messages: Received,
    answers: Received,
}

/// The charges of received messages, and the credit granted for them.
struct Received {
    charged: u64,
    grants: Arc<Grants>,
}

/// A large message that is being received.
pub(super) struct IncomingMessage {
    pub(super) head: Vec<u8>,
    pub(super) payload: Vec<u8>,
    pub(super) length: usize,
    /// The number of data lane bytes that must be delivered before this message.
    pub(super) after: u64,
    pub(super) charge: Charge,
    pub(super) started: Instant,
    pub(super) last_received: Instant,
}

/// The announcement of a large message.
pub(super) struct Begin<'a> {
    pub(super) id: u64,
    pub(super) length: u64,
    pub(super) after: u64,
    pub(super) head: &'a [u8],
}

/// The result of an announcement.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Begun {
    /// The message may be received.
    Accepted,
    /// The message is too large. Its chunks are ignored.
    TooLarge,
}

/// The reason why the parts of large messages do not fit together. The connection cannot continue.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub(crate) enum TransferError {
    #[error("a large message with id {id} after id {latest}")]
    Number { id: u64, latest: u64 },
    #[error("a part of large message {0}, which was not announced")]
    NotBegun(u64),
    #[error("a chunk at offset {offset} of a large message after {arrived} received bytes")]
    Offset { offset: u64, arrived: usize },
    #[error("more than the announced {length} bytes of a large message")]
    TooLong { length: usize },
    #[error("an empty chunk of a large message")]
    Empty,
    #[error("a large message with an invalid head")]
    Head,
    #[error("a large message that exceeds its credit")]
    Credit,
    #[error("the limit of large messages more than once")]
    Limit,
}

impl Incoming {
    pub(super) fn new(bytes_max: usize, messages: Arc<Grants>, answers: Arc<Grants>) -> Self {
        let received = |grants| Received { charged: 0, grants };
        let (messages, answers) = (received(messages), received(answers));
        Self { bytes_max, latest: 0, receiving: BTreeMap::new(), messages, answers }
    }

    pub(super) fn begin(
        &mut self,
        begin: &Begin<'_>,
        now: Instant,
    ) -> Result<Begun, TransferError> {
        let &Begin { id, length, after, head } = begin;
        if id <= self.latest {
            return Err(TransferError::Number { id, latest: self.latest });
        }
        self.latest = id;
        let (account, receiver) = account_of(head)?;
        let received = match account {
            Account::Messages => &mut self.messages,
            Account::Answers => &mut self.answers,
        };
        let length = usize::try_from(length).unwrap_or(usize::MAX);
        let bytes = charge_of(length);
        received.charged += u64::from(bytes);
        if received.charged > received.grants.granted() {
            return Err(TransferError::Credit);
        }
        let charge = received.grants.charge(receiver, bytes);
        if length > self.bytes_max {
            return Ok(Begun::TooLarge);
        }
        let (head, payload) = (head.to_vec(), Vec::new());
        let message = IncomingMessage {
            head,
            payload,
            length,
            after,
            charge,
            started: now,
            last_received: now,
        };
        self.receiving.insert(id, message);
        Ok(Begun::Accepted)
    }

    /// Stores a chunk. Returns the message if it is now complete.
    pub(super) fn chunk(
        &mut self,
        id: u64,
        offset: u64,
        bytes: &[u8],
        now: Instant,
    ) -> Result<Option<IncomingMessage>, TransferError> {
        if id > self.latest {
            return Err(TransferError::NotBegun(id));
        }
        // The message was refused or dropped here, but its sender did not know that yet.
        let Some(message) = self.receiving.get_mut(&id) else { return Ok(None) };
        let IncomingMessage { payload, length, .. } = message;
        let arrived = payload.len();
        if offset != arrived as u64 {
            return Err(TransferError::Offset { offset, arrived });
        }
        if bytes.len() > *length - arrived {
            return Err(TransferError::TooLong { length: *length });
        }
        if bytes.is_empty() && *length > 0 {
            return Err(TransferError::Empty);
        }
        if payload.capacity() - arrived < bytes.len() {
            // Double the capacity, but never beyond the announced length.
            let more = (*length - arrived).min(arrived.max(CHUNK_BYTES)).max(bytes.len());
            payload.reserve_exact(more);
        }
        payload.extend_from_slice(bytes);
        message.last_received = now;
        if payload.len() < *length {
            return Ok(None);
        }
        Ok(self.receiving.remove(&id))
    }

    /// Stops receiving a message, because its sender aborted it or it is not needed here.
    pub(super) fn remove(&mut self, id: u64) -> Result<Option<IncomingMessage>, TransferError> {
        if id > self.latest {
            return Err(TransferError::NotBegun(id));
        }
        Ok(self.receiving.remove(&id))
    }

    pub(super) fn head(&self, id: u64) -> Option<&[u8]> {
        self.receiving.get(&id).map(|message| message.head.as_slice())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.receiving.is_empty()
    }

    /// Removes and returns the messages that received no data after `since`.
    pub(super) fn stalled(&mut self, since: Instant) -> Vec<(u64, IncomingMessage)> {
        self.receiving.extract_if(.., |_, message| message.last_received <= since).collect()
    }
}

/// Returns the account of a message, and its receiver if that is an actor.
fn account_of(head: &[u8]) -> Result<(Account, Option<u64>), TransferError> {
    match Frame::read(head) {
        Ok(Frame::Message { actor, payload: [], .. }) => Ok((Account::Messages, Some(actor))),
        Ok(Frame::Publication { payload: [], .. }) => Ok((Account::Messages, None)),
        Ok(Frame::Answer { payload: [], .. }) => Ok((Account::Answers, None)),
        _ => Err(TransferError::Head),
    }
}

#[cfg(test)]
mod tests;
