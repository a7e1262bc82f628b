//! The invariants of durable actors. They compare the steps of callers and holders with the commits that the
//! store has written, so an application records nothing.

mod events;
mod fairness;
mod fences;
mod mail;
mod order;
mod requests;
mod states;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use umbel_durable::__private::{self as probe, Request, Step};
use umbel_durable::store::{Commit, Mail, Posted, State, Tables};

use self::events::Events;
use self::fairness::Fairness;
use self::fences::Fences;
use self::mail::{Controls, Mailbox};
use self::order::Order;
use self::requests::Requests;
use self::states::Histories;
use crate::network::Place;

/// The account of all durable actors in a world. Times are milliseconds of a machine's wall clock.
#[derive(Default)]
pub(crate) struct Ledger {
    /// The turns that have begun and not ended.
    running: BTreeMap<u64, Running>,
    /// The turns that have ended. A commit may arrive at any later time, so they stay.
    ended: BTreeMap<u64, Arc<Turn>>,
    /// The turns that the store has written, even if a restore has undone them.
    written: BTreeSet<u64>,
    histories: Histories,
    requests: Requests,
    order: Order,
    fairness: Fairness,
    pub(crate) fences: Fences,
    pub(crate) controls: Controls,
    /// The id of the first message that a turn has sent, by the id of its own mail, the receiver and the message.
    ids: BTreeMap<(i64, Actor, Arc<str>), i64>,
    content: Content,
    /// The latest time that each machine has seen. Its clock may have been set back since then.
    latest: BTreeMap<usize, i64>,
    /// The kinds for which events may have expired.
    expiring: BTreeSet<&'static str>,
    /// True if the store has changed since its mail was compared.
    has_changed: bool,
    verdicts: Verdicts,
}

/// The content that the store must have after the turns that it has written. A restore takes it back.
#[derive(Clone, Default)]
pub(crate) struct Content {
    mail: BTreeMap<Actor, Mailbox>,
    /// The ids that have a receipt, each with the time until which that is kept.
    ids: BTreeMap<(Actor, Arc<str>), i64>,
    /// The tokens of the requests that have taken effect.
    effective: BTreeSet<u64>,
    events: Events,
    /// The kinds and keys that are paused.
    paused: BTreeSet<(String, String)>,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Actor {
    kind: &'static str,
    key: Arc<str>,
}

struct Running {
    kind: &'static str,
    place: Place,
    state: Option<State>,
    since: i64,
}

/// A turn that has ended. [`Step::Ended`] describes most fields.
struct Turn {
    actor: Actor,
    cause: Cause,
    /// The state that the handler has seen, if one has run.
    saw: Option<Option<State>>,
    is_handled: bool,
    writes: bool,
    change: Option<Option<State>>,
    mail: Vec<Posted>,
    forgotten: Vec<Option<Arc<str>>>,
    events: Vec<Arc<str>>,
}

enum Cause {
    Request(Request),
    Mail(Mail),
}

/// The first violation of each invariant.
#[derive(Default)]
struct Verdicts {
    found: Vec<(&'static str, String)>,
    /// The kinds for which a program has written rows by itself, which no turn explains.
    unjudged: BTreeSet<&'static str>,
}

impl Ledger {
    /// Takes a step of a process whose clock shows `now`.
    pub(crate) fn observe(&mut self, (place, now): (Place, i64), kind: &'static str, step: Step) {
        match step {
            Step::Called(request) => {
                self.called(kind, request);
                self.order.called(place, kind, request);
            }
            // A deletion ends the actor's calls without a turn, before its first step reaches the store.
            Step::Arrived(request) if request.erases.is_some() => self.erases(kind),
            Step::Arrived(request) => self.fairness.arrived(place, kind, request),
            Step::Began { turn, cause, state, is_pure, .. } => {
                let (actor, state) = (Actor::of(kind, cause), state.cloned());
                self.check_turns(place, &actor, cause);
                if !is_pure {
                    self.check_committed(&actor, &state);
                }
                if let probe::Cause::Mail(mail) = cause {
                    self.check_due(&actor, mail, (place.machine, now));
                }
                self.running.insert(turn, Running { kind, place, state, since: now });
            }
            Step::Fenced { shard, claim } => self.check_fence(kind, shard, claim),
            Step::Dropped { turn } => _ = self.running.remove(&turn),
            Step::Ended {
                turn,
                cause,
                is_handled,
                writes,
                change,
                mail,
                forgotten,
                events,
                catches_up,
            } => {
                // A repetition ends without a turn. It begins one later if the store rejects the first call.
                if let probe::Cause::Request(request) = cause {
                    self.fairness.returned(kind, request);
                }
                let running = self.running.remove(&turn);
                let earliest = running.as_ref().map_or(now, |it| it.since.min(now));
                let ended = Turn {
                    actor: Actor::of(kind, cause),
                    cause: cause.into(),
                    saw: running.map(|it| it.state),
                    is_handled,
                    writes,
                    change: change.map(Option::<&State>::cloned),
                    mail: mail.to_vec(),
                    forgotten: forgotten.to_vec(),
                    events: events.to_vec(),
                };
                self.check_sequel(&ended, earliest, catches_up);
                self.check_id(&ended);
                self.ended.insert(turn, ended.into());
            }
            Step::Answered { turn } => {
                let ended = self.ended[&turn].clone();
                self.answered(&ended, self.written.contains(&turn));
                self.check_order(&ended);
            }
            Step::Returned(request, result) => {
                self.fairness.returned(kind, request);
                self.returned(kind, request, result);
                self.order.returned(kind, request, result.is_ok());
            }
            _ => {}
        }
    }

