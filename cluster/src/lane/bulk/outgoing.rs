//! The large messages that are being sent.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use super::super::send_pauses::Flow;
use super::super::signals::Signals;
use super::flush::Ticket;
use super::part::{CHUNK_BYTES, Part};
use super::{WINDOW_BYTES, charge_of};

/// The large messages that this end sends: those being written, in turns, and those that are
/// written but not confirmed by the peer.
#[derive(Debug, Default)]
pub(super) struct Outgoing {
    latest: u64,
    /// The number of signals for which the latest transfer waits. No later one waits for fewer.
    signals: u64,
    /// The number of chunks that were written, without those of answers.
    pub(super) message_chunks: u64,
    /// Encoded replies to the peer. They are written before anything else.
    replies: Vec<u8>,
    /// The messages being written. They take turns, one chunk each.
    active: VecDeque<Transfer>,
    /// Answers that wait for credit.
    answers: VecDeque<OutgoingMessage>,
    answers_charged: u64,
    answers_granted: u64,
    /// Completely written messages whose outcome the peer has not reported.
    written: BTreeMap<u64, OutgoingMessage>,
    /// True if the lane has ended before it had written a message or an answer.
    has_dropped: bool,
}

/// A large message that is queued on the lane.
#[derive(Debug)]
pub(super) struct OutgoingMessage {
    /// A frame of the data lane without its payload and length field.
    pub(super) head: Vec<u8>,
    /// Shared, because several lanes may send the same payload.
    pub(super) payload: Arc<Vec<u8>>,
    /// The correlation ids of the asks in it.
    pub(super) asks: Vec<u64>,
    /// The flow that is paused until this message is delivered. `None` for an answer.
    pub(super) flow: Option<Flow>,
    /// The number of data lane bytes that must be delivered before this message.
    pub(super) after: u64,
    /// The number of signals that the peer must confirm first.
    pub(super) signals: u64,
    /// The ticket that delays a flush until this message has an outcome.
    pub(super) _ticket: Ticket,
}

#[derive(Debug)]
struct Transfer {
    id: u64,
    message: OutgoingMessage,
    /// The number of bytes that are written. `None` until the message is announced to the peer.
    sent: Option<usize>,
}

/// A large message that was cancelled at this end.
#[derive(Debug)]
pub(super) struct Cancelled {
    pub(super) message: OutgoingMessage,
    /// True if the peer was never sent any part of it. Its charge must then be returned here.
    pub(super) unsent: bool,
}

impl Outgoing {
    /// Queues a message or an answer for which credit was acquired.
    pub(super) fn send(&mut self, mut message: OutgoingMessage) {
        self.signals = self.signals.max(message.signals);
        message.signals = self.signals;
        self.latest += 1;
        self.active.push_back(Transfer { id: self.latest, message, sent: None });
    }

    /// Queues an answer until it has credit. The caller must have checked that there is room for
    /// it.
    pub(super) fn answer(&mut self, message: OutgoingMessage) {
        self.answers.push_back(message);
        self.admit_answers();
    }

    /// Removes and returns the answers that wait for credit.
    pub(super) fn take_waiting_answers(&mut self) -> VecDeque<OutgoingMessage> {
        std::mem::take(&mut self.answers)
    }

    /// Returns the number of payload bytes that are held until they are written.
    pub(super) fn bytes(&self) -> usize {
        let active = self.active.iter().map(|one| &one.message);
        active.chain(&self.answers).map(|one| one.payload.len()).sum()
    }

    /// Returns the part of [`Self::bytes`] that belongs to messages, without answers.
    pub(super) fn messages_bytes(&self) -> usize {
        let messages = self.active.iter().filter(|one| one.message.flow.is_some());
        messages.map(|one| one.message.payload.len()).sum()
    }

    /// Sets the number of bytes of answers that the peer has granted in total.
    pub(super) fn grant_answers(&mut self, granted: u64) {
        let most = self.answers_charged + WINDOW_BYTES;
        self.answers_granted = self.answers_granted.max(granted.min(most));
        self.admit_answers();
    }

    fn admit_answers(&mut self) {
        while let Some(next) = self.answers.front() {
            let charge = u64::from(charge_of(next.payload.len()));
            if self.answers_charged + charge > self.answers_granted {
                return;
            }
            self.answers_charged += charge;
            let next = self.answers.pop_front().expect("the queue is not empty");
            self.send(next);
        }
    }

