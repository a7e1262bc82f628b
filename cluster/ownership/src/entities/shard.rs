//! The entities of one shard.

use std::cell::Cell;
use std::num::NonZeroU64;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;
use umbel_actors::__private::owned::{Caller, Lease};
use umbel_actors::supervision::__private::contained;
use umbel_actors::{DeadLetterReason, Exit, Reply};

use super::desk::{Desk, Sort};
use super::gates::Room;
use super::map::{Map, Seed, sender_of};
use super::queue::{self, Letter, Queue};
use super::remembered::Remembered;
use super::timers::{Timer, TimerChange};
use super::turn::{self, Hook, Outcome, Parked};
use super::{AsyncEntity, Parting};

/// The entities of one shard, under one epoch.
pub(super) struct Shard<E: AsyncEntity> {
    pub(super) number: u16,
    pub(super) epoch: u64,
    /// The time for which turns may run. It has no end until the shard moves.
    pub(super) permit: Arc<Lease>,
    /// A cell is empty while its entity is in a turn that has not waited yet.
    idle: Map<E::Key, Cell<Option<Idle<E>>>>,
    busy: Map<E::Key, Busy<E>>,
    /// The entities that could not start, and whose timers have moved here. Each timer tries again.
    dormant: Map<E::Key, ()>,
    pub(super) remembered: Option<Remembered<E::Key>>,
}

struct Idle<E> {
    entity: E,
    /// The worker's clock at the last message.
    used: NonZeroU64,
}

struct Busy<E: AsyncEntity> {
    work: Work<E>,
    queue: Queue<E>,
}

enum Work<E: AsyncEntity> {
    Turn(Parked<E>, Kind),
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

/// An entity that has left its worker.
pub(super) enum Departing<E: AsyncEntity> {
    Idle(E),
    Busy(Parked<E>),
    Dormant,
}

impl<E: AsyncEntity> Shard<E> {
    pub(super) fn new(
        number: u16,
        epoch: u64,
        seed: Seed,
        remembered: Option<Remembered<E::Key>>,
    ) -> Self {
        let permit = Lease::new(Instant::now());
        permit.set_end(Duration::from_nanos(u64::MAX));
        let (idle, busy) = (Map::with_hasher(seed.clone()), Map::with_hasher(seed.clone()));
        Self { number, epoch, permit, idle, busy, dormant: Map::with_hasher(seed), remembered }
    }

    /// Returns the number of entities that are between two turns.
    pub(super) fn idle(&self) -> usize {
        self.idle.len()
    }

    /// Returns the queues of the busy entities.
    pub(super) fn queues(&self) -> impl ExactSizeIterator<Item = &Queue<E>> {
        self.busy.values().map(|busy| &busy.queue)
    }

    /// Returns the entities that are between two turns.
    pub(super) fn idle_entities(&mut self) -> impl Iterator<Item = &E> {
        self.idle.values_mut().filter_map(|idle| Some(&idle.get_mut().as_ref()?.entity))
    }

    pub(super) fn has(&self, key: &E::Key) -> bool {
        self.idle.contains_key(key) || self.busy.contains_key(key)
    }

    /// Has an entity handle a message, now or after those in its queue.
    #[inline]
    pub(super) fn deliver(
        &mut self,
        desk: &mut Desk<E>,
        key: E::Key,
        message: E::Message,
        caller: Option<Caller>,
    ) {
        let found = self.idle.get_key_value(&key);
        let Some((known, cell, idle)) =
            found.and_then(|(key, cell)| Some((key, cell, cell.take()?)))
        else {
            return self.enqueue(desk, key, message, caller);
        };
        match desk.begin(Sort::Message, sender_of(&key), |host| {
            turn::handle(host, key, self.epoch, idle.entity, message)
        }) {
            Some(Outcome::Runs(entity, timers)) if timers.is_empty() => {
                cell.set(Some(Idle { entity, used: desk.clock }));
            }
            outcome => {
                let queue = Queue::new(&desk.host, known.clone());
                self.idle.remove(&queue.key);
                self.proceed(desk, queue, outcome, Kind::Other);
            }
        }
    }

