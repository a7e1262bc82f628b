//! The target of an address that follows a name of the cluster's registry.

mod choice;
mod instance;

use std::collections::BTreeMap;
use std::fmt;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use arc_swap::ArcSwapOption;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::{Notify, oneshot};
use tokio::time::Instant;

use self::choice::Choice;
pub(crate) use self::instance::Instance;
use crate::lifecycle::watch::{EarlyWatches, Watch};
use crate::system::System;
use crate::wire::{ActorPath, Imported};

/// The actors that have one name, and the one among them that this node sends to. All addresses of
/// the name on a node share it. It has no task: the first sender after a change chooses again.
pub struct Named {
    /// The name in the path of the address, in the place of a node's.
    pub(crate) name: Arc<str>,
    pub(crate) directory: Box<dyn Directory>,
    pub(crate) system: System,
    pub(crate) runtime: Option<Handle>,
    /// Incremented by each change that can lead to another choice.
    version: AtomicU64,
    changed: Notify,
    /// The last choice, which senders read without a lock. Written only under the lock of `state`.
    chosen: ArcSwapOption<Chosen>,
    state: Mutex<State>,
}

/// The registry's knowledge of one name. Its `Display` gives that name.
pub trait Directory: fmt::Display + Send + Sync + 'static {
    /// Returns the actors that have the name, in the order in which this node prefers them.
    fn instances(&self) -> Vec<Listing>;

    /// Returns the reason why there is none, for a sender that has waited this long.
    fn why_none(&self, waited: Duration) -> String;
}

/// An actor that has a name.
#[derive(Debug)]
pub struct Listing {
    /// The path of the actor.
    pub path: ActorPath,
    /// The actor.
    pub actor: Imported,
}

/// The purpose for which an instance is chosen.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// Pins the instance, so that later tells follow this one.
    Tell,
    /// May be the trial of an avoided instance.
    Ask,
    /// Sends nothing.
    Look,
}

struct Chosen {
    version: u64,
    /// The instance for asks. It is the pinned one, unless that is avoided.
    asked: Arc<Instance>,
    pinned: Option<Arc<Instance>>,
    trial_at: Option<Instant>,
}

#[derive(Default)]
struct State {
    instances: BTreeMap<ActorPath, Arc<Instance>>,
    /// The [identity](Instance::identity) of the actor that got the last tell.
    pinned: Option<(Arc<str>, u64)>,
    watches: EarlyWatches,
}

impl Named {
    /// Creates the target of the addresses that travel under `name`.
    #[must_use]
    pub fn new(
        name: Arc<str>,
        directory: impl Directory,
        system: System,
        runtime: Option<Handle>,
    ) -> Arc<Self> {
        let (version, changed, chosen, state) = Default::default();
        let directory = Box::new(directory);
        Arc::new(Self { name, directory, system, runtime, version, changed, chosen, state })
    }

    /// Makes the next sender choose again, and wakes those that wait. Never calls the directory, so
    /// the caller may hold the registry's lock.
    pub fn invalidate(&self) {
        self.version.fetch_add(1, Ordering::AcqRel);
        self.changed.notify_waiters();
    }

    pub(crate) fn path(&self) -> ActorPath {
        ActorPath { node: self.name.clone(), incarnation: 0, actor: 0 }
    }

    /// Passes the instance for the next message to `work`, or `None` if no actor has the name.
    #[inline]
    pub(crate) fn with_instance<R>(
        &self,
        purpose: Purpose,
        work: impl FnOnce(Option<&Arc<Instance>>) -> R,
    ) -> R {
        let chosen = self.chosen.load();
        let version = self.version.load(Ordering::Acquire);
        let current = chosen.as_ref().filter(|chosen| chosen.version == version);
        match current.and_then(|chosen| chosen.instance(purpose)) {
            Some(instance) => work(Some(instance)),
            None => work(self.choose(purpose).as_ref()),
        }
    }

    /// Returns the instance for the next message, or `None` if no actor has the name.
    pub(crate) fn instance(&self, purpose: Purpose) -> Option<Arc<Instance>> {
        self.with_instance(purpose, |instance| instance.cloned())
    }