    pub(super) fn reply(&mut self, part: &Part<'_>) {
        part.write(&mut self.replies);
    }

    /// Returns the number of queued bytes of replies.
    pub(super) fn replies_bytes(&self) -> usize {
        self.replies.len()
    }

    /// Writes all queued replies or else one chunk. Returns `false` if there is nothing to write.
    pub(super) fn write(&mut self, into: &mut Vec<u8>, signals: &Signals) -> bool {
        if !self.replies.is_empty() {
            into.append(&mut self.replies);
            return true;
        }
        let Some(mut next) = self.take_next(signals) else { return false };
        let Transfer { id, message, sent } = &mut next;
        let payload = message.payload.as_slice();
        let offset = sent.unwrap_or_else(|| {
            let (length, after) = (payload.len() as u64, message.after);
            Part::Begin { id: *id, length, after, head: &message.head }.write(into);
            0
        });
        let end = payload.len().min(offset + CHUNK_BYTES);
        let bytes = &payload[offset..end];
        Part::Chunk { id: *id, offset: offset as u64, bytes }.write(into);
        self.message_chunks += u64::from(message.flow.is_some());
        if end < payload.len() {
            *sent = Some(end);
            self.active.push_back(next);
        } else {
            // The payload is no longer needed.
            next.message.payload = Arc::default();
            self.written.insert(next.id, next.message);
        }
        true
    }

    /// Takes the first transfer that waits for no signal. New ones still begin in the order of their ids.
    fn take_next(&mut self, signals: &Signals) -> Option<Transfer> {
        let confirmed = signals.confirmed();
        let place = self.active.iter().position(|one| one.message.signals <= confirmed)?;
        self.active.remove(place)
    }

    /// Removes a message that the peer delivered or refused. Returns `None` if its id is unknown.
    pub(super) fn finish(&mut self, id: u64) -> Option<OutgoingMessage> {
        self.written.remove(&id).or_else(|| {
            let place = self.active.iter().position(|one| one.id == id && one.sent.is_some())?;
            self.active.remove(place).map(|transfer| transfer.message)
        })
    }

    /// Cancels the message that contains this ask, if none of its asks is pending any more and it
    /// is not completely written.
    pub(super) fn cancel(&mut self, ask: u64, is_open: impl Fn(u64) -> bool) -> Option<Cancelled> {
        let place = self.active.iter().position(|one| {
            let asks = &one.message.asks;
            asks.contains(&ask) && !asks.iter().any(|ask| is_open(*ask))
        })?;
        let Transfer { id, message, sent } = self.active.remove(place)?;
        if sent.is_some() {
            Part::Abort { id }.write(&mut self.replies);
        }
        Some(Cancelled { message, unsent: sent.is_none() })
    }

    /// Returns whether there is nothing to write and every outcome is known.
    pub(super) fn is_idle(&self) -> bool {
        self.is_written() && self.written.is_empty()
    }

    /// Returns whether there is nothing to write.
    pub(super) fn is_written(&self) -> bool {
        self.replies.is_empty() && self.active.is_empty() && self.answers.is_empty()
    }

    /// Returns whether a message or an answer was accepted and is not written.
    pub(super) fn has_unwritten(&self) -> bool {
        self.has_dropped || !self.active.is_empty() || !self.answers.is_empty()
    }

    /// Removes and returns all messages whose outcome is unknown.
    pub(super) fn drain(&mut self) -> Vec<OutgoingMessage> {
        self.has_dropped = self.has_unwritten();
        let active = self.active.drain(..).map(|transfer| transfer.message);
        let written = std::mem::take(&mut self.written).into_values();
        active.chain(self.answers.drain(..)).chain(written).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::super::super::frame::{LENGTH_BYTES, first_length};
    use super::super::flush::Tickets;
    use super::*;

    fn message(bytes: usize, asks: &[u64]) -> OutgoingMessage {
        let (head, payload) = (b"head".to_vec(), Arc::new(vec![7; bytes]));
        let _ticket = Tickets::default().issue();
        OutgoingMessage {
            head,
            payload,
            asks: asks.to_vec(),
            flow: None,
            after: 0,
            signals: 0,
            _ticket,
        }
    }

    fn parts(bytes: &[u8]) -> Vec<Part<'_>> {
        let (mut rest, mut parts) = (bytes, Vec::new());
        while let Some(length) = first_length(rest, usize::MAX).unwrap() {
            parts.push(Part::read(&rest[LENGTH_BYTES..LENGTH_BYTES + length]).unwrap());
            rest = &rest[LENGTH_BYTES + length..];
        }
        parts
    }

