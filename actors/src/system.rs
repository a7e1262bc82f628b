//! The system: the owner of everything that would otherwise be global.

use std::any::Any;
use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::num::NonZeroUsize;
use std::panic::AssertUnwindSafe;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use futures_util::FutureExt;
use parking_lot::{Mutex, MutexGuard, RwLock};
use ractor::{Actor, ActorCell, ActorRuntime, SpawnErr};
use rand::RngCore;
use rand::rngs::StdRng;
use tokio::sync::watch;
use umbel_supervision::__private::contained;
use umbel_supervision::{ChildSpec, StartError, Supervisor, SupervisorRef};

use crate::address::Address;
use crate::buggify::Points;
use crate::clock::Clock;
use crate::dead_letter::{DeadLetter, DeadLetterReason, Unread};
use crate::hooks;
use crate::inspect::{AnyTopic, Running, View};
use crate::kind::{is_adapter, kind_of};
use crate::managed::{Mailbox, Managed};
use crate::message::Message;
use crate::slot::{Slot, SlotOwner};
use crate::topic::{Subscription, Topic, TopicTypeError};
use crate::trace::Traces;
use crate::wire::Deliver;

mod builder;
mod children;
mod options;
mod readings;
mod root;
mod shutdown;
mod trees;

pub use self::builder::SystemBuilder;
pub(crate) use self::children::Children;
pub use self::options::{ChildOptions, SpawnError, SpawnOptions};
use self::root::EndEvents;
pub(crate) use self::root::discard_event;
pub use self::shutdown::{SHUTDOWN_PER_ACTOR, ShutdownReport};
use self::trees::Trees;

/// The default capacity of a mailbox, in messages.
pub const MAILBOX_CAPACITY: usize = 1024;

/// A set of actors that are started and shut down together. It owns their names, topics, clock and
/// random numbers.
///
/// A system is cheap to clone. A process can have any number of them, and they share nothing.
/// Actors hold a handle to their system, so they keep running when all other handles are dropped:
/// end them with [`System::shutdown`].
#[derive(Clone)]
pub struct System {
    inner: Arc<Inner>,
}

#[derive(Clone, Default)]
pub(crate) struct WeakSystem(Weak<Inner>);

/// The id of an actor and its `Arc<Slot<M>>`.
type Named = (u64, Arc<dyn Any + Send + Sync>);

/// An actor that has children.
pub(crate) struct Parent {
    pub(crate) cell: ActorCell,
    /// Set when the actor stops its children.
    pub(crate) is_stopping: Arc<AtomicBool>,
}

struct Inner {
    name: Arc<str>,
    mailbox_capacity: usize,
    throughput: Option<NonZeroUsize>,
    clock: Arc<dyn Clock>,
    rng: Mutex<StdRng>,
    traces: Option<Arc<dyn Traces>>,
    points: Points,
    next_id: AtomicU64,
    root: ActorCell,
    /// Supervisors directly under the root. They may take longer to stop than an actor.
    supervisors: Mutex<Trees>,
    running: Mutex<Running>,
    views: Mutex<Vec<(&'static str, Weak<dyn View>)>>,
    names: Mutex<BTreeMap<Arc<str>, Named>>,
    exports: RwLock<HashMap<u64, Arc<dyn Deliver>>>,
    topics: Mutex<BTreeMap<Arc<str>, Arc<dyn AnyTopic>>>,
    dead_letters: Topic<DeadLetter>,
    stopping: Arc<AtomicBool>,
    stopped: watch::Sender<bool>,
    end_events: EndEvents,
}

impl System {
    /// Starts a system with default options.
    ///
    /// # Panics
    /// Panics outside a tokio runtime, and if the operating system provides no randomness.
    #[must_use]
    pub fn new(name: impl Into<Arc<str>>) -> Self {
        Self::builder(name).start()
    }

    /// Returns a builder for a system with other options.
    pub fn builder(name: impl Into<Arc<str>>) -> SystemBuilder {
        SystemBuilder::new(name.into())
    }

    /// Returns the name of the system.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.inner.name
    }

    /// Returns the wall clock of the system.
    #[must_use]
    pub fn clock(&self) -> &Arc<dyn Clock> {
        &self.inner.clock
    }

    /// Returns the connection between messages and a tracer, if there is one.
    #[must_use]
    pub fn traces(&self) -> Option<&Arc<dyn Traces>> {
        self.inner.traces.as_ref()
    }

