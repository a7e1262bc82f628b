//! All decisions about the rooms of one node, without a clock or I/O.
//!
//! A node announces the rooms that it uses to each peer. The peer sends its own members of those rooms, and then their
//! changes. No node passes on the members of another, and they end with the link on which they came.

use std::collections::{BTreeMap, VecDeque};
use std::mem::take;
use std::sync::Arc;
use std::task::{Poll, Waker, ready};
use std::time::Duration;

use super::change::MemberId;
use super::link::Link;
use super::packet::{NAME_BYTES_MAX, Packet, Update};
use super::room::{Deferred, List, Room};
use super::value::Value;
use crate::live::error::{FeedError, stopped};

/// The time for which the readers of a new room wait for the members of other nodes.
const ANSWER_WITHIN: Duration = Duration::from_secs(2);

/// The maximum numbers of one node's rooms, of its own members, and of the members that it knows on other nodes.
const ROOMS_MAX: usize = 1 << 20;
const OWN_MAX: usize = 1 << 20;
const OTHERS_MAX: usize = 1 << 24;

#[derive(Default)]
pub(super) struct Table {
    origin: u64,
    /// The last number of a user. A room has the number of its first user.
    last: u64,
    rooms: BTreeMap<u64, Box<Room>>,
    numbers: BTreeMap<Arc<str>, u64>,
    links: BTreeMap<u64, Link>,
    /// The rooms up to this number wait for no peer.
    ready: u64,
    /// The times at which the rooms up to a number stop waiting.
    deadlines: VecDeque<(u64, Duration)>,
    own: usize,
    others: usize,
    is_stopped: bool,
    pub(super) deferred: Deferred,
    /// The number of rooms and members of peers that were beyond the limits.
    pub(super) ignored: usize,
}

/// A member or a watcher on this node.
#[derive(Clone, Copy, Debug)]
pub(super) struct User {
    room: u64,
    pub(super) id: MemberId,
}

impl Table {
    /// Creates the table of a node. Its rooms are ready only after a call of [`Self::exchange`].
    pub(super) fn of_node(origin: u64) -> Self {
        Self { origin, ..Self::default() }
    }

    pub(super) fn without_peers() -> Self {
        Self { ready: u64::MAX, ..Self::default() }
    }

    /// Adds a member, or without a value a watcher.
    pub(super) fn enter(
        &mut self,
        name: &Arc<str>,
        value: Option<Value>,
    ) -> Result<User, FeedError> {
        self.check_running()?;
        if name.len() > NAME_BYTES_MAX {
            return Err(FeedError::Failed(format!(
                "the name of a room has more than {NAME_BYTES_MAX} bytes"
            )));
        }
        if self.rooms.len() >= ROOMS_MAX && !self.numbers.contains_key(name) {
            return Err(FeedError::Interrupted(format!(
                "this node has its maximum of {ROOMS_MAX} rooms"
            )));
        }
        if self.own >= OWN_MAX && value.is_some() {
            return Err(FeedError::Interrupted(format!(
                "this node has its maximum of {OWN_MAX} members"
            )));
        }
        self.last += 1;
        let id = MemberId { origin: self.origin, number: self.last };
        let number = *self.numbers.entry(name.clone()).or_insert(self.last);
        let room = self.rooms.entry(number).or_insert_with(|| Box::new(Room::new(name.clone())));
        room.users += 1;
        if let Some(value) = value {
            self.own += 1;
            for link in self.links.values_mut() {
                link.add(name, id.number, &value);
            }
            room.put(id, Some(value), &mut self.deferred);
        }
        Ok(User { room: number, id })
    }

    /// Replaces or removes the value of a member.
    pub(super) fn set(&mut self, user: User, value: Option<Value>) {
        let Some(room) = self.rooms.get_mut(&user.room) else { return };
        if room.put(user.id, value.clone(), &mut self.deferred) {
            self.own -= usize::from(value.is_none());
            for link in self.links.values_mut() {
                link.change(&room.name, user.id.number, value.as_ref());
            }
        }
    }

    /// Removes a user, and the room with its last one.
    pub(super) fn leave(&mut self, user: User, cursor: Option<u64>) {
        self.set(user, None);
        let Some(room) = self.rooms.get_mut(&user.room) else { return };
        room.remove_user(user.id.number, cursor, &mut self.deferred);
        if room.users == 0 {
            room.notify(&mut self.deferred);
            for link in self.links.values_mut() {
                link.close(user.room, &room.name);
            }
            self.others -= room.members.len();
            self.numbers.remove(&room.name);
            self.rooms.remove(&user.room);
        }
    }

    pub(super) fn room(&mut self, user: User) -> Option<&mut Room> {
        self.rooms.get_mut(&user.room).map(Box::as_mut)
    }

    /// Calls `read` if the user's room is ready. Keeps the waker unless there is a result.
    pub(super) fn poll<T>(
        &mut self,
        user: User,
        waker: &Waker,
        read: impl FnOnce(&mut Room) -> Option<T>,
    ) -> Poll<Result<T, FeedError>> {
        self.check_running()?;
        let room = self.rooms.get_mut(&user.room).expect("a room stays while it has users");
        if user.room <= self.ready
            && let Some(read) = read(room)
        {
            return Poll::Ready(Ok(read));
        }
        room.wait(user.id.number, waker, &mut self.deferred);
        Poll::Pending
    }

