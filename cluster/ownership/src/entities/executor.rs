//! The state that all shards of a worker share to run their turns.

use std::collections::VecDeque;
use std::num::NonZeroU64;
use std::sync::Arc;

use tokio::sync::mpsc;
use tokio::time::Instant;
use umbel_actors::__private::TimeSlice;
use umbel_actors::__private::owned::FencingScope;

use super::host::Host;
use super::instance::{Hook, IdleEntities, Instance, Turn};
use super::key::SharedKey;
use super::map::Seed;
use super::message::Next;
use super::method::Method;
use super::queue;
use super::shard::Shard;
use super::stopwatch::Stopwatch;
use super::timers::Timers;
use super::turn::{self, Polled, Subject};

/// The state that all shards of a worker share to run their turns.
pub(super) struct Executor {
    pub(super) host: Arc<Host>,
    pub(super) scope: FencingScope,
    pub(super) idle: Box<dyn IdleEntities>,
    /// The number of messages so far. It orders the uses of entities, and is cheaper than the time.
    pub(super) clock: NonZeroU64,
    pub(super) timers: Timers,
    pub(super) events: mpsc::UnboundedSender<Event>,
    /// The memory of the last turn for a message. A turn that never waits needs no allocation.
    pub(super) message_turn: Turn,
    /// The same for hooks, whose futures have another size.
    hook_turn: Turn,
    /// The slice of the current message of the worker, which can cause any number of turns.
    pub(super) slice: TimeSlice,
    pub(super) stopwatch: Stopwatch,
    /// The rest of the work for that message. The worker does it in steps, before it takes the next message.
    pub(super) agenda: VecDeque<Step>,
    /// True once the options have changed, so that a busy entity may have earlier ones.
    pub(super) is_revised: bool,
}

/// A reason for a worker to act. There is at most one for each busy entity, and one alarm.
pub(super) enum Event {
    Finished { shard: u16, key: SharedKey },
    Alarm,
}

/// A piece of work after which a worker can yield.
pub(super) enum Step {
    React(Event),
    /// Fires the next of at most so many timers that were due at this time.
    Fire(usize, Instant),
    /// Calls a job on a shard.
    Repeat(u16, Job),
}

/// A function that deals with one entity in each call, and returns `None` when none is left.
pub(super) type Job = Box<dyn FnMut(&mut Shard, &mut Executor) -> Option<()> + Send>;

impl Executor {
    pub(super) fn new(
        host: Arc<Host>,
        idle: Box<dyn IdleEntities>,
        seed: Seed,
        events: mpsc::UnboundedSender<Event>,
    ) -> Self {
        Self {
            stopwatch: Stopwatch::new(host.label.methods().len()),
            scope: host.scope.clone(),
            host,
            idle,
            clock: NonZeroU64::MIN,
            timers: Timers::new(seed),
            events,
            message_turn: turn::vacant(),
            hook_turn: turn::vacant(),
            slice: TimeSlice::default(),
            agenda: VecDeque::new(),
            is_revised: false,
        }
    }

    #[inline]
    pub(super) fn advance_clock(&mut self) {
        self.clock = self.clock.saturating_add(1);
    }

    /// Adds a job to the agenda.
    pub(super) fn repeat(
        &mut self,
        shard: u16,
        job: impl FnMut(&mut Shard, &mut Self) -> Option<()> + Send + 'static,
    ) {
        self.agenda.push_back(Step::Repeat(shard, Box::new(job)));
    }

    /// Begins the turn for a message from a queue. Also returns whether the entity must give way after it.
    pub(super) fn handle(
        &mut self,
        mut entity: Box<dyn Instance>,
        message: Next<'_>,
    ) -> (Polled, bool) {
        if self.is_revised {
            self.idle.update(&mut *entity);
        }
        let identity = self.host.identity(entity.key());
        let method = entity.handle(message, &mut self.message_turn);
        let subject = Subject { entity: identity, method };
        let began = self.stopwatch.start(method);
        let polled = turn::begin_in(
            &mut self.slice,
            &self.host,
            &mut self.scope,
            subject,
            &mut self.message_turn,
        );
        (polled, self.stopwatch.stop(method, began) && queue::can_read_ahead(&self.host))
    }

    /// Begins the turn for a hook.
    pub(super) fn call(&mut self, mut entity: Box<dyn Instance>, hook: Hook) -> Polled {
        if self.is_revised {
            self.idle.update(&mut *entity);
        }
        let identity = self.host.identity(entity.key());
        self.hook_turn.set(turn::hook(entity, hook));
        let subject = Subject { entity: identity, method: Method::of_hook(hook) };
        turn::begin_in(&mut self.slice, &self.host, &mut self.scope, subject, &mut self.hook_turn)
    }
}
