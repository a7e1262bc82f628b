//! The runner of the shards of one type of entities.

use std::any::TypeId;
use std::collections::{BTreeMap, HashSet};
use std::convert::Infallible;
use std::future::pending;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::sync::{Mutex, oneshot};
use tokio::time::{Instant, sleep};
use umbel_actors::__private::owned::Grant;
use umbel_actors::Restart;
use umbel_actors::supervision::__private::contained;
use umbel_grants::SessionId;

use super::mail::Mail;
use super::remembered::Unsaved;
use super::shard::{Seed, Shard};
use super::worker::Worker;
use super::{Entity, EntityOptions};
use crate::holding::{Holding, Outcome, Runner, States};
use crate::supervised::Supervised;

/// Time in which the changes of remembered entities are collected.
const SAVE_INTERVAL: Duration = Duration::from_millis(100);

/// The rate at which a node starts remembered entities: this many in this time.
const REVIVALS: (usize, Duration) = (100, Duration::from_millis(10));

/// Interval at which a moving shard checks whether its entities still wait.
const DRAIN_INTERVAL: Duration = Duration::from_millis(5);

type RunningWorker<E> = Supervised<Mail<E>>;

/// The runner of the shards of one type of entities.
pub(crate) struct ShardRunner<E: Entity> {
    options: Arc<EntityOptions<E>>,
    /// The workers by their numbers. Each ends with its last shard.
    workers: Mutex<BTreeMap<u16, KnownWorker<E>>>,
    /// Held by the shard whose turn it is to start remembered entities.
    revivals: Mutex<()>,
}

struct KnownWorker<E: Entity>(SessionId, Weak<RunningWorker<E>>);

/// A shard that is open in its worker.
struct OpenShard<'a, E: Entity> {
    runner: &'a ShardRunner<E>,
    worker: Arc<RunningWorker<E>>,
    number: u16,
    epoch: u64,
    unsaved: Option<Arc<Unsaved<E::Key>>>,
}

impl<E: Entity> ShardRunner<E> {
    pub(crate) fn new(options: EntityOptions<E>) -> Arc<Self> {
        let (workers, revivals) = Default::default();
        Arc::new(Self { options: Arc::new(options), workers, revivals })
    }

    async fn hold(&self, holding: &Holding, states: States) -> Outcome {
        let (number, epoch) = (holding.key.shard.unwrap_or_default(), holding.epoch);
        let worker = self.worker(holding, number % self.options.workers).await?;
        let seed = Seed::new(holding.shared.node.system().random());
        let unsaved = self.options.store.as_ref().map(|_| Unsaved::new(seed.clone()));
        let codec = self.options.codec.as_ref();
        let decode = match codec {
            Some(codec) => codec.decode,
            None => |_| Err("this node lacks the option `move_states`".to_owned()),
        };
        let mut entities = convert(holding, states, Some(decode));
        entities
            .retain_mut(|(_, entity)| contained::run(|| (self.options.prepare)(entity)).is_ok());
        let shard = Shard::new(number, epoch, seed.clone(), unsaved.clone());
        let open = OpenShard { runner: self, worker, number, epoch, unsaved };
        open.call(|worker| worker.open(shard, entities)).await?;
        let served = tokio::select! {
            biased;
            exit = open.worker.address.watch() => Err(format!("its worker has ended: {exit}")),
            Err(why) = open.remember(seed) => Err(why),
            deadline = holding.serve(open.worker.id) => Ok(deadline),
        };
        let shard = open.close(served.clone().unwrap_or_else(|_| Instant::now())).await;
        let entities = shard.into_iter().flat_map(Shard::into_entities);
        let states = convert(holding, entities, codec.map(|codec| codec.encode));
        served?;
        open.save().await?;
        Ok(Some(states))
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
        let (system, Holding { key, epoch, lease, .. }) = (holding.shared.node.system(), holding);
        let parts = (key.name.clone(), system.clone(), self.options.clone(), lease.clone());
        let child = system.supervised(format!("{}@{epoch}", key.name), move || {
            let (name, system, options, lease) = parts.clone();
            Worker::new(name, system, options, lease)
        });
        let grant = Grant::new(lease.clone(), None);
        let worker = Arc::new(Supervised::start(system, child, Restart::Temporary, grant).await?.0);
        workers.insert(number, KnownWorker(holding.session, Arc::downgrade(&worker)));
        Ok(worker)
    }
}

