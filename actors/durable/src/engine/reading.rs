//! The read of states, receipts and mail, which also checks the stamps.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::mem::take;
use std::sync::Arc;

use super::actor::Job;
use super::flights::{Call, Flight};
use super::shard::MOVING;
use super::shard_set::ShardSet;
use super::{Engine, Load};
use crate::requests::request::Outcome;
use crate::store::probe::Safeguard;
use crate::store::queues::{ALL_KEYS, Heads, Share, start_of};
use crate::store::{Mailbox, Read, SHARDS, Waiting, shard_of, shards};

/// The number of states and receipts from which a read takes no further actor.
const ROWS: usize = 1000;

/// Maximum length of each list of a shard's mail in one read.
const MAIL_MAX: usize = 64;

/// Maximum number of letters that an actor keeps if it is not pure. Each needs a commit
/// of its own, so more would only take the room of other actors.
const ACTOR_MAIL_MAX: usize = 16;

/// The length of its letters from which such an actor keeps no further one. A pure actor has 16 times as much.
const ACTOR_MAIL_BYTES: usize = 64 << 10;

/// The number of actors that wait for a free turn from which no further mail is read.
const READY_MAX: usize = 1024;

/// The rows that the next reads must bring.
#[derive(Default)]
pub(super) struct Reads {
    pub(super) wants_mail: ShardSet,
    /// True if the holder must learn of pauses, even if it has no room for mail.
    pub(super) wants_pauses: bool,
    /// The actors that need their state or a receipt.
    pub(super) unread: VecDeque<Arc<str>>,
}

impl Engine {
    /// Returns the next read, if anything needs one.
    pub(super) fn plan_read(&mut self) -> Option<Flight> {
        let mut read = self.empty_read();
        let only_pauses = self.wants_only_pauses();
        // A read beside a commit misses the pauses in that one's shards.
        self.reads.wants_pauses &= self.flights.main().next().is_some();
        let wanted = match self.has_room() {
            true => self.reads.wants_mail,
            false if only_pauses => ShardSet::ALL,
            false => ShardSet::default(),
        };
        for number in self.readable(wanted).iter() {
            let shard = &self.shards[usize::from(number)];
            let takes_mail = shard.held.is_some() && shard.takes_mail();
            if takes_mail {
                let busy =
                    shard.actors.iter().filter(|(_, actor)| actor.letters + actor.erasures > 0);
                read.skipped.extend(busy.map(|(key, _)| key.clone()));
                read.mail.push(number);
            }
            // A claim is always followed by a read.
            if takes_mail && !only_pauses || shard.held.is_none() {
                self.reads.wants_mail.remove(number);
            }
        }
        let stamps = read.mail.iter().copied().collect();
        if only_pauses {
            // A store reports pauses with mail, so this reads as little as it can, and drops it.
            read.mail.truncate(1);
            read.mail_max = 1;
        }
        if !read.mail.is_empty() {
            // If the mail is too long for one read, each shard is the first one equally often.
            let first = self.draw() as usize % read.mail.len();
            read.mail.rotate_left(first);
        }
        self.complete_read(read, stamps)
    }

    pub(super) fn plan_read_without_mail(&mut self) -> Option<Flight> {
        self.complete_read(self.empty_read(), ShardSet::default())
    }

    /// Returns those of some shards whose mail can be read. A commit in progress may delete reminders.
    pub(super) fn readable(&self, shards: ShardSet) -> ShardSet {
        if self.omits(Safeguard::MailWaitsForCommit) { shards } else { self.flights.free(shards) }
    }

    pub(super) fn wants_only_pauses(&self) -> bool {
        self.reads.wants_pauses && !self.has_room()
    }

    fn has_room(&self) -> bool {
        !self.letters.is_full() && self.turns.ready.with_mail() < READY_MAX
    }

    fn empty_read(&self) -> Read {
        Read { kind: self.profile.kind, now: self.now.wall, mail_max: MAIL_MAX, ..Read::default() }
    }

