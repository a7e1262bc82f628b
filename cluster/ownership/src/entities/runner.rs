//! The runner of the shards of one type of entities.

use std::any::TypeId;
use std::collections::{BTreeMap, HashSet};
use std::convert::Infallible;
use std::future::pending;
use std::sync::atomic::AtomicUsize;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::sync::{Mutex, Semaphore, oneshot};
use tokio::time::{Instant, sleep, timeout_at};
use umbel_actors::__private::owned::{Grant, Guests};
use umbel_actors::Restart;
use umbel_grants::{Name, SessionId};

use super::by_name::{AnyFamily, family};
use super::census::{Census, Ledger};
use super::departure::Departure;
use super::desk::Desk;
use super::host::Host;
use super::mail::Mail;
use super::map::Seed;
use super::remembered::{Remembered, Unsaved};
use super::shard::Shard;
use super::timers::after;
use super::worker::Worker;
use super::{AsyncEntity, Entities, EntityOptions, Parting, arrival, parcel, shard_of, state};
use crate::holding::{Cargo, Fate, Holding, Order, Outcome, Runner};
use crate::shared::Shared;
use crate::supervised::{STOP_TIME_MIN, Supervised};

/// Time in which the changes of remembered entities are collected.
const SAVE_INTERVAL: Duration = Duration::from_millis(100);

/// The rate at which a node starts remembered entities: this many in this time.
const REVIVALS: (usize, Duration) = (100, Duration::from_millis(10));

/// Interval at which a shard that must drain checks whether its entities are still busy.
const DRAIN_INTERVAL: Duration = Duration::from_millis(5);

/// Number of entities from which a shard concludes how its states travel.
const SAMPLE_SIZE: usize = 64;

/// Number of hooks `stopped` that a worker runs at once. Thousands would exhaust a database's pool.
const PARTINGS_MAX: usize = 64;

const WORKER_ENDED: &str = "its worker has ended";

type RunningWorker<E> = Supervised<Mail<E>>;

/// The runner of the shards of one type of entities.
pub(crate) struct ShardRunner<E: AsyncEntity> {
    options: Arc<EntityOptions<E>>,
    ledger: Arc<Ledger>,
    /// The workers by their numbers. Each ends with its last shard.
    workers: Mutex<BTreeMap<u16, KnownWorker<E>>>,
    /// Held by the shard whose turn it is to start remembered entities.
    revivals: Mutex<()>,
}

struct KnownWorker<E: AsyncEntity>(SessionId, Weak<RunningWorker<E>>);

/// A shard that is open in its worker.
struct OpenShard<'a, E: AsyncEntity> {
    runner: &'a ShardRunner<E>,
    holding: &'a Holding,
    worker: Arc<RunningWorker<E>>,
    number: u16,
    unsaved: Option<Arc<Unsaved<E::Key>>>,
}

impl<E: AsyncEntity> ShardRunner<E> {
    pub(crate) fn new(options: EntityOptions<E>) -> Arc<Self> {
        let (ledger, workers, revivals) = Default::default();
        Arc::new(Self { options: Arc::new(options), ledger, workers, revivals })
    }

    async fn hold(&self, holding: &Holding, cargo: Cargo) -> Outcome {
        let number = holding.key.shard.unwrap_or_default();
        let worker = self.worker(holding, number % self.options.workers).await?;
        let seed = Seed::new(holding.shared.node.system().random());
        let unsaved = self.options.store.as_ref().map(|_| Unsaved::new(seed.clone()));
        let remembered = unsaved.clone().map(|unsaved| Remembered::new(unsaved, seed.clone()));
        let shard = Shard::new(number, holding.epoch, seed.clone(), remembered);
        let open = OpenShard { runner: self, holding, worker, number, unsaved };
        let opened = open.call(move |worker| {
            worker.open(shard);
            worker.with(number, |shard, desk| arrival::unload(shard, desk, cargo));
        });
        opened.await?;
        let serve = async {
            // In this order, the leader knows of a loan before it may move the shard again.
            let (arrived, deadline) =
                tokio::join!(biased; open.await_late(), holding.serve(open.worker.id));
            arrived.map(|()| deadline)
        };
        let deadline = tokio::select! {
            biased;
            exit = open.worker.address.watch() => return Err(format!("{WORKER_ENDED}: {exit}")),
            Err(why) = open.remember(seed) => return Err(why),
            served = serve => served?,
        };
        open.close(deadline).await.map(|()| Fate::Released)
    }