    /// Waits until the name leads to an instance other than `known`, and returns it.
    pub(crate) async fn other_than(
        &self,
        known: Option<&Arc<Instance>>,
        purpose: Purpose,
    ) -> Arc<Instance> {
        loop {
            let changed = pin!(self.changed.notified());
            let is_other = |it: &Arc<Instance>| known.is_none_or(|known| !Arc::ptr_eq(known, it));
            if let Some(instance) = self.instance(purpose).filter(is_other) {
                return instance;
            }
            changed.await;
        }
    }

    /// Watches the next instance that is chosen.
    pub(crate) fn watch_next(&self) -> oneshot::Receiver<Watch> {
        let begun = self.state.lock().watches.add();
        // Another thread may have just chosen one.
        self.choose(Purpose::Look);
        begun
    }

    /// Records that an instance has answered a request.
    #[inline]
    pub(crate) fn answered(&self, instance: &Instance) {
        if instance.answered() {
            self.invalidate();
        }
    }

    /// Records that an instance has answered nothing while a request waited for it.
    pub(crate) fn timed_out(&self, instance: &Instance, waited: Duration) {
        if instance.suspect(|avoidance| avoidance.timed_out(Instant::now(), waited)) {
            tracing::warn!(
                target: "umbel", name = %self.directory, actor = %instance.path,
                "an actor does not answer; this node asks the other actors of its name until it does",
            );
        }
        self.invalidate();
    }

    /// Records that an instance has ended or cannot be reached. Returns whether it was avoided
    /// already, so that there may be no better one.
    pub(crate) fn refused(&self, instance: &Instance) -> bool {
        let was_avoided = instance.trial_at().is_some();
        instance.suspect(|avoidance| avoidance.refused(Instant::now()));
        self.state.lock().pinned.take_if(|pinned| *pinned == instance.identity());
        self.invalidate();
        was_avoided
    }

    #[cold]
    fn choose(&self, purpose: Purpose) -> Option<Arc<Instance>> {
        // Declared before the lock, and so dropped after it: an actor's slot can hold values of the user.
        let (known, _former);
        let mut state = self.state.lock();
        let (version, now) = (self.version.load(Ordering::Acquire), Instant::now());
        known = std::mem::take(&mut state.instances);
        let mut instances: Vec<_> = (self.directory.instances().into_iter())
            .filter_map(|it| known.get(&it.path).cloned().or_else(|| Instance::new(it)))
            .collect();
        state.instances = instances.iter().map(|it| (it.path.clone(), it.clone())).collect();

        let pinned = instances.iter().position(|it| Some(it.identity()) == state.pinned);
        if let Some(pinned) = pinned {
            instances[..=pinned].rotate_right(1);
        }
        let trials: Vec<_> = instances.iter().map(|it| it.trial_at()).collect();
        let Some(Choice { index, mut trial }) = Choice::among(&trials) else {
            _former = self.chosen.swap(None);
            return None;
        };
        let asked = instances[index].clone();
        std::mem::take(&mut state.watches).begin(|| asked.actor.borrowed().watch());
        let mut pinned = pinned.map(|_| instances[0].clone());
        if pinned.is_none() && purpose == Purpose::Tell {
            (pinned, trial) = (Some(asked.clone()), None);
        }
        state.pinned = pinned.as_deref().map(Instance::identity);
        if let Some((tried, _)) = trial.filter(|(_, at)| purpose == Purpose::Ask && *at <= now) {
            instances[tried].suspect(|avoidance| avoidance.begin_trial(now));
            _former = self.chosen.swap(None);
            return Some(instances[tried].clone());
        }
        let instance = pinned.clone().filter(|_| purpose == Purpose::Tell).unwrap_or(asked.clone());
        let chosen = Chosen { version, asked, pinned, trial_at: trial.map(|(_, at)| at) };
        _former = self.chosen.swap(Some(Arc::new(chosen)));
        Some(instance)
    }
}

impl Chosen {
    /// Returns the instance for a purpose, or `None` if the sender has to choose again.
    #[inline]
    fn instance(&self, purpose: Purpose) -> Option<&Arc<Instance>> {
        match purpose {
            Purpose::Tell => self.pinned.as_ref(),
            Purpose::Ask if self.trial_at.is_some_and(|at| at <= Instant::now()) => None,
            Purpose::Ask | Purpose::Look => Some(&self.asked),
        }
    }
}

impl fmt::Debug for Named {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Named({})", self.directory)
    }
}
