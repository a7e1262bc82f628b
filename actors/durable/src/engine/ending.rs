//! The end of a turn, and the rows that follow from it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use umbel_actors::live;

use super::actor::Job;
use super::batch::Done;
use super::{Engine, Note};
use crate::DurableError::{self, IdReused};
use crate::requests::ids::{self, Salt};
use crate::requests::request::{Outcome, Position};
use crate::store::probe::{Safeguard, Step};
use crate::store::{Mail, NEVER, Overlap, Posted, Receipt, State, shard_of};

/// The way in which a handler has ended.
pub(crate) enum Ending {
    Done {
        answer: Arc<str>,
        change: Change,
        effects: Effects,
        /// True if the handler has read the turn's id.
        has_read_id: bool,
    },
    /// The turn is undone, but has an answer.
    Refused {
        answer: Arc<str>,
        why: String,
        has_read_id: bool,
    },
    /// The turn of an ask has no effect, and its answer has a place among the actor's events.
    Positioned(Arc<str>, live::Position),
    Failed(DurableError),
    /// The turn of mail is undone, and runs again after this time.
    Postponed(Duration),
}

/// The effect of a turn on the state.
#[derive(Clone, Default)]
pub(crate) enum Change {
    #[default]
    None,
    Set(State),
    Deleted,
}

/// The other effects of a turn. The reminders are forgotten before the mail is inserted.
#[derive(Default)]
pub(crate) struct Effects {
    pub(crate) mail: Vec<Posted>,
    /// The names of reminders, or `None` for all.
    pub(crate) forgotten: Vec<Option<Arc<str>>>,
    pub(crate) events: Vec<Arc<str>>,
    /// The kinds whose mail is a published event, and the times for which they keep their events.
    pub(crate) topics: BTreeMap<&'static str, Duration>,
}

impl Ending {
    /// Returns the answer, if the turn has one and has no effect.
    pub(crate) fn answer_of_read(&self) -> Option<&Arc<str>> {
        match self {
            Self::Done { answer, change: Change::None, effects, .. } if effects.is_empty() => {
                Some(answer)
            }
            Self::Refused { answer, .. } => Some(answer),
            _ => None,
        }
    }
}

impl Effects {
    pub(super) fn is_empty(&self) -> bool {
        let Self { mail, forgotten, events, topics: _ } = self;
        mail.is_empty() && forgotten.is_empty() && events.is_empty()
    }

    pub(super) fn forgets(&self, mail: &Mail) -> bool {
        mail.name.is_some() && self.forgotten.iter().any(|it| it.is_none() || *it == mail.name)
    }
}

impl Change {
    /// Returns the new state, if there is a change.
    fn state(&self) -> Option<Option<&State>> {
        match self {
            Self::None => None,
            Self::Set(state) => Some(Some(state)),
            Self::Deleted => Some(None),
        }
    }
}

impl Engine {
    /// Takes the result of a turn. That of a cancelled one is ignored.
    pub(crate) fn ended(&mut self, key: &Arc<str>, turn: u64, ending: Ending) {
        let Some(actor) = self.actor(key) else { return };
        let Some((_, job)) = actor.running.take_if(|it| it.0 == turn) else { return };
        actor.permit = None;
        self.stopped(turn);
        self.conclude(turn, job, ending);
        self.advance(key);
    }

    pub(super) fn conclude(&mut self, turn: u64, job: Job, ending: Ending) {
        let mut done = self.done(turn, job);
        match (ending, &done.job) {
            (Ending::Done { answer, change, effects, has_read_id }, _) => {
                done.uses_id = has_read_id || !effects.mail.is_empty();
                (done.change, done.effects) = (change, effects);
                if !done.effects.mail.is_empty() {
                    ids::assign(self.id_of(&done), &mut done.effects.mail);
                }
                for posted in done.effects.mail.iter_mut().filter(|it| it.mail.sent == 0) {
                    posted.mail.sent = self.now.wall;
                }
                if let Job::Mail(it) = &done.job
                    && !done.effects.forgets(&it.mail)
                {
                    let next = self.following_tick(&it.mail);
                    done.effects.mail.extend(next);
                }
                done.answer(answer);
            }
            (Ending::Refused { answer, has_read_id, .. }, Job::Request(_)) => {
                done.uses_id = has_read_id;
                done.answer(answer);
            }
            (Ending::Positioned(answer, position), _) => {
                done.outcome = Outcome::Positioned(answer, position);
            }
            (Ending::Failed(why), Job::Request(_)) => {
                // An error can show the state, so it waits for the store as the answer of a read does.
                done.outcome = match why {
                    // The turn has nothing to commit, so this is the class that its method states.
                    DurableError::Unknown(why) => Outcome::Inconclusive(why),
                    why => Outcome::Failed(why),
                };
            }
            (Ending::Refused { why, .. }, Job::Mail(it)) => {
                let mail = it.mail.clone();
                self.refuse_mail(&mut done, &mail, &why);
            }
            (Ending::Postponed(delay), job) => {
                let mail = job.letter().expect("only mail is postponed").mail.clone();
                self.postpone(&mut done, &mail, delay);
            }
            (Ending::Failed(why), Job::Mail(it)) => {
                let why = if let DurableError::Failed(why) = why { why } else { why.to_string() };
                let mail = it.mail.clone();
                self.fail(&mut done, &mail, &why);
            }
        }
        if self.merges_ticks(&done) {
            self.note(Note::MergedTicks(done.job.key().clone()));
        }
        done.blocks = done.writes();
        self.queue_up(done);
    }

