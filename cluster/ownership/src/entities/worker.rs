//! The actor that runs the entities of several shards.
//!
//! A link delivers consecutive messages for one actor together. With an actor for each shard, nearly
//! every message would be delivered alone, and would wake a task.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, join_all};
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};
use tokio_util::task::AbortOnDropHandle;
use umbel_actors::__private::owned::{self, Lease};
use umbel_actors::simple::{Actor, ActorResult, Context};
use umbel_actors::wire::Unanswered;
use umbel_actors::{Address, DeadLetter, DeadLetterReason, Message, System};
use umbel_grants::Name;

use super::entity::Continuation;
use super::mail::Mail;
use super::shard::Shard;
use super::{Entity, EntityOptions};

/// Number of waiting entities and of messages behind them at which the worker takes no more.
const BACKLOG_MAX: usize = 4096;

/// Time after which such a worker cancels the waits if none has ended. They may wait for its mailbox.
const STALL_MAX: Duration = Duration::from_secs(10);

/// Number of sweeps within the time for which an entity may be idle.
const SWEEPS: u32 = 4;

/// The actor that runs the entities of several shards.
pub(super) struct Worker<E: Entity> {
    host: ShardHost<E>,
    /// The open shards, by their numbers.
    shards: Vec<Option<Shard<E>>>,
    /// The sums over all shards.
    idle: usize,
    backlog: usize,
    idle_max: usize,
    /// The clock at each of the last sweeps.
    sweeps: VecDeque<u64>,
    /// Not in the mailbox, because the worker must get them while it takes no messages. There is at
    /// most one for each waiting entity.
    resumed: mpsc::UnboundedReceiver<Resumed<E>>,
}

/// The parts of a worker that its shards use.
pub(super) struct ShardHost<E: Entity> {
    pub(super) name: Name,
    pub(super) system: System,
    pub(super) options: Arc<EntityOptions<E>>,
    /// The number of messages so far. It orders the uses of entities, and is cheaper than the time.
    pub(super) clock: u64,
    lease: Arc<Lease>,
    resumed: mpsc::UnboundedSender<Resumed<E>>,
    worker: Option<Address<Mail<E>>>,
}

/// The end of an entity's waits.
pub(super) struct Resumed<E: Entity> {
    shard: u16,
    epoch: u64,
    pub(super) key: E::Key,
    pub(super) outcome: std::thread::Result<Vec<Continuation<E>>>,
}

impl<E: Entity> Worker<E> {
    pub(super) fn new(
        name: Name,
        system: System,
        options: Arc<EntityOptions<E>>,
        lease: Arc<Lease>,
    ) -> Self {
        let (sender, resumed) = mpsc::unbounded_channel();
        Self {
            shards: (0..options.shards).map(|_| None).collect(),
            idle: 0,
            backlog: 0,
            idle_max: options.entities_max / usize::from(options.workers),
            sweeps: VecDeque::new(),
            resumed,
            host: ShardHost {
                name,
                system,
                options,
                clock: 0,
                lease,
                resumed: sender,
                worker: None,
            },
        }
    }

    pub(super) fn open(&mut self, shard: Shard<E>, entities: Vec<(E::Key, E)>) {
        let number = shard.number;
        self.shards[usize::from(number)] = Some(shard);
        self.with(number, |shard, host| shard.adopt(entities, host.clock));
    }

    pub(super) fn close(&mut self, number: u16) -> Option<Shard<E>> {
        self.with(number, |shard, host| shard.cancel_waits(host, "their shard must move"));
        let shard = self.shards[usize::from(number)].take()?;
        self.idle -= shard.idle();
        Some(shard)
    }

    /// Uses an open shard, and keeps the number of entities within its bound.
    #[inline]
    pub(super) fn with<R>(
        &mut self,
        number: u16,
        work: impl FnOnce(&mut Shard<E>, &ShardHost<E>) -> R,
    ) -> Option<R> {
        let shard = self.shards[usize::from(number)].as_mut()?;
        let (idle, backlog) = (self.idle - shard.idle(), self.backlog - shard.backlog());
        let result = work(shard, &self.host);
        (self.idle, self.backlog) = (idle + shard.idle(), backlog + shard.backlog());
        while self.idle > self.idle_max
            && let Some(largest) = self.shards.iter_mut().flatten().max_by_key(|it| it.idle())
        {
            self.idle -= largest.idle();
            largest.evict();
            self.idle += largest.idle();
        }
        Some(result)
    }

