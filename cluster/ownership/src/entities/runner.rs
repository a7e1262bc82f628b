//! The runner of the shards of one type of entities.

use std::any::TypeId;
use std::collections::{BTreeMap, HashSet};
use std::convert::Infallible;
use std::future::pending;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::future::BoxFuture;
use parking_lot::RwLock;
use tokio::sync::{Mutex, oneshot, watch};
use tokio::time::{Instant, sleep, timeout_at};
use umbel_actors::__private::after;
use umbel_actors::__private::owned::Lease;
use umbel_actors::__private::task;
use umbel_actors::wire::Deliver;

use super::arrival;
use super::census::Ledger;
use super::departure::Departure;
use super::executor::Executor;
use super::host::Parts;
use super::instance::Parting;
use super::key::{SharedKey, shard_by};
use super::map::Seed;
use super::remembered::{Remembered, Unsaved};
use super::scheduler::{Call, Scheduler};
use super::settings::Settings;
use super::shard::Shard;
use super::snapshot::Codec;
use crate::grants::Name;
use crate::holding::census::Census;
use crate::holding::shared::Shared;
use crate::holding::{AnyFamily, Fate, Holding, Lapse, Order, Outcome, Runner, Transfer};
use crate::probe::Safeguard;
use crate::supervised::STOP_TIME_MIN;

/// Time in which the changes of remembered entities are collected.
const SAVE_INTERVAL: Duration = Duration::from_millis(100);

/// The rate at which a node starts remembered entities: this many in this time.
const REVIVALS: (usize, Duration) = (100, Duration::from_millis(10));

/// Interval at which a shard that must drain checks whether its entities are still busy.
const DRAIN_INTERVAL: Duration = Duration::from_millis(5);

const WORKER_ENDED: &str = "its worker has ended";

/// The runner of the shards of one type of entities.
pub(super) struct ShardRunner {
    entity_type: RwLock<Arc<dyn EntityType>>,
    codec: Codec,
    ledger: Arc<Ledger>,
    /// The workers by their numbers. Each ends with its last shard.
    workers: Mutex<BTreeMap<u16, KnownWorker>>,
    /// Held by the shard whose turn it is to start remembered entities.
    revivals: Mutex<()>,
}

/// The parts of a runner that need the type of its entities.
pub(super) trait EntityType: Send + Sync {
    fn id(&self) -> TypeId;

    fn settings(&self) -> &Settings;

    /// Returns the channel that has receivers while a worker or a turn has these options.
    fn users(&self) -> &watch::Sender<()>;

    /// Gives these options to a running worker of the same type.
    fn revise(&self, worker: &mut Scheduler);

    fn family(&self, shared: &Arc<Shared>, name: &Name, since: u64) -> AnyFamily;

    fn start_worker(
        self: Arc<Self>,
        holding: &Holding,
        parts: Parts,
    ) -> BoxFuture<'_, Result<Arc<dyn LocalWorker>, String>>;
}

/// A worker of this node. Dropping it kills the actor.
pub(super) trait LocalWorker: Send + Sync {
    fn actor(&self) -> Arc<dyn Deliver>;

    fn has_ended(&self) -> bool;

    /// Puts an instruction into the mailbox, or drops it if the worker has ended.
    fn send(&self, call: Call) -> BoxFuture<'_, ()>;

    /// Drops this handle. The last one first lets the worker refuse its unread requests, so that callers can repeat them.
    fn release(self: Arc<Self>) -> BoxFuture<'static, ()>;
}

struct KnownWorker(Arc<Lease>, Weak<dyn LocalWorker>);

/// A shard that is open in its worker.
struct OpenShard<'a> {
    runner: &'a ShardRunner,
    holding: &'a Holding,
    worker: Arc<dyn LocalWorker>,
    number: u16,
    unsaved: Option<Arc<Unsaved>>,
}

impl ShardRunner {
    pub(super) fn create(codec: Codec, entity_type: Arc<dyn EntityType>) -> Arc<dyn Runner> {
        Arc::new(Self {
            entity_type: RwLock::new(entity_type),
            codec,
            ledger: Arc::default(),
            workers: Mutex::default(),
            revivals: Mutex::default(),
        })
    }

    pub(super) fn settings(&self) -> Settings {
        self.entity_type.read().settings().clone()
    }

    /// Sets the options of later workers. Returns whether they have changed.
    pub(super) fn replace(&self, new: &Arc<dyn EntityType>) -> bool {
        let old = std::mem::replace(&mut *self.entity_type.write(), new.clone());
        !Arc::ptr_eq(&old, new)
    }

    /// Sends the current options to the running workers. The lock keeps several such calls in order.
    pub(super) async fn update_workers(&self) {
        let workers = self.workers.lock().await;
        let running: Vec<_> = workers.values().filter_map(|it| it.1.upgrade()).collect();
        for worker in running {
            let options = self.entity_type();
            let user = options.users().subscribe();
            let revise = move |worker: &mut Scheduler| {
                options.revise(worker);
                drop(user);
            };
            worker.send(Box::new(revise)).await;
        }
    }