    /// Takes a commit that the store has written, and the tables after it.
    pub(crate) fn committed(&mut self, commit: &Commit, tables: &Tables) {
        if commit.turns.is_empty() {
            let receivers = commit.mail.iter().map(|it| it.kind);
            self.verdicts.unjudged.extend(receivers.chain([commit.kind]));
        }
        let turns = self.turns_of(commit);
        self.write_states(&turns, tables);
        self.write_requests(&turns, commit);
        for turn in &turns {
            self.write_mail(turn);
            self.write_order(turn);
        }
        self.write_events(&turns, commit);
        self.written.extend(&commit.turns);
        self.has_changed = true;
    }

    /// Takes note that a kind loses rows, which no turn explains.
    pub(crate) fn erases(&mut self, kind: &'static str) {
        self.verdicts.unjudged.insert(kind);
    }

    pub(crate) fn backup(&self) -> Content {
        self.content.clone()
    }

    /// Returns to a backup, of which `tables` are the rows.
    pub(crate) fn restore(&mut self, content: Content, tables: &Tables) {
        (self.content, self.has_changed) = (content, true);
        self.histories.restore(tables);
        self.order.restore();
        self.fences.restore();
    }

    /// Returns the violations since the last call, each with the name of its invariant.
    pub(crate) fn take_violations(&mut self) -> Vec<(&'static str, String)> {
        std::mem::take(&mut self.verdicts.found)
    }

    fn turns_of(&self, commit: &Commit) -> Vec<Arc<Turn>> {
        commit.turns.iter().filter_map(|turn| self.ended.get(turn)).cloned().collect()
    }
}

impl Verdicts {
    fn report(&mut self, invariant: &'static str, actor: &Actor, what: fmt::Arguments<'_>) {
        if !self.unjudged.contains(actor.kind) && self.found.iter().all(|it| it.0 != invariant) {
            self.found.push((invariant, format!("{}/{} {what}", actor.kind, actor.key)));
        }
    }
}

impl Actor {
    fn new(kind: &'static str, key: &Arc<str>) -> Self {
        Self { kind, key: key.clone() }
    }

    fn of(kind: &'static str, cause: probe::Cause<'_>) -> Self {
        Self::new(kind, Cause::from(cause).parts().0)
    }
}

impl Cause {
    /// Returns the key and the message.
    fn parts(&self) -> (&Arc<str>, &str) {
        match self {
            Self::Request(Request { key, message, .. }) | Self::Mail(Mail { key, message, .. }) => {
                (key, message)
            }
        }
    }

    fn message(&self) -> &str {
        self.parts().1
    }
}

impl From<probe::Cause<'_>> for Cause {
    fn from(cause: probe::Cause<'_>) -> Self {
        match cause {
            probe::Cause::Request(request) => Self::Request(request.clone()),
            probe::Cause::Mail(mail) => Self::Mail(mail.clone()),
            _ => unreachable!("the simulator knows each cause of a turn"),
        }
    }
}