    /// Has an entity handle the message of one of its timers.
    pub(super) fn tick(&mut self, desk: &mut Desk<E>, key: E::Key, letter: Letter<E::Message>) {
        match self.busy.get_mut(&key) {
            Some(Busy { queue, .. }) => queue.insert(queue.len(), letter),
            None => self.deliver(desk, key, letter.message, None),
        }
    }

    /// Queues a message for an entity that is busy, or that must start first.
    fn enqueue(
        &mut self,
        desk: &mut Desk<E>,
        key: E::Key,
        message: E::Message,
        caller: Option<Caller>,
    ) {
        if let Some(busy) = self.busy.get_mut(&key) {
            return busy.queue.push(Letter::new(message, caller));
        }
        if queue::is_overrun(&desk.host) {
            return desk.host.refuse_start(&key, message);
        }
        match self.begin(desk, &key, Hook::Start).0 {
            // Most starts that do not wait need no queue.
            Some(Outcome::Runs(entity, timers)) if timers.is_empty() => {
                self.record(&key, true);
                self.idle.insert(key.clone(), Cell::new(Some(Idle { entity, used: desk.clock })));
                self.deliver(desk, key, message, caller);
            }
            outcome => {
                let mut queue = Queue::new(&desk.host, key);
                queue.insert(0, Letter::new(message, caller));
                self.proceed(desk, queue, outcome, Kind::First);
            }
        }
    }

    /// Answers a sending node as soon as an entity has room.
    pub(super) fn probe(&mut self, desk: &Desk<E>, key: &E::Key, probe: Reply<Room>) {
        match self.busy.get_mut(key) {
            Some(busy) => busy.queue.probe(probe),
            None => probe.send(queue::room(&desk.host)),
        }
    }

    /// Starts a remembered entity, unless it runs or has just stopped.
    pub(super) fn revive(&mut self, desk: &mut Desk<E>, key: E::Key) {
        if self.remembered.as_ref().is_none_or(|it| it.has_stopped(&key)) {
            return;
        }
        if let Some(Busy { work: Work::Turn(_, kind @ Kind::First), .. }) = self.busy.get_mut(&key)
        {
            *kind = Kind::Start;
        } else if !self.has(&key) {
            self.run(desk, Queue::new(&desk.host, key), Hook::Start);
        }
    }

    /// Continues an entity whose turn has ended.
    pub(super) fn resume(&mut self, desk: &mut Desk<E>, key: &E::Key) {
        if let Some(Busy { work: Work::Turn(parked, kind), .. }) = self.busy.get_mut(key)
            && let (kind, Some(outcome)) = (*kind, parked.try_finish())
            && let Some(Busy { queue, .. }) = self.busy.remove(key)
        {
            self.proceed(desk, queue, Some(outcome), kind);
        }
    }

    /// Runs a hook of an entity that is in neither map, and then the messages in its queue.
    fn run(&mut self, desk: &mut Desk<E>, queue: Queue<E>, hook: Hook<E>) {
        desk.host.check_lease();
        let (outcome, kind) = self.begin(desk, &queue.key, hook);
        self.proceed(desk, queue, outcome, kind);
    }

    fn begin(
        &mut self,
        desk: &mut Desk<E>,
        key: &E::Key,
        hook: Hook<E>,
    ) -> (Option<Outcome<E>>, Kind) {
        let kind = match hook {
            Hook::Start => {
                desk.host.totals().started += 1;
                self.dormant.remove(key);
                Kind::Start
            }
            Hook::Arrive(_) => Kind::Arrive,
            Hook::Part(..) => Kind::Other,
        };
        (
            desk.begin(Sort::Hook, sender_of(key), |host| {
                turn::hook(host, key.clone(), self.epoch, hook)
            }),
            kind,
        )
    }

