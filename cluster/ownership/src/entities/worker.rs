//! The actor that runs the entities of several shards.
//!
//! A link delivers consecutive messages for one actor together. With an actor for each shard, nearly
//! every message would be delivered alone, and would wake a task.

use std::any::{Any, TypeId};
use std::future::poll_fn;
use std::marker::PhantomData;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::watch;
use umbel_actors::__private::after;
use umbel_actors::__private::owned::Grant;
use umbel_actors::simple::{Actor, ActorResult, Context};
use umbel_actors::wire::Deliver;
use umbel_actors::{RemoteMessage, Restart, Shutdown};

use super::by_name::family;
use super::encoding;
use super::entity::{AsyncEntity, Entities, EntityOptions, Environment};
use super::host::{Host, Parts};
use super::idle::{IdleTable, deliver};
use super::key::Key;
use super::mail::{Mail, Notice};
use super::map::Seed;
use super::method::Method;
use super::runner::{EntityType, LocalWorker};
use super::scheduler::{Call, Scheduler, Tick};
use super::sender::Sender;
use super::settings::Settings;
use crate::grants::Name;
use crate::holding::shared::Shared;
use crate::holding::{AnyFamily, Holding};
use crate::supervised::{STOP_TIME_MIN, Supervised};

/// The actor that runs the entities of several shards. It never waits. Its path is a label of metrics.
struct Worker<E>(Scheduler, PhantomData<E>);

/// The options of entities, and the count of their users.
struct Typed<E: AsyncEntity> {
    options: EntityOptions<E>,
    users: watch::Sender<()>,
}

/// Hides the type of some entities.
pub(super) fn entity_type<E: AsyncEntity>(options: EntityOptions<E>) -> Arc<dyn EntityType> {
    Arc::new(Typed { options, users: watch::Sender::default() })
}

impl<E: AsyncEntity> Worker<E> {
    fn new(parts: &Parts, entities: Entities<E>, typed: &Typed<E>) -> Self {
        let host = Host::new(&entities.0.router, parts, Method::names::<E::Message>());
        let seed = Seed::new(host.system().random());
        let environment = Environment {
            host: host.clone(),
            entities,
            options: typed.options.clone(),
            _user: typed.users.subscribe(),
        };
        let idle = IdleTable::new(environment, &seed);
        let tick: Tick = |shard, executor, key, message| {
            deliver::<E>(shard, executor, key.typed::<E::Key>().clone(), message.typed(), None);
        };
        Self(Scheduler::new(host, Box::new(idle), tick, seed), PhantomData)
    }

    #[inline]
    fn receive(&mut self, mail: Mail<E::Key, E::Message>) {
        let scheduler = &mut self.0;
        match mail {
            Mail::Message { shard, epoch, key, message, caller } => {
                match scheduler.admit(shard, epoch, &key) {
                    Some((shard, executor)) => deliver::<E>(shard, executor, key, message, caller),
                    None => scheduler.refuse(shard, epoch, &key, Box::new(message)),
                }
            }
            Mail::Notice { shard, epoch, key, notice, caller } => match *notice {
                Notice::Probe(reply) => scheduler.probe(shard, epoch, &key, reply),
                Notice::Queued(message) => {
                    scheduler.requeue(shard, epoch, &key, Box::new(message), caller)
                }
                Notice::Arrived(snapshot, reply) => {
                    scheduler.restore(shard, epoch, &key, snapshot, reply)
                }
            },
            Mail::Call(call) => call(scheduler),
        }
    }
}

impl<E: AsyncEntity> Actor for Worker<E> {
    type Message = Mail<E::Key, E::Message>;

    async fn started(&mut self, context: &mut Context<Self>) -> ActorResult {
        // A stream has its own places in the mailbox, so a turn's end never waits behind senders.
        let events = self.0.start(context.address().deliver())?;
        context.attach(events, |batch| Mail::Call(Scheduler::reaction(batch)));
        Ok(())
    }

    async fn handle(&mut self, mail: Self::Message, _: &mut Context<Self>) -> ActorResult {
        let is_notice = matches!(mail, Mail::Notice { .. });
        self.receive(mail);
        poll_fn(|cx| self.0.poll_agenda(cx)).await;
        if is_notice && let Some(stall) = self.0.planted_stall() {
            stall.await;
        }
        Ok(())
    }

    async fn stopped(&mut self, _: &mut Context<Self>) -> ActorResult {
        let router = self.0.host().router.clone();
        Ok(router.shared.stop_jobs(&router.name, router.shards).await?)
    }
}

impl<E: AsyncEntity> EntityType for Typed<E> {
    fn id(&self) -> TypeId {
        TypeId::of::<E>()
    }

    fn settings(&self) -> &Settings {
        &self.options.settings
    }

    fn users(&self) -> &watch::Sender<()> {
        &self.users
    }

    fn revise(&self, worker: &mut Scheduler) {
        let table: &mut IdleTable<E> = <dyn Any>::downcast_mut(worker.revise(self.settings()))
            .expect("a worker runs one type of entities");
        table.activator.revise(self.options.clone(), self.users.subscribe());
    }

    fn family(&self, shared: &Arc<Shared>, name: &Name, since: u64) -> AnyFamily {
        let sender = Sender::new(shared, name.clone(), self.settings().shards, since);
        family::<E::Key, E::Message>(sender, encoding::decode)
    }

    fn start_worker(
        self: Arc<Self>,
        holding: &Holding,
        parts: Parts,
    ) -> BoxFuture<'_, Result<Arc<dyn LocalWorker>, String>> {
        let Holding { shared, key, row, epoch, lease, .. } = holding;
        let entities = Entities::new(shared, key.name.clone(), self.settings().shards, row.created);
        let system = shared.node.system();
        // The supervisor keeps `make`, which must not keep options that are replaced later.
        let first = Mutex::new(Some((parts, self.users.subscribe(), self)));
        let make = move || {
            let (parts, _user, typed) = first.lock().take().expect("a worker starts only once");
            Worker::new(&parts, entities.clone(), &typed)
        };
        let mut child = system.supervised(format!("{}@{epoch}", key.name), make);
        if shared.jobs(&key.name).is_some() {
            child = child.shutdown(Shutdown::Infinity);
        }
        let start =
            Supervised::start(system, child, Restart::Temporary, Grant::new(lease.clone(), None));
        Box::pin(async move { Ok(Arc::new(start.await?.0) as _) })
    }
}

impl<K: Key, M: RemoteMessage> LocalWorker for Supervised<Mail<K, M>> {
    fn actor(&self) -> Arc<dyn Deliver> {
        self.address.deliver().expect("a worker is local")
    }

    fn has_ended(&self) -> bool {
        self.address.is_gone() || self.address.is_restarting()
    }

    fn send(&self, call: Call) -> BoxFuture<'_, ()> {
        Box::pin(async { drop(self.address.tell(Mail::Call(call)).await) })
    }

    fn release(self: Arc<Self>) -> BoxFuture<'static, ()> {
        Box::pin(async {
            if let Some(last) = Arc::into_inner(self) {
                last.stop(after(STOP_TIME_MIN)).await;
            }
        })
    }
}
