//! The start of turns. Asks and mail take turns, for each actor and for the kind.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use umbel_actors::TraceContext;

use super::Engine;
use super::actor::{Actor, Asked, Job};
use crate::data::hot::HotStates;
use crate::engine::isolation::ALONE;
use crate::requests::ids::Salt;
use crate::requests::request::Outcome;
use crate::store::probe::{Safeguard, Step};
use crate::store::{Mail, State, Waiting, shard_of};

/// The length of the ended turns from which no further one starts until they are committed. Pure turns
/// on large states count from their start, because they may wait for a thread.
const PENDING_BYTES_MAX: usize = 16 << 20;

/// The same for the states of one actor, whose commit may have to wait for a lock.
const ACTOR_PENDING_BYTES_MAX: usize = 4 << 20;

/// The length from which a state is large.
const LARGE_BYTES: usize = 16 << 10;

/// The list of the actors with an ask, or with mail that has passed all limits and is marked.
const URGENT: usize = 0;

/// The list of the actors with other mail.
const MAIL: usize = 1;

/// The turns that can start, and the counts of the running ones.
#[derive(Default)]
pub(super) struct Turns {
    pub(super) ready: Ready,
    running: usize,
    /// The length of the state of each pure turn that runs on a large one, and the sum of those.
    large: BTreeMap<u64, usize>,
    large_bytes: usize,
    /// For each job that ran at the last change of the options, whether it began as a last attempt.
    pub(super) last_attempts: BTreeMap<u64, bool>,
}

/// The actors whose next turn can start.
#[derive(Default)]
pub(super) struct Ready {
    lists: [VecDeque<Arc<str>>; 2],
    /// The list of the last turn.
    last: usize,
}

/// A turn that the shell must run.
#[derive(Clone)]
pub(crate) struct Start {
    /// The number of the turn.
    pub(crate) turn: u64,
    pub(crate) key: Arc<str>,
    pub(crate) state: Option<State>,
    pub(crate) hot: Arc<HotStates>,
    /// False only for a planted bug.
    pub(crate) checks_text: bool,
    pub(crate) message: Arc<str>,
    /// The trace context of the message's sender.
    pub(crate) trace: Option<TraceContext>,
    /// The caller's id.
    pub(crate) id: Option<Arc<str>>,
    /// The salt of that id.
    pub(crate) salt: Salt,
    /// The token of the request, or the id of the mail.
    pub(crate) token: u64,
    pub(crate) is_mail: bool,
    pub(crate) is_last_attempt: bool,
    /// The number of the attempt, from 1.
    pub(crate) attempt: u32,
    /// The time from which the first attempt at mail was due.
    pub(crate) due_at: Option<i64>,
    /// The name of the mail, if it is a reminder.
    pub(crate) reminder: Option<Arc<str>>,
    /// True if the caller wants the position of the answer. All earlier turns of the actor are then committed.
    pub(crate) wants_position: bool,
}

impl Start {
    /// Returns the length of the state, if that is large.
    pub(crate) fn large_bytes(&self) -> Option<usize> {
        Some(self.state.as_ref()?.json.len()).filter(|it| *it >= LARGE_BYTES)
    }
}

impl Ready {
    /// Returns the number of actors whose mail waits for a free turn.
    pub(super) fn with_mail(&self) -> usize {
        self.lists[MAIL].len()
    }
}

impl Engine {
    /// Returns the next turn that can start.
    pub(crate) fn next_turn(&mut self) -> Option<Start> {
        while self.has_free_turn() {
            let has_mail = self.turns.ready.with_mail() > 0 && self.allows_mail();
            let is_next =
                self.turns.ready.last == URGENT || self.turns.ready.lists[URGENT].is_empty();
            let list = if has_mail && is_next { MAIL } else { URGENT };
            let key = self.turns.ready.lists[list].pop_front()?;
            let Some(actor) = self.actor(&key) else { continue };
            actor.is_ready[list] = false;
            let Some(job) = self.next_job(&key) else { continue };
            if job.is_cancelled() {
                self.settle(job, Outcome::Later("the caller has cancelled the ask".into()));
                self.advance(&key);
                continue;
            }
            self.turns.ready.last = list;
            return Some(self.start(job));
        }
        None
    }