    fn ids(bytes: &[u8]) -> Vec<u64> {
        let chunk = |part: &Part<'_>| match part {
            Part::Chunk { id, .. } => Some(*id),
            _ => None,
        };
        parts(bytes).iter().filter_map(chunk).collect()
    }

    #[test]
    fn large_messages_take_turns_so_that_smaller_ones_finish_first() {
        let mut outgoing = Outgoing::default();
        outgoing.send(message(4 * CHUNK_BYTES, &[]));
        outgoing.send(message(CHUNK_BYTES + 1, &[]));
        let mut bytes = Vec::new();
        while outgoing.write(&mut bytes, &Signals::default()) {}
        assert_eq!(ids(&bytes), [1, 2, 1, 2, 1, 1]);
        assert!(outgoing.is_written() && !outgoing.is_idle());
        assert!(outgoing.finish(1).is_some() && outgoing.finish(2).is_some());
        assert!(outgoing.finish(2).is_none() && outgoing.is_idle());
    }

    #[test]
    fn a_large_message_waits_only_for_earlier_signals() {
        let (mut outgoing, signals, mut bytes) =
            (Outgoing::default(), Signals::default(), Vec::new());
        outgoing.send(message(1, &[]));
        signals.add();
        outgoing.send(OutgoingMessage { signals: 1, ..message(1, &[]) });
        while outgoing.write(&mut bytes, &signals) {}
        assert_eq!(ids(&bytes), [1]);
    }

    #[test]
    fn replies_go_before_chunks() {
        let mut outgoing = Outgoing::default();
        outgoing.send(message(CHUNK_BYTES, &[]));
        outgoing.reply(&Part::Delivered { id: 9 });
        let mut bytes = Vec::new();
        assert!(outgoing.write(&mut bytes, &Signals::default()));
        assert_eq!(parts(&bytes), [Part::Delivered { id: 9 }]);
    }

    #[test]
    fn a_message_stops_when_all_its_asks_are_cancelled() {
        let mut outgoing = Outgoing::default();
        outgoing.send(message(4 * CHUNK_BYTES, &[1]));
        outgoing.send(message(4 * CHUNK_BYTES, &[2, 3]));
        let mut bytes = Vec::new();
        outgoing.write(&mut bytes, &Signals::default());
        assert!(!outgoing.cancel(1, |_| false).unwrap().unsent);
        assert!(
            outgoing.cancel(2, |ask| ask == 3).is_none(),
            "another ask in the message is pending"
        );
        assert!(outgoing.cancel(3, |_| false).unwrap().unsent);
        bytes.clear();
        while outgoing.write(&mut bytes, &Signals::default()) {}
        assert_eq!(parts(&bytes), [Part::Abort { id: 1 }]);
        assert!(outgoing.is_idle());
    }

    #[test]
    fn answers_wait_for_their_own_credit_and_ids_are_sent_in_order() {
        let mut outgoing = Outgoing::default();
        outgoing.answer(message(CHUNK_BYTES, &[]));
        outgoing.send(message(CHUNK_BYTES, &[]));
        assert_eq!(outgoing.bytes(), 2 * CHUNK_BYTES);
        let mut bytes = Vec::new();
        while outgoing.write(&mut bytes, &Signals::default()) {}
        outgoing.grant_answers(u64::MAX);
        while outgoing.write(&mut bytes, &Signals::default()) {}
        let ids = ids(&bytes);
        assert!(ids.len() == 2 && ids[0] < ids[1], "{ids:?}");
        assert_eq!(outgoing.bytes(), 0);
        outgoing.grant_answers(u64::MAX);
        let promised = outgoing.answers_granted - outgoing.answers_charged;
        assert_eq!(promised, WINDOW_BYTES, "the credit exceeds the window");
    }
}
