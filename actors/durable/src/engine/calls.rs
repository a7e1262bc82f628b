//! The consequences of the result of a call of the store.

use std::collections::BTreeSet;
use std::time::Duration;

use umbel_actors::Backoff;

use super::actor::Job;
use super::batch::{BATCH_TURNS_MAX, Done};
use super::ending::Ending;
use super::flights::{Call, Flight, Reply};
use super::locks::can_leave_out;
use super::shard::MOVING;
use super::{Engine, Note, Output};
use crate::DurableError::{Failed, NotUnique, Unknown, Unreadable};
use crate::data::limits::{LARGE_STATE_BYTES, reason};
use crate::requests::request::Outcome;
use crate::store::probe::{Safeguard, Step};
use crate::store::queues::{Erase, Part};
use crate::store::{Commit, Fence, NEVER, Posted, StoreError, shard_of, shards};

/// The pauses between the calls during an outage.
const PAUSES: Backoff = Backoff::exponential(Duration::from_millis(20), Duration::from_millis(500));

impl Engine {
    /// Takes the result of a call in progress.
    pub(crate) fn called(&mut self, id: u64, result: Result<Reply, StoreError>) {
        let mut flight = self.flights.remove(id);
        let took = flight.sent_at.take().map(|it| self.now.instant - it);
        self.flights.has_committed |= flight.is_commit();
        self.flights.has_returned |= flight.is_main();
        let is_probe = flight.is_probe;
        match (&flight.call.clone(), result) {
            (Call::Claim { stamp, .. }, Ok(Reply::Claimed(shards))) => {
                shards.into_iter().for_each(|claimed| self.claimed(claimed, *stamp));
            }
            (Call::Read(read, _), Ok(Reply::Heads(heads))) => self.was_read(read, flight, heads),
            (Call::Commit(commit), Ok(Reply::Done)) => self.committed(commit, flight.batch),
            (Call::Mark(counts), Ok(Reply::Done) | Err(StoreError::Rejected(_))) => {
                self.marked(counts)
            }
            (Call::Reserve { starts, interval }, Ok(Reply::Reserved(wait))) => {
                let chance = self.draw() as u8;
                // The rate may have changed during the call.
                if let Some(rate) = self.rate.as_mut().filter(|it| it.interval == *interval) {
                    rate.reserved(*starts, wait, self.now.instant, chance);
                }
            }
            (Call::Commit(_), Err(StoreError::Locked(keys)))
                if can_leave_out(&flight.batch, &keys) =>
            {
                if flight.is_in_doubt {
                    // The earlier try may still take effect as a whole. Only a new claim prevents that.
                    self.abandon_batch(
                        flight.batch,
                        "a row is locked, after a commit whose outcome was lost",
                    );
                } else {
                    self.put_back(flight.batch);
                    self.locked(&keys);
                }
            }
            (
                Call::Commit(_),
                Err(
                    why @ (StoreError::Fenced { .. }
                    | StoreError::Rejected(_)
                    | StoreError::NotUnique(_)),
                ),
            ) => {
                self.refused(flight, &why);
            }
            (Call::Erase(step), Ok(Reply::Erased(erased))) => self.erased(step, Ok(erased)),
            (Call::Erase(_), Err(StoreError::Fenced { shard })) => self.fenced(shard),
            // A locked row of one actor is no outage of its kind.
            (
                Call::Erase(step),
                Err(why @ (StoreError::Unavailable(_) | StoreError::Rejected(_))),
            ) if step.part != Part::Nothing => self.erased(step, Err(why)),
            (_, Err(why)) => return self.failed(flight, &why),
            (_, Ok(_)) => unreachable!("the shell passes the result of the same call"),
        }
        self.flights.quickest = took.into_iter().chain(self.flights.quickest).min();
        // An outage lasts while any call waits for its repetition.
        if is_probe && self.flights.all.is_empty() {
            (self.flights.outage, self.flights.failures, self.flights.retry_at) = (None, 0, None);
            self.note(Note::Recovered);
        }
    }

    /// Pauses after a call that has failed. A commit is then sent again as it is, until its outcome is known.
    fn failed(&mut self, mut flight: Flight, why: &StoreError) {
        self.flights.quickest = None;
        self.flights.failures = self.flights.failures.saturating_add(1);
        self.flights.retry_at = Some(self.now.instant + PAUSES.ceiling(self.flights.failures));
        if self.flights.outage.replace(why.to_string()).is_none() {
            self.note(Note::Outage(why.to_string()));
        }
        let is_malformed = matches!(why, StoreError::Malformed(_));
        match &flight.call {
            Call::Claim { shards, .. } => shards.iter().for_each(|it| self.doubt(*it)),
            Call::Mark(_) => self.flights.all.push(flight),
            Call::Reserve { .. } => {}
            Call::Erase(step) if is_malformed => self.lose(shard_of(&step.key), &why.to_string()),
            // The shard has one of two stamps. A step without rows settles that, and waits for no row.
            Call::Erase(step) => {
                let step = Erase { part: Part::Nothing, ..Erase::clone(step) };
                self.flights.all.push(Flight::new(Call::Erase(step.into())));
            }
            Call::Read(read, _) => {
                let batch = self.keep_current(flight.batch);
                self.add_checks(batch);
                self.read_again(read, 0);
            }
            // A repetition would get the same result.
            Call::Commit(_) if is_malformed => {
                return self.abandon_batch(flight.batch, &why.to_string());
            }
            Call::Commit(_) => {
                flight.is_in_doubt |= matches!(why, StoreError::Unknown(_));
                self.flights.all.push(flight);
            }
        }
        if is_malformed {
            self.fail_waiting(&why.to_string());
        }
    }