    /// Runs the turns of an entity that is in neither map, until one waits or the queue is empty.
    /// `outcome` is that of the last turn, or `None` if that turn waits.
    fn proceed(
        &mut self,
        desk: &mut Desk<E>,
        mut queue: Queue<E>,
        mut outcome: Option<Outcome<E>>,
        mut kind: Kind,
    ) {
        let mut span = None;
        while let Some(last) = outcome {
            drop(span.take());
            let Some(entity) = self.settle(desk, &mut queue, last, kind) else {
                if queue.len() == 0 {
                    return;
                }
                desk.host.check_lease();
                self.record(&queue.key, true);
                (outcome, kind) = self.begin(desk, &queue.key, Hook::Start);
                continue;
            };
            let entity = contained::Contained::new(entity);
            if queue.len() > 0 {
                desk.host.check_lease();
            }
            let Some(letter) = queue.pop() else {
                let idle = Idle { entity: entity.into_inner(), used: desk.clock };
                return drop(self.idle.insert(queue.key.clone(), Cell::new(Some(idle))));
            };
            span = Some(letter.span.entered());
            let (key, entity) = (queue.key.clone(), entity.into_inner());
            outcome = desk.begin(Sort::Message, sender_of(&key), |host| {
                turn::handle(host, key, self.epoch, entity, letter.message)
            });
            kind = Kind::Other;
        }
        let work = Work::Turn(desk.park(self.number, &self.permit, &queue.key), kind);
        self.busy.insert(queue.key.clone(), Busy { work, queue });
    }

    /// Carries out the outcome of a turn. Returns the entity if it still runs.
    fn settle(
        &mut self,
        desk: &mut Desk<E>,
        queue: &mut Queue<E>,
        outcome: Outcome<E>,
        kind: Kind,
    ) -> Option<E> {
        let key = &queue.key;
        let exit = match outcome {
            Outcome::Runs(entity, timers) => {
                timers.into_iter().for_each(|change| desk.timers.change(self.number, key, change));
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
                desk.host.check_lease();
                desk.host.failed(key, &why);
                let remembered = self.remembered.iter_mut();
                let is_known = |it: &&mut Remembered<_>| kind != Kind::First || it.has_failed(key);
                remembered.filter(is_known).for_each(|it| it.fails(key));
                desk.host.totals().lost += u64::from(kind == Kind::Arrive);
                Exit::Failed(why)
            }
        };
        if kind != Kind::Other && exit != Exit::Stopped && desk.timers.has(key) {
            self.dormant.insert(key.clone(), ());
        } else {
            contained::discard(desk.timers.take(key));
        }
        if matches!(kind, Kind::First | Kind::Start) {
            // Each of the messages would repeat the start, and most likely its failure.
            queue.refuse_all(exit);
        }
        None
    }

    /// Records that an entity starts or stops, if entities are remembered.
    fn record(&mut self, key: &E::Key, runs: bool) {
        self.remembered.iter_mut().for_each(|it| it.record(key, runs));
    }

    /// Ends the entities without a timer that were last used before this time of the worker's clock.
    pub(super) fn passivate(&mut self, desk: &mut Desk<E>, before: NonZeroU64) {
        let is_due = |key: &_, used| used <= before && !desk.timers.has(key);
        let due = self.extract(usize::MAX, is_due);
        desk.host.totals().passivated += due.len() as u64;
        self.part(desk, due, Parting::Idle);
        self.idle.shrink_to(2 * self.idle.len());
        self.busy.shrink_to(2 * self.busy.len());
    }

    /// Ends the least recently used entities: one in 64, so that the search is shared.
    pub(super) fn evict(&mut self, desk: &mut Desk<E>) {
        let used = |cell: &mut Cell<Option<Idle<E>>>| cell.get_mut().as_ref().map(|idle| idle.used);
        let mut times: Vec<_> = self.idle.values_mut().filter_map(used).collect();
        let count = times.len().div_ceil(64);
        let last = *times.select_nth_unstable(count - 1).1;
        let evicted = self.extract(count, |_, used| used <= last);
        desk.host.totals().evicted += evicted.len() as u64;
        for (key, _) in &evicted {
            let why = DeadLetterReason::Timer("its entity was evicted");
            desk.host.report(key, desk.timers.take(key).len(), why);
        }
        self.part(desk, evicted, Parting::Evicted);
    }