impl<E: Entity> OpenShard<'_, E> {
    /// Runs `call` in the worker, after the messages in its mailbox.
    async fn call<R: Send + 'static>(
        &self,
        call: impl FnOnce(&mut Worker<E>) -> R + Send + 'static,
    ) -> Result<R, String> {
        let (reply, answer) = oneshot::channel();
        let _ = self.worker.address.tell(Mail::call(|worker| drop(reply.send(call(worker))))).await;
        answer.await.map_err(|_| "its worker has ended".to_owned())
    }

    /// Takes the shard out of its worker when no entity waits, or at the deadline.
    async fn close(&self, deadline: Instant) -> Option<Shard<E>> {
        let number = self.number;
        loop {
            let closed = self.call(move |worker| {
                let waits = worker.with(number, |shard, _| shard.backlog()) > Some(0);
                (!waits || Instant::now() >= deadline).then(|| worker.close(number))
            });
            match closed.await.ok()? {
                Some(shard) => return shard,
                None => sleep(DRAIN_INTERVAL).await,
            }
        }
    }

    /// Starts the remembered entities, and saves the changes.
    async fn remember(&self, seed: Seed) -> Result<Infallible, String> {
        let (Some(store), Some(unsaved)) = (&self.runner.options.store, &self.unsaved) else {
            return pending().await;
        };
        let (number, mut dormant) = (self.number, HashSet::with_hasher(seed));
        dormant.extend(store.load(number).await?);
        loop {
            if dormant.is_empty() {
                dormant.shrink_to_fit();
                unsaved.changed.notified().await;
                sleep(SAVE_INTERVAL).await;
            } else {
                let _turn = self.runner.revivals.lock().await;
                let keys: Vec<_> = dormant.extract_if(|_| true).take(REVIVALS.0).collect();
                let pause = sleep(REVIVALS.1 * keys.len() as u32 / REVIVALS.0 as u32);
                let revived = self.call(move |worker| {
                    for key in keys {
                        worker.with(number, |shard, host| shard.revive(host, key));
                    }
                });
                revived.await?;
                pause.await;
            }
            for stopped in self.save().await? {
                dormant.remove(&stopped);
            }
        }
    }

    /// Saves the changes of remembered entities, and returns the stopped keys.
    async fn save(&self) -> Result<Vec<E::Key>, String> {
        match (&self.runner.options.store, &self.unsaved) {
            (Some(store), Some(unsaved)) => unsaved.save(&**store, self.number, self.epoch).await,
            _ => Ok(Vec::new()),
        }
    }
}

/// Encodes or decodes states. Drops those for which that fails, and all if states do not move.
fn convert<A, B>(
    holding: &Holding,
    states: impl IntoIterator<Item = A>,
    codec: Option<fn(A) -> Result<B, String>>,
) -> Vec<B> {
    let (mut converted, mut failure) = (Vec::new(), None);
    for state in states {
        match contained::run(|| codec.map(|codec| codec(state)).transpose()).flatten() {
            Ok(state) => converted.extend(state),
            Err(why) => failure = Some(why),
        }
    }
    if let Some(why) = failure {
        tracing::warn!(target: "umbel", shard = %holding.key, why, "entities lose their states in a move");
    }
    converted
}

impl<E: Entity> Runner for ShardRunner<E> {
    fn run<'a>(&'a self, holding: &'a Holding, states: States) -> BoxFuture<'a, Outcome> {
        Box::pin(self.hold(holding, states))
    }

    fn messages(&self) -> TypeId {
        TypeId::of::<E>()
    }
}
