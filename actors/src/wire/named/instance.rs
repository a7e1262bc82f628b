//! One actor that has a name, and this node's experience with it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::Mutex;
use tokio::time::Instant;

use super::Listing;
use crate::address::Endpoint;
use crate::wire::ActorPath;
use crate::wire::avoidance::Avoidance;

/// An actor that has a name.
pub(crate) struct Instance {
    pub(super) path: ActorPath,
    pub(crate) actor: Endpoint,
    answers: AtomicU64,
    /// Set while `avoidance` records a failure, so that most answers take no lock.
    is_suspected: AtomicBool,
    avoidance: Mutex<Avoidance>,
}

impl Instance {
    /// Returns `None` if the actor has ended.
    pub(super) fn new(listing: Listing) -> Option<Arc<Self>> {
        let Listing { path, actor } = listing;
        let actor = Endpoint::new(&path, actor)?;
        let (answers, is_suspected, avoidance) = Default::default();
        Some(Arc::new(Self { path, actor, answers, is_suspected, avoidance }))
    }

    /// Returns the name of the actor's node, and the actor's id. A local actor keeps both when its
    /// node begins a new incarnation.
    pub(super) fn identity(&self) -> (Arc<str>, u64) {
        (self.path.node.clone(), self.path.actor)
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
