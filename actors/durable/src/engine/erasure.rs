//! The deletion of an actor's mail, or of all its rows.
//!
//! The actor starts no turn meanwhile. The rows go in short steps between the other calls of the store. Each step
//! replaces the stamp of the shard, so one that arrives late deletes nothing.

use std::mem::take;
use std::sync::Arc;

use super::Engine;
use super::actor::Job;
use super::flights::{Call, Flight};
use crate::DurableError::{self, Unknown};
use crate::requests::request::{Outcome, Scope};
use crate::store::queues::{Erase, Erased, Part};
use crate::store::{StoreError, Which, shard_of};

/// Maximum number of rows that one step visits.
pub(crate) const STEP_ROWS: usize = 500;

/// A dead letter that is retried meanwhile becomes plain mail, so that comes second.
const MAIL: &[Part] = &[Part::Timed, Part::Plain];

/// If a purge is interrupted, the rest of the mail still finds its state and its pause.
const ALL: &[Part] = &[Part::Timed, Part::Plain, Part::Receipts, Part::Events, Part::State];

/// A deletion in progress.
pub(super) struct Erasure {
    job: Job,
    scope: Scope,
    /// The parts that are left, and the position in the first one.
    parts: &'static [Part],
    after: (i64, i64),
    /// The number of deleted messages.
    mail: u64,
}

impl Engine {
    /// Begins a deletion in a shard that is held.
    pub(super) fn begin_erasure(&mut self, job: Job, scope: Scope) {
        let ends = |job: &Job| match scope {
            Scope::Actor => true,
            Scope::Mail(Which::All) => job.letter().is_some(),
            Scope::Mail(Which::One(id)) => job.mail_id() == Some(id),
        };
        let actor = self.activate(job.key());
        actor.count(&job);
        actor.erasures += 1;
        let mut ended = actor.extract(|it| it.letter().is_some() || ends(it));
        if let Some((turn, job)) = actor.running.take_if(|(_, job)| ends(job)) {
            actor.permit = None;
            self.cancel(turn);
            ended.push(job);
        }
        for job in ended {
            self.settle(job, Outcome::Failed(DurableError::purged()));
        }
        let parts = parts_of(scope);
        self.erasures.push_back(Erasure { job, scope, parts, after: (0, 0), mail: 0 });
    }

    /// Returns the next step of a deletion whose actor has no pending turn, and moves that deletion to the front.
    pub(super) fn plan_erasure(&mut self) -> Option<Flight> {
        let is_ready = |it: &Erasure| {
            self.unsent
                .pending
                .iter()
                .chain(&self.unsent.checks)
                .all(|done| done.job.key() != it.job.key())
        };
        let first =
            self.erasures.iter().position(is_ready).filter(|_| self.flights.outage.is_none())?;
        self.erasures.rotate_left(first);
        let fresh = self.draw().cast_signed();
        let Erasure { job, scope, parts, after, .. } = self.erasures.front()?;
        let step = Erase {
            kind: self.profile.kind,
            key: job.key().clone(),
            stamp: self.shards[usize::from(shard_of(job.key()))].held?.stamp,
            fresh,
            part: parts[0],
            which: if let Scope::Mail(which) = scope { *which } else { Which::All },
            after: *after,
            rows_max: STEP_ROWS,
        };
        Some(Flight::new(Call::Erase(Arc::new(step))))
    }

    /// Takes the result of a step whose outcome is known.
    pub(super) fn erased(&mut self, step: &Erase, result: Result<Erased, StoreError>) {
        // The deletions of a lost shard have ended.
        let Some(held) = &mut self.shards[usize::from(shard_of(&step.key))].held else { return };
        let mut erasure = self.erasures.pop_front().expect("a step belongs to the first deletion");
        let Erased { mail, next } = match result {
            Ok(erased) => erased,
            Err(why) => return self.end_erasure(erasure, interrupted(&why.to_string())),
        };
        held.stamp = step.fresh;
        if step.part != Part::Nothing {
            erasure.mail += mail;
            erasure.after = next.unwrap_or_default();
            erasure.parts = &erasure.parts[usize::from(next.is_none())..];
        }
        if erasure.parts.is_empty() || step.which != Which::All && mail > 0 {
            let answer = Outcome::Answered(erasure.mail.to_string().into());
            self.end_erasure(erasure, answer);
        } else {
            self.erasures.push_back(erasure);
        }
    }

    /// Ends the deletions of a shard whose memory is dropped.
    pub(super) fn lose_erasures(&mut self, shard: u8, why: &str) {
        for erasure in take(&mut self.erasures) {
            if shard_of(erasure.job.key()) == shard {
                self.finish(erasure.job, interrupted(why));
            } else {
                self.erasures.push_back(erasure);
            }
        }
    }

    /// Answers the caller, and lets the actor read again all that may have changed.
    fn end_erasure(&mut self, Erasure { job, scope, .. }: Erasure, outcome: Outcome) {
        let key = job.key().clone();
        let actor = self.activate(&key);
        actor.erasures -= 1;
        if scope == Scope::Actor {
            actor.state = None;
            actor.forget_ids();
        }
        for job in &mut actor.deferred {
            if let Job::Request(asked) = job {
                asked.unsought = asked.request.after;
            }
        }
        self.drop_letters(&key);
        self.reads.wants_mail.insert(shard_of(&key));
        self.order.wants_lookup.insert(shard_of(&key));
        self.settle(job, outcome);
        self.advance(&key);
    }
}

/// Returns the parts of a deletion, in their order.
pub(crate) fn parts_of(scope: Scope) -> &'static [Part] {
    if scope == Scope::Actor { ALL } else { MAIL }
}

fn interrupted(why: &str) -> Outcome {
    Outcome::Failed(Unknown(format!("the deletion has not finished, so repeat it: {why}")))
}