    /// Returns the next number of the system's seeded generator.
    #[must_use]
    pub fn random(&self) -> u64 {
        self.inner.rng.lock().next_u64()
    }

    /// Returns whether the rare case at `point` happens now. Always `false`, unless the system was
    /// built with a [`Buggify`](crate::Buggify).
    ///
    /// Name points `crate.place.what`.
    #[must_use]
    pub fn buggify(&self, point: &'static str) -> bool {
        self.inner.points.strikes(point)
    }

    /// Starts an actor without a supervisor. It is not restarted, and it is stopped when the system
    /// shuts down.
    ///
    /// If actors end faster than the system can clean up after them, this call waits for the
    /// cleanup.
    ///
    /// # Errors
    /// Returns a [`SpawnError`] if the actor does not start. Everything it has started is cleaned
    /// up.
    pub async fn spawn<A: Actor<Msg: Message>>(
        &self,
        actor: A,
        arguments: A::Arguments,
    ) -> Result<Address<A::Msg>, SpawnError> {
        self.spawn_with(SpawnOptions::default(), actor, arguments).await
    }

    /// Starts an actor without a supervisor, with options. See [`System::spawn`].
    ///
    /// # Errors
    /// Returns a [`SpawnError`] if the actor does not start. Everything it has started is cleaned
    /// up.
    pub async fn spawn_with<A: Actor<Msg: Message>>(
        &self,
        options: SpawnOptions,
        actor: A,
        arguments: A::Arguments,
    ) -> Result<Address<A::Msg>, SpawnError> {
        self.spawn_under(&self.root(), options, actor, arguments).await
    }

    /// Returns the parent of all actors without a supervisor.
    pub(crate) fn root(&self) -> Parent {
        Parent { cell: self.inner.root.clone(), is_stopping: self.inner.stopping.clone() }
    }

    /// Returns the throughput of an actor: its own, else the system's, else `default`.
    pub(crate) fn throughput_or(
        &self,
        own: Option<NonZeroUsize>,
        default: NonZeroUsize,
    ) -> Option<NonZeroUsize> {
        own.or(self.inner.throughput).or(Some(default))
    }

    /// Starts an actor as a child of `parent`.
    pub(crate) async fn spawn_under<A: Actor<Msg: Message>>(
        &self,
        parent: &Parent,
        options: SpawnOptions,
        actor: A,
        arguments: A::Arguments,
    ) -> Result<Address<A::Msg>, SpawnError> {
        self.inner.end_events.wait_for(&self.inner.root).await;
        // Checked after the wait, because a shutdown may have started meanwhile.
        if self.inner.stopping.load(Ordering::Acquire) {
            return Err(SpawnError::ShuttingDown(self.inner.name.clone()));
        }
        let owner = match &options.name {
            Some(name) => self.named_slot(name, false)?,
            None => self.slot(kind_of::<A>(), false),
        };
        let is_top_level = parent.cell.get_id() == self.inner.root.get_id();
        if !is_top_level {
            // The children of an owned actor share its right to run.
            hooks::with_grant(|grant| drop(owner.slot.grant.set(grant.clone())));
        }
        let address = Address::local(owner.slot.clone());
        let mut mailbox = self.mailbox(options.mailbox_capacity, options.throughput);
        mailbox.parent_is_stopping = parent.is_stopping.clone();
        let mut managed = Managed::new(actor, mailbox, owner, self.clone());
        managed.is_unlinked = is_top_level && is_adapter::<A>();
        let started = pin!(async {
            if managed.is_unlinked {
                ActorRuntime::spawn(None, managed, arguments).await
            } else {
                ActorRuntime::spawn_linked(None, managed, arguments, parent.cell.clone()).await
            }
        });
        // A failed start drops values of the user, whose `Drop` may panic.
        let started = AssertUnwindSafe(started).catch_unwind().await.unwrap_or_else(|panic| {
            Err(SpawnErr::StartupFailed(contained::panic_text(panic).into()))
        });
        started.map_err(SpawnError::Failed)?;
        Ok(address)
    }

    /// Records that an actor has ended.
    pub(crate) fn record_end(&self) {
        self.inner.end_events.record();
    }

    /// Returns the options of a mailbox, with the system's defaults for those that are not set.
    fn mailbox(&self, capacity: Option<usize>, throughput: Option<NonZeroUsize>) -> Mailbox {
        Mailbox {
            capacity: capacity.unwrap_or(self.inner.mailbox_capacity),
            throughput: throughput.or(self.inner.throughput),
            parent_is_stopping: self.inner.stopping.clone(),
        }
    }

