//! The actor that runs the entities of several shards.
//!
//! A link delivers consecutive messages for one actor together. With an actor for each shard, nearly
//! every message would be delivered alone, and would wake a task.

use std::collections::VecDeque;
use std::num::NonZeroU64;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::poll_fn;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};
use tokio_util::task::AbortOnDropHandle;
use umbel_actors::__private::owned::Caller;
use umbel_actors::__private::task::spawn;
use umbel_actors::DeadLetterReason;
use umbel_actors::simple::{Actor, ActorResult, Context};
use umbel_actors::wire::Unanswered;

use super::census::Sampler;
use super::departure::Traveller;
use super::desk::{Desk, Event};
use super::host::Host;
use super::losses::Losses;
use super::mail::{Mail, Notice};
use super::map::Seed;
use super::queue::Letter;
use super::shard::Shard;
use super::timers::{Fired, Timers, after};
use super::{AsyncEntity, arrival};
use crate::probe::Safeguard;

/// Interval at which a worker renews its census, and restarts remembered entities.
const CHORES_INTERVAL: Duration = Duration::from_secs(1);

/// Number of sweeps within the time for which an entity may be idle.
const SWEEPS: u32 = 4;

/// Maximum number of events or timers that a worker handles between two looks into its mailbox.
const BATCH_MAX: usize = 256;

/// The actor that runs the entities of several shards. It never waits.
pub(super) struct Worker<E: AsyncEntity> {
    desk: Desk<E>,
    /// The open shards, by their numbers.
    shards: Vec<Option<Shard<E>>>,
    /// The number of idle entities in all shards.
    idle: usize,
    idle_max: usize,
    /// The clock at each of the last sweeps.
    sweeps: VecDeque<NonZeroU64>,
    next_sweep: Instant,
    next_chores: Instant,
    alarm: Option<(Instant, AbortOnDropHandle<()>)>,
    sampler: Sampler<E>,
    /// Taken at the start.
    events: Option<mpsc::UnboundedReceiver<Event<E::Key>>>,
}

impl<E: AsyncEntity> Worker<E> {
    pub(super) fn new(host: Host<E>) -> Self {
        let (options, seed) = (host.options.clone(), Seed::new(host.system().random()));
        let (sender, events) = mpsc::unbounded_channel();
        Self {
            sampler: Sampler::new(host.ledger.clone(), seed.clone()),
            desk: Desk::new(Arc::new(host), Timers::new(seed), sender),
            shards: (0..options.shards).map(|_| None).collect(),
            idle: 0,
            idle_max: options.entities_max / usize::from(options.workers),
            sweeps: VecDeque::new(),
            next_sweep: Instant::now(),
            next_chores: after(CHORES_INTERVAL),
            alarm: None,
            events: Some(events),
        }
    }

    pub(super) fn host(&self) -> &Arc<Host<E>> {
        &self.desk.host
    }

    pub(super) fn open(&mut self, shard: Shard<E>) {
        let number = usize::from(shard.number);
        self.shards[number] = Some(shard);
    }

    /// Closes a shard, and returns it with the entities that were in it.
    pub(super) fn close(&mut self, number: u16) -> Option<(Shard<E>, Vec<Traveller<E>>)> {
        let mut shard = self.shards[usize::from(number)].take()?;
        self.idle -= shard.idle();
        let timers = &mut self.desk.timers;
        let traveller =
            |(key, entity, queue)| Traveller { timers: timers.take(&key), key, entity, queue };
        let travellers = shard.drain().map(traveller).collect();
        Some((shard, travellers))
    }

    /// Uses an open shard, and keeps the number of entities within its bound.
    #[inline]
    pub(super) fn with<R>(
        &mut self,
        number: u16,
        work: impl FnOnce(&mut Shard<E>, &mut Desk<E>) -> R,
    ) -> Option<R> {
        let shard = self.shards[usize::from(number)].as_mut()?;
        let others = self.idle - shard.idle();
        let result = work(shard, &mut self.desk);
        self.idle = others + shard.idle();
        if self.idle > self.idle_max {
            self.evict();
        }
        Some(result)
    }

    #[cold]
    fn evict(&mut self) {
        while self.idle > self.idle_max
            && self.host().options.store.is_none()
            && let Some(largest) = self.shards.iter_mut().flatten().max_by_key(|it| it.idle())
        {
            self.idle -= largest.idle();
            largest.evict(&mut self.desk);
            self.idle += largest.idle();
        }
    }

    fn holds(&self, shard: u16, epoch: u64) -> bool {
        matches!(self.shards.get(usize::from(shard)), Some(Some(shard)) if shard.epoch == epoch)
    }

    /// Returns whether a message would start a remembered entity beyond the bound. None is evicted.
    fn is_one_too_many(&self, shard: u16, key: &E::Key) -> bool {
        let shard = &self.shards[usize::from(shard)];
        self.idle >= self.idle_max
            && shard.as_ref().is_some_and(|shard| shard.remembered.is_some() && !shard.has(key))
    }

    fn notice(
        &mut self,
        shard: u16,
        key: E::Key,
        notice: Notice<E::Message>,
        caller: Option<Caller>,
    ) {
        self.with(shard, |shard, desk| match notice {
            Notice::Probe(reply) => shard.probe(desk, &key, reply),
            Notice::Queued(message) => shard.requeue(desk, &key, Letter::new(message, caller)),
            Notice::Arrived(luggage, reply) if shard.awaits(&key) => {
                let losses = Losses::new(&desk.host, shard.number);
                arrival::unpack(shard, desk, key, luggage, &losses);
                reply.send(());
            }
            Notice::Arrived(..) => {}
        });
    }