    fn holds(&self, shard: u16, epoch: u64) -> bool {
        matches!(self.shards.get(usize::from(shard)), Some(Some(shard)) if shard.epoch == epoch)
    }

    fn resume(&mut self, resumed: Resumed<E>) {
        if self.holds(resumed.shard, resumed.epoch) {
            self.with(resumed.shard, |shard, host| shard.resume(host, resumed));
        }
    }

    fn resume_all(&mut self) {
        for _ in 0..self.resumed.len() {
            let Ok(resumed) = self.resumed.try_recv() else { return };
            self.resume(resumed);
        }
    }

    /// Drops the entities that were idle for too long.
    fn sweep(&mut self) {
        self.sweeps.push_back(self.host.clock);
        if self.sweeps.len() > SWEEPS as usize
            && let Some(before) = self.sweeps.pop_front()
        {
            for number in 0..self.host.options.shards {
                self.with(number, |shard, _| shard.passivate(before));
            }
        }
    }

    /// Resumes entities until there is room for another message.
    async fn work_off_backlog(&mut self) {
        while self.backlog >= BACKLOG_MAX {
            if let Ok(Some(resumed)) = timeout(STALL_MAX, self.resumed.recv()).await {
                self.resume(resumed);
                continue;
            }
            for number in 0..self.host.options.shards {
                self.with(number, |shard, host| shard.cancel_waits(host, "they block all others"));
            }
        }
    }
}

impl<E: Entity> Actor for Worker<E> {
    type Message = Mail<E>;

    async fn started(&mut self, context: &mut Context<Self>) -> ActorResult {
        self.host.worker = Some(context.address().clone());
        if self.host.options.store.is_none() {
            let sweeps =
                request_sweeps(context.address().clone(), self.host.options.idle_max / SWEEPS);
            context.pipe_to_self(sweeps, |()| Mail::call(|_| {}));
        }
        Ok(())
    }

    async fn handle(&mut self, mail: Mail<E>, _: &mut Context<Self>) -> ActorResult {
        self.host.clock += 1;
        match mail {
            Mail::Message { shard, epoch, key, message } if self.holds(shard, epoch) => {
                self.with(shard, |shard, host| shard.deliver(host, key, message));
            }
            Mail::Message { message, .. } => self.host.refuse(message),
            Mail::Call(call) => call(self),
        }
        if self.backlog >= BACKLOG_MAX {
            Box::pin(self.work_off_backlog()).await;
        }
        Ok(())
    }
}

/// Asks for a sweep in each period. A timer's message would be dropped while the mailbox is full.
async fn request_sweeps<E: Entity>(worker: Address<Mail<E>>, period: Duration) {
    while worker.tell(Mail::call(Worker::sweep)).await.is_ok() {
        sleep(period).await;
    }
}

impl<E: Entity> ShardHost<E> {
    /// Fails the worker if the lease has ended. One message of the worker can run many of entities.
    pub(super) fn check_lease(&self) {
        if !self.lease.is_valid() {
            std::panic::resume_unwind(Box::new(owned::LEASE_LOST));
        }
    }

    /// Drops a message without handling it.
    #[cold]
    pub(super) fn refuse(&self, message: E::Message) {
        owned::refuse(message);
        let why = DeadLetterReason::Undeliverable(Unanswered::NoSuchActor);
        self.system.dead_letter(DeadLetter::new(self.name.as_str(), E::Message::NAME, 1, why));
    }

    /// Runs the waits of an entity while the lease is valid, and then has the worker resume it.
    pub(super) fn wait(
        &self,
        shard: &Shard<E>,
        key: E::Key,
        work: Vec<BoxFuture<'static, Continuation<E>>>,
    ) -> AbortOnDropHandle<()> {
        let (shard, epoch) = (shard.number, shard.epoch);
        let (lease, resumed) = (self.lease.clone(), self.resumed.clone());
        let worker = self.worker.clone().expect("a worker starts before its entities");
        let mut work = AssertUnwindSafe(join_all(work)).catch_unwind();
        AbortOnDropHandle::new(tokio::spawn(async move {
            let lapsed = || Poll::Ready(Err(Box::new(owned::LEASE_LOST) as _));
            let outcome =
                poll_fn(|cx| if lease.is_valid() { work.poll_unpin(cx) } else { lapsed() }).await;
            // Both fail only if the worker has ended.
            let _ = resumed.send(Resumed { shard, epoch, key, outcome });
            let _ = worker.tell(Mail::call(Worker::resume_all)).await;
        }))
    }
}