    /// Returns the id of a turn's cause.
    fn id_of(&self, done: &Done) -> i64 {
        match &done.job {
            _ if self.omits(Safeguard::DerivesIds) => done.turn.cast_signed(),
            Job::Request(asked) => {
                ids::of_request(self.profile.kind, &asked.request, self.salt_of(&done.job))
            }
            Job::Mail(it) => it.mail.id,
        }
    }

    /// Returns the salt of a job whose turn has begun. Only a request with an id has one.
    pub(super) fn salt_of(&self, job: &Job) -> Salt {
        let Job::Request(asked) = job else { return None };
        asked.uses?.salt(self.profile.identity)
    }

    /// Stores a tell, or answers a repeated request from its receipt.
    pub(super) fn end_without_turn(&mut self, mut job: Job) {
        self.activate(job.key()).note_uses(&mut job);
        let (turn, receipt) =
            (self.draw(), self.activate(job.key()).receipt(&job).flatten().cloned());
        let mut done = self.done(turn, job);
        let Job::Request(asked) = &done.job else { unreachable!("mail always needs a turn") };
        match receipt.zip(asked.request.once.as_ref()) {
            Some((receipt, (_, digest))) => {
                done.is_handled = false;
                done.outcome = match receipt.digest == *digest {
                    true => Outcome::Answered(receipt.answer),
                    false => Outcome::Failed(IdReused),
                };
            }
            None => {
                let (id, sent) = (self.id_of(&done), self.now.wall);
                // An id that has expired can be used again.
                self.order.taken.remove(&(done.tenure, id));
                let mail = asked.request.to_mail(id, sent);
                done.effects.mail.push(Posted { kind: self.profile.kind, mail });
                self.order.told += 1;
                let version = self.shards[usize::from(done.shard)].version;
                let position =
                    Position { version, number: self.order.told, id, token: asked.request.token };
                done.uses_id = true;
                done.answer(position.to_json());
            }
        }
        self.queue_up(done);
    }

    pub(super) fn done(&self, turn: u64, job: Job) -> Done {
        let shard = shard_of(job.key());
        Done::new(turn, job, self.shards[usize::from(shard)].tenure, self.now.wall)
    }

    /// Lets the next turns of the actor see an ended turn, and adds that to the next commit or read.
    pub(super) fn queue_up(&mut self, mut done: Done) {
        self.observe(Step::Ended {
            turn: done.turn,
            cause: done.job.cause(),
            is_handled: done.is_handled,
            writes: done.writes(),
            change: done.change.state(),
            mail: &done.effects.mail,
            forgotten: &done.effects.forgotten,
            events: &done.effects.events,
            catches_up: self.profile.options.catch_up,
        });
        let sees_receipt = !self.omits(Safeguard::SeesOwnReceipt);
        let drops = !done.effects.forgotten.is_empty() && !self.omits(Safeguard::DropsForgotten);
        let next_due = done.next_reminder();
        let holds = self.profile.options.in_order
            && done.failure.as_ref().is_some_and(|it| it.due != NEVER);
        // Later mail may look this tick up in the store, so it waits for the commit.
        let is_tick = done.job.letter().is_some_and(|it| it.mail.repeat.is_some());
        let holds = holds || is_tick && self.profile.options.catch_up;
        let actor = self.activate(done.job.key());
        actor.uncommitted += usize::from(done.blocks);
        // A repetition may have seen the receipt of a tell, which `uncommitted` does not count.
        let saw_committed = actor.uncommitted == 0 && done.is_handled;
        if let Some(state) = done.change.state() {
            actor.state = Some(state.cloned());
        }
        if let Some(receipt) = done.receipt.as_ref().filter(|_| sees_receipt)
            && let Some(rows) = done.job.id().and_then(|id| actor.ids.get_mut(id))
        {
            rows.receipt = Some(Some(Receipt::clone(receipt)));
        }
        // Mail that is read already must not pass a new reminder that is overdue. A later read brings both.
        let kept = match next_due {
            _ if holds => 0,
            Some(due) => actor.letters().take_while(|it| it.mail.time() <= due).count(),
            None => actor.mail.len(),
        };
        let mut dropped = actor.mail.split_off(kept);
        if drops {
            dropped.extend(
                actor.extract(|job| matches!(job, Job::Mail(it) if done.effects.forgets(&it.mail))),
            );
        }
        for job in dropped {
            self.settle(job, Outcome::Later(String::new()));
        }
        let safeguard = match done.outcome {
            _ if done.writes() => Safeguard::AnswerWaits,
            Outcome::Failed(_) => Safeguard::ErrorChecksStamp,
            _ => Safeguard::ReadChecksStamp,
        };
        if self.omits(safeguard) {
            self.answer_early(&mut done);
        }
        if self.flights.overlap != Overlap::None
            && !done.writes()
            && (saw_committed || self.omits(Safeguard::ReadFollowsWrites))
        {
            return self.add_checks([done]);
        }
        self.unsent.shards.insert(done.shard);
        self.unsent.bytes += done.bytes();
        self.unsent.pending.push_back(done);
    }

    /// Plants the bug of an answer that does not wait for the store.
    fn answer_early(&mut self, done: &mut Done) {
        if let Job::Request(asked) = &mut done.job {
            let nobody = super::Caller::Local(tokio::sync::oneshot::channel().0);
            let caller = std::mem::replace(&mut asked.caller, nobody);
            self.observe(Step::Answered { turn: done.turn });
            self.outputs.push(super::Output::Answer(caller, done.outcome.clone()));
        }
    }
}
