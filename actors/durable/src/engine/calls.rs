//! The one call of the store that is in progress, and the consequences of its result.

use std::collections::BTreeSet;
use std::mem::take;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;
use umbel_actors::Backoff;

use super::actor::Job;
use super::batch::{BATCH_TURNS_MAX, Done};
use super::ending::Ending;
use super::reading::heads_of;
use super::shard::MOVING;
use super::suspects::unfinished;
use super::{Engine, Note, Output};
use crate::DurableError::{Failed, Unknown, Unreadable};
use crate::limits::{LARGE_STATE_BYTES, reason};
use crate::probe::{Safeguard, Step};
use crate::request::Outcome;
use crate::store::queues::{Erase, Erased, Heads, NewError, Part, Share};
use crate::store::{
    Claimed, Commit, Fence, NEVER, Posted, Read, Snapshot, StoreError, shard_of, shards,
};

/// The pauses between the calls during an outage.
const PAUSES: Backoff = Backoff::exponential(Duration::from_millis(20), Duration::from_millis(500));

/// A call of the store.
#[derive(Clone)]
pub(crate) enum Call {
    Claim { shards: Arc<[u8]>, stamp: i64 },
    Read(Arc<Read>, Share),
    Commit(Arc<Commit>),
    Mark(Arc<[NewError]>),
    Erase(Arc<Erase>),
    Reserve { starts: u32, interval: Duration },
}

/// The result of a successful call.
pub(crate) enum Reply {
    Claimed(Vec<Claimed>),
    /// The read of a store without queues.
    Read(Snapshot),
    Heads(Heads),
    Erased(Erased),
    /// The wait for the first start.
    Reserved(Duration),
    Done,
}

/// The state of the calls.
#[derive(Default)]
pub(super) struct Flight {
    /// The call in progress, or the commit that is sent again after a pause.
    call: Option<Call>,
    pub(super) is_sent: bool,
    /// The turns that end with that call.
    pub(super) batch: Vec<Done>,
    /// True if an earlier try of the commit has an unknown outcome, and so may still take effect.
    is_in_doubt: bool,
    /// The reason why the last call has failed.
    pub(super) outage: Option<String>,
    failures: u32,
    pub(super) retry_at: Option<Instant>,
    /// The number of turns in the next call. It is halved while the turn with a rejected value is sought.
    pub(super) turns_max: usize,
    /// True if the last call was a commit. Reads and commits alternate, so that neither starves.
    has_committed: bool,
    reads_again: bool,
    /// True if the last call has prepared turns. Such calls alternate with the others.
    has_prepared: bool,
    /// The same for the steps of deletions.
    has_erased: bool,
    /// The time until which commits leave out the turns of locked actors.
    pub(super) locked_until: Option<Instant>,
}

impl Flight {
    pub(super) fn new() -> Self {
        Self { turns_max: BATCH_TURNS_MAX, ..Self::default() }
    }
}

impl Engine {
    /// Returns the call that the shell must make now, if there is one.
    pub(crate) fn next_call(&mut self) -> Option<Call> {
        if self.flight.is_sent || self.flight.retry_at.is_some_and(|it| it > self.now.instant) {
            return None;
        }
        if self.flight.call.is_none() {
            self.flight.call = self.plan();
        }
        self.flight.is_sent = self.flight.call.is_some();
        self.flight.call.clone()
    }

    /// Returns the call whose result is due.
    pub(crate) fn current_call(&self) -> Option<&Call> {
        self.flight.call.as_ref()
    }

    fn plan(&mut self) -> Option<Call> {
        let shards = self.unclaimed();
        if !shards.is_empty() {
            return Some(Call::Claim { shards: shards.into(), stamp: self.draw().cast_signed() });
        }
        // A read would take the mark of a dropped turn for a crash.
        if self.suspects.must_restore() {
            return Some(Call::Mark(self.suspects.take_writes()));
        }
        let call = match self.flight.has_erased {
            true => self.plan_work().or_else(|| self.plan_erasure().map(Call::Erase)),
            false => self.plan_erasure().map(Call::Erase).or_else(|| self.plan_work()),
        };
        self.flight.has_erased = matches!(call, Some(Call::Erase(_)));
        call
    }

    fn plan_work(&mut self) -> Option<Call> {
        let call = match self.flight.has_prepared {
            true => self.plan_turns().or_else(|| self.plan_preparation()),
            false => self.plan_preparation().or_else(|| self.plan_turns()),
        };
        self.flight.has_prepared = matches!(call, Some(Call::Mark(_) | Call::Reserve { .. }));
        call
    }

    /// Returns whether marks of a shard are on their way to a store that answers.
    pub(super) fn writes_marks(&self, shard: u8) -> bool {
        let sent = if let Some(Call::Mark(errors)) = &self.flight.call { &errors[..] } else { &[] };
        let mut places = sent.iter().map(|it| &it.0).chain(self.suspects.unwritten());
        self.flight.outage.is_none() && places.any(|it| it.shard == shard)
    }

