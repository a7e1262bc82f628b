//! The entities of one shard.

mod fairness;

use std::num::NonZeroU64;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;
use umbel_actors::__private::owned::{Caller, Lease};
use umbel_actors::live::FeedError;
use umbel_actors::supervision::__private::contained;
use umbel_actors::{DeadLetterReason, Exit, Reply};

use super::executor::{Event, Executor, Step};
use super::gates::Room;
use super::instance::{Hook, Instance, Outcome, Parting};
use super::key::{AnyKey, SharedKey};
use super::map::{Map, Seed};
use super::message::{BoxedMessage, Envelope};
use super::queue::{self, Queue};
use super::remembered::Remembered;
use super::timers::{Timer, TimerChange};
use super::turn::{Parked, Polled};
use crate::holding::Lapse;

/// The entities of one shard, under one epoch. The idle ones are in the [`Executor`].
pub(super) struct Shard {
    pub(super) number: u16,
    pub(super) epoch: u64,
    /// The time for which turns may run. It has no end until the shard moves.
    pub(super) permit: Arc<Lease>,
    busy: Map<SharedKey, Busy>,
    /// The entities that could not start, and whose timers have moved here. Each timer tries again.
    dormant: Map<SharedKey, ()>,
    pub(super) remembered: Option<Remembered>,
}

struct Busy {
    work: Work,
    queue: Queue,
}

enum Work {
    Turn(Parked, Kind),
    /// The turn has ended, and the worker yields before the next one. No other message of the worker sees this.
    Paused(Outcome, Kind),
    /// The last turn was long, so the worker reads its mailbox first. `None` if that turn has ended the entity.
    GivesWay(Option<Box<dyn Instance>>),
    /// The entity is still on the previous holder. So many messages of its queue have arrived.
    Awaited(usize),
}

/// The kind of a turn, as far as its end depends on it.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    /// The start that a message has caused. The key is remembered only if it succeeds.
    First,
    Start,
    Arrive,
    Other,
}

/// The result of the start that a message has caused.
pub(super) enum Start {
    /// The entity can take the message now. Most starts that do not wait need no queue.
    Idle,
    /// The worker has too much work.
    Refused,
    /// The caller must [finish](Shard::finish_start) the start.
    Unsettled(Polled),
}

/// An entity that has left its worker.
pub(super) struct Migrating {
    pub(super) key: SharedKey,
    pub(super) activity: Activity,
    pub(super) queue: Option<Queue>,
    pub(super) timers: Vec<Timer>,
}

/// The activity of an entity when it leaves its worker.
pub(super) enum Activity {
    Idle(Box<dyn Instance>),
    Busy(Parked),
    Dormant,
}

impl Shard {
    pub(super) fn new(
        number: u16,
        epoch: u64,
        at_lapse: Lapse,
        seed: Seed,
        remembered: Option<Remembered>,
    ) -> Self {
        let permit = if at_lapse == Lapse::Freeze {
            Lease::freezing(Instant::now())
        } else {
            Lease::new(Instant::now())
        };
        permit.set_end(Duration::from_nanos(u64::MAX));
        let busy = Map::with_hasher(seed.clone());
        Self { number, epoch, permit, busy, dormant: Map::with_hasher(seed), remembered }
    }

    /// Returns the queues of the busy entities.
    pub(super) fn queues(&self) -> impl ExactSizeIterator<Item = &Queue> {
        self.busy.values().map(|busy| &busy.queue)
    }

    /// Returns the queue of an entity, if it is busy.
    pub(super) fn queue(&mut self, key: &dyn AnyKey) -> Option<&mut Queue> {
        self.busy.get_mut(key).map(|busy| &mut busy.queue)
    }

    pub(super) fn has(&self, executor: &Executor, key: &dyn AnyKey) -> bool {
        executor.idle.has(self.number, key) || self.busy.contains_key(key)
    }

    /// Takes an entity that was idle, and whose turn waits or has ended it.
    pub(super) fn take_over(&mut self, executor: &mut Executor, key: SharedKey, polled: Polled) {
        self.proceed(executor, Queue::new(&executor.host, key), polled, Kind::Other);
    }

    /// Starts an entity for its first message.
    pub(super) fn start(&mut self, executor: &mut Executor, key: &dyn AnyKey) -> Start {
        if queue::is_overrun(&executor.host) {
            return Start::Refused;
        }
        match self.begin_start(executor, key) {
            Polled::Ended(Outcome::Runs(entity, timers)) if timers.is_empty() => {
                self.record(key, true);
                executor.idle.insert(self.number, entity, executor.clock);
                Start::Idle
            }
            polled => Start::Unsettled(polled),
        }
    }

