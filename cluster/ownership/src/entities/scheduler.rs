//! The work of a worker that does not depend on the type of its entities.

use std::collections::VecDeque;
use std::num::NonZeroU64;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::{BoxStream, poll_fn};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};
use tokio_util::task::AbortOnDropHandle;
use umbel_actors::__private::after;
use umbel_actors::__private::owned::Caller;
use umbel_actors::wire::{Deliver, Unanswered};
use umbel_actors::{DeadLetterReason, Reply};

use super::arrival;
use super::census::Sampler;
use super::executor::{Event, Executor, Step};
use super::gates::Room;
use super::host::Host;
use super::instance::IdleEntities;
use super::key::AnyKey;
use super::losses::Losses;
use super::map::Seed;
use super::message::BoxedMessage;
use super::queue::Queue;
use super::settings::Settings;
use super::shard::{Migrating, Shard};
use super::snapshot::Snapshot;
use super::timers::{Fired, Firing};
use crate::probe::Safeguard;

/// Interval at which a worker renews its census, and restarts remembered entities.
const CHORES_INTERVAL: Duration = Duration::from_secs(1);

/// Number of sweeps within the time for which an entity may be idle.
const SWEEPS: u32 = 4;

/// Maximum number of events or timers that a worker handles between two looks into its mailbox.
const BATCH_MAX: usize = 256;

/// The shards of one worker, with their timers and their bounds.
pub(super) struct Scheduler {
    executor: Executor,
    /// The open shards, by their numbers.
    shards: Vec<Option<Shard>>,
    tick: Tick,
    idle_max: usize,
    /// The clock at each of the last sweeps.
    sweeps: VecDeque<NonZeroU64>,
    next_sweep: Instant,
    next_chores: Instant,
    alarm: Option<(Instant, AbortOnDropHandle<()>)>,
    sampler: Sampler,
    /// Taken at the start.
    events: Option<mpsc::UnboundedReceiver<Event>>,
}

/// An instruction from the worker's own node.
pub(super) type Call = Box<dyn FnOnce(&mut Scheduler) + Send>;

/// A function that delivers the message of a timer to an entity that is not busy.
pub(super) type Tick = fn(&mut Shard, &mut Executor, &dyn AnyKey, BoxedMessage);

impl Scheduler {
    pub(super) fn new(
        host: Arc<Host>,
        idle: Box<dyn IdleEntities>,
        tick: Tick,
        seed: Seed,
    ) -> Self {
        let (sender, events) = mpsc::unbounded_channel();
        let settings = host.settings().clone();
        Self {
            sampler: Sampler::new(host.ledger.clone(), seed.clone()),
            shards: (0..settings.shards).map(|_| None).collect(),
            tick,
            idle_max: settings.entities_max / usize::from(settings.workers),
            executor: Executor::new(host, idle, seed, sender),
            sweeps: VecDeque::new(),
            next_sweep: Instant::now(),
            next_chores: after(CHORES_INTERVAL),
            alarm: None,
            events: Some(events),
        }
    }

    /// Sets the first alarm. Returns the batches of events, each of which needs its [reaction](Self::reaction).
    pub(super) fn start(
        &mut self,
        worker: Option<Arc<dyn Deliver>>,
    ) -> Result<BoxStream<'static, Vec<Event>>, &'static str> {
        self.sampler.worker = worker.map_or(0, |actor| actor.id());
        let mut events = self.events.take().ok_or("a worker starts only once")?;
        self.set_alarm();
        Ok(poll_fn(move |cx| events.poll_recv(cx)).ready_chunks(BATCH_MAX).boxed())
    }

    pub(super) fn host(&self) -> &Arc<Host> {
        &self.executor.host
    }

    /// Takes new settings, and returns the table that needs the rest of the options.
    /// The idle entities are prepared again before the next message.
    pub(super) fn revise(&mut self, settings: &Settings) -> &mut dyn IdleEntities {
        if self.host().replace_settings(settings.clone()).idle_max != settings.idle_max {
            self.sweeps.clear();
            self.next_sweep = Instant::now();
        }
        self.idle_max = settings.entities_max / usize::from(settings.workers);
        self.executor.is_revised = true;
        for shard in self.shards.iter().flatten() {
            self.executor.repeat(shard.number, |shard, executor| {
                executor.slice.begin_turn();
                executor.idle.prepare(shard.number);
                None
            });
        }
        &mut *self.executor.idle
    }

    pub(super) fn open(&mut self, shard: Shard) {
        let number = shard.number;
        self.executor.host.add_permit(shard.epoch, &shard.permit);
        // A holding that was cancelled has not closed its shard.
        self.executor.idle.extract(number, shard.epoch, &mut |_, _| true);
        self.shards[usize::from(number)] = Some(shard);
    }