    pub(super) fn has_free_turn(&self) -> bool {
        self.turns.running < self.profile.options.concurrency
            && self.unsent.bytes + self.turns.large_bytes < PENDING_BYTES_MAX
            && self.flights.outage.is_none()
    }

    /// Returns whether the limits of the kind and of the process let further mail start.
    fn allows_mail(&mut self) -> bool {
        let now = self.now.instant;
        if self.isolation.is_closed() {
            self.suspects.retry(now);
            return false;
        }
        self.turns.running + self.suspects.starting.len() < self.profile.options.concurrency
            && self.rate.as_mut().is_none_or(|it| it.allows(now))
    }

    /// Takes the job of an actor's next turn, if that can start.
    fn next_job(&mut self, key: &Arc<str>) -> Option<Job> {
        let (runs_ahead, takes_turns) = (self.runs_ahead(), !self.omits(Safeguard::TakesTurns));
        let actor = self.actor(key).filter(|it| is_free(it, runs_ahead))?;
        let is_for_mail = actor.was_asked || actor.asks.is_empty() || !takes_turns;
        if is_for_mail && !actor.mail.is_empty() && self.admits_letter(key) {
            return self.actor(key)?.mail.pop_front();
        }
        self.actor(key).filter(|it| is_free(it, runs_ahead) && has_ask(it))?.asks.pop_front()
    }

    /// Returns whether the next letter of an actor starts now. If it needs a mark first, that begins.
    fn admits_letter(&mut self, key: &Arc<str>) -> bool {
        let allows = self.allows_mail();
        let actor = &self.shards[usize::from(shard_of(key))].actors[key];
        let Some(letter) = actor.letters().next() else { return false };
        if let Some(is_written) = self.suspects.is_written(letter) {
            return is_written;
        }
        if !allows {
            self.list(key, MAIL);
            return false;
        }
        let needs_mark = self.needs_mark(&letter.mail);
        if letter.mail.meta.crashes > ALONE {
            self.set_letter_aside(key);
            return false;
        } else if needs_mark {
            // The next turns of a pure actor share the commit of this one, so any of them can prevent it.
            let is_batch =
                self.profile.is_pure && self.rate.is_none() && letter.mail.meta.crashes == 0;
            let is_new =
                |it: &&Waiting| it.mail.meta.crashes == 0 && self.suspects.is_written(it).is_none();
            let others = actor.letters().skip(1).take_while(|it| is_batch && is_new(it));
            let batch: Vec<_> = std::iter::once(letter).chain(others).cloned().collect();
            if !batch.iter().all(|it| self.mark(it)) {
                return false;
            }
        }
        if let Some(rate) = &mut self.rate {
            rate.take();
        }
        !needs_mark
    }

    fn set_letter_aside(&mut self, key: &Arc<str>) {
        let turn = self.draw();
        let Some(Job::Mail(letter)) = self.activate(key).mail.pop_front() else { return };
        let mut done = self.done(turn, Job::Mail(letter.clone()));
        self.set_aside(&mut done, &letter.mail);
        self.queue_up(done);
        self.advance(key);
    }

    fn start(&mut self, mut job: Job) -> Start {
        self.activate(job.key()).note_uses(&mut job);
        let (turn, now, is_pure) = (self.draw(), self.now.wall, self.profile.is_pure);
        let mail = job.letter().map(|it| &it.mail);
        let (message, trace, token) = match &job {
            Job::Request(Asked { request, .. }) => {
                (request.message.clone(), request.trace.as_deref().cloned(), request.token)
            }
            Job::Mail(Waiting { mail, .. }) => {
                (mail.encoded(), mail.meta.trace.as_deref().cloned(), mail.id.cast_unsigned())
            }
        };
        let start = Start {
            turn,
            key: job.key().clone(),
            state: self.activate(job.key()).state.clone().flatten(),
            hot: self.cache.hot.clone(),
            checks_text: !self.omits(Safeguard::ChecksText),
            message,
            trace,
            id: job.id().cloned(),
            salt: self.salt_of(&job),
            token,
            is_mail: mail.is_some(),
            is_last_attempt: mail.is_none_or(|it| self.is_last_attempt(it, now)),
            attempt: mail.map_or(1, |it| it.attempts.saturating_add(1)),
            due_at: mail.map(Mail::due_at),
            reminder: mail.and_then(|it| it.name.clone()),
            wants_position: job.wants_position(),
        };
        self.observe(Step::Began {
            turn,
            cause: job.cause(),
            state: start.state.as_ref(),
            now,
            is_pure,
        });
        self.turns.running += 1;
        if let Some(bytes) = start.large_bytes().filter(|_| is_pure) {
            self.turns.large.insert(turn, bytes);
            self.turns.large_bytes += bytes;
        }
        if let Some(letter) = job.letter() {
            self.suspects.starting.remove(&letter.place());
        }
        let permit = start.is_mail.then(|| self.isolation.turn());
        let actor = self.activate(&start.key);
        if let Some(id) = job.mail_id() {
            actor.admit(id);
        }
        (actor.began, actor.was_asked) = (now, !start.is_mail);
        (actor.running, actor.permit) = (Some((turn, job)), permit);
        start
    }