    /// Declares an actor for a [`Supervisor`], under a name that is unique in the system.
    ///
    /// `make` is called for each start, after everything of the previous incarnation was dropped.
    /// The specification carries the address of the actor ([`ChildSpec::handle`]), which stays
    /// valid over restarts. If another actor has the name, the child does not start, and the
    /// supervisor reports the error.
    ///
    /// The actor answers a [`Probe`](crate::Probe) between any two messages. Set the probe's
    /// `within` to more than the longest time that one message takes, regardless of how many are
    /// waiting.
    pub fn child<A: Actor<Msg: Message>>(
        &self,
        name: impl Into<String>,
        make: impl Fn() -> (A, A::Arguments) + Send + Sync + 'static,
    ) -> ChildSpec<Address<A::Msg>> {
        self.child_with(name, ChildOptions::default(), make)
    }

    /// Declares an actor for a [`Supervisor`], with options. See [`System::child`].
    pub fn child_with<A: Actor<Msg: Message>>(
        &self,
        name: impl Into<String>,
        options: ChildOptions,
        make: impl Fn() -> (A, A::Arguments) + Send + Sync + 'static,
    ) -> ChildSpec<Address<A::Msg>> {
        let name = name.into();
        let owner = self.slot::<A::Msg>(&*name, options.keep_unread);
        let slot = owner.slot.clone();
        // If the name is taken, the next start tries again: a supervisor that is restarted declares
        // its children while those of its former incarnation may still be ending.
        self.claim_name(&slot);
        let mailbox = self.mailbox(options.mailbox_capacity, options.throughput);
        let (system, taken) = (self.clone(), name.clone());
        let start = move |supervisor: ActorCell| {
            let managed = system.claim_name(&owner.slot).then(|| {
                let (actor, arguments) = make();
                (Managed::new(actor, mailbox.clone(), owner.clone(), system.clone()), arguments)
            });
            let taken = taken.clone();
            async move {
                let Some((managed, arguments)) = managed else {
                    return Err(ractor::SpawnErr::ActorAlreadyRegistered(taken));
                };
                let (actor, task) =
                    ActorRuntime::spawn_linked(None, managed, arguments, supervisor).await?;
                Ok((actor.get_cell(), task))
            }
        };
        let (read, asked, stopped) = (slot.clone(), slot.clone(), slot.clone());
        ChildSpec::spawned(name, start)
            .mailbox(move || usize::try_from(read.depth()).ok())
            .on_stop(move |_| {
                if let Some(incarnation) = stopped.incarnation() {
                    incarnation.end_batch();
                }
            })
            .ping(move |actor| asked.clone().wait_for_progress(actor.get_id()))
            .with_handle(Address::local(slot))
    }

    /// Starts a supervision tree under the system's root. To receive all its events from the first
    /// start on, call [`Supervisor::events`] before.
    ///
    /// # Errors
    /// Returns a [`StartError`] that names the child that failed to start. The children before it
    /// are stopped again.
    pub async fn supervise(&self, supervisor: Supervisor) -> Result<SupervisorRef, StartError> {
        let started =
            supervisor.seed_unless_set(self.random()).start_linked(self.inner.root.clone()).await?;
        self.inner.supervisors.lock().insert(started.clone());
        Ok(started)
    }

    /// Returns the actor with this name, if there is one and it handles messages of type `M`.
    #[must_use]
    pub fn whereis<M: Message>(&self, name: &str) -> Option<Address<M>> {
        let (_, slot) = self.inner.names.lock().get(name)?.clone();
        slot.downcast::<Slot<M>>().ok().map(Address::local)
    }