    /// Adds the states, the receipts and the stamps for which actors wait. Returns `None` if the read has no use.
    fn complete_read(&mut self, mut read: Read, mut stamps: ShardSet) -> Option<Flight> {
        let mut batch = Vec::new();
        // An actor cannot change a row before it has read it. So with one such read at a time, no result is stale.
        if !self.flights.reads_actors() || self.omits(Safeguard::LoadsInTurn) {
            batch = self.take_checks(|_| true);
            batch.iter().for_each(|done| stamps.insert(done.shard));
            let rows = |read: &Read| read.states.len() + read.receipts.len();
            while rows(&read) < ROWS
                && let Some(key) = self.reads.unread.pop_front()
            {
                let Some(actor) = self.actor(&key).filter(|it| it.is_unread) else { continue };
                actor.is_unread = false;
                let before = rows(&read);
                read.states.extend(actor.lacks_state().then(|| key.clone()));
                for (id, rows) in actor.unread_ids() {
                    read.receipts.push((key.clone(), id.clone()));
                    read.receipts.extend(rows.uses.wanted());
                }
                if rows(&read) > before {
                    stamps.insert(shard_of(&key));
                }
            }
        }
        // During an outage no turn starts, so only a read can show its end.
        if self.flights.outage.is_some() {
            stamps = shards().filter(|it| self.shards[usize::from(*it)].held.is_some()).collect();
        } else if stamps.is_empty() {
            return None;
        }
        read.stamps = stamps.iter().collect();
        Some(Flight::with_turns(Call::Read(read.into(), self.share()), batch))
    }

    /// Returns whether a shard's stamp is from before or after a commit of this holder that overlaps a read.
    fn is_own_stamp(&self, read: &Flight, shard: u8, stamp: i64) -> bool {
        (self.flights.writes_stamp(stamp) || read.replaced.contains(&(shard, stamp)))
            && !self.omits(Safeguard::KnowsOwnStamps)
            || self.omits(Safeguard::ChecksBesideCommit)
                && !self.flights.free(ShardSet::ALL).contains(shard)
    }

    /// Returns the part of a read that one actor may take.
    pub(super) fn share(&self) -> Share {
        let (rows_max, bytes) = match self.profile.is_pure {
            // The second half of the room is for the actors that have no letter yet.
            _ if self.letters.count >= Load::COUNT_MAX / 2
                || self.letters.bytes >= Load::BYTES_MAX / 2 =>
            {
                (1, 1)
            }
            true => (MAIL_MAX, 16 * ACTOR_MAIL_BYTES),
            false => (ACTOR_MAIL_MAX, ACTOR_MAIL_BYTES),
        };
        Share { rows_max, bytes, in_order: self.profile.options.in_order }
    }

