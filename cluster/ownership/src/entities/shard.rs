//! The entities of one shard.

use std::collections::{HashMap, VecDeque};
use std::hash::{BuildHasher, DefaultHasher, Hasher};
use std::sync::Arc;

use futures_util::future::BoxFuture;
use tokio_util::task::AbortOnDropHandle;
use umbel_actors::supervision::__private::contained;

use super::entity::{Continuation, Entity, EntityContext};
use super::remembered::Unsaved;
use super::worker::{Resumed, ShardHost};

/// A hash map whose order depends only on the system's seed, so that a simulation repeats it.
pub(super) type Map<K, V> = HashMap<K, V, Seed>;

/// SipHash with a secret prefix. Keys come from outside, and must not be able to collide at will.
#[derive(Clone)]
pub(super) struct Seed(DefaultHasher);

/// The entities of one shard, under one epoch.
pub(super) struct Shard<E: Entity> {
    pub(super) number: u16,
    pub(super) epoch: u64,
    idle: Map<E::Key, Idle<E>>,
    waiting: Map<E::Key, Waiting<E>>,
    /// Number of messages behind the waiting entities.
    queued: usize,
    unsaved: Option<Arc<Unsaved<E::Key>>>,
}

struct Idle<E> {
    entity: E,
    /// The worker's clock at the last message.
    used: u64,
}

struct Waiting<E: Entity> {
    entity: E,
    /// The message that started the entity. It is dropped if the start fails, which would otherwise repeat.
    first: Option<E::Message>,
    queue: VecDeque<E::Message>,
    stops: bool,
    _task: AbortOnDropHandle<()>,
}

/// The wish of an entity after one of its calls.
enum Next<E: Entity> {
    Stay,
    Wait { work: Vec<BoxFuture<'static, Continuation<E>>>, stops: bool },
    Stop,
    Fail,
}

impl<E: Entity> Shard<E> {
    pub(super) fn new(
        number: u16,
        epoch: u64,
        seed: Seed,
        unsaved: Option<Arc<Unsaved<E::Key>>>,
    ) -> Self {
        let (idle, waiting) = (Map::with_hasher(seed.clone()), Map::with_hasher(seed));
        Self { number, epoch, idle, waiting, queued: 0, unsaved }
    }

    /// Returns the number of entities that do not wait.
    pub(super) fn idle(&self) -> usize {
        self.idle.len()
    }

    /// Returns the number of waiting entities and of the messages behind them.
    pub(super) fn backlog(&self) -> usize {
        self.waiting.len() + self.queued
    }

    /// Adds the entities that the previous holder has sent.
    pub(super) fn adopt(&mut self, entities: Vec<(E::Key, E)>, used: u64) {
        self.idle.extend(entities.into_iter().map(|(key, entity)| (key, Idle { entity, used })));
    }

    /// Drops the waiting entities, which are in the middle of their work, and refuses their messages.
    pub(super) fn cancel_waits(&mut self, host: &ShardHost<E>, why: &str) {
        if !self.waiting.is_empty() {
            let (entities, count) = (&host.name, self.waiting.len());
            tracing::error!(target: "umbel", %entities, count, "waiting entities are dropped: {why}");
        }
        self.queued = 0;
        for (_, Waiting { entity, first, queue, .. }) in self.waiting.drain() {
            contained::discard(entity);
            first.into_iter().chain(queue).for_each(|message| host.refuse(message));
        }
    }

    pub(super) fn into_entities(self) -> impl Iterator<Item = (E::Key, E)> {
        self.idle.into_iter().map(|(key, idle)| (key, idle.entity))
    }

    #[inline]
    pub(super) fn deliver(&mut self, host: &ShardHost<E>, key: E::Key, message: E::Message) {
        if let Some(Idle { entity, used }) = self.idle.get_mut(&key) {
            *used = host.clock;
            let next = call(host, self.epoch, &key, |context| entity.handle(message, context));
            if !matches!(next, Next::Stay) {
                let entity = self.idle.remove(&key).map(|idle| idle.entity);
                self.settle(host, key, entity, next);
            }
        } else if let Some(waiting) = self.waiting.get_mut(&key) {
            waiting.queue.push_back(message);
            self.queued += 1;
        } else {
            self.record(&key, true);
            self.start(host, key, Some(message));
        }
    }

    /// Starts a remembered entity, unless it runs or has just stopped.
    pub(super) fn revive(&mut self, host: &ShardHost<E>, key: E::Key) {
        let has_changed = self.unsaved.as_ref().is_some_and(|unsaved| unsaved.contains(&key));
        if !(has_changed || self.idle.contains_key(&key) || self.waiting.contains_key(&key)) {
            host.check_lease();
            self.start(host, key, None);
        }
    }

