//! Ended turns, and the commit that is their net effect.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use super::Engine;
use super::actor::Job;
use super::ending::{Change, Effects};
use super::shard_set::ShardSet;
use crate::data::limits::millis;
use crate::engine::publication::Publication;
use crate::requests::ids;
use crate::requests::request::Outcome;
use crate::store::probe::Safeguard;
use crate::store::{
    Commit, EventRow, Forgotten, Mail, NewReceipt, Overlap, Posted, Receipt, shard_of,
};

/// Maximum number of turns in a commit.
pub(super) const BATCH_TURNS_MAX: usize = 1000;

/// The length from which a commit takes no further turn.
const BATCH_BYTES: usize = 4 << 20;

/// The length from which it takes no further shard, if other commits can take those.
const SPREAD_BYTES: usize = 1 << 20;

/// The turns that have ended, and are in no call of the store.
#[derive(Default)]
pub(super) struct Unsent {
    /// The turns that wait for a commit, in order, and their shards.
    pub(super) pending: VecDeque<Done>,
    pub(super) shards: ShardSet,
    /// The turns that wait only for a read of their stamps.
    pub(super) checks: Vec<Done>,
    /// The length of the turns in both lists.
    pub(super) bytes: usize,
}

/// A turn that waits for its commit, or for a check of its stamp if it writes nothing.
pub(super) struct Done {
    pub(super) turn: u64,
    pub(super) job: Job,
    pub(super) shard: u8,
    pub(super) tenure: u64,
    at: i64,
    /// The caller's outcome after the commit.
    pub(super) outcome: Outcome,
    pub(super) change: Change,
    pub(super) effects: Effects,
    pub(super) receipt: Option<Receipt>,
    /// True if the turn's id may be known outside it, so that no later turn may have it.
    pub(super) uses_id: bool,
    /// False for a repeated request and for a failed attempt at mail.
    pub(super) is_handled: bool,
    /// The mail of a failed attempt, with the reason and the time of the next one.
    pub(super) failure: Option<Box<Mail>>,
    /// True if the next turn of an actor that is not pure waits for this one.
    pub(super) blocks: bool,
}

/// The first `len` pending turns of some shards.
#[derive(Clone, Copy, Default)]
pub(super) struct Choice {
    shards: ShardSet,
    len: usize,
    pub(super) writes: bool,
}

impl Done {
    pub(super) fn new(turn: u64, job: Job, tenure: u64, at: i64) -> Self {
        Self {
            turn,
            shard: shard_of(job.key()),
            job,
            tenure,
            at,
            outcome: Outcome::Later(String::new()),
            change: Change::None,
            effects: Effects::default(),
            receipt: None,
            uses_id: false,
            is_handled: true,
            failure: None,
            blocks: false,
        }
    }

    /// Sets the answer, and makes a receipt of it if the call has an id.
    pub(super) fn answer(&mut self, answer: Arc<str>) {
        let digest = match &self.job {
            Job::Request(asked) => asked.request.once.as_ref().map(|(_, digest)| *digest),
            Job::Mail(it) => ids::keeps_answer(&it.mail).then_some(0),
        };
        self.receipt = digest.map(|digest| Receipt { digest, answer: answer.clone() });
        if digest.is_some() || matches!(self.job, Job::Request(_)) {
            self.outcome = Outcome::Answered(answer);
        }
    }

    /// Returns the row of the receipt. The answer of a tell expires with the receipt of that tell.
    fn new_receipt(&self, keep: i64) -> Option<NewReceipt> {
        let receipt = self.receipt.clone()?;
        let (id, since) = match &self.job {
            Job::Request(asked) => (asked.request.id()?.clone(), self.at),
            Job::Mail(it) => (ids::of_answer(it.mail.id), it.mail.sent),
        };
        Some(NewReceipt {
            key: self.job.key().clone(),
            id,
            receipt,
            until: since.saturating_add(keep),
        })
    }

    /// Returns the row that counts this use of a caller's id.
    fn new_use(&self, keep: i64) -> Option<NewReceipt> {
        let Job::Request(asked) = &self.job else { return None };
        asked.uses.filter(|_| self.uses_id)?.receipt(self.at.saturating_add(keep))
    }

