//! The news that wait for one peer.
//!
//! A link delivers packets in order until it ends, and a new link begins with no state. So nothing is ever repeated.
//! Only one packet with news is unconfirmed at a time. Meanwhile, a member's later update replaces its earlier one.

use std::collections::BTreeMap;
use std::mem::take;
use std::sync::Arc;
use std::time::Duration;

use super::packet::{ENTRY_BYTES, FULL_BYTES, Packet, Update};
use super::value::Value;

#[derive(Default)]
pub(super) struct Link {
    /// The peer's origin, once it has arrived.
    pub(super) origin: Option<u64>,
    /// The rooms that the peer uses, with its numbers for them.
    pub(super) wanted: BTreeMap<Arc<str>, u64>,
    /// The numbers of this node's last rooms that were sent to the peer, and that it has answered.
    pub(super) announced: u64,
    pub(super) answered: u64,
    /// This node's rooms up to this number were ready before the link, and have not waited for it.
    ready_before: u64,
    /// True if the peer has ever sent a member.
    pub(super) has_members: bool,
    /// The time at which the unconfirmed packet was sent.
    pub(super) unconfirmed: Option<Duration>,
    owes_confirmation: bool,
    /// The peer's last room, and the turn after which all its members are sent.
    owed_answer: Option<(u64, u64)>,
    closed: BTreeMap<u64, Arc<str>>,
    /// The unsent updates by their turns, and the turn of each member among them.
    queue: BTreeMap<u64, Unsent>,
    turns: BTreeMap<u64, u64>,
    last_turn: u64,
}

struct Unsent {
    update: Update,
    /// True if the peer does not know the member, and so need not learn that it has left.
    is_new: bool,
}

impl Link {
    pub(super) fn new(ready_before: u64) -> Self {
        Self { ready_before, ..Self::default() }
    }

    /// Returns whether the peer uses a room that has waited for it, and has not sent all its members.
    pub(super) fn owes_members(&self, room: u64, name: &str) -> bool {
        room > self.ready_before.max(self.answered) && self.wanted.contains_key(name)
    }

    /// Handles the parts of a packet that concern no room.
    pub(super) fn heard(&mut self, packet: &Packet) {
        self.owes_confirmation |= packet.has_news();
        self.has_members |= !packet.updates.is_empty();
        self.answered = packet.answered.unwrap_or(self.answered);
        if packet.confirms {
            self.unconfirmed = None;
        }
    }

    /// Queues a member that the peer does not know.
    pub(super) fn add(&mut self, room: &str, member: u64, value: &Value) {
        if let Some(unsent) = self.enqueue(room, member, Some(value)) {
            unsent.is_new = true;
        }
    }

    /// Queues a new value of a member, or its leave.
    pub(super) fn change(&mut self, room: &str, member: u64, value: Option<&Value>) {
        let is_needless =
            self.enqueue(room, member, value).is_none_or(|it| it.is_new && value.is_none());
        if is_needless && let Some(turn) = self.turns.remove(&member) {
            self.queue.remove(&turn);
        }
    }

    fn enqueue(&mut self, room: &str, member: u64, value: Option<&Value>) -> Option<&mut Unsent> {
        let update = Update { room: *self.wanted.get(room)?, member, value: value.cloned() };
        self.last_turn += 1;
        let turn = *self.turns.entry(member).or_insert(self.last_turn);
        let is_new = self.queue.remove(&turn).is_some_and(|it| it.is_new);
        Some(self.queue.entry(turn).or_insert(Unsent { update, is_new }))
    }

    /// Records that all members of the peer's rooms up to this one are queued.
    pub(super) fn answer(&mut self, room: u64) {
        self.owed_answer = Some((room, self.last_turn));
    }

    pub(super) fn close(&mut self, room: u64, name: &Arc<str>) {
        if room <= self.announced {
            self.closed.insert(room, name.clone());
        }
    }

    /// Returns the packet that is due. `rooms` are those after `announced`.
    pub(super) fn next_packet(
        &mut self,
        origin: u64,
        rooms: impl Iterator<Item = (u64, Arc<str>)>,
        now: Duration,
    ) -> Option<Packet> {
        let mut packet =
            Packet { origin, confirms: take(&mut self.owes_confirmation), ..Packet::default() };
        if self.unconfirmed.is_none() {
            self.fill(&mut packet, rooms);
            self.unconfirmed = packet.has_news().then_some(now);
        }
        (packet.confirms || packet.has_news()).then_some(packet)
    }

    /// Gives at most half of the packet to rooms, so that they never keep updates waiting.
    fn fill(&mut self, packet: &mut Packet, mut rooms: impl Iterator<Item = (u64, Arc<str>)>) {
        let mut bytes = 0;
        while bytes < FULL_BYTES / 2 {
            if let Some((_, name)) = self.closed.pop_first() {
                bytes += ENTRY_BYTES + name.len();
                packet.closed.push(name);
            } else if let Some((number, name)) = rooms.next() {
                bytes += ENTRY_BYTES + name.len();
                self.announced = number;
                packet.opened.push((number, name));
            } else {
                break;
            }
        }
        while bytes < FULL_BYTES
            && let Some((_, Unsent { update, .. })) = self.queue.pop_first()
        {
            bytes += ENTRY_BYTES + update.value.as_ref().map_or(0, |it| it.len());
            self.turns.remove(&update.member);
            packet.updates.push(update);
        }
        let next_turn = self.queue.keys().next().copied().unwrap_or(u64::MAX);
        packet.answered =
            self.owed_answer.take_if(|(_, turn)| *turn < next_turn).map(|(room, _)| room);
    }

    pub(super) fn entries(&self) -> usize {
        self.wanted.len() + self.closed.len() + self.queue.len() + self.turns.len()
    }
}