    fn entity_type(&self) -> Arc<dyn EntityType> {
        self.entity_type.read().clone()
    }

    async fn hold(&self, holding: &Holding, transfer: Transfer) -> Outcome {
        let number = holding.key.shard.unwrap_or_default();
        let Settings { workers, at_lapse, .. } = self.settings();
        let worker = self.worker(holding, number % workers).await?;
        let seed = Seed::new(holding.shared.node.system().random());
        let unsaved = self.settings().store.as_ref().map(|_| Unsaved::new(seed.clone()));
        let remembered = unsaved.clone().map(|unsaved| Remembered::new(unsaved, seed.clone()));
        let shard = Shard::new(number, holding.epoch, at_lapse, seed.clone(), remembered);
        let actor = worker.actor();
        let open = OpenShard { runner: self, holding, worker, number, unsaved };
        let opened = open.call(move |worker| {
            worker.open(shard);
            worker.with(number, |shard, executor| arrival::restore_all(shard, executor, transfer));
        });
        opened.await?;
        // The worker takes this message when all entities have arrived.
        open.call(|_| ()).await?;
        let shared = &holding.shared;
        let jobs = shared.jobs(&holding.key.name).filter(|_| !shared.omits(Safeguard::LoanCheck));
        let serve = async {
            // In this order, the leader knows of a loan before it may move the shard again.
            let (arrived, deadline) =
                tokio::join!(biased; open.await_late(), holding.serve(actor.id()));
            arrived?;
            let Some(jobs) = &jobs else { return Ok::<_, String>(deadline) };
            holding.finish_jobs(&**jobs).await;
            Ok(after(shared.move_within))
        };
        let deadline = tokio::select! {
            biased;
            exit = actor.watch() => return Err(format!("{WORKER_ENDED}: {exit}")),
            Err(why) = open.remember(seed) => return Err(why),
            served = serve => served?,
        };
        let order = holding.next_order().await;
        if jobs.is_some()
            && let Order::Move(moving) = order
            && shared.state.lock().table.sessions().get(&moving.to).is_none_or(|it| it.is_leaving)
        {
            // That node has not waited for this shard, so the leader chooses another one.
            return open.close(Order::Stop, deadline).await.map(|()| Fate::Stopped);
        }
        open.close(order, deadline).await?;
        Ok(Fate::Released)
    }

    /// Returns a worker under the holding's lease, and starts it if necessary.
    async fn worker(&self, holding: &Holding, number: u16) -> Result<Arc<dyn LocalWorker>, String> {
        let mut workers = self.workers.lock().await;
        if let Some(KnownWorker(lease, worker)) = workers.get(&number)
            && Arc::ptr_eq(lease, &holding.lease)
            && let Some(worker) = worker.upgrade()
            && !worker.has_ended()
        {
            return Ok(worker);
        }
        let entity_type = self.entity_type();
        let parts = Parts {
            settings: entity_type.settings().clone(),
            codec: self.codec,
            ledger: self.ledger.clone(),
            lease: holding.lease.clone(),
        };
        let worker = entity_type.start_worker(holding, parts).await?;
        workers.insert(number, KnownWorker(holding.lease.clone(), Arc::downgrade(&worker)));
        Ok(worker)
    }
}