    /// Returns the marks or the reservation for which turns wait.
    fn plan_preparation(&mut self) -> Option<Call> {
        if self.suspects.unwritten().next().is_some() {
            return Some(Call::Mark(self.suspects.take_writes()));
        }
        let rate = self.rate.as_ref().filter(|_| {
            self.ready.with_mail() > 0 && self.has_free_turn() && !self.isolation.is_closed()
        })?;
        let starts = rate.wanted(self.letters.count, self.now.instant)?;
        Some(Call::Reserve { starts, interval: rate.interval })
    }

    /// Returns the next read or commit.
    fn plan_turns(&mut self) -> Option<Call> {
        let len = self.batch_len();
        let writes = self.pending.iter().take(len).any(Done::writes);
        if (!writes || take(&mut self.flight.has_committed))
            && let Some(read) = self.plan_read(if writes { 0 } else { len })
        {
            return Some(Call::Read(read.into(), self.share()));
        }
        writes.then(|| {
            let batch = self.take_batch(len);
            let commit = self.commit_of(&batch);
            (self.flight.batch, self.flight.has_committed) = (batch, true);
            Call::Commit(commit.into())
        })
    }

    /// Takes the result of the call in progress.
    pub(crate) fn called(&mut self, result: Result<Reply, StoreError>) {
        self.flight.is_sent = false;
        let call = self.flight.call.take().expect("only a call in progress has a result");
        match (&call, result) {
            (Call::Claim { stamp, .. }, Ok(Reply::Claimed(shards))) => {
                shards.into_iter().for_each(|claimed| self.claimed(claimed, *stamp));
            }
            (Call::Read(read, _), Ok(Reply::Read(snapshot))) => {
                self.has_queues = false;
                let heads = heads_of(read, snapshot);
                // One more read before the commit skips the keys that have filled this one.
                self.flight.reads_again = !heads.more.is_empty() && !self.flight.reads_again;
                self.flight.has_committed |= self.flight.reads_again;
                self.was_read(read, heads);
            }
            (Call::Read(read, _), Ok(Reply::Heads(heads))) => {
                self.has_queues = true;
                self.was_read(read, heads);
            }
            (Call::Commit(commit), Ok(Reply::Done)) => self.committed(commit),
            (Call::Mark(errors), Ok(Reply::Done) | Err(StoreError::Rejected(_))) => {
                self.marked(errors)
            }
            (Call::Reserve { starts, interval }, Ok(Reply::Reserved(wait))) => {
                let chance = self.draw() as u8;
                // The rate may have changed during the call.
                if let Some(rate) = self.rate.as_mut().filter(|it| it.interval == *interval) {
                    rate.reserved(*starts, wait, self.now.instant, chance);
                }
            }
            (Call::Commit(_), Err(StoreError::Locked(keys))) if self.can_leave_out(&keys) => {
                if self.flight.is_in_doubt {
                    // The earlier try may still take effect as a whole. Only a new claim prevents that.
                    self.abandon_batch("a row is locked, after a commit whose outcome was lost");
                } else {
                    self.put_back();
                    self.locked(&keys);
                }
            }
            (Call::Commit(_), Err(why @ (StoreError::Fenced { .. } | StoreError::Rejected(_)))) => {
                self.refused(&why);
            }
            (Call::Erase(step), Ok(Reply::Erased(erased))) => self.erased(step, Ok(erased)),
            (Call::Erase(_), Err(StoreError::Fenced { shard })) => self.fenced(shard),
            // A locked row of one actor is no outage of its kind.
            (
                Call::Erase(step),
                Err(why @ (StoreError::Unavailable(_) | StoreError::Rejected(_))),
            ) if step.part != Part::Nothing => self.erased(step, Err(why)),
            (_, Err(why)) => return self.failed(call, &why),
            (_, Ok(_)) => unreachable!("the shell passes the result of the same call"),
        }
        (self.flight.is_in_doubt, self.flight.failures, self.flight.retry_at) = (false, 0, None);
        if self.flight.outage.take().is_some() {
            self.note(Note::Recovered);
        }
    }

