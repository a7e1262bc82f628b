//! The idle entities of one type, and the path of a message to one of them.

use std::any::Any;
use std::cell::Cell;
use std::num::NonZeroU64;

use umbel_actors::__private::owned::Caller;

use super::entity::{Activator, AsyncEntity, Environment};
use super::executor::{Event, Executor, Step};
use super::instance::{Choose, IdleEntities, Instance, Outcome};
use super::key::AnyKey;
use super::map::{Map, Seed};
use super::method::Method;
use super::queue::{self, Queue};
use super::shard::{Shard, Start};
use super::turn::{self, Polled, Subject};

/// The idle entities of one worker.
pub(super) struct IdleTable<E: AsyncEntity> {
    shards: Vec<Map<E::Key, Entry<E>>>,
    total: usize,
    pub(super) activator: Activator<E>,
}

/// An entry is empty while its entity is in a turn that has not waited yet.
type Entry<E> = Cell<Option<Idle<E>>>;

struct Idle<E> {
    state: E,
    /// The worker's clock at the last message.
    used: NonZeroU64,
}

/// Has an entity handle a message, now or after those in its queue.
#[inline]
pub(super) fn deliver<E: AsyncEntity>(
    shard: &mut Shard,
    executor: &mut Executor,
    key: E::Key,
    message: E::Message,
    caller: Option<Caller>,
) {
    let table: &mut IdleTable<E> =
        <dyn Any>::downcast_mut(&mut *executor.idle).expect("a worker runs one type of entities");
    let entities = &mut table.shards[usize::from(shard.number)];
    let Some((known, entry)) = entities.get_key_value(&key) else {
        return enqueue::<E>(shard, executor, key, message, caller);
    };
    let subject = Subject { entity: executor.host.identity(&key), method: Method::of(&message) };
    let entity = table.activator.activate(key, shard.epoch, entry.take().map(|idle| idle.state));
    executor.message_turn.set(entity.run(message));
    let began = executor.stopwatch.start(subject.method);
    let polled =
        turn::begin(&executor.host, &mut executor.scope, subject, &mut executor.message_turn);
    let gives_way =
        executor.stopwatch.stop(subject.method, began) && queue::can_read_ahead(&executor.host);
    match polled {
        Polled::Ended(Outcome::Runs(entity, timers)) if !gives_way => {
            let state = table.activator.deactivate(entity);
            entry.set(Some(Idle { state, used: executor.clock }));
            if !timers.is_empty() {
                executor.timers.apply(shard.number, known, timers);
            }
        }
        polled => {
            let key = known.to_shared();
            entities.remove(key.typed::<E::Key>());
            table.total -= 1;
            match polled {
                Polled::Ended(outcome) if gives_way => {
                    shard.give_way(executor, Queue::new(&executor.host, key), outcome);
                }
                polled => shard.take_over(executor, key, polled),
            }
        }
    }
}

/// Delivers a message to an entity that is busy, or that must start first.
fn enqueue<E: AsyncEntity>(
    shard: &mut Shard,
    executor: &mut Executor,
    key: E::Key,
    message: E::Message,
    caller: Option<Caller>,
) {
    if let Some(queue) = shard.queue(&key) {
        queue.push(message, caller);
        if queue.is_at_limit() {
            // An entity that only gives way must make room now.
            let finished = Event::Finished { key: queue.key.clone(), shard: shard.number };
            executor.agenda.push_back(Step::React(finished));
        }
        return;
    }
    match shard.start(executor, &key) {
        Start::Idle => deliver::<E>(shard, executor, key, message, caller),
        Start::Refused => executor.host.refuse_start(&key, Box::new(message)),
        Start::Unsettled(polled) => {
            shard.finish_start(executor, &key, polled, Box::new(message), caller)
        }
    }
}

impl<E: AsyncEntity> IdleTable<E> {
    pub(super) fn new(environment: Environment<E>, seed: &Seed) -> Self {
        let mut shards = Vec::new();
        for _ in 0..environment.host.router.shards {
            shards.push(Map::with_hasher(seed.clone()));
        }
        Self { shards, total: 0, activator: Activator::new(environment) }
    }
}

impl<E: AsyncEntity> IdleEntities for IdleTable<E> {
    fn total(&self) -> usize {
        self.total
    }

    fn count(&self, shard: u16) -> usize {
        self.shards[usize::from(shard)].len()
    }

    fn has(&self, shard: u16, key: &dyn AnyKey) -> bool {
        self.shards[usize::from(shard)].contains_key(key.typed::<E::Key>())
    }

    fn insert(&mut self, shard: u16, mut entity: Box<dyn Instance>, used: NonZeroU64) {
        self.update(&mut *entity);
        let key = entity.key().typed::<E::Key>().clone();
        let entry = Cell::new(Some(Idle { state: self.activator.deactivate(entity), used }));
        self.total += usize::from(self.shards[usize::from(shard)].insert(key, entry).is_none());
    }

    fn extract(&mut self, shard: u16, epoch: u64, is_chosen: Choose<'_>) -> Vec<Box<dyn Instance>> {
        let entries = self.shards[usize::from(shard)].extract_if(
            |key, entry| matches!(entry.get_mut(), Some(idle) if is_chosen(key, idle.used)),
        );
        let mut chosen: Vec<Box<dyn Instance>> = Vec::new();
        for (key, entry) in entries {
            chosen.push(self.activator.activate(key, epoch, entry.take().map(|idle| idle.state)));
        }
        self.total -= chosen.len();
        chosen
    }

    fn prepare(&mut self, shard: u16) {
        let entries = self.shards[usize::from(shard)].values_mut();
        self.activator.prepare(entries.filter_map(|it| Some(&mut it.get_mut().as_mut()?.state)));
    }

    fn update(&self, entity: &mut dyn Instance) {
        self.activator.update(entity);
    }

    fn shrink(&mut self, shard: u16) {
        let entities = &mut self.shards[usize::from(shard)];
        entities.shrink_to(2 * entities.len());
    }

    fn create(&mut self, key: &dyn AnyKey, epoch: u64) -> Box<dyn Instance> {
        self.activator.activate(key.typed::<E::Key>().clone(), epoch, None)
    }
}

impl<E: AsyncEntity> Drop for IdleTable<E> {
    fn drop(&mut self) {
        // An activation contains a panic in the `Drop` of its key or its state.
        for shard in 0..self.shards.len() {
            self.extract(shard as u16, 0, &mut |_, _| true);
        }
    }
}
