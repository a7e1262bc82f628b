//! Ended turns, and the commit that is their net effect.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use super::Engine;
use super::actor::Job;
use super::ending::{Change, Effects};
use crate::ids;
use crate::limits::millis;
use crate::request::Outcome;
use crate::store::{Commit, EventRow, Forgotten, Mail, NewReceipt, Posted, Receipt, shard_of};

/// Maximum number of turns in a call of the store.
pub(super) const BATCH_TURNS_MAX: usize = 1000;

/// The length from which a commit takes no further turn.
const BATCH_BYTES: usize = 4 << 20;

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
    /// False for a repeated request and for a failed attempt.
    pub(super) is_handled: bool,
    /// The mail of a failed attempt, with the reason and the time of the next one.
    pub(super) failure: Option<Box<Mail>>,
    /// True if the next turn of an actor that is not pure waits for this one.
    pub(super) blocks: bool,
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
        let Effects { mail, forgotten, events } = &self.effects;
        !(matches!((&self.change, &self.job), (Change::None, Job::Request(_)))
            && self.receipt.is_none()
            && mail.is_empty()
            && forgotten.is_empty()
            && events.is_empty())
    }

    /// Returns about the memory that the turn's values take.
    pub(super) fn bytes(&self) -> usize {
        let state = if let Change::Set(state) = &self.change { state.json.len() } else { 0 };
        let answer = if let Outcome::Answered(answer) = &self.outcome { answer.len() } else { 0 };
        let mail = self.effects.mail.iter().map(|it| it.mail.message.len() + it.mail.key.len());
        let events = self.effects.events.iter().chain(self.effects.forgotten.iter().flatten());
        state + answer + mail.chain(events.map(|it| it.len())).map(|it| it + 100).sum::<usize>()
    }
}

impl Engine {
    /// Returns the number of pending turns that the next call takes.
    pub(super) fn batch_len(&mut self) -> usize {
        let most = self.unlocked_len().min(self.flight.turns_max);
        let mut bytes = 0;
        let fits = |done: &&Done| {
            let has_room = bytes < BATCH_BYTES;
            bytes += done.bytes();
            has_room
        };
        self.pending.iter().take(most).take_while(fits).count()
    }

    pub(super) fn take_batch(&mut self, len: usize) -> Vec<Done> {
        let batch: Vec<_> = self.pending.drain(..len).collect();
        self.pending_bytes -= batch.iter().map(Done::bytes).sum::<usize>();
        batch
    }

    /// Takes the pending turns for which `leaves` is true.
    pub(super) fn take_pending(&mut self, leaves: impl Fn(&Done) -> bool) -> VecDeque<Done> {
        let (left, kept): (VecDeque<_>, _) = self.pending.drain(..).partition(leaves);
        self.pending = kept;
        self.pending_bytes -= left.iter().map(Done::bytes).sum::<usize>();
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
            commit.receipts.extend(done.new_receipt(millis(self.profile.options.keep_answers)));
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