    /// Returns the earliest time of the reminders that a turn of mail sets. That of a reminder counts only later
    /// or periodic ones, because a chain of others would hold back all mail for ever.
    pub(super) fn next_reminder(&self) -> Option<i64> {
        let own = &self.job.letter()?.mail;
        let reminders = self.effects.mail.iter().map(|it| &it.mail).filter(|it| it.name.is_some());
        let counts =
            |it: &&Mail| own.name.is_none() || it.repeat.is_some() || it.due > own.due_at();
        reminders.filter(counts).map(|it| it.due).min()
    }

    pub(super) fn writes(&self) -> bool {
        !(matches!((&self.change, &self.job), (Change::None, Job::Request(_)))
            && self.receipt.is_none()
            && self.effects.is_empty())
    }

    /// Returns about the memory that the turn's values take.
    pub(super) fn bytes(&self) -> usize {
        let state = if let Change::Set(state) = &self.change { state.json.len() } else { 0 };
        let answer = match &self.outcome {
            Outcome::Answered(answer) | Outcome::Positioned(answer, _) => answer.len(),
            _ => 0,
        };
        let mail = self.effects.mail.iter().map(|it| it.mail.message.len() + it.mail.key.len());
        let events = self.effects.events.iter().chain(self.effects.forgotten.iter().flatten());
        state + answer + mail.chain(events.map(|it| it.len())).map(|it| it + 100).sum::<usize>()
    }
}

impl Engine {
    /// Returns the shards that may have turns for the next commit.
    pub(super) fn committable(&self) -> ShardSet {
        if self.omits(Safeguard::CommitsApart) {
            return self.unsent.shards;
        }
        self.flights.free(self.unsent.shards)
    }

    /// Returns whether the pending turns of those shards have at least this length.
    pub(super) fn can_commit(&self, bytes: usize) -> bool {
        let (open, mut sum) = (self.committable(), 0);
        self.unsent.bytes >= bytes
            && self.unsent.pending.iter().filter(|it| open.contains(it.shard)).any(|done| {
                sum += done.bytes();
                sum >= bytes
            })
    }

    /// Chooses the pending turns that the next call takes.
    pub(super) fn choose_batch(&mut self) -> Choice {
        let mut open = self.committable();
        let most = if open.is_empty() { 0 } else { self.unlocked_len() };
        let (mut choice, mut bytes) = (Choice::default(), 0);
        for done in self.unsent.pending.iter().take(most) {
            if !open.contains(done.shard) {
                continue;
            }
            choice.shards.insert(done.shard);
            choice.len += 1;
            choice.writes |= done.writes();
            bytes += done.bytes();
            if bytes >= BATCH_BYTES || choice.len >= self.flights.turns_max {
                break;
            }
            if bytes >= SPREAD_BYTES && self.flights.overlap == Overlap::Commits {
                open = choice.shards;
            }
        }
        choice
    }

    pub(super) fn take_batch(&mut self, choice: Choice) -> Vec<Done> {
        let (mut batch, mut passed) = (Vec::with_capacity(choice.len), Vec::new());
        while batch.len() < choice.len
            && let Some(done) = self.unsent.pending.pop_front()
        {
            if choice.shards.contains(done.shard) { batch.push(done) } else { passed.push(done) }
        }
        passed.into_iter().rev().for_each(|done| self.unsent.pending.push_front(done));
        if !batch.is_empty() {
            self.unsent.bytes -= batch.iter().map(Done::bytes).sum::<usize>();
            self.unsent.shards = self.unsent.pending.iter().map(|it| it.shard).collect();
        }
        batch
    }

    /// Lets turns wait for the next read. They write nothing, and have seen only committed rows.
    pub(super) fn add_checks(&mut self, turns: impl IntoIterator<Item = Done>) {
        for done in turns {
            self.unsent.bytes += done.bytes();
            self.unsent.checks.push(done);
        }
    }

    /// Takes the reads whose actors have no uncommitted turn left out of the next commit.
    pub(super) fn free_reads(&mut self) {
        if self.flights.overlap == Overlap::None {
            return;
        }
        let is_free = |done: &&Done| {
            let actors = &self.shards[usize::from(done.shard)].actors;
            done.is_handled
                && !done.writes()
                && actors.get(done.job.key()).is_some_and(|it| it.uncommitted == 0)
        };
        let free: BTreeSet<_> =
            self.unsent.pending.iter().filter(is_free).map(|it| it.turn).collect();
        if !free.is_empty() {
            let reads = self.take_pending(|it| free.contains(&it.turn));
            self.add_checks(reads);
        }
    }