    /// Returns a worker of the holding's session, and starts it if necessary.
    async fn worker(
        &self,
        holding: &Holding,
        number: u16,
    ) -> Result<Arc<RunningWorker<E>>, String> {
        let mut workers = self.workers.lock().await;
        if let Some(KnownWorker(session, worker)) = workers.get(&number)
            && *session == holding.session
            && let Some(worker) = worker.upgrade()
            && !(worker.address.is_gone() || worker.address.is_restarting())
        {
            return Ok(worker);
        }
        let Holding { shared, key, row, epoch, lease, .. } = holding;
        let entities = Entities::new(shared, key.name.clone(), self.options.shards, row.created);
        entities.gates.set_capacity(self.options.queue_capacity);
        let parts = (entities, self.options.clone(), self.ledger.clone(), lease.clone());
        let system = shared.node.system();
        let child = system.supervised(format!("{}@{epoch}", key.name), move || {
            let (entities, options, ledger, lease) = parts.clone();
            let guests = Guests::of_current().expect("a constructor runs as a hook of its actor");
            Worker::new(Host {
                entities,
                options,
                ledger,
                lease,
                guests,
                backlog: AtomicUsize::new(0),
                partings: Semaphore::new(PARTINGS_MAX),
            })
        });
        let grant = Grant::new(lease.clone(), None);
        let worker = Arc::new(Supervised::start(system, child, Restart::Temporary, grant).await?.0);
        workers.insert(number, KnownWorker(holding.session, Arc::downgrade(&worker)));
        Ok(worker)
    }
}

impl<E: AsyncEntity> OpenShard<'_, E> {
    /// Runs `call` in the worker, after the messages in its mailbox.
    async fn call<R: Send + 'static>(
        &self,
        call: impl FnOnce(&mut Worker<E>) -> R + Send + 'static,
    ) -> Result<R, String> {
        let (reply, answer) = oneshot::channel();
        let _ = self.worker.address.tell(Mail::call(|worker| drop(reply.send(call(worker))))).await;
        answer.await.map_err(|_| WORKER_ENDED.to_owned())
    }

    /// Runs `call` on this shard, in its worker.
    async fn with<R: Send + 'static>(
        &self,
        call: impl FnOnce(&mut Shard<E>, &mut Desk<E>) -> R + Send + 'static,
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
    async fn close(&self, deadline: Instant) -> Result<(), String> {
        let (holding, number) = (self.holding, self.number);
        let (why, next) = match holding.next_order().await {
            Order::Move(moving) => {
                (Parting::Moving, holding.successor(moving, deadline - STOP_TIME_MIN).await)
            }
            _ => (Parting::Leaving, None),
        };
        let lender = next.as_ref().filter(|next| next.is_current);
        let deadline = match why {
            Parting::Moving => deadline,
            _ => after(self.runner.options.finish_within),
        };
        // A node of an earlier release takes a state by order only ahead of its shard.
        let must_drain = match lender {
            Some(next) => !next.checks_layouts && self.with(moves_by_order).await?,
            None => true,
        };
        while must_drain
            && Instant::now() + STOP_TIME_MIN < deadline
            && self.with(|shard, _| shard.queues().len()).await? > 0
        {
            sleep(DRAIN_INTERVAL).await;
        }
        let closed = self.call(move |worker| {
            let (shard, travellers) = worker.close(number)?;
            Some((Departure::new(worker.host().clone(), &shard), travellers))
        });
        let (departure, travellers) = closed.await?.ok_or(WORKER_ENDED)?;
        if let Some(next) = lender {
            let unsaved = self.unsaved.as_deref().map(Unsaved::all).unwrap_or_default();
            if departure.hand_over(holding, next, travellers, unsaved).await {
                return Ok(());
            }
        } else {
            let deadline = deadline.max(after(STOP_TIME_MIN));
            departure.end(holding, (why, next.as_ref()), travellers, deadline).await;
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
        let (Some(store), Some(unsaved)) = (&self.runner.options.store, &self.unsaved) else {
            return pending().await;
        };
        let mut dormant = HashSet::with_hasher(seed);
        dormant.extend(store.load(self.number).await);
        let shards = self.runner.options.shards.into();
        let foreign = dormant.extract_if(|key| shard_of(key, shards) != Ok(self.number)).count();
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
                self.with(|shard, desk| keys.into_iter().for_each(|key| shard.revive(desk, key)))
                    .await?;
                pause.await;
            }
            for stopped in self.save().await {
                dormant.remove(&stopped);
            }
        }
    }

    /// Saves the changes of remembered entities, and returns the stopped keys.
    async fn save(&self) -> Vec<E::Key> {
        let (Some(store), Some(unsaved)) = (&self.runner.options.store, &self.unsaved) else {
            return Vec::new();
        };
        unsaved.save(&**store, self.number, self.holding.epoch).await
    }
}

impl<E: AsyncEntity> Runner for ShardRunner<E> {
    fn run<'a>(&'a self, holding: &'a Holding, cargo: Cargo) -> BoxFuture<'a, Outcome> {
        Box::pin(self.hold(holding, cargo))
    }

    fn messages(&self) -> TypeId {
        TypeId::of::<E>()
    }

    fn family(&self, shared: &Arc<Shared>, name: &Name, since: u64) -> Option<AnyFamily> {
        let entities = Entities::<E>::new(shared, name.clone(), self.options.shards, since);
        Some(family(entities, parcel::decode))
    }

    fn census(&self) -> Option<Census> {
        Some(self.ledger.census())
    }
}

/// Returns whether a sample of the idle entities has a state that travels by order.
fn moves_by_order<E: AsyncEntity>(shard: &mut Shard<E>, desk: &mut Desk<E>) -> bool {
    let Some(codec) = &desk.host.options.codec else { return false };
    shard.idle_entities().take(SAMPLE_SIZE).flat_map(codec.write).any(|it| state::is_by_order(&it))
}