    /// Fails the requests that wait for the store. None of them has been in a commit.
    fn fail_waiting(&mut self, why: &str) {
        let outcome = Outcome::Failed(Unreadable(why.into()));
        for number in shards() {
            self.dismiss(number, |job| matches!(job, Job::Request(_)), &outcome);
        }
        for done in self.take_unsent(|_| true) {
            self.abandon(done, why, outcome.clone());
        }
    }

    /// Ends the turns of a commit that may have taken effect, and may still do so until the next claim.
    fn abandon_batch(&mut self, batch: Vec<Done>, why: &str) {
        for done in batch {
            self.abandon(done, why, Outcome::Failed(Unknown(why.into())));
        }
    }

    /// Ends a turn that the store has not confirmed, and drops the memory that has its changes.
    fn abandon(&mut self, done: Done, why: &str, outcome: Outcome) {
        if self.is_current(&done) {
            self.lose(done.shard, why);
        }
        self.finish_unconfirmed(done, why, outcome);
    }

    /// Ends a turn with another outcome than its own. A method's claim that its other effects are unknown still holds.
    fn finish_unconfirmed(&mut self, done: Done, why: &str, outcome: Outcome) {
        let outcome = match done.outcome {
            Outcome::Inconclusive(_) => Outcome::Inconclusive(why.into()),
            _ => outcome,
        };
        self.finish(done.job, outcome);
    }

    fn committed(&mut self, commit: &Commit, batch: Vec<Done>) {
        self.flights.committed(commit);
        for fence in &commit.shards {
            let shard = &mut self.shards[usize::from(fence.shard)];
            shard.version = fence.version;
            shard.held = shard.held.map(|_| Fence { stamp: commit.stamp, ..*fence });
        }
        self.flights.turns_max = (self.flights.turns_max * 2).min(BATCH_TURNS_MAX);
        self.note(Note::Committed(commit.turns.len()));
        for (key, state) in commit.states.iter().filter(|it| it.1.json.len() >= LARGE_STATE_BYTES) {
            self.note(Note::Large { key: key.clone(), bytes: state.json.len() });
        }
        self.announce(&commit.mail);
        batch.into_iter().for_each(|done| self.confirm(done));
        self.free_reads();
    }

    /// Lets the holders of new mail know of it.
    fn announce(&mut self, mail: &[Posted]) {
        let mut hints = BTreeSet::new();
        for Posted { kind, mail } in mail.iter().filter(|it| it.mail.due != NEVER) {
            let number = shard_of(&mail.key);
            let shard = &mut self.shards[usize::from(number)];
            if *kind != self.profile.kind || !shard.is_open() {
                hints.extend((mail.due == 0).then_some((*kind, number)));
            } else if mail.due <= self.now.wall {
                self.reads.wants_mail.insert(number);
            } else {
                shard.next_due = Some(shard.next_due.map_or(mail.due, |it| it.min(mail.due)));
                self.timed.insert(number);
            }
        }
        self.outputs.extend(hints.into_iter().map(|(kind, shard)| Output::Hint(kind, shard)));
    }

    /// Ends a turn that the store has confirmed.
    pub(super) fn confirm(&mut self, mut done: Done) {
        self.observe(Step::Answered { turn: done.turn });
        if let Job::Mail(it) = &done.job {
            self.suspects.committed(done.tenure, it);
        }
        // Mail that is postponed has used no attempt.
        let attempts = done.job.letter().map(|it| it.mail.attempts);
        if let Some(mail) = done.failure.take().filter(|it| Some(it.attempts) != attempts) {
            self.note(Note::Failed(*mail));
        } else if let Job::Mail(it) = &done.job
            && it.mail.error.is_some()
        {
            self.note(Note::Passed(it.mail.clone()));
        }
        if !self.is_current(&done) {
            return self.finish(done.job, done.outcome);
        }
        if let Job::Mail(it) = &done.job
            && it.mail.due == 0
            && self.order.told > 0
        {
            self.order.taken.insert((done.tenure, it.mail.id), ());
        }
        let key = done.job.key().clone();
        let actor = self.activate(&key);
        actor.uncommitted -= usize::from(done.blocks);
        // A read from before the locked turn shows nothing about the lock.
        actor.is_locked &= !done.needs_rows() || !done.writes() && actor.uncommitted > 0;
        if let Some(id) = done.job.mail_id() {
            actor.admit(id);
        }
        self.settle(done.job, done.outcome);
        self.advance(&key);
    }