    pub(super) fn take_checks(&mut self, leaves: impl Fn(&Done) -> bool) -> Vec<Done> {
        let left: Vec<_> = self.unsent.checks.extract_if(.., |it| leaves(it)).collect();
        self.unsent.bytes -= left.iter().map(Done::bytes).sum::<usize>();
        left
    }

    /// Takes the turns that are in no call, and for which `leaves` is true.
    pub(super) fn take_unsent(&mut self, leaves: impl Fn(&Done) -> bool) -> Vec<Done> {
        let mut left = self.take_checks(&leaves);
        left.extend(self.take_pending(leaves));
        left
    }

    /// Takes the pending turns for which `leaves` is true.
    pub(super) fn take_pending(&mut self, leaves: impl Fn(&Done) -> bool) -> VecDeque<Done> {
        let (left, kept): (VecDeque<_>, _) = self.unsent.pending.drain(..).partition(leaves);
        self.unsent.pending = kept;
        self.unsent.shards = self.unsent.pending.iter().map(|it| it.shard).collect();
        self.unsent.bytes -= left.iter().map(Done::bytes).sum::<usize>();
        left
    }

    /// Returns the net effect of turns.
    pub(super) fn commit_of(&mut self, batch: &[Done]) -> Commit {
        let mut commit = Commit {
            kind: self.profile.kind,
            stamp: self.draw().cast_signed(),
            ..Commit::default()
        };
        let mut fences = BTreeMap::new();
        let mut states = BTreeMap::new();
        let mut mail = NetMail::default();
        let keep_answers = millis(self.profile.options.keep_answers);
        let keep_ids = millis(self.profile.options.keep_ids).max(keep_answers);
        for done in batch {
            let key = done.job.key();
            let fence = fences.entry(done.shard).or_insert_with(|| {
                let held = self.shards[usize::from(done.shard)].held;
                let mut fence = held.expect("the turns of a lost shard are not pending");
                fence.version += 1;
                fence
            });
            commit.turns.push(done.turn);
            if let Job::Mail(it) = &done.job {
                commit.taken.push((it.place(), it.mail.id));
            }
            mail.add(key, &done.effects);
            match &done.change {
                Change::None => None,
                Change::Set(state) => states.insert(key, state),
                Change::Deleted => states.remove(key),
            };
            commit.receipts.extend(done.new_receipt(keep_answers));
            commit.receipts.extend(done.new_use(keep_ids));
            for posted in &done.effects.mail {
                if let Some(keep) = done.effects.topics.get(posted.kind) {
                    commit.receipts.push(Publication::receipt(key, done.turn, posted, *keep));
                }
            }
            for json in done.effects.events.iter().cloned() {
                fence.events += 1;
                let (shard, number, key) = (done.shard, fence.events, key.clone());
                commit.events.push(EventRow { shard, number, key, at: done.at, json });
            }
        }
        commit.shards = fences.into_values().collect();
        commit.states = states.into_iter().map(|(key, it)| (key.clone(), it.clone())).collect();
        commit.forgotten = mail.forgotten.into_iter().collect();
        commit.mail = mail.posted.into_iter().flatten().cloned().collect();
        commit
    }
}

/// The mail of several turns, without the reminders that a later one of them forgets.
#[derive(Default)]
struct NetMail<'a> {
    posted: Vec<Option<&'a Posted>>,
    /// The positions of the reminders in `posted`, by key.
    reminders: BTreeMap<&'a str, Vec<usize>>,
    forgotten: BTreeSet<Forgotten>,
}

impl<'a> NetMail<'a> {
    fn add(&mut self, key: &'a Arc<str>, effects: &'a Effects) {
        if !effects.forgotten.is_empty() {
            let forgotten = |name: &Option<_>| Forgotten { key: key.clone(), name: name.clone() };
            self.forgotten.extend(effects.forgotten.iter().map(forgotten));
            let stays =
                |at: &usize| self.posted[*at].take_if(|it| effects.forgets(&it.mail)).is_none();
            self.reminders.entry(key).or_default().retain(stays);
        }
        for posted in &effects.mail {
            if posted.mail.name.is_some() {
                self.reminders.entry(key).or_default().push(self.posted.len());
            }
            self.posted.push(Some(posted));
        }
    }
}
