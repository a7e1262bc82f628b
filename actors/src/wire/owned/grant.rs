//! The right of an owned actor to run.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use super::Lease;
use super::departure::Departure;
use crate::lifecycle::hooks;

/// The right of an actor to run. It is checked whenever one of the actor's hooks is polled, and
/// whenever a hook sends a message.
#[derive(Debug)]
pub struct Grant {
    pub(crate) lease: Arc<Lease>,
    stamp: Option<Stamp>,
    is_revoked: AtomicBool,
    pub(crate) departure: OnceLock<Departure>,
}

/// The mark on messages from an owned actor, by which other nodes reject those of a former holder.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stamp {
    /// The hash of the owned name.
    pub name: u64,
    /// The epoch under which the actor holds the name.
    pub epoch: u64,
}

impl Grant {
    /// Creates a grant that ends with the lease.
    #[must_use]
    pub fn new(lease: Arc<Lease>, stamp: Option<Stamp>) -> Arc<Self> {
        Arc::new(Self {
            lease,
            stamp,
            is_revoked: AtomicBool::new(false),
            departure: OnceLock::new(),
        })
    }

    /// Returns whether the actor may run now.
    #[must_use]
    pub fn is_valid(&self) -> bool {
        !self.is_revoked.load(Ordering::Acquire) && self.lease.is_valid()
    }

    /// Returns whether the actor will never run again.
    pub(crate) fn is_lost(&self) -> bool {
        self.is_revoked.load(Ordering::Acquire) || self.lease.is_lost()
    }

    /// Ends the grant before its lease.
    pub fn revoke(&self) {
        self.is_revoked.store(true, Ordering::Release);
    }

    pub(crate) fn epoch(&self) -> Option<u64> {
        self.stamp.map(|stamp| stamp.epoch)
    }
}

impl Stamp {
    /// Returns the stamp of the owned actor whose hook is running on this thread.
    #[inline]
    #[must_use]
    pub fn current() -> Option<Self> {
        hooks::with_grant(|grant| grant.stamp).flatten()
    }
}