    pub(super) fn was_read(
        &mut self,
        read: &Read,
        flight: Flight,
        Heads { snapshot, more, paused }: Heads,
    ) {
        let complete = snapshot.mail.len().saturating_sub(usize::from(snapshot.is_cut()));
        let mut is_valid = [false; SHARDS];
        for (number, stamp) in read.stamps.iter().copied().zip(snapshot.stamps) {
            let Some(held) = self.shards[usize::from(number)].held else { continue };
            if stamp.is_some_and(|it| it == held.stamp || self.is_own_stamp(&flight, number, it)) {
                is_valid[usize::from(number)] = true;
            } else {
                self.fenced(number);
            }
        }
        let is_valid = |shard: u8| is_valid[usize::from(shard)];
        for done in flight.batch {
            if is_valid(done.shard) { self.confirm(done) } else { self.undone(done, MOVING) }
        }
        for (key, state) in read.states.iter().zip(snapshot.states) {
            if let Some(actor) = self.actor(key).filter(|_| is_valid(shard_of(key))) {
                actor.state.get_or_insert(state);
            }
        }
        let mut receipts = read.receipts.iter().zip(snapshot.receipts).peekable();
        while let Some(((key, id), receipt)) = receipts.next() {
            let actor = self.actor(key).filter(|_| is_valid(shard_of(key)));
            let Some(rows) = actor.and_then(|it| it.ids.get_mut(id)) else { continue };
            rows.receipt.get_or_insert(receipt);
            // The row of a use follows the receipt of its id.
            let wanted = rows.uses.wanted();
            if let Some((_, found)) = receipts.next_if(|(row, _)| Some(*row) == wanted.as_ref()) {
                rows.uses.advance(found.is_some());
            }
        }
        for (number, mailbox) in read.mail.iter().copied().zip(snapshot.mail) {
            if is_valid(number)
                && read.mail_max == MAIL_MAX
                && self.shards[usize::from(number)].takes_mail()
            {
                self.receive(number, mailbox);
            }
        }
        for number in more {
            if !self.shards[usize::from(number)].defers_mail() {
                self.reads.wants_mail.insert(number);
            }
        }
        self.drop_paused(&paused.into_iter().collect());
        self.read_again(read, complete);
    }

    /// Lists again all that a read has not brought. It has brought the mail of the first `shards` shards.
    pub(super) fn read_again(&mut self, read: &Read, shards: usize) {
        read.mail.iter().skip(shards).for_each(|number| self.hint(*number));
        for key in read.states.iter().chain(read.receipts.iter().map(|(key, _)| key)) {
            self.advance(key);
        }
    }

    /// Drops the waiting mail of an actor from the memory. A later read brings it again.
    pub(super) fn drop_letters(&mut self, key: &Arc<str>) {
        for letter in take(&mut self.activate(key).mail) {
            self.settle(letter, Outcome::Later(String::new()));
        }
    }

    fn drop_paused(&mut self, keys: &BTreeSet<Arc<str>>) {
        if keys.is_empty() {
            return;
        }
        let is_paused = |key: &str| keys.contains(ALL_KEYS) || keys.contains(key);
        for number in shards() {
            let leaves = |job: &Job| job.letter().is_some() && is_paused(job.key());
            self.dismiss(number, leaves, &Outcome::Later(String::new()));
        }
    }

    fn receive(&mut self, number: u8, Mailbox { mut timed, plain, next_due }: Mailbox) {
        self.shards[usize::from(number)].next_due = next_due;
        self.timed.insert(number);
        if self.omits(Safeguard::FiresLate) {
            timed.retain(|it| it.mail.due + 2000 > self.now.wall);
        }
        let mut mail: Vec<_> = plain.into_iter().chain(timed).collect();
        mail.retain(|it| self.shards[usize::from(number)].takes_mail_of(&it.mail.key));
        // The store still has the reminders that a pending turn forgets.
        if mail.iter().any(|it| it.mail.name.is_some()) && !self.omits(Safeguard::DropsForgotten) {
            let pending = self.unsent.pending.iter().filter(|it| it.shard == number);
            for done in pending.filter(|it| !it.effects.forgotten.is_empty()) {
                mail.retain(|it| it.mail.key != *done.job.key() || !done.effects.forgets(&it.mail));
            }
        }
        let mut queues = BTreeMap::<Arc<str>, [Vec<Waiting>; 2]>::new();
        let is_ordered = !self.omits(Safeguard::OrdersByTime);
        if !is_ordered {
            mail.sort_by_key(|it| it.mail.due == 0);
        }
        for waiting in mail {
            let list = usize::from(is_ordered && waiting.mail.due != 0);
            queues.entry(waiting.mail.key.clone()).or_default()[list].push(waiting);
        }
        for (key, [plain, timed]) in queues {
            for waiting in start_of(self.share(), plain, timed) {
                self.letters.add(&waiting.mail.message);
                self.activate(&key).push(Job::Mail(waiting));
            }
            self.advance(&key);
        }
    }
}
