//! The part of a slot that does not depend on the type of its messages.

use std::any::TypeId;
use std::fmt;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};
use umbel_supervision::__private::contained;

use crate::error::dead_letter::{DeadLetter, DeadLetterReason};
use crate::error::exit::Exit;
use crate::lifecycle::watch::Watch;
use crate::lifecycle::{AnyIncarnation, Event, Request};
use crate::message::Addressee;
use crate::system::WeakSystem;
use crate::system::inspect::NOT_LISTED;
use crate::testing::audit::Step;
use crate::wire::owned::Grant;

/// The identity of an actor, its place in the system, and its observers.
pub(crate) struct SlotHead {
    pub(crate) id: u64,
    /// The name of the actor in its system.
    pub(crate) name: Option<Arc<str>>,
    /// The name of the actor's type.
    pub(crate) kind: &'static str,
    pub(crate) place: Place,
    pub(crate) system: WeakSystem,
    /// The position in the list of running actors. The lock of that list guards it.
    pub(crate) position: AtomicU32,
    /// The right to run, if the cluster owns the actor.
    pub(crate) grant: OnceLock<Arc<Grant>>,
    /// The number of addresses that keep the actor running, if it stops with the last one.
    pub(crate) addresses: Option<AtomicUsize>,
    /// The number of [owners](super::SlotOwner).
    pub(super) owners: AtomicUsize,
    /// True if the system has an audit.
    pub(crate) is_audited: bool,
    is_dismissed: AtomicBool,
    is_gone: AtomicBool,
    /// Notified when an incarnation begins or ends, and when the actor is dismissed or gone.
    pub(super) changed: Notify,
    /// Boxed, because most actors have none.
    observers: Mutex<Option<Box<Observers>>>,
}

/// The place of an actor in its system, which decides what ends and restarts it.
pub(crate) enum Place {
    /// Directly under the system.
    TopLevel,
    /// Under a supervisor.
    Supervised,
    /// In a test, which reads the mailbox itself.
    Test,
    /// Under another actor.
    Child {
        parent: Arc<dyn AnyIncarnation>,
        /// The id of the highest actor above it.
        top: u64,
        /// True if the child has a restart policy.
        is_restarted: bool,
    },
}

#[derive(Default)]
struct Observers {
    /// The watches of the current incarnation, or of the next one if there is none.
    watchers: Vec<oneshot::Sender<Exit>>,
    /// Functions to call when the actor has ended for good.
    on_gone: Vec<Box<dyn FnOnce() + Send>>,
    /// Functions to call when the actor stops or resumes taking messages: one for each node that
    /// has registered it.
    listeners: Vec<Arc<dyn Fn() + Send + Sync>>,
    /// The ids under which other nodes reach the actor's recipients, by the types of their functions.
    recipients: Vec<(TypeId, u64)>,
}

impl SlotHead {
    pub(crate) fn new((id, system): (u64, WeakSystem), kind: &'static str, place: Place) -> Self {
        Self {
            id,
            name: None,
            kind,
            place,
            system,
            position: AtomicU32::new(NOT_LISTED),
            grant: OnceLock::new(),
            addresses: None,
            owners: AtomicUsize::new(0),
            is_audited: false,
            is_dismissed: AtomicBool::new(false),
            is_gone: AtomicBool::new(false),
            changed: Notify::new(),
            observers: Mutex::default(),
        }
    }

    pub(super) fn gone() -> Self {
        let head = Self::new(Default::default(), "gone", Place::TopLevel);
        Self { is_gone: AtomicBool::new(true), ..head }
    }

    /// Returns the name of the actor, or that of its type.
    pub(crate) fn label(&self) -> &str {
        self.name.as_deref().unwrap_or(self.kind)
    }

    /// Returns the id of the highest actor above this one, or its own.
    pub(crate) fn top(&self) -> u64 {
        match self.place {
            Place::Child { top, .. } => top,
            Place::TopLevel | Place::Supervised | Place::Test => self.id,
        }
    }

    /// Returns whether something may start the actor again after its end.
    pub(super) fn is_restarted(&self) -> bool {
        matches!(self.place, Place::Supervised | Place::Child { is_restarted: true, .. })
            && !self.is_dismissed()
    }

    /// Returns whether the actor has ended for good.
    pub(crate) fn is_gone(&self) -> bool {
        self.is_gone.load(Ordering::Acquire)
    }

    /// Returns whether its parent or the system has asked the actor to end for good.
    pub(crate) fn is_dismissed(&self) -> bool {
        self.is_dismissed.load(Ordering::SeqCst)
    }

    pub(super) fn dismiss(&self) {
        self.is_dismissed.store(true, Ordering::SeqCst);
        self.changed.notify_waiters();
    }

