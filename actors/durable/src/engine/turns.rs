//! The start of turns.

use std::sync::Arc;

use super::Engine;
use super::actor::{Actor, Job};
use crate::probe::{Safeguard, Step};
use crate::request::Outcome;
use crate::store::{State, shard_of};

/// The length of the ended turns from which no further one starts until they are committed.
const PENDING_BYTES_MAX: usize = 16 << 20;

/// A turn that the shell must run.
#[derive(Clone)]
pub(crate) struct Start {
    /// The number of the turn.
    pub(crate) turn: u64,
    pub(crate) key: Arc<str>,
    pub(crate) state: Option<State>,
    pub(crate) message: Arc<str>,
    /// The caller's id.
    pub(crate) id: Option<Arc<str>>,
    /// The token of the request, or the id of the mail.
    pub(crate) token: u64,
    pub(crate) is_mail: bool,
    pub(crate) is_last_attempt: bool,
}

impl Engine {
    /// Returns the next turn that can start.
    pub(crate) fn next_turn(&mut self) -> Option<Start> {
        let runs_ahead = self.runs_ahead();
        while self.running < self.profile.options.concurrency
            && self.pending_bytes < PENDING_BYTES_MAX
            && self.flight.outage.is_none()
        {
            let (key, turn) = (self.ready.pop_front()?, self.draw());
            let Some(actor) = self.actor(&key) else { continue };
            actor.is_ready = false;
            if can_start(actor, runs_ahead)
                && let Some(job) = actor.queue.pop_front()
            {
                if job.is_cancelled() {
                    self.settle(job, Outcome::Later("the caller has cancelled the ask".into()));
                    self.advance(&key);
                    continue;
                }
                let state = actor.state.clone().flatten();
                let start = self.start(turn, &job, state);
                self.activate(&key).running = Some((turn, job));
                self.running += 1;
                return Some(start);
            }
        }
        None
    }

    fn start(&self, turn: u64, job: &Job, state: Option<State>) -> Start {
        let (now, is_pure) = (self.now.wall, self.profile.is_pure);
        self.observe(Step::Began { turn, cause: job.cause(), state: state.as_ref(), now, is_pure });
        let (message, token, is_last_attempt) = match job {
            Job::Request(asked) => (&asked.request.message, asked.request.token, true),
            Job::Mail(it) => {
                let is_last = it.mail.attempts.saturating_add(1) >= self.profile.options.attempts;
                (&it.mail.message, it.mail.id.cast_unsigned(), is_last || it.mail.repeat.is_some())
            }
        };
        let (key, message, id) = (job.key().clone(), message.clone(), job.id().cloned());
        let is_mail = matches!(job, Job::Mail(_));
        Start { turn, key, state, message, id, token, is_mail, is_last_attempt }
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
            self.unread.push_back(key.clone());
        }
        if is_held && !actor.is_ready && can_start(actor, runs_ahead) {
            actor.is_ready = true;
            self.ready.push_back(key.clone());
        }
    }

    fn runs_ahead(&self) -> bool {
        self.profile.is_pure || self.omits(Safeguard::WaitsForCommit)
    }
}

fn can_start(actor: &Actor, runs_ahead: bool) -> bool {
    actor.running.is_none()
        && (runs_ahead || actor.uncommitted == 0)
        && actor.state.is_some()
        && actor.queue.front().is_some_and(|job| actor.receipt(job) == Some(None))
}

/// Takes a tell whose receipt is known, or an ask that has one.
fn take_without_turn(actor: &mut Actor) -> Option<Job> {
    let running = actor.running.as_ref().and_then(|(_, job)| job.id());
    let is_free =
        |job: &Job| actor.receipt(job).is_some() && (running.is_none() || job.id() != running);
    if actor.tells.front().is_some_and(is_free) {
        return actor.tells.pop_front();
    }
    // An answer shows its caller that the earlier tells have had their turns, and one of those may still run.
    let ask = actor.queue.front().filter(|it| it.after().is_none() || actor.running.is_none())?;
    actor.receipt(ask)??;
    actor.queue.pop_front()
}