    /// Returns the topic with this name. It is created on first use, and kept as long as the
    /// system.
    ///
    /// It reaches the subscribers in this system. `Node::topic` of `umbel-cluster` reaches those on all nodes.
    ///
    /// # Errors
    /// Returns a [`TopicTypeError`] if the topic carries messages of another type.
    pub fn topic<T: Clone + Send + 'static>(&self, name: &str) -> Result<Topic<T>, TopicTypeError> {
        let mut topics = self.inner.topics.lock();
        let topic = topics.entry(name.into()).or_insert_with(|| Arc::new(Topic::<T>::new(name)));
        let topic = (&**topic as &dyn Any).downcast_ref::<Topic<T>>();
        let wanted = std::any::type_name::<T>();
        topic.cloned().ok_or_else(|| TopicTypeError { topic: name.to_owned(), wanted })
    }

    /// Returns whether [`System::topic`] was called with this name.
    #[doc(hidden)]
    #[must_use]
    pub fn has_topic(&self, name: &str) -> bool {
        self.inner.topics.lock().contains_key(name)
    }

    /// Subscribes to all dead letters from now on: messages that were accepted but that no actor
    /// handled.
    #[must_use]
    pub fn dead_letters(&self) -> Subscription<DeadLetter> {
        self.inner.dead_letters.subscribe()
    }

    /// Counts, logs and publishes a dead letter.
    pub fn dead_letter(&self, letter: DeadLetter) {
        metrics::counter!("umbel_dead_letters_total").increment(letter.count);
        tracing::debug!(target: "umbel", %letter, "dead letter");
        self.inner.dead_letters.publish(letter);
    }

    /// Returns the number of actors and supervisors directly under the system's root.
    #[must_use]
    pub fn top_level_actors(&self) -> usize {
        self.top_level().len()
    }

    fn top_level(&self) -> Vec<ActorCell> {
        let mut actors = self.inner.root.get_children();
        actors.extend(self.running().unlinked());
        actors
    }

    /// Makes an actor reachable for the links of a cluster until it has ended for good.
    #[doc(hidden)]
    pub fn export(&self, actor: Arc<dyn Deliver>) {
        let id = actor.id();
        {
            let mut exports = self.inner.exports.write();
            if exports.contains_key(&id) {
                return;
            }
            exports.insert(id, actor.clone());
        }
        let system = WeakSystem(Arc::downgrade(&self.inner));
        actor.on_gone(Box::new(move || {
            if let Some(system) = system.upgrade() {
                system.inner.exports.write().remove(&id);
            }
        }));
    }

    /// Returns an exported actor, unless it has ended for good.
    #[doc(hidden)]
    #[must_use]
    pub fn exported(&self, id: u64) -> Option<Arc<dyn Deliver>> {
        self.inner.exports.read().get(&id).cloned()
    }

    pub(crate) fn unread_dead_letter(&self, unread: Unread<'_>) {
        let Unread { to, message, count, why } = unread;
        self.dead_letter(DeadLetter::new(
            to.clone(),
            message,
            count,
            DeadLetterReason::Unread(why.clone()),
        ));
    }

    /// Locks the list of running actors.
    pub(crate) fn running(&self) -> MutexGuard<'_, Running> {
        self.inner.running.lock()
    }

    /// Removes an actor that has ended for good.
    pub(crate) fn forget(&self, id: u64, label: &str, position: &AtomicU32) {
        self.running().remove(position);
        let mut names = self.inner.names.lock();
        if names.get(label).is_some_and(|(holder, _)| *holder == id) {
            let forgotten = names.remove(label);
            drop(names);
            drop(forgotten);
        }
    }

    fn slot<M: Message>(&self, label: impl Into<Arc<str>>, keep_unread: bool) -> Arc<SlotOwner<M>> {
        let id = self.inner.next_id.fetch_add(1, Ordering::Relaxed);
        let weak = WeakSystem(Arc::downgrade(&self.inner));
        Arc::new(SlotOwner { slot: Slot::new(id, label.into(), weak, keep_unread) })
    }

    fn named_slot<M: Message>(
        &self,
        name: &str,
        keep_unread: bool,
    ) -> Result<Arc<SlotOwner<M>>, SpawnError> {
        let owner = self.slot::<M>(name, keep_unread);
        if !self.claim_name(&owner.slot) {
            return Err(SpawnError::NameTaken(name.to_owned()));
        }
        Ok(owner)
    }

    /// Registers an actor under its name. Returns `false` if another actor has that name.
    fn claim_name<M: Message>(&self, slot: &Arc<Slot<M>>) -> bool {
        let mut names = self.inner.names.lock();
        let (holder, _) =
            names.entry(slot.label.clone()).or_insert_with(|| (slot.id, slot.clone()));
        *holder == slot.id
    }
}

impl Drop for Inner {
    /// Ends the task of the root. Supervisors of actors that do not use the system keep it running.
    fn drop(&mut self) {
        if self.root.get_children().is_empty() {
            self.root.stop(None);
        }
    }
}

impl WeakSystem {
    pub(crate) fn upgrade(&self) -> Option<System> {
        self.0.upgrade().map(|inner| System { inner })
    }
}

impl fmt::Debug for System {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("System").field(&self.inner.name).finish()
    }
}