    /// Queues the first message of an entity, and goes on with its start.
    pub(super) fn finish_start(
        &mut self,
        executor: &mut Executor,
        key: &dyn AnyKey,
        polled: Polled,
        message: BoxedMessage,
        caller: Option<Caller>,
    ) {
        let mut queue = Queue::new(&executor.host, key.to_shared());
        queue.insert(0, message, Envelope::new(caller));
        self.proceed(executor, queue, polled, Kind::First);
    }

    /// Answers a sending node as soon as an entity has room.
    pub(super) fn probe(&mut self, executor: &Executor, key: &dyn AnyKey, probe: Reply<Room>) {
        match self.busy.get_mut(key) {
            Some(busy) => busy.queue.probe(probe),
            None => probe.send(queue::room(&executor.host)),
        }
    }

    /// Starts a remembered entity, unless it runs or has just stopped.
    pub(super) fn revive(&mut self, executor: &mut Executor, key: SharedKey) {
        if self.remembered.as_ref().is_none_or(|it| it.has_stopped(&*key)) {
            return;
        }
        if let Some(Busy { work: Work::Turn(_, kind @ Kind::First), .. }) = self.busy.get_mut(&key)
        {
            *kind = Kind::Start;
        } else if matches!(self.busy.get(&key), Some(Busy { work: Work::GivesWay(None), .. }))
            && let Some(Busy { queue, .. }) = self.busy.remove(&key)
        {
            self.restart(executor, queue);
        } else if !self.has(executor, &*key) {
            self.restart(executor, Queue::new(&executor.host, key));
        }
    }

    /// Continues an entity whose turn has ended.
    pub(super) fn resume(&mut self, executor: &mut Executor, key: &dyn AnyKey) {
        let Some(Busy { work, .. }) = self.busy.get_mut(key) else { return };
        if let Work::Turn(parked, kind) = work
            && let Some(outcome) = parked.try_finish()
        {
            *work = Work::Paused(outcome, *kind);
        }
        if matches!(work, Work::Turn(..) | Work::Awaited(_)) {
            return;
        }
        match self.busy.remove(key) {
            Some(Busy { work: Work::Paused(outcome, kind), queue }) => {
                self.proceed(executor, queue, Polled::Ended(outcome), kind);
            }
            Some(Busy { work: Work::GivesWay(entity), queue }) => {
                self.go_on(executor, queue, entity)
            }
            _ => {}
        }
    }

    /// Starts an entity that does not run, and then runs the messages in its queue.
    fn restart(&mut self, executor: &mut Executor, queue: Queue) {
        executor.host.check_lease();
        let polled = self.begin_start(executor, &*queue.key);
        self.proceed(executor, queue, polled, Kind::Start);
    }

    fn begin_start(&mut self, executor: &mut Executor, key: &dyn AnyKey) -> Polled {
        executor.host.totals().started += 1;
        self.dormant.remove(key);
        let entity = executor.idle.create(key, self.epoch);
        executor.call(entity, Hook::Start)
    }

    /// Runs the turns of an entity that is neither idle nor busy, until one waits or is long, or the queue is empty.
    /// `polled` and `kind` are those of its last turn.
    fn proceed(
        &mut self,
        executor: &mut Executor,
        mut queue: Queue,
        mut polled: Polled,
        mut kind: Kind,
    ) {
        let mut span = None;
        let mut gives_way = false;
        let (subject, turn) = loop {
            let outcome = match polled {
                Polled::Ended(outcome) => outcome,
                Polled::Waits(subject, turn) => break (subject, turn),
            };
            drop(span.take());
            if gives_way {
                return self.give_way(executor, queue, outcome);
            }
            if queue.len() > 0 && executor.slice.is_used_up() {
                let finished = Event::Finished { shard: self.number, key: queue.key.clone() };
                executor.agenda.push_front(Step::React(finished));
                self.busy
                    .insert(queue.key.clone(), Busy { work: Work::Paused(outcome, kind), queue });
                return;
            }
            let entity = self.settle(executor, &mut queue, outcome, kind);
            if queue.len() > 0 {
                executor.host.check_lease();
            }
            let Some(entity) = entity else {
                if queue.len() == 0 {
                    return;
                }
                self.record(&*queue.key, true);
                polled = self.begin_start(executor, &*queue.key);
                kind = Kind::Start;
                continue;
            };
            let Some((message, envelope)) = queue.pop() else {
                return executor.idle.insert(self.number, entity, executor.clock);
            };
            span = Some(envelope.span.entered());
            (polled, gives_way) = executor.handle(entity, message);
            kind = Kind::Other;
        };
        let events = executor.events.clone();
        let finished = Event::Finished { shard: self.number, key: queue.key.clone() };
        // The send fails only if the worker has ended.
        let done = move || drop(events.send(finished));
        let parked = Parked::new(executor.host.clone(), self.permit.clone(), subject, turn, done);
        self.busy.insert(queue.key.clone(), Busy { work: Work::Turn(parked, kind), queue });
    }

