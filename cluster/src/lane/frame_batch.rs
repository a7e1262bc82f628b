//! Consecutive messages that are delivered together.

use super::inbound::WINDOW_BYTES;
use super::outbox::MESSAGE_COSTS_BYTES;

/// Consecutive messages in the read buffer that are for one actor and contain no asks.
///
/// They are delivered together with a single charge, which the last message carries. A mailbox is
/// read in order, so no credit is released too early. Each charge costs the lane's task and the
/// actor a transfer of the cache line that holds the account, so one charge per batch is faster.
pub(super) struct FrameBatch<'a> {
    pub(super) actor: u64,
    pub(super) schema: u32,
    pub(super) payloads: Vec<&'a [u8]>,
    /// The credit that these messages use, in bytes.
    pub(super) charged: u32,
}

/// The credit at which a batch is full, in bytes. The last message may exceed it.
const CHARGED_BYTES: u64 = WINDOW_BYTES / 64;

impl<'a> FrameBatch<'a> {
    pub(super) fn new(actor: u64, schema: u32) -> Self {
        let most = CHARGED_BYTES.div_ceil(MESSAGE_COSTS_BYTES) as usize;
        Self { actor, schema, payloads: Vec::with_capacity(most), charged: 0 }
    }

    /// Returns whether a message with this actor and schema can join the batch.
    #[inline]
    pub(super) fn is_for(&self, actor: u64, schema: u32) -> bool {
        self.actor == actor && self.schema == schema
    }

    #[inline]
    pub(super) fn push(&mut self, payload: &'a [u8], charged: u32) {
        self.payloads.push(payload);
        self.charged += charged;
    }

    /// Returns whether the batch must be delivered now, regardless of what follows.
    #[inline]
    pub(super) fn is_full(&self) -> bool {
        u64::from(self.charged) >= CHARGED_BYTES
    }
}

#[cfg(test)]
mod tests;