    /// Ends a turn of a lost shard that was certainly not committed.
    pub(super) fn undone(&mut self, done: Done, why: &str) {
        let outcome = match done.job.is_tell() || !done.is_handled {
            true => Outcome::Later(why.into()),
            false => self.dropped(why),
        };
        self.finish_unconfirmed(done, why, outcome);
    }

    /// Returns whether the shard of a turn still has the memory in which that ran.
    pub(super) fn is_current(&self, done: &Done) -> bool {
        let shard = &self.shards[usize::from(done.shard)];
        shard.tenure == done.tenure && shard.held.is_some()
    }

    /// Returns the turns of a commit that had no effect to the front of the pending ones.
    fn put_back(&mut self, batch: Vec<Done>) {
        for done in self.keep_current(batch).into_iter().rev() {
            self.unsent.bytes += done.bytes();
            self.unsent.shards.insert(done.shard);
            self.unsent.pending.push_front(done);
        }
    }

    /// Ends the turns of lost shards in a call that had no effect, and returns the others.
    fn keep_current(&mut self, batch: Vec<Done>) -> Vec<Done> {
        let (current, lost): (Vec<_>, _) = batch.into_iter().partition(|it| self.is_current(it));
        lost.into_iter().for_each(|done| self.undone(done, MOVING));
        current
    }

    fn refused(&mut self, mut flight: Flight, why: &StoreError) {
        let len = flight.batch.len();
        if flight.is_in_doubt && !self.omits(Safeguard::DoubtStays) {
            self.abandon_batch(
                flight.batch,
                &format!("{why}, after a commit whose outcome was lost"),
            );
        } else if let StoreError::Fenced { shard } = why {
            self.put_back(flight.batch);
            self.fenced(*shard);
        } else if let Some(done) = flight.batch.pop_if(|_| len == 1) {
            self.flights.turns_max = BATCH_TURNS_MAX;
            self.rejected(done, why);
        } else {
            self.flights.turns_max = len / 2;
            self.put_back(flight.batch);
        }
    }

    /// Fails the turn whose values the store has rejected. The later turns of its actor run again.
    fn rejected(&mut self, mut done: Done, why: &StoreError) {
        if !self.is_current(&done) {
            return self.undone(done, MOVING);
        }
        // The answer of an earlier tell with the same id may not be swept yet.
        if done.job.letter().is_some() && done.receipt.take().is_some() {
            return self.put_back(vec![done]);
        }
        let key = done.job.key().clone();
        let why = match (why, &done.job) {
            (StoreError::NotUnique(why), Job::Request(asked)) if !asked.request.is_tell => {
                self.note(Note::NotUnique { key: key.clone(), why: why.clone() });
                NotUnique
            }
            _ => Failed(reason(&why.to_string())),
        };
        let later = self.take_pending(|it| *it.job.key() == key);
        let forgets = !self.omits(Safeguard::DropsFailedState);
        let actor = self.activate(&key);
        actor.state.take_if(|_| forgets);
        actor.forget_ids();
        (actor.uncommitted, actor.is_locked, actor.permit) = (0, false, None);
        // A tell does not block its actor, so a turn of the handler may follow it.
        let running = actor.running.take();
        if let Some((turn, _)) = &running {
            self.cancel(*turn);
        }
        let jobs = later.into_iter().map(|it| it.job).chain(running.map(|(_, job)| job));
        for job in jobs.rev() {
            if let Job::Request(asked) = &job {
                self.watch(asked.until);
            }
            self.activate(&key).put_back(job);
        }
        // A suspect must not keep its room while it waits behind mail that needs that room.
        if self.activate(&key).letters().any(|it| it.mail.meta.crashes > 0) {
            self.drop_letters(&key);
        }
        // The caller of the same tell may have stored it, so its receipt is read once more.
        if let Job::Request(asked) = &mut done.job
            && asked.request.is_tell
            && asked.request.once.is_some()
            && !std::mem::replace(&mut asked.was_rejected, true)
        {
            self.watch(asked.until);
            self.activate(&key).put_back(done.job);
            return self.advance(&key);
        }
        match done.failure {
            // Not even the failure can be stored, so the mail stays as it is.
            Some(_) => self.lose_mail(done, &why.to_string()),
            None => {
                let turn = self.draw();
                self.conclude(turn, done.job, Ending::Failed(why));
            }
        }
        self.advance(&key);
    }

    /// Drops mail from the memory, without a read before the next poll.
    fn lose_mail(&mut self, done: Done, why: &str) {
        let wants_mail = self.reads.wants_mail;
        if let Some(mut mail) = done.failure {
            (mail.error, mail.due) = (Some(why.into()), self.now.wall);
            self.note(Note::Failed(*mail));
        }
        self.settle(done.job, Outcome::Later(String::new()));
        self.reads.wants_mail = wants_mail;
    }
}