    /// Asks an incarnation of the actor to end, for its supervisor, its parent or the system. A drain
    /// for which a shutdown has no time left becomes a stop.
    pub(crate) fn dismiss_incarnation(
        &self,
        incarnation: &Arc<dyn AnyIncarnation>,
        request: Request,
    ) {
        incarnation.lifecycle().record(Event::Dismissed);
        incarnation.request(request);
        // Read after the request: either this or the shutdown sees the other.
        if request == Request::Drain && self.system.upgrade().is_some_and(|it| it.is_hurried()) {
            incarnation.request(Request::Stop);
        }
    }

    /// Waits until a condition holds that the actor's dismissal or its end brings about.
    pub(crate) async fn until(&self, holds: fn(&Self) -> bool) {
        loop {
            let changed = pin!(self.changed.notified());
            if holds(self) {
                return;
            }
            changed.await;
        }
    }

    /// Watches the current incarnation, or the next one if there is none.
    pub(crate) fn watch(&self) -> Watch {
        let mut observers = self.observers.lock();
        if self.is_gone() {
            return Watch::ended(Exit::NoSuchActor);
        }
        let watchers = &mut observers.get_or_insert_default().watchers;
        // Remove dropped watches before the list would grow.
        if watchers.len() == watchers.capacity() {
            watchers.retain(|watcher| !watcher.is_closed());
        }
        let (sender, ended) = oneshot::channel();
        watchers.push(sender);
        Watch::new(ended, Exit::NoSuchActor)
    }

    pub(super) fn take_watchers(&self) -> Vec<oneshot::Sender<Exit>> {
        self.audit(|| Step::Notified);
        let mut observers = self.observers.lock();
        observers.as_mut().map(|it| std::mem::take(&mut it.watchers)).unwrap_or_default()
    }

    /// Calls `then` when the actor has ended for good, or at once if it has.
    pub(super) fn on_gone(&self, then: Box<dyn FnOnce() + Send>) {
        let mut observers = self.observers.lock();
        if !self.is_gone() {
            return observers.get_or_insert_default().on_gone.push(then);
        }
        drop(observers);
        then();
    }

    pub(super) fn add_listener(&self, listener: Arc<dyn Fn() + Send + Sync>) {
        self.observers.lock().get_or_insert_default().listeners.push(listener);
    }

    /// Reports that the actor has stopped or resumed taking messages.
    pub(super) fn call_listeners(&self) {
        let listeners = self.observers.lock().as_ref().map(|it| it.listeners.clone());
        listeners.iter().flatten().for_each(|listener| listener());
    }

    /// Returns the id under which other nodes reach a recipient. All recipients with one function
    /// share it.
    pub(crate) fn recipient_id(&self, function: TypeId) -> u64 {
        let mut observers = self.observers.lock();
        let known = &mut observers.get_or_insert_default().recipients;
        if let Some((_, id)) = known.iter().find(|(known, _)| *known == function) {
            return *id;
        }
        let id = self.system.upgrade().map_or(0, |system| system.next_id());
        known.push((function, id));
        id
    }

    /// Records that the actor has ended for good. `clean_up` runs before any observer learns of it.
    pub(super) fn end_for_good(&self, clean_up: &dyn Fn()) {
        let observers = {
            let mut observers = self.observers.lock();
            self.is_gone.store(true, Ordering::Release);
            observers.take()
        };
        // Dead letters go to subscribers, whose code may panic.
        let _ = contained::run(clean_up);
        self.audit(|| Step::Gone);
        self.changed.notify_waiters();
        for callback in observers.into_iter().flat_map(|observers| observers.on_gone) {
            let _ = contained::run(callback);
        }
        if let Place::Child { parent, .. } = &self.place {
            parent.lifecycle().remove_child(self.id);
        }
    }

    /// Reports accepted messages that the actor, or one of its entities, will not handle.
    pub(crate) fn lose(&self, to: Addressee, message: &str, count: u64, why: DeadLetterReason) {
        let Some(system) = self.system.upgrade().filter(|_| count > 0) else { return };
        self.audit(|| Step::Lost(count));
        // The request never entered a mailbox, and its caller learns that it was not executed.
        let is_refused = to == Addressee::Service
            && matches!(
                why,
                DeadLetterReason::Unread(Exit::NoSuchActor) | DeadLetterReason::Undeliverable(_)
            );
        let label = self.label().to_string();
        let to = match to {
            Addressee::Actor | Addressee::Service => label,
            // A worker is named by its type of entities and an epoch.
            Addressee::Entity(key) => {
                format!("{}/{key}", label.rsplit_once('@').map_or(&*label, |it| it.0))
            }
            Addressee::Internal => return,
        };
        if !is_refused {
            self.record_loss(|losses| losses.add_messages(count, || format!("{message} to {to}")));
        }
        system.dead_letter(DeadLetter::new(to, message, count, why));
    }
}

impl fmt::Display for SlotHead {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.label(), self.id)
    }
}