    /// Pauses after a call that has failed. A commit is then sent again as it is, until its outcome is known.
    fn failed(&mut self, call: Call, why: &StoreError) {
        self.flight.failures = self.flight.failures.saturating_add(1);
        self.flight.retry_at = Some(self.now.instant + PAUSES.ceiling(self.flight.failures));
        if self.flight.outage.replace(why.to_string()).is_none() {
            self.note(Note::Outage(why.to_string()));
        }
        let is_malformed = matches!(why, StoreError::Malformed(_));
        match &call {
            Call::Claim { shards, .. } => shards.iter().for_each(|it| self.doubt(*it)),
            Call::Mark(_) => self.flight.call = Some(call),
            Call::Reserve { .. } => {}
            Call::Erase(step) if is_malformed => self.lose(shard_of(&step.key), &why.to_string()),
            // The shard has one of two stamps. A step without rows settles that, and waits for no row.
            Call::Erase(step) => {
                let step = Erase { part: Part::Nothing, ..Erase::clone(step) };
                self.flight.call = Some(Call::Erase(step.into()));
            }
            Call::Read(read, _) => {
                self.put_back();
                self.read_again(read, 0);
            }
            // A repetition would get the same result.
            Call::Commit(_) if is_malformed => return self.abandon_batch(&why.to_string()),
            Call::Commit(_) => {
                self.flight.is_in_doubt |= matches!(why, StoreError::Unknown(_));
                self.flight.call = Some(call);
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
        for done in self.take_pending(|_| true) {
            self.abandon(done, why, outcome.clone());
        }
    }

    /// Ends the turns of a commit that may have taken effect, and may still do so until the next claim.
    fn abandon_batch(&mut self, why: &str) {
        self.flight.is_in_doubt = false;
        for done in take(&mut self.flight.batch) {
            self.abandon(done, why, Outcome::Failed(Unknown(why.into())));
        }
    }

    /// Ends a turn that the store has not confirmed, and drops the memory that has its changes.
    fn abandon(&mut self, done: Done, why: &str, outcome: Outcome) {
        if self.is_current(&done) {
            self.lose(done.shard, why);
        }
        self.finish(done.job, outcome);
    }

    fn committed(&mut self, commit: &Commit) {
        for fence in &commit.shards {
            let shard = &mut self.shards[usize::from(fence.shard)];
            shard.version = fence.version;
            shard.held = shard.held.map(|_| Fence { stamp: commit.stamp, ..*fence });
        }
        self.flight.turns_max = (self.flight.turns_max * 2).min(BATCH_TURNS_MAX);
        self.note(Note::Committed(commit.turns.len()));
        for (key, state) in commit.states.iter().filter(|it| it.1.json.len() >= LARGE_STATE_BYTES) {
            self.note(Note::Large { key: key.clone(), bytes: state.json.len() });
        }
        self.announce(&commit.mail);
        take(&mut self.flight.batch).into_iter().for_each(|done| self.confirm(done));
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
                shard.wants_mail = true;
            } else {
                shard.next_due = Some(shard.next_due.map_or(mail.due, |it| it.min(mail.due)));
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
            && self.told > 0
        {
            self.taken.insert((done.tenure, it.mail.id), ());
        }
        let key = done.job.key().clone();
        let actor = self.activate(&key);
        actor.uncommitted -= usize::from(done.blocks);
        actor.is_locked &= !done.needs_rows();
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
        self.finish(done.job, outcome);
    }

    /// Returns whether the shard of a turn still has the memory in which that ran.
    pub(super) fn is_current(&self, done: &Done) -> bool {
        let shard = &self.shards[usize::from(done.shard)];
        shard.tenure == done.tenure && shard.held.is_some()
    }

    /// Returns the turns of a call that had no effect to the front of the pending ones.
    fn put_back(&mut self) {
        for done in take(&mut self.flight.batch).into_iter().rev() {
            if self.is_current(&done) {
                self.pending_bytes += done.bytes();
                self.pending.push_front(done);
            } else {
                self.undone(done, MOVING);
            }
        }
    }

    fn refused(&mut self, why: &StoreError) {
        let len = self.flight.batch.len();
        if self.flight.is_in_doubt && !self.omits(Safeguard::DoubtStays) {
            self.abandon_batch(&format!("{why}, after a commit whose outcome was lost"));
        } else if let StoreError::Fenced { shard } = why {
            self.put_back();
            self.fenced(*shard);
        } else if let Some(done) = self.flight.batch.pop_if(|_| len == 1) {
            self.flight.turns_max = BATCH_TURNS_MAX;
            self.rejected(done, why);
        } else {
            self.flight.turns_max = len / 2;
            self.put_back();
        }
    }

    /// Fails the turn whose values the store has rejected. The later turns of its actor run again.
    fn rejected(&mut self, mut done: Done, why: &StoreError) {
        if !self.is_current(&done) {
            return self.undone(done, MOVING);
        }
        // The answer of an earlier tell with the same id may not be swept yet.
        if done.job.letter().is_some() && done.receipt.take().is_some() {
            self.flight.batch.push(done);
            return self.put_back();
        }
        let (key, why) = (done.job.key().clone(), Failed(reason(&why.to_string())));
        let later = self.take_pending(|it| *it.job.key() == key);
        let forgets = !self.omits(Safeguard::DropsFailedState);
        let actor = self.activate(&key);
        actor.state.take_if(|_| forgets);
        actor.receipts.values_mut().for_each(|(_, receipt)| *receipt = None);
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
        if self.activate(&key).letters().any(|it| unfinished(&it.mail) > 0) {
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
        let shard = usize::from(done.shard);
        let wants_mail = self.shards[shard].wants_mail;
        if let Some(mut mail) = done.failure {
            (mail.error, mail.due) = (Some(why.into()), self.now.wall);
            self.note(Note::Failed(*mail));
        }
        self.settle(done.job, Outcome::Later(String::new()));
        self.shards[shard].wants_mail = wants_mail;
    }
}