    /// Removes at most `count` idle entities, chosen by their keys and their last uses.
    fn extract(
        &mut self,
        count: usize,
        mut is_chosen: impl FnMut(&E::Key, NonZeroU64) -> bool,
    ) -> Vec<(E::Key, E)> {
        let chosen = self.idle.extract_if(|key, cell| {
            cell.get_mut().as_ref().is_some_and(|idle| is_chosen(key, idle.used))
        });
        chosen
            .take(count)
            .filter_map(|(key, cell)| Some((key, cell.into_inner()?.entity)))
            .collect()
    }

    fn part(&mut self, desk: &mut Desk<E>, entities: Vec<(E::Key, E)>, why: Parting) {
        for (key, entity) in entities {
            self.run(desk, Queue::new(&desk.host, key), Hook::Part(entity, why));
        }
    }

    /// Makes the messages for an entity wait, because it is still on the previous holder.
    pub(super) fn expect(&mut self, desk: &Desk<E>, key: E::Key) {
        let queue = Queue::new(&desk.host, key.clone());
        self.busy.insert(key, Busy { work: Work::Awaited(0), queue });
    }

    pub(super) fn awaits(&self, key: &E::Key) -> bool {
        matches!(self.busy.get(key), Some(Busy { work: Work::Awaited(_), .. }))
    }

    /// Queues a message that the previous holder has accepted, before those that have come here.
    pub(super) fn requeue(&mut self, desk: &Desk<E>, key: &E::Key, letter: Letter<E::Message>) {
        let Some(Busy { work: Work::Awaited(count), queue }) = self.busy.get_mut(key) else {
            return desk.host.refuse(key, [letter.message], DeadLetterReason::Unread(Exit::Killed));
        };
        queue.insert(*count, letter);
        *count += 1;
    }

    /// Takes in an entity of the previous holder. Without its state, it starts anew if it has work.
    pub(super) fn adopt(
        &mut self,
        desk: &mut Desk<E>,
        key: E::Key,
        entity: Option<E>,
        timers: Vec<Timer<E::Message>>,
    ) {
        let is_remembered = self.remembered.as_ref().is_some_and(|it| !it.has_stopped(&key));
        let has_work = is_remembered || !timers.is_empty();
        for timer in timers {
            desk.timers.change(self.number, &key, TimerChange::Set(timer));
        }
        let awaited = self.busy.remove(&key).map(|busy| busy.queue);
        let queue = awaited.unwrap_or_else(|| Queue::new(&desk.host, key));
        match entity {
            Some(entity) => self.run(desk, queue, Hook::Arrive(entity)),
            None if has_work || queue.len() > 0 => {
                self.record(&queue.key, true);
                self.run(desk, queue, Hook::Start);
            }
            None => {}
        }
    }

    /// Stops waiting for the previous holder. Returns the number of entities that have not come.
    pub(super) fn give_up(&mut self, desk: &mut Desk<E>) -> usize {
        let awaited = self.busy.iter().filter(|(_, busy)| matches!(busy.work, Work::Awaited(_)));
        let keys: Vec<_> = awaited.map(|(key, _)| key.clone()).collect();
        keys.into_iter().map(|key| self.adopt(desk, key, None, Vec::new())).count()
    }

    /// Takes all entities out. Nothing may be awaited.
    pub(super) fn drain(
        &mut self,
    ) -> impl Iterator<Item = (E::Key, Departing<E>, Option<Queue<E>>)> {
        for (key, busy) in &self.busy {
            // The next holder does not learn how this start ends.
            if let (Work::Turn(_, Kind::First), Some(remembered)) =
                (&busy.work, &mut self.remembered)
            {
                remembered.record(key, true);
            }
        }
        let idle = self.idle.drain();
        let idle =
            idle.filter_map(|(key, it)| Some((key, Departing::Idle(it.take()?.entity), None)));
        let dormant = self.dormant.drain().map(|(key, ())| (key, Departing::Dormant, None));
        idle.chain(dormant).chain(self.busy.drain().filter_map(
            |(key, Busy { work, mut queue })| {
                let Work::Turn(parked, _) = work else { return None };
                queue.depart();
                Some((key, Departing::Busy(parked), Some(queue)))
            },
        ))
    }
}

impl<E: AsyncEntity> Drop for Shard<E> {
    fn drop(&mut self) {
        self.idle.drain().for_each(contained::discard);
    }
}