    /// Returns the members for a user that reads no later changes, and so must not get a part of them.
    pub(super) fn poll_list(&mut self, user: User, waker: &Waker) -> Poll<Result<List, FeedError>> {
        let (name, list) = ready!(self.poll(user, waker, |it| Some((it.name.clone(), it.list()))))?;
        if self.links.values().any(|it| it.owes_members(user.room, &name)) {
            let why = "a node that uses the room has not sent its members in time";
            return Poll::Ready(Err(FeedError::Interrupted(why.to_owned())));
        }
        Poll::Ready(Ok(list))
    }

    /// Takes all links that are up, each with its new packets. Returns the packets to send.
    pub(super) fn exchange(
        &mut self,
        links: BTreeMap<u64, Vec<Packet>>,
        now: Duration,
    ) -> Vec<(u64, Packet)> {
        let ended: Vec<_> = self.links.extract_if(.., |id, _| !links.contains_key(id)).collect();
        for (_, link) in ended {
            if let Some(origin) = link.origin.filter(|_| link.has_members) {
                self.remove_members_of(origin);
            }
        }
        let mut due = Vec::new();
        for (id, packets) in links {
            for packet in packets {
                self.receive(id, packet);
            }
            let link = self.links.entry(id).or_insert_with(|| Link::new(self.ready));
            let rooms = self
                .rooms
                .range(link.announced + 1..)
                .map(|(number, room)| (*number, room.name.clone()));
            due.extend(link.next_packet(self.origin, rooms, now).map(|packet| (id, packet)));
        }
        self.make_ready(now);
        due
    }

    /// Returns the time at which [`Self::exchange`] is due, even if nothing happens.
    pub(super) fn deadline(&self) -> Option<Duration> {
        self.deadlines.front().map(|(_, at)| *at)
    }

    fn receive(&mut self, link: u64, packet: Packet) {
        if packet.origin == self.origin {
            return;
        }
        let link = self.links.entry(link).or_insert_with(|| Link::new(self.ready));
        let origin = *link.origin.get_or_insert(packet.origin);
        link.heard(&packet);
        for name in packet.closed {
            link.wanted.remove(&name);
        }
        for (number, name) in packet.opened {
            if link.wanted.len() >= ROOMS_MAX {
                self.ignored += 1;
            } else if let Some(room) = self.numbers.get(&name).map(|it| &self.rooms[it]) {
                link.wanted.insert(room.name.clone(), number);
                for (id, value) in room.members_of(self.origin) {
                    link.add(&name, id.number, value);
                }
            } else {
                link.wanted.insert(name, number);
            }
            link.answer(number);
        }
        for Update { room, member, value } in packet.updates {
            let Some(room) = self.rooms.get_mut(&room) else { continue };
            let id = MemberId { origin, number: member };
            if self.others >= OTHERS_MAX && !room.members.contains_key(&id) {
                self.ignored += 1;
                continue;
            }
            let before = room.members.len();
            room.put(id, value, &mut self.deferred);
            self.others = self.others + room.members.len() - before;
        }
    }

    fn remove_members_of(&mut self, origin: u64) {
        let mut ids = Vec::new();
        for room in self.rooms.values_mut() {
            ids.extend(room.members_of(origin).map(|(id, _)| *id));
            self.others -= ids.len();
            for id in ids.drain(..) {
                room.put(id, None, &mut self.deferred);
            }
        }
    }

    /// Ends the wait of the rooms that all peers have answered, or whose time is up.
    fn make_ready(&mut self, now: Duration) {
        let Some(newest) = self.rooms.keys().next_back().copied().filter(|it| *it > self.ready)
        else {
            self.deadlines = VecDeque::new();
            return;
        };
        if self.deadlines.back().is_none_or(|(room, _)| *room < newest) {
            self.deadlines.push_back((newest, now + ANSWER_WITHIN));
        }
        // A peer that has never answered may be hung, and must not delay each new room.
        let is_silent = |it: &Link| {
            it.origin.is_none() && it.unconfirmed.is_some_and(|at| at + ANSWER_WITHIN <= now)
        };
        let answers = self.links.values().filter(|it| !is_silent(it)).map(|it| it.answered);
        let mut ready = answers.fold(newest, u64::min);
        while let Some((room, _)) =
            self.deadlines.pop_front_if(|(room, at)| *room <= ready || *at <= now)
        {
            ready = ready.max(room);
        }
        if ready > self.ready {
            for (_, room) in self.rooms.range_mut(self.ready + 1..=ready) {
                room.notify(&mut self.deferred);
            }
            self.ready = ready;
        }
    }

    /// Removes everything, and wakes all readers.
    pub(super) fn stop(&mut self) {
        for room in self.rooms.values_mut() {
            room.notify(&mut self.deferred);
        }
        *self = Self { is_stopped: true, deferred: take(&mut self.deferred), ..Self::default() };
    }

    pub(super) fn check_running(&self) -> Result<(), FeedError> {
        if self.is_stopped {
            return Err(stopped());
        }
        Ok(())
    }

    /// Returns the numbers of this node's rooms and of its own members.
    pub(super) fn counts(&self) -> (usize, usize) {
        (self.rooms.len(), self.own)
    }

    pub(super) fn entries(&self) -> usize {
        let in_rooms: usize = self.rooms.values().map(|it| it.entries()).sum();
        let in_links: usize = self.links.values().map(Link::entries).sum();
        self.rooms.len() + self.numbers.len() + self.deadlines.len() + in_rooms + in_links
    }
}

#[cfg(test)]
mod tests;
