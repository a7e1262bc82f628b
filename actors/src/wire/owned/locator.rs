//! The target of an address that follows its actor from node to node.

use std::any::TypeId;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::time::Instant;

use super::held_back::HeldBack;
use crate::address::{ASK_DEADLINE, Endpoint};
use crate::error::exit::Exit;
use crate::lifecycle::watch::{EarlyWatches, Watch};
use crate::system::System;
use crate::wire::{ActorPath, Imported};

/// The changing location of an owned actor.
pub struct Locator {
    /// The name in the actor's path, in the place of a node's.
    pub(crate) name: Arc<str>,
    /// The number that tells the actor from others of its name, or 0 for any actor of the name.
    pub(crate) instance: u64,
    since: AtomicU64,
    is_frozen: AtomicBool,
    pub(crate) system: System,
    pub(crate) held_back: HeldBack,
    /// Maximum time that a sender waits for a holder that it can reach.
    pub(crate) patience: Duration,
    pub(crate) runtime: Handle,
    pub(crate) location: watch::Sender<Location>,
    /// The end of the last move.
    moved_at: Mutex<Option<Instant>>,
    /// By the type of the slot that they expect. The location changes only under this lock.
    watches: Mutex<Vec<(TypeId, EarlyWatches)>>,
}

/// The location of an owned actor, as far as this node knows it.
#[derive(Clone, Debug)]
pub enum Location {
    /// The actor runs.
    At(Arc<Placement>),
    /// The actor is starting. Senders wait.
    Pending,
    /// The actor is finishing its work before a planned move. Tells can be held back.
    Moving,
    /// This node has no session, or no node offers the actor.
    NoOwner,
    /// The actor has ended for good.
    Gone,
}

/// An owned actor on one node, under one epoch. Each sender holds it while it sends.
pub struct Placement {
    epoch: u64,
    path: ActorPath,
    /// `None` if the actor has ended.
    pub(crate) actor: Option<Endpoint>,
    in_use: watch::Sender<()>,
}

impl Locator {
    /// Creates the locator of the actor whose addresses travel under a name and an instance.
    #[must_use]
    pub fn new(
        (name, instance): (Arc<str>, u64),
        system: System,
        patience: Duration,
        runtime: Handle,
    ) -> Arc<Self> {
        let (since, is_frozen, held_back, moved_at, watches) = Default::default();
        let location = watch::Sender::new(Location::Pending);
        Arc::new(Self {
            name,
            instance,
            since,
            is_frozen,
            system,
            held_back,
            patience,
            runtime,
            location,
            moved_at,
            watches,
        })
    }

    /// Returns an index of the cluster's table at which the actor existed. An older copy cannot know it.
    #[must_use]
    pub fn since(&self) -> u64 {
        self.since.load(Ordering::Relaxed)
    }

    /// Records an index at which the actor existed.
    pub fn existed_at(&self, index: u64) {
        self.since.fetch_max(index, Ordering::Relaxed);
    }

    /// Sets whether senders wait because this node has no lease. Its location may then be outdated.
    pub fn set_frozen(&self, is_frozen: bool) {
        if self.is_frozen.swap(is_frozen, Ordering::AcqRel) != is_frozen {
            *self.moved_at.lock() = Some(Instant::now());
            self.location.send_modify(|_| {});
        }
    }

    #[inline]
    pub(crate) fn is_frozen(&self) -> bool {
        self.is_frozen.load(Ordering::Acquire)
    }

    /// Returns whether accepted messages still wait on this node.
    #[must_use]
    pub fn holds_back(&self) -> bool {
        !self.held_back.is_empty()
    }

