//! One pass over all actors, in constant memory.

use std::sync::Arc;

use super::running::{Entry, Gauges, Running};

/// Number of actors that are read under one lock.
const STEP: usize = 1024;

/// Number of actors that are kept for each order: the 100 of a list, and room for Umbel's own, which a list leaves out.
const TOP: usize = 128;

/// Number of actors that a search returns.
const HITS_MAX: usize = 200;

/// The sums by kind, and the actors that rank highest by queue, by rate or by time in one message.
#[derive(Debug, Default)]
pub struct Census {
    now_ms: u64,
    prefix: Option<String>,
    /// The messages that actors have taken from their mailboxes and still keep, sorted by id.
    backlogs: Vec<(u64, u64)>,
    next: usize,
    last_kind: usize,
    /// The sums. A search counts only its hits.
    pub kinds: Vec<KindReading>,
    /// The best actors of each order with their scores, highest first.
    top: [Vec<(u64, ActorReading)>; 3],
}

/// The state of one actor.
#[derive(Clone, Debug)]
pub struct ActorReading {
    /// The id in its system.
    pub id: u64,
    /// The name, or the kind if it has none.
    pub label: Arc<str>,
    /// The name of its type.
    pub kind: &'static str,
    /// Number of messages in the mailbox.
    pub waiting: u64,
    /// The capacity of the mailbox, or 0 between two incarnations.
    pub capacity: u64,
    /// Number of local senders that wait for room.
    pub senders: u64,
    /// Number of messages handled since the last census.
    pub handled: u64,
    /// A lower bound of the time in the current message.
    pub busy_ms: u64,
    /// The method that it is running or has run last, if its messages are calls.
    pub method: Option<&'static str>,
}

/// The sums over the actors of one type.
#[derive(Clone, Debug, Default)]
pub struct KindReading {
    /// The name of the type.
    pub kind: &'static str,
    /// Number of actors.
    pub actors: u64,
    /// Number of messages in their mailboxes.
    pub waiting: u64,
    /// Number of messages handled since the last census.
    pub handled: u64,
}

impl Census {
    /// Begins a pass. With a `prefix` it is a search by name, which does not reset the counts.
    #[must_use]
    pub fn new(now_ms: u64, prefix: Option<String>) -> Self {
        Self { now_ms, prefix, ..Self::default() }
    }

    /// Counts further messages as waiting. Each pair has an actor's id, and the number of messages that
    /// the actor has taken from its mailbox into queues of its own.
    pub fn add_backlogs(&mut self, backlogs: Vec<(u64, u64)>) {
        self.backlogs.extend(backlogs);
        self.backlogs.sort_unstable();
    }

    /// Returns the selected actors. One actor can appear several times.
    pub fn actors(&self) -> impl Iterator<Item = &ActorReading> {
        self.top.iter().flatten().map(|(_, actor)| actor)
    }

    /// Reads the next actors. Returns whether more are left.
    pub(crate) fn step(&mut self, running: &mut Running) -> bool {
        let end = running.entries.len().min(self.next + STEP);
        for entry in running.entries[self.next..end].iter_mut().flatten() {
            if self.prefix.as_ref().is_none_or(|prefix| matches(entry, prefix)) {
                self.count(entry);
            }
        }
        self.next = end;
        end < running.entries.len()
    }

    fn count(&mut self, entry: &mut Entry) {
        let (Gauges { waiting, capacity, senders, steps }, kind) =
            (entry.gauges(), entry.slot.head().kind);
        let backlog = self.backlogs.binary_search_by_key(&entry.slot.head().id, |(id, _)| *id);
        let waiting = waiting + backlog.map_or(0, |at| self.backlogs[at].1);
        let handled = (steps / 2).saturating_sub(entry.steps / 2);
        let is_stuck = steps == entry.steps && steps % 2 == 1;
        let busy_ms = if is_stuck { self.now_ms.saturating_sub(entry.since_ms) } else { 0 };
        if steps != entry.steps && steps > 0 && self.prefix.is_none() {
            (entry.steps, entry.since_ms) = (steps, self.now_ms);
        }
        let sums = self.sums_of(kind);
        sums.actors += 1;
        sums.waiting += waiting;
        sums.handled += handled;
        // A small mailbox that blocks senders ranks above a long queue that does not.
        let queue = waiting + (u64::from(senders > 0) << 48);
        let (orders, max) = if self.prefix.is_some() { (1, HITS_MAX) } else { (3, TOP) };
        for (top, score) in self.top[..orders].iter_mut().zip([queue, handled, busy_ms]) {
            if top.get(max - 1).is_none_or(|(least, _)| score > *least) {
                let (id, label) = (entry.slot.head().id, entry.slot.head().label().into());
                let method = entry.slot.any_incarnation().and_then(|it| it.method());
                let actor = ActorReading {
                    id,
                    label,
                    kind,
                    waiting,
                    capacity,
                    senders,
                    handled,
                    busy_ms,
                    method,
                };
                top.truncate(max - 1);
                top.insert(top.partition_point(|(other, _)| *other >= score), (score, actor));
            }
        }
    }

    fn sums_of(&mut self, kind: &'static str) -> &mut KindReading {
        if self.kinds.get(self.last_kind).is_none_or(|last| !std::ptr::eq(last.kind, kind)) {
            let found = self.kinds.binary_search_by_key(&kind, |sums| sums.kind);
            self.last_kind = found.unwrap_or_else(|at| {
                self.kinds.insert(at, KindReading { kind, ..KindReading::default() });
                at
            });
        }
        &mut self.kinds[self.last_kind]
    }
}

/// Compares with the name that operators see. For an actor without a name that is `Type#id`.
fn matches(entry: &Entry, prefix: &str) -> bool {
    let (id, label) = (entry.slot.head().id, entry.slot.head().label());
    if label != entry.slot.head().kind {
        return label.starts_with(prefix);
    }
    match prefix.rsplit_once('#') {
        Some((_, number)) => number.parse() == Ok(id),
        None => label.split([':', '<']).any(|part| part.starts_with(prefix)),
    }
}