    /// Carries out the outcome of a turn. Returns the entity if it still runs.
    fn settle(
        &mut self,
        executor: &mut Executor,
        queue: &mut Queue,
        outcome: Outcome,
        kind: Kind,
    ) -> Option<Box<dyn Instance>> {
        if let Outcome::Runs(_, timers) = &outcome {
            timers.iter().for_each(|it| queue.cancel_tick(it.name()));
        } else {
            contained::discard(queue.take_ticks());
        }
        let key = &*queue.key;
        let exit = match outcome {
            Outcome::Runs(entity, timers) => {
                executor.timers.apply(self.number, key, timers);
                if kind == Kind::First {
                    self.record(key, true);
                }
                return Some(entity);
            }
            Outcome::Ended(_) => {
                self.record(key, false);
                Exit::Stopped
            }
            Outcome::Failed(why) => {
                executor.host.check_lease();
                executor.host.failed(key, &why);
                if let Some(remembered) = &mut self.remembered
                    && (kind != Kind::First || remembered.has_failed(key))
                {
                    remembered.fails(key);
                }
                executor.host.totals().lost += u64::from(kind == Kind::Arrive);
                Exit::Failed(why)
            }
        };
        if kind != Kind::Other && exit != Exit::Stopped && executor.timers.has(key) {
            self.dormant.insert(queue.key.clone(), ());
        } else {
            contained::discard(executor.timers.take(key));
        }
        if matches!(kind, Kind::First | Kind::Start) {
            // Each of the messages would repeat the start, and most likely its failure.
            queue.refuse_all(exit);
        }
        None
    }

    /// Records that an entity starts or stops, if entities are remembered.
    pub(super) fn record(&mut self, key: &dyn AnyKey, runs: bool) {
        if let Some(remembered) = &mut self.remembered {
            remembered.record(key, runs);
        }
    }

    /// Ends the entities without a timer or a watch that were last used before this time of the worker's clock.
    pub(super) fn passivate(&self, executor: &mut Executor, before: NonZeroU64) {
        let mut due = None;
        executor.repeat(self.number, move |shard, executor| {
            // No other step comes between those of this job, so none misses an entity that waits here.
            let due = due.get_or_insert_with(|| {
                let mut is_due = |key: &dyn AnyKey, used| {
                    used <= before && !executor.timers.has(key) && !executor.host.is_watched(key)
                };
                let due = executor.idle.extract(shard.number, shard.epoch, &mut is_due);
                executor.host.totals().passivated += due.len() as u64;
                executor.idle.shrink(shard.number);
                shard.busy.shrink_to(2 * shard.busy.len());
                due.into_iter()
            });
            shard.part(executor, due.next()?, Parting::Idle);
            Some(())
        });
    }

    /// Ends the least recently used entities: one in 64, so that the search is shared. Watched ones come last.
    pub(super) fn evict(&mut self, executor: &mut Executor) {
        let mut times = Vec::new();
        executor.idle.extract(self.number, self.epoch, &mut |key, used| {
            times.push((executor.host.is_watched(key), used));
            false
        });
        let mut left = times.len().div_ceil(64);
        let last = *times.select_nth_unstable(left - 1).1;
        let evicted = executor.idle.extract(self.number, self.epoch, &mut |key, used| {
            let is_chosen = left > 0 && (executor.host.is_watched(key), used) <= last;
            left -= usize::from(is_chosen);
            is_chosen
        });
        executor.host.totals().evicted += evicted.len() as u64;
        // A watch that started its entity again would evict the next one.
        let no_room = Err(FeedError::Interrupted("the entity was evicted".into()));
        for entity in evicted {
            executor.host.notify_end(entity.key(), &no_room);
            let why = DeadLetterReason::Timer("its entity was evicted");
            executor.host.report(entity.key(), executor.timers.take(entity.key()).len(), why);
            self.part(executor, entity, Parting::Evicted);
        }
    }