    /// Continues an entity whose waits have ended, and delivers the messages behind it.
    pub(super) fn resume(&mut self, host: &ShardHost<E>, Resumed { key, outcome, .. }: Resumed<E>) {
        host.check_lease();
        let Some(Waiting { mut entity, mut first, mut queue, stops, .. }) =
            self.waiting.remove(&key)
        else {
            return;
        };
        self.queued -= queue.len();
        let next = call(host, self.epoch, &key, |context| {
            context.stops = stops;
            let continuations = outcome.unwrap_or_else(|panic| std::panic::resume_unwind(panic));
            continuations.into_iter().for_each(|then| then(&mut entity, context));
            handle_first(&mut entity, &mut first, context);
        });
        if let Some(waiting) = self.settle(host, key.clone(), Some(entity), next) {
            waiting.first = first;
        }
        loop {
            if let Some(waiting) = self.waiting.get_mut(&key) {
                self.queued += queue.len();
                return waiting.queue.append(&mut queue);
            }
            let Some(message) = queue.pop_front() else { return };
            host.check_lease();
            self.deliver(host, key.clone(), message);
        }
    }

    /// Drops the entities that were last used before this time of the worker's clock.
    pub(super) fn passivate(&mut self, before: u64) {
        self.idle.extract_if(|_, idle| idle.used < before).for_each(contained::discard);
        self.idle.shrink_to(2 * self.idle.len());
    }

    /// Drops the least recently used entities: one in 64, so that the search is shared.
    pub(super) fn evict(&mut self) {
        let mut times: Vec<_> = self.idle.values().map(|idle| idle.used).collect();
        let count = times.len().div_ceil(64);
        let last = *times.select_nth_unstable(count - 1).1;
        self.idle.extract_if(|_, idle| idle.used <= last).take(count).for_each(contained::discard);
    }

    fn start(&mut self, host: &ShardHost<E>, key: E::Key, mut message: Option<E::Message>) {
        let mut entity = None;
        let next = call(host, self.epoch, &key, |context| {
            let entity = entity.insert(E::default());
            (host.options.prepare)(entity);
            entity.started(context);
            handle_first(entity, &mut message, context);
        });
        if let Some(waiting) = self.settle(host, key, entity, next) {
            waiting.first = message;
        }
    }

    /// Carries out the wish of an entity that is in neither map. Returns its entry if it waits.
    fn settle(
        &mut self,
        host: &ShardHost<E>,
        key: E::Key,
        entity: Option<E>,
        next: Next<E>,
    ) -> Option<&mut Waiting<E>> {
        let entity = entity?;
        match next {
            Next::Stay => drop(self.idle.insert(key, Idle { entity, used: host.clock })),
            Next::Wait { work, stops } => {
                let task = host.wait(self, key.clone(), work);
                let waiting =
                    Waiting { entity, first: None, queue: VecDeque::new(), stops, _task: task };
                return Some(self.waiting.entry(key).or_insert(waiting));
            }
            Next::Stop => {
                self.record(&key, false);
                contained::discard(entity);
            }
            Next::Fail => contained::discard(entity),
        }
        None
    }

    fn record(&self, key: &E::Key, runs: bool) {
        if let Some(unsaved) = &self.unsaved {
            unsaved.record(key, runs);
        }
    }
}

/// Runs code of an entity. A panic ends only this entity.
#[inline]
fn call<E: Entity>(
    host: &ShardHost<E>,
    epoch: u64,
    key: &E::Key,
    code: impl FnOnce(&mut EntityContext<'_, E>),
) -> Next<E> {
    let mut context =
        EntityContext { key, epoch, system: &host.system, waits: Vec::new(), stops: false };
    match contained::run(|| code(&mut context)) {
        Ok(()) if !context.waits.is_empty() => {
            Next::Wait { work: context.waits, stops: context.stops }
        }
        Ok(()) if context.stops => Next::Stop,
        Ok(()) => Next::Stay,
        Err(why) => {
            tracing::error!(target: "umbel", entities = %host.name, why, "an entity panicked");
            Next::Fail
        }
    }
}

/// Handles the message that started an entity, once its start is complete.
fn handle_first<E: Entity>(
    entity: &mut E,
    first: &mut Option<E::Message>,
    context: &mut EntityContext<'_, E>,
) {
    if let Some(message) = first.take_if(|_| context.waits.is_empty() && !context.stops) {
        entity.handle(message, context);
    }
}

impl Seed {
    pub(super) fn new(secret: u64) -> Self {
        let mut hasher = DefaultHasher::new();
        hasher.write_u64(secret);
        Self(hasher)
    }
}

impl BuildHasher for Seed {
    type Hasher = DefaultHasher;

    #[inline]
    fn build_hasher(&self) -> DefaultHasher {
        self.0.clone()
    }
}