    /// Counts the end of a handler.
    pub(super) fn stopped(&mut self, turn: u64) {
        self.turns.running -= 1;
        self.turns.large_bytes -= self.turns.large.remove(&turn).unwrap_or_default();
    }

    /// Takes the next steps of an actor that need no handler, and lists it for the one that it waits for.
    /// An actor without jobs leaves.
    pub(super) fn advance(&mut self, key: &Arc<str>) {
        let (number, runs_ahead) = (usize::from(shard_of(key)), self.runs_ahead());
        let is_held = self.shards[number].held.is_some();
        while let Some(job) = self.actor(key).filter(|_| is_held).and_then(take_without_turn) {
            self.end_without_turn(job);
        }
        let shard = &mut self.shards[number];
        let Some(actor) = shard.actors.get_mut(key) else { return };
        if actor.is_idle() {
            if let Some(Actor { state: Some(state), .. }) = shard.actors.remove(key) {
                self.cache.put(key.clone(), shard.tenure, state);
            }
            return;
        }
        if is_held
            && !actor.is_unread
            && (actor.lacks_state() || actor.unread_ids().next().is_some())
        {
            actor.is_unread = true;
            self.reads.unread.push_back(key.clone());
        }
        if is_held && is_free(actor, runs_ahead) {
            let mark = actor.letters().next().map(|it| self.suspects.is_written(it));
            if has_ask(actor) || mark == Some(Some(true)) {
                self.list(key, URGENT);
            }
            if mark == Some(None) {
                self.list(key, MAIL);
            }
        }
    }

    fn list(&mut self, key: &Arc<str>, list: usize) {
        if let Some(actor) = self.actor(key).filter(|it| !it.is_ready[list]) {
            actor.is_ready[list] = true;
            self.turns.ready.lists[list].push_back(key.clone());
        }
    }

    fn runs_ahead(&self) -> bool {
        self.profile.is_pure || self.omits(Safeguard::WaitsForCommit)
    }
}

/// Returns whether an actor can begin a turn.
fn is_free(actor: &Actor, runs_ahead: bool) -> bool {
    let state_bytes = actor.state.iter().flatten().map(|it| it.json.len()).sum::<usize>();
    // A turn takes its position from the store. Mail waits too, or the actor might always have an uncommitted turn.
    let runs_ahead = runs_ahead && !actor.asks.front().is_some_and(Job::wants_position);
    actor.running.is_none()
        && actor.uncommitted * state_bytes < ACTOR_PENDING_BYTES_MAX
        && (runs_ahead || actor.uncommitted == 0)
        && actor.state.is_some()
        && !actor.is_locked
        && actor.erasures == 0
}

/// Returns whether the next ask needs a turn.
fn has_ask(actor: &Actor) -> bool {
    actor.asks.front().is_some_and(|job| actor.receipt(job) == Some(None))
}

/// Takes a tell whose receipt is known, or an ask that has one.
fn take_without_turn(actor: &mut Actor) -> Option<Job> {
    if actor.erasures > 0 {
        return None;
    }
    let running = actor.running.as_ref().and_then(|(_, job)| job.id());
    let is_known =
        |job: &Job| actor.receipt(job).is_some() && (running.is_none() || job.id() != running);
    if actor.tells.front().is_some_and(is_known) {
        return actor.tells.pop_front();
    }
    // An answer shows its caller that the earlier tells have had their turns, and one of those may still run.
    let ask = actor.asks.front().filter(|it| it.after().is_none() || actor.running.is_none())?;
    actor.receipt(ask)??;
    actor.asks.pop_front()
}