    fn react(&mut self, events: Vec<Event<E::Key>>) {
        for event in events {
            match event {
                Event::Finished { shard, key } => {
                    self.with(shard, |shard, desk| shard.resume(desk, &key));
                }
                Event::Alarm => self.wake(),
            }
        }
    }

    /// Does everything that is due.
    fn wake(&mut self) {
        let now = Instant::now();
        self.alarm = None;
        for _ in 0..BATCH_MAX {
            let Some(Fired { shard, key, letter }) = self.desk.timers.fire(now) else { break };
            self.host().check_lease();
            self.desk.clock = self.desk.clock.saturating_add(1);
            match letter {
                Some(Ok(letter)) => drop(self.with(shard, |it, desk| it.tick(desk, key, letter))),
                Some(Err(())) => {
                    self.host().report(&key, 1, DeadLetterReason::Timer("it cannot be decoded"));
                }
                None => {}
            }
        }
        if now >= self.next_sweep {
            self.next_sweep = after(self.host().options.idle_max / SWEEPS);
            self.sweep();
        }
        if now >= self.next_chores {
            self.next_chores = after(CHORES_INTERVAL);
            self.restart_remembered(now);
            let queues = self.shards.iter().flatten().flat_map(Shard::queues);
            self.sampler.publish(self.idle, queues);
        }
    }

    /// Ends the entities that were idle for too long.
    fn sweep(&mut self) {
        if self.host().options.store.is_some() {
            return;
        }
        self.sweeps.push_back(self.desk.clock);
        self.desk.clock = self.desk.clock.saturating_add(1);
        if self.sweeps.len() > SWEEPS as usize
            && let Some(before) = self.sweeps.pop_front()
        {
            for number in 0..self.host().options.shards {
                self.with(number, |shard, desk| shard.passivate(desk, before));
            }
        }
    }

    fn restart_remembered(&mut self, now: Instant) {
        for number in 0..self.host().options.shards {
            self.with(number, |shard, desk| {
                let due = shard.remembered.as_mut().map(|it| it.due(now)).unwrap_or_default();
                due.into_iter().for_each(|key| shard.revive(desk, key));
            });
        }
    }

    /// Makes sure that the worker wakes for the next thing that is due.
    #[inline]
    fn set_alarm(&mut self) {
        let timer = self.desk.timers.next();
        if self.alarm.as_ref().is_some_and(|(at, _)| timer.is_none_or(|timer| *at <= timer)) {
            return;
        }
        let at = timer.into_iter().fold(self.next_sweep.min(self.next_chores), Instant::min);
        let events = self.desk.events.clone();
        let alarm = spawn(Box::pin(async move {
            sleep_until(at).await;
            drop(events.send(Event::Alarm));
        }));
        self.alarm = Some((at, AbortOnDropHandle::new(alarm)));
    }
}

impl<E: AsyncEntity> Drop for Worker<E> {
    fn drop(&mut self) {
        let host = self.host();
        // Remembered entities start again by themselves.
        if !host.lease.is_valid() && host.options.store.is_none() {
            let busy: usize = self.shards.iter().flatten().map(|it| it.queues().len()).sum();
            host.totals().dropped += (self.idle + busy) as u64;
        }
    }
}

impl<E: AsyncEntity> Actor for Worker<E> {
    type Message = Mail<E>;

    async fn started(&mut self, context: &mut Context<Self>) -> ActorResult {
        self.sampler.worker = context.address().deliver().map_or(0, |actor| actor.id());
        let mut events = self.events.take().ok_or("a worker starts only once")?;
        // A stream has its own places in the mailbox, so a turn's end never waits behind senders.
        let batches = poll_fn(move |cx| events.poll_recv(cx)).ready_chunks(BATCH_MAX);
        context.attach(batches, |batch| Mail::call(|it| it.react(batch.unwrap_or_default())));
        self.set_alarm();
        Ok(())
    }

    async fn handle(&mut self, mail: Mail<E>, _: &mut Context<Self>) -> ActorResult {
        const CLOSED: DeadLetterReason = DeadLetterReason::Undeliverable(Unanswered::NoSuchActor);
        match mail {
            Mail::Message { shard, epoch, key, message, .. } if !self.holds(shard, epoch) => {
                self.host().refuse(&key, [message], CLOSED);
            }
            Mail::Message { shard, key, message, .. } if self.is_one_too_many(shard, &key) => {
                self.host().refuse_start(&key, message);
            }
            Mail::Message { shard, key, message, caller, .. } => {
                self.desk.clock = self.desk.clock.saturating_add(1);
                self.sampler.count(&key);
                self.with(shard, |shard, desk| shard.deliver(desk, key, message, caller));
            }
            Mail::Notice { shard, epoch, key, notice, caller } if self.holds(shard, epoch) => {
                self.notice(shard, key, *notice, caller);
                if self.host().omits(Safeguard::OwnQueues)
                    && self.shards.iter().flatten().flat_map(Shard::queues).any(|it| it.is_full())
                {
                    Box::pin(sleep_until(after(2 * CHORES_INTERVAL))).await;
                }
            }
            Mail::Notice { key, notice, .. } => {
                if let Notice::Queued(message) = *notice {
                    self.host().refuse(&key, [message], CLOSED);
                }
            }
            Mail::Call(call) => call(self),
        }
        self.set_alarm();
        Ok(())
    }
}