    /// Drops a shard with its entities, if it is still open under this epoch.
    pub(super) fn discard(&mut self, number: u16, epoch: u64) {
        if held(&mut self.shards, number, epoch).is_some() {
            self.close(number);
        }
    }

    /// Closes a shard, and returns it with the entities that were in it.
    pub(super) fn close(&mut self, number: u16) -> Option<(Shard, Vec<Migrating>)> {
        let mut shard = self.shards[usize::from(number)].take()?;
        let entities = shard.drain(&mut self.executor);
        Some((shard, entities))
    }

    /// Uses an open shard, and keeps the number of entities within its bound.
    pub(super) fn with<R>(
        &mut self,
        number: u16,
        work: impl FnOnce(&mut Shard, &mut Executor) -> R,
    ) -> Option<R> {
        let result = work(self.shards[usize::from(number)].as_mut()?, &mut self.executor);
        self.evict();
        Some(result)
    }

    /// Counts a message, and returns its shard. Returns `None` if the message must be [refused](Self::refuse).
    #[inline]
    pub(super) fn admit(
        &mut self,
        shard: u16,
        epoch: u64,
        key: &dyn AnyKey,
    ) -> Option<(&mut Shard, &mut Executor)> {
        let shard = held(&mut self.shards, shard, epoch)?;
        // A remembered entity is never evicted, so none starts beyond the bound.
        if shard.remembered.is_some()
            && self.executor.idle.total() >= self.idle_max
            && !shard.has(&self.executor, key)
        {
            return None;
        }
        self.executor.advance_clock();
        self.sampler.count(key);
        Some((shard, &mut self.executor))
    }

    /// Drops a message that was not admitted.
    #[cold]
    pub(super) fn refuse(
        &mut self,
        shard: u16,
        epoch: u64,
        key: &dyn AnyKey,
        message: BoxedMessage,
    ) {
        const CLOSED: DeadLetterReason = DeadLetterReason::Undeliverable(Unanswered::NoSuchActor);
        match held(&mut self.shards, shard, epoch) {
            Some(_) => self.host().refuse_start(key, message),
            None => self.host().refuse(key, [message], CLOSED),
        }
    }

    /// Answers a sending node as soon as an entity has room.
    pub(super) fn probe(&mut self, shard: u16, epoch: u64, key: &dyn AnyKey, reply: Reply<Room>) {
        if let Some(shard) = held(&mut self.shards, shard, epoch) {
            shard.probe(&self.executor, key, reply);
        }
    }

    /// Takes in a message from the queue of a late entity.
    pub(super) fn requeue(
        &mut self,
        shard: u16,
        epoch: u64,
        key: &dyn AnyKey,
        message: BoxedMessage,
        caller: Option<Caller>,
    ) {
        match held(&mut self.shards, shard, epoch) {
            Some(shard) => shard.requeue(&self.executor, key, message, caller),
            None => self.refuse(shard, epoch, key, message),
        }
    }

    /// Takes in a late entity, if its shard still waits for it.
    pub(super) fn restore(
        &mut self,
        shard: u16,
        epoch: u64,
        key: &dyn AnyKey,
        snapshot: Snapshot,
        reply: Reply<()>,
    ) {
        if let Some(shard) = held(&mut self.shards, shard, epoch)
            && shard.awaits(key)
        {
            let losses = Losses::of_arrival(&self.executor.host, shard.number);
            arrival::restore(shard, &mut self.executor, key.to_shared(), snapshot, &losses);
            reply.send(());
        }
    }

    /// Does the rest of the work for a message, and renews the alarm. It is pending only to yield.
    #[inline]
    pub(super) fn poll_agenda(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        self.evict();
        loop {
            ready!(self.executor.slice.reset_if_pending(self.executor.stopwatch.poll_yield(cx)));
            ready!(self.executor.slice.poll_yield(cx));
            let Some(step) = self.executor.agenda.pop_front() else { break };
            self.take_step(step);
        }
        self.executor.slice.reset();
        self.set_alarm();
        Poll::Ready(())
    }

    fn take_step(&mut self, step: Step) {
        match step {
            Step::React(Event::Finished { shard, key }) => {
                self.with(shard, |shard, executor| shard.resume(executor, &*key));
            }
            Step::React(Event::Alarm) => self.wake(),
            Step::Fire(left, now) => {
                if left > 0 && self.fire(now) {
                    self.executor.agenda.push_front(Step::Fire(left - 1, now));
                }
            }
            Step::Repeat(shard, mut job) => {
                if self.with(shard, &mut job).flatten().is_some() {
                    self.executor.agenda.push_front(Step::Repeat(shard, job));
                }
            }
        }
    }

