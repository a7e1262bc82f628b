//! The right of an owned actor to run.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use tokio::time::Instant;

use crate::hooks;

/// The right of an actor to run. It is checked whenever one of the actor's hooks is polled, and
/// whenever a hook sends a message.
#[derive(Debug)]
pub struct Grant {
    lease: Arc<Lease>,
    stamp: Option<Stamp>,
    is_revoked: AtomicBool,
}

/// The mark on messages from an owned actor, by which other nodes reject those of a former holder.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stamp {
    /// The hash of the owned name.
    pub name: u64,
    /// The epoch under which the actor holds the name.
    pub epoch: u64,
}

/// The time until which the owned actors of a node may run.
#[derive(Debug)]
pub struct Lease {
    origin: Instant,
    /// The end, counted from `origin`.
    until_nanos: AtomicU64,
}

impl Grant {
    /// Creates a grant that ends with the lease.
    #[must_use]
    pub fn new(lease: Arc<Lease>, stamp: Option<Stamp>) -> Arc<Self> {
        Arc::new(Self { lease, stamp, is_revoked: AtomicBool::new(false) })
    }

    /// Returns whether the actor may run now.
    #[must_use]
    pub fn is_valid(&self) -> bool {
        !self.is_revoked.load(Ordering::Acquire) && self.lease.is_valid()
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

impl Lease {
    /// Creates a lease that is not valid yet.
    #[must_use]
    pub fn new(origin: Instant) -> Arc<Self> {
        Arc::new(Self { origin, until_nanos: AtomicU64::new(0) })
    }

    /// Sets the end of the lease, counted from its origin.
    pub fn set_end(&self, until: Duration) {
        self.until_nanos.store(until.as_nanos() as u64, Ordering::Release);
    }

    /// Sets the end of the lease.
    pub fn end_at(&self, end: Instant) {
        self.set_end(end.saturating_duration_since(self.origin));
    }

    /// Returns the time until the end.
    #[must_use]
    pub fn remaining(&self) -> Duration {
        let until = Duration::from_nanos(self.until_nanos.load(Ordering::Acquire));
        until.saturating_sub(self.origin.elapsed())
    }

    /// Returns whether the end is still ahead.
    #[must_use]
    pub fn is_valid(&self) -> bool {
        (self.origin.elapsed().as_nanos() as u64) < self.until_nanos.load(Ordering::Acquire)
    }
}
