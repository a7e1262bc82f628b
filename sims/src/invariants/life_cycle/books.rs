//! The rules of an actor's life cycle, as a function of its steps.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use umbel_actors::__private::audit::Step;

/// Each accepted message is taken in its turn or reported as a dead letter, exactly once.
const HANDLED_OR_REPORTED: &str = "handled-or-reported";
/// A request is not handled if its caller learns that it was not.
const REFUSED_OR_HANDLED: &str = "refused-or-handled";
/// Watchers are notified after the end of an incarnation, and that follows its messages.
const END_COMES_LAST: &str = "end-comes-last";
/// No child or task outlives its incarnation, and no incarnation overlaps the next.
const NOTHING_OUTLIVES: &str = "nothing-outlives";

/// The name of an invariant, and the way in which an actor has violated it.
type Violation = (&'static str, String);

/// The state of all actors of one system.
#[derive(Default)]
pub(super) struct Books {
    actors: BTreeMap<u64, Account>,
    /// The ask of each request that waits in a mailbox.
    requests: BTreeMap<u64, usize>,
    /// The fate of the last request of the ask at each address.
    fates: BTreeMap<usize, Fate>,
    /// The actor of each wait.
    waits: BTreeMap<u64, u64>,
    violations: Vec<Violation>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Fate {
    Handled,
    Refused,
}

/// The state of one actor, over all its incarnations.
#[derive(Default)]
struct Account {
    kind: &'static str,
    incarnation: Option<usize>,
    /// The accepted messages that were not taken.
    open: BTreeSet<u64>,
    /// The open messages that are taken in this order.
    queue: VecDeque<u64>,
    /// The number of queued messages that were left behind by a later one.
    passed: u64,
    /// The number of messages in dead letters.
    reported: u64,
}

impl Books {
    pub(super) fn record(&mut self, actor: u64, step: Step) {
        let by_actor = self.actors.entry(actor).or_default().record(step);
        if let Err((invariant, what)) = by_actor.and(self.relate(actor, step)) {
            self.violations.push((invariant, format!("{} {what}", self.name(actor))));
        }
        if step == Step::Gone {
            self.actors.remove(&actor);
        }
    }

    pub(super) fn take_violations(&mut self) -> Vec<Violation> {
        std::mem::take(&mut self.violations)
    }

    /// Returns a description of each wait.
    pub(super) fn waits(&self) -> impl Iterator<Item = String> {
        let describe = |(wait, actor): (_, &u64)| {
            format!("wait {wait} of {} to send a message", self.name(*actor))
        };
        self.waits.iter().map(describe)
    }

    /// Records the part of a step that concerns more than one actor.
    fn relate(&mut self, actor: u64, step: Step) -> Result<(), Violation> {
        match step {
            Step::Accepted { message, ask, from, .. } => {
                if let Some(ask) = ask
                    && self.requests.insert(message, ask).is_none()
                {
                    self.fates.remove(&ask);
                }
                if let Some((sender, incarnation)) = from
                    && self.actors.get(&sender).and_then(|it| it.incarnation) != Some(incarnation)
                {
                    let what = format!("gets a message from actor {sender} after that has ended");
                    return Err((END_COMES_LAST, what));
                }
            }
            Step::Taken { message, is_skipped, .. } => {
                if let Some(ask) = self.requests.remove(&message).filter(|_| !is_skipped) {
                    return self.decide(ask, Fate::Handled);
                }
            }
            Step::Refused(ask) => return self.decide(ask, Fate::Refused),
            Step::Waits(wait) => drop(self.waits.insert(wait, actor)),
            Step::Waited(wait) => drop(self.waits.remove(&wait)),
            _ => {}
        }
        Ok(())
    }

    fn decide(&mut self, ask: usize, fate: Fate) -> Result<(), Violation> {
        let is_first = self.fates.insert(ask, fate).is_none();
        require(is_first, REFUSED_OR_HANDLED, "handles a request that counts as not handled")
    }

    fn name(&self, actor: u64) -> String {
        format!("actor {actor} ({})", self.actors.get(&actor).map_or("", |it| it.kind))
    }
}

impl Account {
    fn record(&mut self, step: Step) -> Result<(), Violation> {
        match step {
            Step::Begun { incarnation, kind } => {
                self.kind = kind;
                let is_alone = self.incarnation.replace(incarnation).is_none();
                require(is_alone, NOTHING_OUTLIVES, "starts before its last incarnation has ended")
            }
            Step::Accepted { message, is_queued, .. } => {
                if self.open.insert(message) && is_queued {
                    self.queue.push_back(message);
                }
                Ok(())
            }
            Step::Taken { message, by, .. } => self.take(message, by),
            Step::Lost(count) => {
                self.reported += count;
                self.balance(self.reported <= self.open.len() as u64)
            }
            Step::Ended { has_dependents } => {
                self.incarnation = None;
                require(!has_dependents, NOTHING_OUTLIVES, "ends before its children or tasks")
            }
            Step::Notified => {
                let has_ended = self.incarnation.is_none();
                require(has_ended, END_COMES_LAST, "is reported to its watchers before its end")
            }
            Step::Gone => self.balance(self.reported == self.open.len() as u64),
            _ => Ok(()),
        }
    }

    fn take(&mut self, message: u64, by: usize) -> Result<(), Violation> {
        require(self.open.remove(&message), HANDLED_OR_REPORTED, "takes a message twice")?;
        if let Some(place) = self.queue.iter().position(|queued| *queued == message) {
            self.queue.drain(..=place);
            self.passed += place as u64;
            let is_in_turn = place == 0 || self.passed <= self.reported;
            require(is_in_turn, HANDLED_OR_REPORTED, "takes a message before an earlier one")?;
        }
        require(self.incarnation == Some(by), END_COMES_LAST, "takes a message after its end")
    }

    fn balance(&self, holds: bool) -> Result<(), Violation> {
        let (open, reported) = (self.open.len(), self.reported);
        let what = format!("has not taken {open} messages, and {reported} are dead letters");
        require(holds, HANDLED_OR_REPORTED, &what)
    }
}

fn require(holds: bool, invariant: &'static str, otherwise: &str) -> Result<(), Violation> {
    if holds { Ok(()) } else { Err((invariant, otherwise.to_owned())) }
}

#[cfg(test)]
mod tests;
