//! The system: the owner of everything that would otherwise be global.

use std::any::Any;
use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::num::NonZeroUsize;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use parking_lot::{Mutex, MutexGuard, RwLock};
use ractor::{ActorCell, SpawnErr};
use rand::Rng;
use rand::rngs::StdRng;
use tokio::sync::watch;
use umbel_supervision::{StartError, Supervisor, SupervisorRef};

use self::inspect::{Running, Threads, View};
use crate::address::Address;
use crate::address::slot::{AnySlot, Place, Slot, SlotHead, SlotOwner};
use crate::error::dead_letter::DeadLetter;
use crate::lifecycle::Grace;
use crate::live::presence::{Hub, Presence};
use crate::mailbox::MailboxOptions;
use crate::message::Message;
use crate::message::trace::Traces;
use crate::methods::watch::Table;
use crate::runtime::clock::Clock;
use crate::testing::audit::Auditor;
use crate::testing::buggify::Points;
use crate::topic::{Subscription, Topic, TopicTable, TopicTypeError};
use crate::wire::Deliver;
use crate::wire::deadlock::Detector;

mod builder;
mod ending;
pub(crate) mod inspect;
mod options;
mod readings;
mod report;
mod root;
mod shutdown;
pub(crate) mod signal;
mod spawn;
pub(crate) mod stages;
mod trees;
mod turns;

pub use self::builder::SystemBuilder;
use self::ending::Stages;
pub use self::ending::{Ending, next_ending_signal};
pub use self::options::{ChildOptions, SpawnError, SpawnOptions};
pub(crate) use self::report::Losses;
pub use self::report::ShutdownReport;
use self::root::EndEvents;
pub use self::shutdown::SHUTDOWN_PER_ACTOR;
pub use self::spawn::RactorActor;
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

struct Inner {
    name: Arc<str>,
    mailbox_capacity: usize,
    throughput: Option<NonZeroUsize>,
    clock: Arc<dyn Clock>,
    rng: Mutex<StdRng>,
    traces: Option<Arc<dyn Traces>>,
    points: Points,
    auditor: Option<Arc<Auditor>>,
    detector: Detector,
    next_id: AtomicU64,
    root: ActorCell,
    /// Supervisors directly under the root. They may take longer to stop than an actor.
    supervisors: Mutex<Trees>,
    /// Each tree that is starting has a receiver. A shutdown sends `true` to cancel the starts.
    tree_starts: watch::Sender<bool>,
    running: Mutex<Running>,
    threads: Arc<Threads>,
    views: Mutex<Vec<(&'static str, Weak<dyn View>)>>,
    names: Mutex<BTreeMap<Arc<str>, Arc<dyn AnySlot>>>,
    exports: RwLock<HashMap<u64, Arc<dyn Deliver>>>,
    topics: TopicTable,
    watches: Table,
    rooms: Arc<Hub>,
    dead_letters: Topic<DeadLetter>,
    stages: Stages,
    stopping: AtomicBool,
    /// Set when a shutdown has no time left for drains.
    is_hurried: AtomicBool,
    /// The grace period of the first shutdown.
    grace: OnceLock<Grace>,
    /// The time at which the first shutdown cancels the turns of durable actors.
    jobs_end: OnceLock<tokio::time::Instant>,
    losses: Mutex<Losses>,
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

    pub(crate) fn watches(&self) -> &Table {
        &self.inner.watches
    }

    pub(crate) fn detector(&self) -> &Detector {
        &self.inner.detector
    }

    #[inline]
    pub(crate) fn threads(&self) -> &Arc<Threads> {
        &self.inner.threads
    }

    pub(crate) fn auditor(&self) -> Option<&Arc<Auditor>> {
        self.inner.auditor.as_ref()
    }

    /// Returns the top of the system's tree in ractor.
    pub(crate) fn root(&self) -> &ActorCell {
        &self.inner.root
    }

    /// Records that an actor of ractor's trait has ended.
    pub(crate) fn record_end(&self) {
        self.inner.end_events.record();
    }

    /// Returns the options of a mailbox, with the system's defaults for those that are not set.
    pub(crate) fn mailbox(
        &self,
        capacity: Option<usize>,
        throughput: Option<NonZeroUsize>,
    ) -> MailboxOptions {
        MailboxOptions {
            capacity: capacity.unwrap_or(self.inner.mailbox_capacity),
            throughput: throughput.or(self.inner.throughput).unwrap_or(NonZeroUsize::MIN),
        }
    }

    /// Starts a supervision tree under the system's root. To receive all its events from the first
    /// start on, call [`Supervisor::events`] before.
    ///
    /// # Errors
    /// Returns a [`StartError`] that names the child that failed to start. The children before it
    /// are stopped again. Also returns one if a shutdown cannot wait for the start. The children are
    /// then killed.
    pub async fn supervise(&self, supervisor: Supervisor) -> Result<SupervisorRef, StartError> {
        let next_actor = self.inner.next_id.load(Ordering::Relaxed);
        let (name, mut cancelled) = (supervisor.name().into(), self.inner.tree_starts.subscribe());
        let start = supervisor.seed_unless_set(self.random()).start_linked(self.inner.root.clone());
        let started = tokio::select! {
            biased;
            _ = cancelled.wait_for(|is_cancelled| *is_cancelled) => {
                let source = SpawnErr::StartupFailed("the system is shutting down".into());
                return Err(StartError::Spawn { supervisor: name, source });
            }
            started = start => started?,
        };
        self.inner.supervisors.lock().insert(next_actor, started.clone());
        Ok(started)
    }

    /// Returns the actor with this name, if there is one and it handles messages of type `M`.
    #[must_use]
    pub fn whereis<M: Message>(&self, name: &str) -> Option<Address<M>> {
        let slot: Arc<dyn Any + Send + Sync> = self.inner.names.lock().get(name)?.clone();
        slot.downcast::<Slot<M>>().ok().map(Address::local)
    }

    /// Returns the topic with this name. It is created on first use, and freed with its last handle
    /// and subscription. Only the first 1,024 topics are kept as long as the system.
    ///
    /// It reaches the subscribers in this system. `Node::topic` of `umbel-cluster` reaches those on all nodes.
    ///
    /// # Errors
    /// Returns a [`TopicTypeError`] if the topic carries messages of another type.
    pub fn topic<T: Clone + Send + 'static>(&self, name: &str) -> Result<Topic<T>, TopicTypeError> {
        self.inner.topics.open(name)
    }

