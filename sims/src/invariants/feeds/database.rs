//! The events that a database has committed, including those that it has deleted since.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use umbel_durable::store::EventRow;

/// The committed events of one database.
#[derive(Default)]
pub(super) struct Database {
    current: Timeline,
    /// The content before each restore. A feed may still deliver it, but must not mix it with another one.
    undone: Vec<Timeline>,
    /// The time before which the events of each kind may have expired.
    expired: BTreeMap<String, i64>,
    purged: BTreeSet<Actor>,
    /// The lowest number from which a feed has gone directly to an event.
    steps: BTreeMap<(Actor, u64), u64>,
    /// True if the program has replaced the database's content by itself.
    is_unjudged: bool,
    violation: Option<String>,
}

/// The events of each actor, by their numbers.
#[derive(Clone, Default)]
pub(crate) struct Timeline(BTreeMap<Actor, BTreeMap<u64, EventRow>>);

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Actor {
    kind: String,
    key: String,
}

impl Database {
    pub(super) fn store(&mut self, actor: Actor, event: &EventRow) {
        let events = self.current.0.entry(actor.clone()).or_default();
        if let Some(known) = events.insert(event.number, event.clone()) {
            self.is_unjudged |= known != *event;
            return;
        }
        // If a process dies during its commit to SQLite, only a later read shows the events.
        let mut later = self.steps.range((actor.clone(), event.number)..=(actor.clone(), u64::MAX));
        if self.undone.is_empty() && later.any(|(_, from)| *from < event.number) {
            self.report(&actor, format_args!("has skipped {}", event.json));
        }
    }

    pub(super) fn expire(&mut self, kind: &str, before: i64) {
        let known = self.expired.entry(kind.to_owned()).or_insert(before);
        *known = before.max(*known);
    }

    pub(super) fn purge(&mut self, actor: Actor) {
        self.purged.insert(actor);
    }

    pub(super) fn backup(&self) -> Timeline {
        self.current.clone()
    }

    pub(super) fn restore(&mut self, backup: Timeline) {
        self.undone.push(std::mem::replace(&mut self.current, backup));
    }

    /// Returns an actor's events in each timeline, the current one first.
    pub(super) fn timelines(
        &self,
        actor: &Actor,
    ) -> impl Iterator<Item = &BTreeMap<u64, EventRow>> {
        [&self.current].into_iter().chain(&self.undone).filter_map(|it| it.0.get(actor))
    }

    pub(super) fn newest(&self, actor: &Actor) -> Option<&EventRow> {
        self.current.0.get(actor)?.values().next_back().filter(|_| !self.is_unjudged)
    }

    pub(super) fn may_lack(&self, actor: &Actor, event: &EventRow) -> bool {
        self.purged.contains(actor)
            || self.expired.get(&actor.kind).is_some_and(|it| event.at < *it)
    }

    /// Notes that a feed has had no event between two numbers.
    pub(super) fn stepped(&mut self, actor: &Actor, from: u64, to: u64) {
        let known = self.steps.entry((actor.clone(), to)).or_insert(from);
        *known = from.min(*known);
    }

    pub(super) fn report(&mut self, actor: &Actor, what: impl fmt::Display) {
        self.violation.get_or_insert_with(|| format!("a feed of {actor} {what}"));
    }

    pub(super) fn take_violation(&mut self) -> Option<String> {
        self.violation.take().filter(|_| !self.is_unjudged)
    }
}

impl Actor {
    pub(super) fn new(kind: &str, key: &str) -> Self {
        Self { kind: kind.to_owned(), key: key.to_owned() }
    }
}

impl fmt::Display for Actor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.kind, self.key)
    }
}
