//! One actor that has a name, and this node's experience with it.

use std::any::Any;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::Mutex;
use tokio::time::Instant;

use super::{Listing, Named};
use crate::address::RemoteActor;
use crate::avoidance::Avoidance;
use crate::hooks;
use crate::message::Message;
use crate::slot::Slot;
use crate::watch::Watch;
use crate::wire::{ActorPath, Deliver, Imported};

/// An actor that has a name.
pub(crate) struct Instance {
    pub(super) path: ActorPath,
    pub(crate) refusals_are_exact: bool,
    place: Place,
    answers: AtomicU64,
    /// Set while `avoidance` records a failure, so that most answers take no lock.
    is_suspected: AtomicBool,
    avoidance: Mutex<Avoidance>,
}

enum Place {
    Here(Arc<dyn Deliver>),
    There(RemoteActor),
}

impl Instance {
    /// Returns `None` if the actor has ended.
    pub(super) fn new(listing: Listing, named: &Named) -> Option<Arc<Self>> {
        let Listing { path, actor, refusals_are_exact } = listing;
        let place = match actor {
            Imported::Here(actor) => Place::Here(actor),
            Imported::Gone => return None,
            Imported::There(route) => {
                let (path, runtime) = (path.clone(), named.runtime.clone());
                Place::There(RemoteActor { path, route, runtime })
            }
        };
        let (answers, is_suspected, avoidance) = Default::default();
        Some(Arc::new(Self { path, refusals_are_exact, place, answers, is_suspected, avoidance }))
    }

    /// Returns the name of the actor's node, and the actor's id. A local actor keeps both when its
    /// node begins a new incarnation.
    pub(super) fn identity(&self) -> (Arc<str>, u64) {
        (self.path.node.clone(), self.path.actor)
    }

    /// Returns the slot of a local actor, if its messages are of the type `M`.
    #[inline]
    pub(crate) fn slot<M: Message>(&self) -> Option<&Slot<M>> {
        let Place::Here(actor) = &self.place else { return None };
        (&**actor as &dyn Any).downcast_ref()
    }

    #[inline]
    pub(crate) fn remote(&self) -> Option<&RemoteActor> {
        let Place::There(remote) = &self.place else { return None };
        Some(remote)
    }

    /// Returns whether one of the actor's own hooks is running on this thread.
    pub(crate) fn is_own<M: Message>(&self) -> bool {
        self.slot::<M>().is_some_and(|slot| hooks::is_own(&slot.head))
    }

    pub(crate) fn watch(&self) -> Watch {
        match &self.place {
            Place::Here(actor) => actor.watch(),
            Place::There(remote) => remote.route.watch(&remote.path),
        }
    }

    /// Returns the number of its answers so far.
    #[inline]
    pub(crate) fn answers(&self) -> u64 {
        self.answers.load(Ordering::Relaxed)
    }

    pub(super) fn trial_at(&self) -> Option<Instant> {
        self.avoidance.lock().trial_at()
    }

    /// Records a failure.
    pub(super) fn suspect<R>(&self, record: impl FnOnce(&mut Avoidance) -> R) -> R {
        let mut avoidance = self.avoidance.lock();
        self.is_suspected.store(true, Ordering::Relaxed);
        record(&mut avoidance)
    }

    /// Records an answer. Returns whether failures were forgotten because of it.
    #[inline]
    pub(super) fn answered(&self) -> bool {
        self.answers.fetch_add(1, Ordering::Relaxed);
        if !self.is_suspected.load(Ordering::Relaxed) {
            return false;
        }
        let mut avoidance = self.avoidance.lock();
        self.is_suspected.store(false, Ordering::Relaxed);
        avoidance.answered();
        true
    }
}