    /// Returns the room with this name, which has only the members that join it through this system.
    ///
    /// `Node::presence` and `App::presence` return another room, which all nodes share.
    #[must_use]
    pub fn presence<V>(&self, room: impl AsRef<str>) -> Presence<V> {
        Presence::new(self.inner.rooms.clone(), room.as_ref())
    }

    /// Creates a topic that [`System::topic`] does not find. Its subscriptions end with the system.
    #[doc(hidden)]
    #[must_use]
    pub fn unlisted_topic<T: Clone + Send + 'static>(&self, name: &str) -> Topic<T> {
        self.inner.topics.unlisted(name)
    }

    /// Returns whether [`System::topic`] would find a topic with this name.
    #[doc(hidden)]
    #[must_use]
    pub fn has_topic(&self, name: &str) -> bool {
        self.inner.topics.contains(name)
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
        let trees = self.inner.supervisors.lock().running().count();
        trees
            + self.running().slots().filter(|it| matches!(it.head().place, Place::TopLevel)).count()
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

    /// Locks the list of running actors.
    pub(crate) fn running(&self) -> MutexGuard<'_, Running> {
        self.inner.running.lock()
    }

    /// Removes an actor that has ended for good.
    pub(crate) fn forget(&self, actor: &SlotHead) {
        self.running().remove(&actor.position);
        let Some(name) = &actor.name else { return };
        let mut names = self.inner.names.lock();
        if names.get(name).is_some_and(|holder| holder.head().id == actor.id) {
            names.remove(name);
        }
    }

    pub(crate) fn next_id(&self) -> u64 {
        self.inner.next_id.fetch_add(1, Ordering::Relaxed)
    }

    /// Returns the head of a new slot, for an actor whose type has the name `kind`.
    pub(crate) fn slot_head(
        &self,
        kind: &'static str,
        name: Option<String>,
        place: Place,
    ) -> SlotHead {
        let identity = (self.next_id(), WeakSystem(Arc::downgrade(&self.inner)));
        let mut head = SlotHead::new(identity, kind, place);
        head.name = name.map(Arc::from);
        head.is_audited = self.inner.auditor.is_some();
        head
    }

    /// Registers a new actor under its name, if it has one, and returns its first owner.
    pub(crate) fn claim<M: Message>(&self, slot: Arc<Slot<M>>) -> Result<SlotOwner<M>, SpawnError> {
        if !self.claim_name(&slot) {
            return Err(SpawnError::NameTaken(slot.head.label().to_owned()));
        }
        Ok(SlotOwner::new(slot))
    }

    /// Registers an actor under its name. Returns `false` if another actor has that name.
    fn claim_name<M: Message>(&self, slot: &Arc<Slot<M>>) -> bool {
        let Some(name) = &slot.head.name else { return true };
        let mut names = self.inner.names.lock();
        names.entry(name.clone()).or_insert_with(|| slot.clone()).head().id == slot.head.id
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
    pub(crate) fn is(&self, system: &System) -> bool {
        std::ptr::eq(self.0.as_ptr(), &*system.inner)
    }

    pub(crate) fn upgrade(&self) -> Option<System> {
        self.0.upgrade().map(|inner| System { inner })
    }
}

impl fmt::Debug for System {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("System").field(&self.inner.name).finish()
    }
}
