//! The read of states, receipts and mail, which also checks the stamps.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;
use std::sync::Arc;

use super::Engine;
use super::actor::Job;
use super::shard::MOVING;
use crate::probe::Safeguard;
use crate::store::{LIST_BYTES, Mailbox, Read, SHARDS, Snapshot, Waiting, shard_of, shards};

/// The number of states and receipts from which a read takes no further actor.
const ROWS: usize = 1000;

/// Maximum length of each list of a shard's mail in one read.
const MAIL_MAX: usize = 64;

/// Maximum number of letters from one such list that an actor keeps if it is not pure. Each needs a commit
/// of its own, so more would only take the room of other actors.
const ACTOR_MAIL_MAX: usize = 16;

/// The number of actors that wait for a free turn from which no further mail is read.
const READY_MAX: usize = 1024;

impl Engine {
    /// Returns the next read, if anything needs one. It confirms this number of pending turns.
    pub(super) fn plan_read(&mut self, turns: usize) -> Option<Read> {
        let mut read = Read {
            kind: self.profile.kind,
            now: self.now.wall,
            mail_max: MAIL_MAX,
            ..Read::default()
        };
        self.flight.batch = self.take_batch(turns);
        let mut stamps: BTreeSet<_> = self.flight.batch.iter().map(|done| done.shard).collect();
        while read.states.len() + read.receipts.len() < ROWS
            && let Some(key) = self.unread.pop_front()
        {
            let Some(actor) = self.actor(&key).filter(|it| it.is_unread) else { continue };
            actor.is_unread = false;
            read.states.extend(actor.lacks_state().then(|| key.clone()));
            read.receipts.extend(actor.unread_ids().map(|id| (key.clone(), id.clone())));
            stamps.insert(shard_of(&key));
        }
        // During an outage no turn starts, so only a read can show its end.
        let has_room = !self.letters.is_full() && self.ready.len() < READY_MAX;
        let is_probing = self.flight.outage.is_some();
        for number in shards() {
            let shard = &mut self.shards[usize::from(number)];
            if has_room && shard.takes_mail() && shard.held.is_some() && take(&mut shard.wants_mail)
            {
                let busy = shard.actors.iter().filter(|(_, actor)| actor.letters > 0);
                read.skipped.extend(busy.map(|(key, _)| key.clone()));
                read.mail.push(number);
            }
            stamps.extend((is_probing && shard.held.is_some()).then_some(number));
        }
        stamps.extend(&read.mail);
        if stamps.is_empty() && !is_probing {
            return None;
        }
        // If the mail is too long for one read, each shard is the first one equally often.
        let first = self.draw() as usize % read.mail.len().max(1);
        read.mail.rotate_left(first);
        read.stamps = stamps.into_iter().collect();
        Some(read)
    }

    pub(super) fn was_read(&mut self, read: &Read, snapshot: Snapshot) {
        let mut is_valid = [false; SHARDS];
        for (number, stamp) in read.stamps.iter().copied().zip(snapshot.stamps) {
            match self.shards[usize::from(number)].held {
                Some(held) if Some(held.stamp) == stamp => is_valid[usize::from(number)] = true,
                Some(_) => self.fenced(number),
                None => {}
            }
        }
        let is_valid = |shard: u8| is_valid[usize::from(shard)];
        for done in take(&mut self.flight.batch) {
            if is_valid(done.shard) { self.confirm(done) } else { self.undone(done, MOVING) }
        }
        for (key, state) in read.states.iter().zip(snapshot.states) {
            if let Some(actor) = self.actor(key).filter(|_| is_valid(shard_of(key))) {
                actor.state.get_or_insert(state);
            }
        }
        for ((key, id), receipt) in read.receipts.iter().zip(snapshot.receipts) {
            let actor = self.actor(key).filter(|_| is_valid(shard_of(key)));
            if let Some((_, known)) = actor.and_then(|it| it.receipts.get_mut(id)) {
                known.get_or_insert(receipt);
            }
        }
        let lists = snapshot.mail.iter().flat_map(|it| it.timed.iter().chain(&it.plain));
        let is_cut = lists.map(|it| it.mail.message.len()).sum::<usize>() >= LIST_BYTES;
        let complete = snapshot.mail.len().saturating_sub(usize::from(is_cut));
        for (number, mailbox) in read.mail.iter().copied().zip(snapshot.mail) {
            if is_valid(number) && self.shards[usize::from(number)].takes_mail() {
                self.receive(number, mailbox);
            }
        }
        self.read_again(read, complete);
    }

    /// Lists again all that a read has not brought. It has brought the mail of the first `shards` shards.
    pub(super) fn read_again(&mut self, read: &Read, shards: usize) {
        read.mail.iter().skip(shards).for_each(|number| self.hint(*number));
        for key in read.states.iter().chain(read.receipts.iter().map(|(key, _)| key)) {
            self.advance(key);
        }
    }

    fn receive(&mut self, number: u8, Mailbox { mut timed, plain, next_due }: Mailbox) {
        let shard = &mut self.shards[usize::from(number)];
        shard.wants_mail |= timed.len().max(plain.len()) >= MAIL_MAX;
        shard.next_due = next_due;
        if !timed.is_empty() || plain.iter().any(|it| it.mail.name.is_some()) {
            if self.omits(Safeguard::FiresLate) {
                timed.retain(|it| it.mail.due + 2000 > self.now.wall);
            }
            return self.keep_unless_forgotten(number, [timed, plain]);
        }
        self.keep(plain);
    }

    /// Keeps the mail but for the reminders that a pending turn forgets. The store still has those.
    fn keep_unless_forgotten(&mut self, number: u8, lists: [Vec<Waiting>; 2]) {
        let drops = !self.omits(Safeguard::DropsForgotten);
        for mut list in lists {
            let pending = self.pending.iter().filter(|it| it.shard == number && drops);
            for done in pending.filter(|it| !it.effects.forgotten.is_empty()) {
                list.retain(|it| it.mail.key != *done.job.key() || !done.effects.forgets(&it.mail));
            }
            self.keep(list);
        }
    }

    fn keep(&mut self, list: Vec<Waiting>) {
        let mut counts = BTreeMap::<Arc<str>, usize>::new();
        for waiting in list {
            let key = waiting.mail.key.clone();
            let count = counts.entry(key.clone()).or_default();
            if self.profile.is_pure || *count < ACTOR_MAIL_MAX {
                *count += 1;
                self.letters.add(&waiting.mail.message);
                self.activate(&key).push(Job::Mail(waiting));
            }
        }
        counts.keys().for_each(|key| self.advance(key));
    }
}