    /// Returns the wait of a worker that lacks [`Safeguard::OwnQueues`], while a queue is full.
    pub(super) fn planted_stall(&self) -> Option<BoxFuture<'static, ()>> {
        let stalls = self.host().omits(Safeguard::OwnQueues)
            && self.shards.iter().flatten().flat_map(Shard::queues).any(Queue::is_full);
        stalls.then(|| Box::pin(sleep_until(after(2 * CHORES_INTERVAL))) as _)
    }

    /// Returns the instruction that handles a batch of events.
    pub(super) fn reaction(events: Option<Vec<Event>>) -> Call {
        Box::new(|this| this.executor.agenda.extend(events.into_iter().flatten().map(Step::React)))
    }

    #[inline]
    fn evict(&mut self) {
        let Self { executor, shards, idle_max, .. } = self;
        while executor.idle.total() > *idle_max
            && executor.host.settings().store.is_none()
            && let Some(largest) =
                shards.iter_mut().flatten().max_by_key(|it| executor.idle.count(it.number))
        {
            largest.evict(executor);
        }
    }

    /// Fires the next timer. Returns `false` if none is due.
    fn fire(&mut self, now: Instant) -> bool {
        let decode = self.host().codec.decode_message;
        let tick = self.tick;
        let Some(Fired { shard, key, name, firing }) = self.executor.timers.fire(now, decode)
        else {
            return false;
        };
        self.host().check_lease();
        self.executor.advance_clock();
        self.executor.slice.begin_turn();
        match firing {
            Firing::Message(message, envelope) => {
                self.with(shard, |shard, executor| {
                    if let Some(message) = shard.queue_tick(&*key, name, message, envelope) {
                        tick(shard, executor, &*key, message);
                    }
                });
            }
            Firing::Undecodable => {
                self.host().report(&*key, 1, DeadLetterReason::Timer("it cannot be decoded"));
            }
            Firing::Skipped => {}
        }
        true
    }

    /// Begins everything that is due.
    fn wake(&mut self) {
        let now = Instant::now();
        self.alarm = None;
        self.executor.agenda.push_front(Step::Fire(BATCH_MAX, now));
        if now >= self.next_sweep {
            self.sweep();
            let idle_max = self.host().settings().idle_max;
            self.next_sweep = after(idle_max / SWEEPS);
        }
        if now >= self.next_chores {
            self.next_chores = after(CHORES_INTERVAL);
            self.restart_remembered(now);
            let queues = self.shards.iter().flatten().flat_map(Shard::queues);
            self.sampler.publish(self.executor.idle.total(), queues.map(Queue::backlog));
        }
    }

    /// Ends the entities that were idle for too long.
    fn sweep(&mut self) {
        if self.host().settings().store.is_some() {
            return;
        }
        self.sweeps.push_back(self.executor.clock);
        self.executor.advance_clock();
        if self.sweeps.len() > SWEEPS as usize
            && let Some(before) = self.sweeps.pop_front()
        {
            for shard in self.shards.iter().flatten() {
                shard.passivate(&mut self.executor, before);
            }
        }
    }

    fn restart_remembered(&mut self, now: Instant) {
        for number in 0..self.host().router.shards {
            self.with(number, |shard, executor| {
                let due = shard.remembered.as_mut().map(|it| it.due(now)).unwrap_or_default();
                due.into_iter().for_each(|key| shard.revive(executor, key));
            });
        }
    }

    /// Makes sure that the worker wakes for the next thing that is due.
    #[inline]
    fn set_alarm(&mut self) {
        let timer = self.executor.timers.next();
        if self.alarm.as_ref().is_some_and(|(at, _)| timer.is_none_or(|timer| *at <= timer)) {
            return;
        }
        let at = timer.into_iter().fold(self.next_sweep.min(self.next_chores), Instant::min);
        let events = self.executor.events.clone();
        let alarm = tokio::spawn(async move {
            sleep_until(at).await;
            drop(events.send(Event::Alarm));
        });
        self.alarm = Some((at, AbortOnDropHandle::new(alarm)));
    }
}

impl Drop for Scheduler {
    fn drop(&mut self) {
        let host = self.host();
        // Remembered entities start again by themselves.
        if !host.lease.is_valid() && host.settings().store.is_none() {
            let busy: usize = self.shards.iter().flatten().map(|it| it.queues().len()).sum();
            host.totals().dropped += (self.executor.idle.total() + busy) as u64;
        }
    }
}

/// Returns a shard, if it is open under this epoch. Both numbers come from the sender.
#[inline]
fn held(shards: &mut [Option<Shard>], number: u16, epoch: u64) -> Option<&mut Shard> {
    shards.get_mut(usize::from(number))?.as_mut().filter(|shard| shard.epoch == epoch)
}
