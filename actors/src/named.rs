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
use tokio::sync::Notify;
use tokio::time::Instant;

use self::choice::Choice;
pub(crate) use self::instance::Instance;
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
    /// True if a refusal from its node proves that the request was not handled.
    pub refusals_are_exact: bool,
}

/// The purpose for which an instance is chosen.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// Pins the instance, so that later messages follow this one.
    Tell,
    /// May be the trial of an avoided instance.
    Ask,
    /// Sends nothing.
    Look,
}

struct Chosen {
    version: u64,
    instance: Arc<Instance>,
    is_pinned: bool,
    trial_at: Option<Instant>,
}

#[derive(Default)]
struct State {
    instances: BTreeMap<ActorPath, Arc<Instance>>,
    /// The node's name and the id of the actor that got the last tell. A local actor keeps both when
    /// its node begins a new incarnation.
    pinned: Option<(Arc<str>, u64)>,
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
        match chosen.as_ref().filter(|chosen| chosen.version == version && chosen.serves(purpose)) {
            Some(chosen) => work(Some(&chosen.instance)),
            None => work(self.choose(purpose).as_ref()),
        }
    }

    /// Returns the instance for the next message, or `None` if no actor has the name.
    pub(crate) fn instance(&self, purpose: Purpose) -> Option<Arc<Instance>> {
        self.with_instance(purpose, |instance| instance.cloned())
    }

    /// Waits until the name leads to an instance other than `known`, and returns it.
    pub(crate) async fn other_than(&self, known: Option<&Arc<Instance>>) -> Arc<Instance> {
        loop {
            let changed = pin!(self.changed.notified());
            let is_other = |it: &Arc<Instance>| known.is_none_or(|known| !Arc::ptr_eq(known, it));
            if let Some(instance) = self.instance(Purpose::Look).filter(is_other) {
                return instance;
            }
            changed.await;
        }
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
                "an actor does not answer; this node prefers the other actors of its name until it does",
            );
        }
        self.choose_again();
    }

    /// Records that an instance has ended or cannot be reached. Returns whether it was avoided
    /// already, so that there may be no better one.
    pub(crate) fn refused(&self, instance: &Instance) -> bool {
        let was_avoided = instance.trial_at().is_some();
        instance.suspect(|avoidance| avoidance.refused(Instant::now()));
        self.choose_again();
        was_avoided
    }

    /// Chooses at once, because a pinned instance is left only while its failure is recent.
    fn choose_again(&self) {
        self.invalidate();
        self.choose(Purpose::Look);
    }

    #[cold]
    fn choose(&self, purpose: Purpose) -> Option<Arc<Instance>> {
        // Declared before the lock, and so dropped after it: an actor's slot can hold values of the user.
        let (known, _former);
        let mut state = self.state.lock();
        let (version, now) = (self.version.load(Ordering::Acquire), Instant::now());
        known = std::mem::take(&mut state.instances);
        let instances: Vec<_> = (self.directory.instances().into_iter())
            .filter_map(|it| known.get(&it.path).cloned().or_else(|| Instance::new(it, self)))
            .collect();
        state.instances = instances.iter().map(|it| (it.path.clone(), it.clone())).collect();

        let trials: Vec<_> = instances.iter().map(|it| it.trial_at()).collect();
        let identity = |it: &Instance| Some((it.path.node.clone(), it.path.actor));
        let pinned = instances.iter().position(|it| identity(it) == state.pinned);
        let Some(Choice { index, trial }) = Choice::among(&trials, pinned, now) else {
            _former = self.chosen.swap(None);
            return None;
        };
        let instance = instances[index].clone();
        let is_pinned = purpose == Purpose::Tell || pinned == Some(index);
        state.pinned = identity(&instance).filter(|_| is_pinned);

        let trial = trial.filter(|_| !is_pinned);
        if let Some((tried, _)) = trial.filter(|(_, at)| purpose == Purpose::Ask && *at <= now) {
            instances[tried].suspect(|avoidance| avoidance.begin_trial(now));
            _former = self.chosen.swap(None);
            return Some(instances[tried].clone());
        }
        let trial_at = trial.map(|(_, at)| at);
        let chosen = Chosen { version, instance: instance.clone(), is_pinned, trial_at };
        _former = self.chosen.swap(Some(Arc::new(chosen)));
        Some(instance)
    }
}

impl Chosen {
    #[inline]
    fn serves(&self, purpose: Purpose) -> bool {
        match purpose {
            Purpose::Tell => self.is_pinned,
            Purpose::Ask => self.trial_at.is_none_or(|at| Instant::now() < at),
            Purpose::Look => true,
        }
    }
}

impl fmt::Debug for Named {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Named({})", self.directory)
    }
}