    /// Returns the default deadline of an ask that begins now. It allows for a failover if no holder
    /// can be reached.
    pub(crate) fn ask_deadline(&self) -> Duration {
        let Location::At(placement) = &*self.location.borrow() else { return self.patience };
        match &placement.actor {
            _ if self.is_frozen() => self.patience,
            Some(Endpoint::Local(_)) => ASK_DEADLINE,
            Some(Endpoint::Remote(remote)) if remote.route.is_linked() => ASK_DEADLINE,
            Some(Endpoint::Remote(_)) | None => self.patience,
        }
    }

    pub(crate) fn path(&self) -> ActorPath {
        ActorPath { node: self.name.clone(), incarnation: self.since(), actor: self.instance }
    }

    /// Returns the current location.
    #[inline]
    #[must_use]
    pub fn get(&self) -> Location {
        self.location.borrow().clone()
    }

    /// Sets the location and wakes the waiting senders. Returns the previous one.
    pub fn replace(&self, location: Location) -> Location {
        let mut watches = self.watches.lock();
        if location.is_settled() {
            for (slot_type, early) in std::mem::take(&mut *watches) {
                early.begin(|| location.watch(slot_type));
            }
        }
        if matches!(*self.location.borrow(), Location::Moving) {
            *self.moved_at.lock() = Some(Instant::now());
        }
        self.location.send_replace(location)
    }

    /// Returns `since`, or the last time after it at which the actor was moving or this node frozen.
    /// Both have their own limits, so they do not count against a sender's patience.
    pub(crate) fn after_move(&self, since: Instant) -> Instant {
        if matches!(*self.location.borrow(), Location::Moving) || self.is_frozen() {
            return Instant::now();
        }
        self.moved_at.lock().map_or(since, |at| at.max(since))
    }

    /// Watches the actor, or the next one if it is starting or moving.
    pub(crate) fn watch(&self, slot_type: TypeId) -> Watch {
        let mut watches = self.watches.lock();
        let location = self.get();
        if location.is_settled() {
            drop(watches);
            return location.watch(slot_type);
        }
        let place = watches.iter().position(|(of, _)| *of == slot_type).unwrap_or_else(|| {
            watches.push((slot_type, EarlyWatches::default()));
            watches.len() - 1
        });
        let begun = watches[place].1.add();
        Watch::deferred(&self.runtime, async { begun.await.ok() })
    }
}

impl Location {
    fn is_settled(&self) -> bool {
        !matches!(self, Self::Pending | Self::Moving)
    }

    fn watch(&self, slot_type: TypeId) -> Watch {
        let Self::At(placement) = self else { return Watch::ended(Exit::NoSuchActor) };
        let actor = placement.actor.as_ref();
        let actor =
            actor.filter(|it| !matches!(it, Endpoint::Local(slot) if !slot.is_of(slot_type)));
        actor.map_or_else(|| Watch::ended(Exit::NoSuchActor), |it| it.borrowed().watch())
    }
}

impl Placement {
    /// Creates the placement of the actor that `path` was resolved to.
    #[must_use]
    pub fn new(epoch: u64, path: ActorPath, actor: Imported) -> Arc<Self> {
        let actor = Endpoint::new(&path, actor);
        Arc::new(Self { epoch, path, actor, in_use: watch::Sender::default() })
    }

    /// Returns the epoch.
    #[inline]
    #[must_use]
    pub fn epoch(&self) -> u64 {
        self.epoch
    }

    /// Returns whether the actor is reached through another incarnation of its node.
    #[must_use]
    pub fn predates(&self, incarnation: u64) -> bool {
        matches!(self.actor, Some(Endpoint::Remote(_))) && self.path.incarnation != incarnation
    }

    /// Waits until all senders have finished that found the actor here. The placement must no
    /// longer be a [`Location`].
    pub async fn vacated(self: Arc<Self>) {
        let mut in_use = self.in_use.subscribe();
        drop(self);
        // Nothing is ever sent, so this returns when the last sender drops the placement.
        let _ = in_use.changed().await;
    }
}

impl fmt::Debug for Placement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} under epoch {}", self.path, self.epoch)
    }
}
