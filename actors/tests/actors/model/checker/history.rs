//! A log, sorted by the things that it is about. A time is a position in the log.

use std::collections::BTreeMap;
use std::ops::Range;

use umbel_actors::{AskError, ShutdownReport};

use super::super::event::{Event, Id, Way};

pub type Time = usize;

/// The time of an event that has not happened.
pub const NEVER: Time = Time::MAX;

#[derive(Default)]
pub struct History {
    pub lives: BTreeMap<Id, Life>,
    pub letters: BTreeMap<Id, Letter>,
    pub watches: BTreeMap<Id, Watch>,
    /// The holder of each resource, and the time of its release.
    resources: BTreeMap<Id, (Id, Time)>,
    pub waits: Vec<(Id, Range<Time>)>,
    pub dead_letters: Vec<DeadLetters>,
    /// True if something other than the shutdown may have killed an actor.
    pub is_disturbed: bool,
    pub settled: Option<Time>,
    pub shutdown: Range<Time>,
    pub report: ShutdownReport,
    pub is_in_time: bool,
    pub finished: Time,
}

/// An incarnation.
pub struct Life {
    pub actor: Id,
    pub parent: Option<Id>,
    pub keeps_unread: bool,
    pub span: Range<Time>,
    pub has_started: bool,
    pub stopping: Time,
    pub has_stopped: bool,
    /// The time of its first failure.
    pub fails: Time,
}

/// A message.
pub struct Letter {
    pub from: Id,
    pub to: Id,
    pub way: Way,
    pub offered: Time,
    pub is_accepted: bool,
    pub is_returned: bool,
    /// Each time that an incarnation has taken it. That happens once more after each stash.
    pub handled: Vec<(Time, Id)>,
    pub stashed: usize,
    pub dropped: Time,
    pub conclusion: Option<(Time, Option<Result<Id, AskError>>)>,
}

pub struct Watch {
    pub by: Id,
    actor: Id,
    since: Time,
    pub cancelled: Time,
    pub notified: Time,
}

pub struct DeadLetters {
    pub at: Time,
    pub to: Id,
    pub count: u64,
    pub is_of_timer: bool,
}

impl Letter {
    pub fn first_handled(&self) -> Time {
        self.handled.first().map_or(NEVER, |(at, _)| *at)
    }
}

impl History {
    pub fn of(log: &[Event]) -> Self {
        let mut history = Self::default();
        log.iter().cloned().enumerate().for_each(|(at, event)| history.add(at, event));
        history
    }

    /// Returns the time at which an incarnation, its resources and its descendants were all dropped.
    pub fn gone_at(&self, id: Id) -> Time {
        let children = self.lives.iter().filter(|(_, it)| it.parent == Some(id));
        let resources = self.resources.values().filter(|(by, _)| *by == id).map(|(_, at)| *at);
        let timers = self.letters.values().filter(|it| it.from == id && it.way == Way::Owned);
        // A message in the mailbox may be kept, so only the creation of one counts.
        let ends = children.map(|(child, _)| self.gone_at(*child)).chain(resources);
        ends.chain(timers.map(|it| it.offered)).fold(self.lives[&id].span.end, Time::max)
    }

    /// Returns the incarnation that was running when a watch began.
    pub fn watched(&self, watch: &Watch) -> Option<(Id, &Life)> {
        let mut lives = self.lives.iter().map(|(id, life)| (*id, life));
        lives.find(|(_, it)| it.actor == watch.actor && it.span.contains(&watch.since))
    }

    fn life(&mut self, id: Id) -> &mut Life {
        self.lives.get_mut(&id).unwrap()
    }

    fn letter(&mut self, id: Id) -> &mut Letter {
        self.letters.get_mut(&id).unwrap()
    }

    fn add(&mut self, at: Time, event: Event) {
        match event {
            Event::Began { incarnation, actor, parent, keeps_unread } => {
                // A child that is started in `stopped` is killed when that hook returns.
                self.is_disturbed |= parent.is_some_and(|it| self.lives[&it].stopping != NEVER);
                let life = Life {
                    actor,
                    parent,
                    keeps_unread,
                    span: at..NEVER,
                    has_started: false,
                    stopping: NEVER,
                    has_stopped: false,
                    fails: NEVER,
                };
                self.lives.insert(incarnation, life);
            }
            Event::Started(id) => self.life(id).has_started = true,
            Event::Stopping(id) => self.life(id).stopping = at,
            Event::Stopped(id) => self.life(id).has_stopped = true,
            Event::Fails(id) => {
                self.life(id).fails = self.life(id).fails.min(at);
                self.is_disturbed = true;
            }
            Event::Ended(id) => self.life(id).span.end = at,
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
