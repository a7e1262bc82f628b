//! A log, sorted by the things that it is about. A time is a position in the log.

use std::collections::BTreeMap;
use std::ops::Range;

use umbel_actors::{AskError, ShutdownReport};

use super::super::event::{Event, Id, Way};

pub(crate) type Time = usize;

/// The time of an event that has not happened.
pub(crate) const NEVER: Time = Time::MAX;

#[derive(Default)]
pub(crate) struct History {
    pub(crate) incarnations: BTreeMap<Id, Incarnation>,
    pub(crate) letters: BTreeMap<Id, Letter>,
    pub(crate) watches: BTreeMap<Id, Watch>,
    /// The holder of each resource, and the time of its release.
    resources: BTreeMap<Id, (Id, Time)>,
    pub(crate) waits: Vec<(Id, Range<Time>)>,
    pub(crate) dead_letters: Vec<DeadLetters>,
    /// True if something other than the shutdown may have killed an actor.
    pub(crate) is_disturbed: bool,
    pub(crate) settled: Option<Time>,
    pub(crate) shutdown: Range<Time>,
    pub(crate) report: ShutdownReport,
    pub(crate) is_in_time: bool,
    pub(crate) finished: Time,
}

/// An incarnation.
pub(crate) struct Incarnation {
    pub(crate) actor: Id,
    pub(crate) parent: Option<Id>,
    pub(crate) keeps_unread: bool,
    pub(crate) span: Range<Time>,
    pub(crate) has_started: bool,
    pub(crate) stopping: Time,
    pub(crate) has_stopped: bool,
    /// The time of its first failure.
    pub(crate) fails: Time,
}

/// A message.
pub(crate) struct Letter {
    pub(crate) from: Id,
    pub(crate) to: Id,
    pub(crate) way: Way,
    pub(crate) offered: Time,
    pub(crate) is_accepted: bool,
    pub(crate) is_returned: bool,
    /// Each time that an incarnation has taken it. That happens once more after each stash.
    pub(crate) handled: Vec<(Time, Id)>,
    pub(crate) stashed: usize,
    pub(crate) dropped: Time,
    pub(crate) conclusion: Option<(Time, Option<Result<Id, AskError>>)>,
}

pub(crate) struct Watch {
    pub(crate) by: Id,
    actor: Id,
    since: Time,
    pub(crate) cancelled: Time,
    pub(crate) notified: Time,
}

pub(crate) struct DeadLetters {
    pub(crate) at: Time,
    pub(crate) to: Id,
    pub(crate) count: u64,
    pub(crate) is_of_timer: bool,
}

impl Letter {
    pub(crate) fn first_handled(&self) -> Time {
        self.handled.first().map_or(NEVER, |(at, _)| *at)
    }
}

impl History {
    pub(crate) fn of(log: &[Event]) -> Self {
        let mut history = Self::default();
        log.iter().cloned().enumerate().for_each(|(at, event)| history.add(at, event));
        history
    }

    /// Returns the time at which an incarnation, its resources and its descendants were all dropped.
    pub(crate) fn gone_at(&self, id: Id) -> Time {
        let children = self.incarnations.iter().filter(|(_, it)| it.parent == Some(id));
        let resources = self.resources.values().filter(|(by, _)| *by == id).map(|(_, at)| *at);
        let timers = self.letters.values().filter(|it| it.from == id && it.way == Way::Owned);
        // A message in the mailbox may be kept, so only the creation of one counts.
        let ends = children.map(|(child, _)| self.gone_at(*child)).chain(resources);
        ends.chain(timers.map(|it| it.offered)).fold(self.incarnations[&id].span.end, Time::max)
    }

    /// Returns the incarnation that was running when a watch began.
    pub(crate) fn watched(&self, watch: &Watch) -> Option<(Id, &Incarnation)> {
        let mut all = self.incarnations.iter().map(|(id, incarnation)| (*id, incarnation));
        all.find(|(_, it)| it.actor == watch.actor && it.span.contains(&watch.since))
    }

    fn incarnation(&mut self, id: Id) -> &mut Incarnation {
        self.incarnations.get_mut(&id).unwrap()
    }

    fn letter(&mut self, id: Id) -> &mut Letter {
        self.letters.get_mut(&id).unwrap()
    }

    fn add(&mut self, at: Time, event: Event) {
        match event {
            Event::Began { incarnation: id, actor, parent, keeps_unread } => {
                // A child that is started in `stopped` is killed when that hook returns.
                self.is_disturbed |=
                    parent.is_some_and(|it| self.incarnations[&it].stopping != NEVER);
                let incarnation = Incarnation {
                    actor,
                    parent,
                    keeps_unread,
                    span: at..NEVER,
                    has_started: false,
                    stopping: NEVER,
                    has_stopped: false,
                    fails: NEVER,
                };
                self.incarnations.insert(id, incarnation);
            }
            Event::Started(id) => self.incarnation(id).has_started = true,
            Event::Stopping(id) => self.incarnation(id).stopping = at,
            Event::Stopped(id) => self.incarnation(id).has_stopped = true,
            Event::Fails(id) => {
                self.incarnation(id).fails = self.incarnation(id).fails.min(at);
                self.is_disturbed = true;
            }
            Event::Ended(id) => self.incarnation(id).span.end = at,
            Event::Held { resource, by } => drop(self.resources.insert(resource, (by, NEVER))),
            Event::Released(id) => self.resources.get_mut(&id).unwrap().1 = at,
            Event::Offered { message, from, to, way } => {
                let letter = Letter {
                    from,
                    to,
                    way,
                    offered: at,
                    is_accepted: false,
                    is_returned: false,
                    handled: Vec::new(),
                    stashed: 0,
                    dropped: NEVER,
                    conclusion: None,
                };
                self.letters.insert(message, letter);
            }
            Event::Accepted(id) => self.letter(id).is_accepted = true,
            Event::Returned(id) => {
                (self.letter(id).is_returned, self.letter(id).dropped) = (true, at)
            }
            Event::Handled { message, by } => self.letter(message).handled.push((at, by)),
            Event::Stashed(id) => self.letter(id).stashed += 1,
            Event::Discarded(id) => self.letter(id).dropped = at,
            Event::Concluded(id, outcome) => self.letter(id).conclusion = Some((at, outcome)),
            Event::DeadLetters { to, count, is_of_timer } => {
                self.dead_letters.push(DeadLetters { at, to, count, is_of_timer });
            }
            Event::Watches { watch, by, actor } => {
                let (cancelled, notified) = (NEVER, NEVER);
                self.watches.insert(watch, Watch { by, actor, since: at, cancelled, notified });
            }
            Event::Unwatches { by, actor } => {
                let ended = self.watches.values_mut().filter(|it| (it.by, it.actor) == (by, actor));
                ended.for_each(|watch| watch.cancelled = watch.cancelled.min(at));
            }
            Event::Notified(id) => self.watches.get_mut(&id).unwrap().notified = at,
            Event::Waits(by) => self.waits.push((by, at..NEVER)),
            Event::Waited(by) => self.waits.iter_mut().rfind(|it| it.0 == by).unwrap().1.end = at,
            Event::Disturbs => self.is_disturbed = true,
            Event::Settled => self.settled = Some(at),
            Event::ShutdownBegan => self.shutdown.start = at,
            Event::ShutdownEnded { report, is_in_time } => {
                (self.shutdown.end, self.report, self.is_in_time) = (at, report, is_in_time);
            }
            Event::Finished => self.finished = at,
        }
    }
}