impl OpenShard<'_> {
    /// Runs `call` in the worker, after the messages in its mailbox.
    async fn call<R: Send + 'static>(
        &self,
        call: impl FnOnce(&mut Scheduler) -> R + Send + 'static,
    ) -> Result<R, String> {
        call_in(&*self.worker, call).await
    }

    /// Runs `call` on this shard, in its worker.
    async fn with<R: Send + 'static>(
        &self,
        call: impl FnOnce(&mut Shard, &mut Executor) -> R + Send + 'static,
    ) -> Result<R, String> {
        let number = self.number;
        self.call(move |worker| worker.with(number, call)).await?.ok_or(WORKER_ENDED.to_owned())
    }

    /// Waits for the late entities of the previous holder, and starts those anew that do not come.
    async fn await_late(&self) -> Result<(), String> {
        self.holding.loan_ended().await;
        if let count @ 1.. = self.with(Shard::give_up).await? {
            self.runner.ledger.totals.lock().lost += count as u64;
            tracing::error!(
                target: "umbel", shard = %self.holding.key, count,
                "entities start anew, because the previous holder has not sent them"
            );
        }
        Ok(())
    }

    /// Takes the shard out of its worker, and moves or ends its entities.
    async fn close(&self, order: Order, deadline: Instant) -> Result<(), String> {
        let Self { holding, number, .. } = *self;
        let (why, next) = match order {
            Order::Move(moving) => {
                (Parting::Moving, holding.successor(moving, deadline - STOP_TIME_MIN).await)
            }
            _ => (Parting::Leaving, None),
        };
        let deadline = match why {
            Parting::Moving => deadline,
            _ => self.runner.settings().finish_by(&holding.shared),
        };
        let links = &holding.shared.links;
        let lender = next.as_ref().filter(|it| links.reaches(it.enrolment.node.name.as_str()));
        // Without a link to a next holder, the queues cannot move.
        while lender.is_none()
            && Instant::now() + STOP_TIME_MIN < deadline
            && !self.with(|shard, _| shard.is_drained()).await?
        {
            sleep(DRAIN_INTERVAL).await;
        }
        let closed = self.call(move |worker| {
            let (shard, entities) = worker.close(number)?;
            Some((Departure::new(worker.host().clone(), &shard), entities))
        });
        let (departure, entities) = closed.await?.ok_or(WORKER_ENDED)?;
        if let Some(next) = lender {
            let unsaved = self.unsaved.as_deref().map(Unsaved::all).unwrap_or_default();
            if departure.hand_over(holding, next, entities, unsaved).await {
                return Ok(());
            }
        } else {
            let deadline = deadline.max(after(STOP_TIME_MIN));
            departure.end(holding, why, next.as_ref(), entities, deadline).await;
        }
        if timeout_at(deadline.max(after(STOP_TIME_MIN)), self.save()).await.is_err() {
            tracing::error!(
                target: "umbel", shard = %holding.key,
                "the store of keys has not saved the last starts and stops of entities"
            );
        }
        Ok(())
    }

    /// Starts the remembered entities, and saves the changes.
    async fn remember(&self, seed: Seed) -> Result<Infallible, String> {
        let (Some(store), Some(unsaved)) = (self.runner.settings().store, &self.unsaved) else {
            return pending().await;
        };
        let mut dormant = HashSet::with_hasher(seed);
        dormant.extend(store.load(self.number).await);
        // New options may bring another store.
        drop(store);
        let shards = self.runner.settings().shards.into();
        let shard_of = |key: &SharedKey| key.stable_hash().map(|hash| shard_by(hash, shards));
        let foreign = dormant.extract_if(|key| shard_of(key) != Ok(self.number)).count();
        if foreign > 0 {
            tracing::error!(
                target: "umbel", shard = %self.holding.key, count = foreign,
                "the store has keys of other shards, which start only with a message: it was filled \
                 with another number of shards"
            );
        }
        loop {
            if dormant.is_empty() {
                dormant.shrink_to_fit();
                unsaved.changed.notified().await;
                sleep(SAVE_INTERVAL).await;
            } else {
                let _turn = self.runner.revivals.lock().await;
                let keys: Vec<_> = dormant.extract_if(|_| true).take(REVIVALS.0).collect();
                let pause = sleep(REVIVALS.1 * keys.len() as u32 / REVIVALS.0 as u32);
                self.with(|shard, executor| {
                    keys.into_iter().for_each(|key| shard.revive(executor, key))
                })
                .await?;
                pause.await;
            }
            for stopped in self.save().await {
                dormant.remove(&stopped);
            }
        }
    }

    /// Saves the changes of remembered entities, and returns the stopped keys.
    async fn save(&self) -> Vec<SharedKey> {
        let (Some(store), Some(unsaved)) = (self.runner.settings().store, &self.unsaved) else {
            return Vec::new();
        };
        unsaved.save(&*store, self.number, self.holding.epoch).await
    }
}

impl Drop for OpenShard<'_> {
    /// Takes a revoked shard out of its worker, which other shards may keep running.
    fn drop(&mut self) {
        let is_revoked =
            self.holding.orders.has_changed().is_err() && self.holding.lease.is_valid();
        if !is_revoked {
            return;
        }
        let (worker, number, epoch) = (self.worker.clone(), self.number, self.holding.epoch);
        task::spawn_on(
            &self.holding.shared.runtime,
            Box::pin(async move {
                let _ = call_in(&*worker, move |it| it.discard(number, epoch)).await;
                worker.release().await;
            }),
        );
    }
}

impl Runner for ShardRunner {
    fn run<'a>(&'a self, holding: &'a Holding, transfer: Transfer) -> BoxFuture<'a, Outcome> {
        Box::pin(self.hold(holding, transfer))
    }

    fn at_lapse(&self) -> Lapse {
        self.settings().at_lapse
    }

    fn messages(&self) -> TypeId {
        self.entity_type().id()
    }

    fn family(&self, shared: &Arc<Shared>, name: &Name, since: u64) -> Option<AnyFamily> {
        Some(self.entity_type().family(shared, name, since))
    }

    fn census(&self) -> Option<Census> {
        Some(self.ledger.census())
    }
}

async fn call_in<R: Send + 'static>(
    worker: &dyn LocalWorker,
    call: impl FnOnce(&mut Scheduler) -> R + Send + 'static,
) -> Result<R, String> {
    let (reply, answer) = oneshot::channel();
    worker.send(Box::new(|worker| drop(reply.send(call(worker))))).await;
    answer.await.map_err(|_| WORKER_ENDED.to_owned())
}