    fn part(&mut self, executor: &mut Executor, entity: Box<dyn Instance>, why: Parting) {
        let key = entity.key().to_shared();
        executor.host.check_lease();
        let polled = executor.call(entity, Hook::Stopped(why));
        self.take_over(executor, key, polled);
    }

    /// Makes the messages for an entity wait, because it is still on the previous holder.
    pub(super) fn expect(&mut self, executor: &Executor, key: SharedKey) {
        let queue = Queue::new(&executor.host, key.clone());
        self.busy.insert(key, Busy { work: Work::Awaited(0), queue });
    }

    pub(super) fn awaits(&self, key: &dyn AnyKey) -> bool {
        matches!(self.busy.get(key), Some(Busy { work: Work::Awaited(_), .. }))
    }

    /// Queues a message that the previous holder has accepted, before those that have come here.
    pub(super) fn requeue(
        &mut self,
        executor: &Executor,
        key: &dyn AnyKey,
        message: BoxedMessage,
        caller: Option<Caller>,
    ) {
        let Some(Busy { work: Work::Awaited(count), queue }) = self.busy.get_mut(key) else {
            return executor.host.refuse(key, [message], DeadLetterReason::Unread(Exit::Killed));
        };
        queue.insert(*count, message, Envelope::new(caller));
        *count += 1;
    }

    /// Takes in an entity of the previous holder. Without its state, it starts anew if it has work.
    pub(super) fn adopt(
        &mut self,
        executor: &mut Executor,
        key: SharedKey,
        entity: Option<Box<dyn Instance>>,
        timers: Vec<Timer>,
    ) {
        let is_remembered = self.remembered.as_ref().is_some_and(|it| !it.has_stopped(&*key));
        let has_work = is_remembered || !timers.is_empty();
        for timer in timers {
            executor.timers.change(self.number, &*key, TimerChange::Set(timer));
        }
        let awaited = self.busy.remove(&key).map(|busy| busy.queue);
        let queue = awaited.unwrap_or_else(|| Queue::new(&executor.host, key));
        match entity {
            Some(entity) => {
                executor.host.check_lease();
                let polled = executor.call(entity, Hook::Arrived);
                self.proceed(executor, queue, polled, Kind::Arrive);
            }
            None if has_work || queue.len() > 0 => {
                self.record(&*queue.key, true);
                self.restart(executor, queue);
            }
            None => {}
        }
    }

    /// Stops waiting for the previous holder. Returns the number of entities that have not come.
    pub(super) fn give_up(&mut self, executor: &mut Executor) -> usize {
        let awaited = self.busy.iter().filter(|(_, busy)| matches!(busy.work, Work::Awaited(_)));
        let keys: Vec<_> = awaited.map(|(key, _)| key.clone()).collect();
        let count = keys.len();
        let mut keys = keys.into_iter();
        executor.repeat(self.number, move |shard, executor| {
            shard.adopt(executor, keys.next()?, None, Vec::new());
            Some(())
        });
        count
    }

    /// Takes all entities out. Nothing may be awaited.
    pub(super) fn drain(&mut self, executor: &mut Executor) -> Vec<Migrating> {
        self.recall_ticks(executor);
        let mut entities = Vec::new();
        let mut add = |key: SharedKey, activity, queue| {
            entities.push(Migrating { timers: executor.timers.take(&*key), key, activity, queue });
        };
        for entity in executor.idle.extract(self.number, self.epoch, &mut |_, _| true) {
            add(entity.key().to_shared(), Activity::Idle(entity), None);
        }
        executor.idle.shrink(self.number);
        for (key, ()) in self.dormant.drain() {
            add(key, Activity::Dormant, None);
        }
        for (key, Busy { work, mut queue }) in self.busy.drain() {
            // The next holder does not learn how this start ends.
            if matches!(work, Work::Turn(_, Kind::First))
                && let Some(remembered) = &mut self.remembered
            {
                remembered.record(&*key, true);
            }
            let activity = match work {
                Work::Turn(parked, _) => Activity::Busy(parked),
                Work::GivesWay(entity) => entity.map_or(Activity::Dormant, Activity::Idle),
                Work::Paused(..) | Work::Awaited(_) => continue,
            };
            queue.depart();
            add(key, activity, Some(queue));
        }
        entities
    }
}
