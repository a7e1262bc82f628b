//! The time for which owned actors may run.

use std::collections::BTreeSet;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, timeout_at};

/// The time until which the owned actors of a node may run. After that time it is either frozen or lost.
#[derive(Debug)]
pub struct Lease {
    origin: Instant,
    /// The end, counted from `origin`.
    until_nanos: AtomicU64,
    /// True if the actors wait for a later end when this one has passed.
    freezes: AtomicBool,
    frozen: Mutex<Frozen>,
    revoked: Notify,
    /// Each incarnation under this lease has a receiver.
    users: watch::Sender<()>,
}

/// The tasks that wait for a thaw.
#[derive(Debug, Default)]
struct Frozen {
    tasks: Vec<Waker>,
    /// The identities of those wakers. A task can be woken many times while it is frozen.
    known: BTreeSet<(usize, usize)>,
    thawed_at: Option<Instant>,
}

impl Lease {
    /// Creates a lease that is not valid yet. Its actors fail at its end.
    #[must_use]
    pub fn new(origin: Instant) -> Arc<Self> {
        let (until_nanos, freezes, frozen, revoked, users) = Default::default();
        Arc::new(Self { origin, until_nanos, freezes, frozen, revoked, users })
    }

    /// Creates a lease that is not valid yet. Its actors wait at its end, until it is extended or revoked.
    #[must_use]
    pub fn freezing(origin: Instant) -> Arc<Self> {
        let lease = Self::new(origin);
        lease.freezes.store(true, Ordering::Release);
        lease
    }

    /// Sets the end of the lease, counted from its origin. Frozen actors go on if it is ahead.
    pub fn set_end(&self, until: Duration) {
        let mut frozen = self.frozen.lock();
        let before = self.until_nanos.swap(until.as_nanos() as u64, Ordering::AcqRel);
        if (1..=self.origin.elapsed().as_nanos() as u64).contains(&before) {
            frozen.thawed_at = Some(Instant::now());
        }
        frozen.known.clear();
        let tasks = std::mem::take(&mut frozen.tasks);
        drop(frozen);
        tasks.into_iter().for_each(Waker::wake);
    }

    /// Sets the end of the lease.
    pub fn end_at(&self, end: Instant) {
        self.set_end(end.saturating_duration_since(self.origin));
    }

    /// Ends the lease for good. Its actors fail, also frozen ones.
    pub fn revoke(&self) {
        self.freezes.store(false, Ordering::Release);
        self.set_end(Duration::ZERO);
        self.revoked.notify_waiters();
    }

    /// Returns whether the end is still ahead.
    #[must_use]
    pub fn is_valid(&self) -> bool {
        (self.origin.elapsed().as_nanos() as u64) < self.until_nanos.load(Ordering::Acquire)
    }

    /// Returns whether the actors wait for an extension.
    #[must_use]
    pub fn is_frozen(&self) -> bool {
        self.freezes.load(Ordering::Acquire) && !self.is_valid()
    }

    /// Returns whether the actors must end.
    #[must_use]
    pub fn is_lost(&self) -> bool {
        !self.freezes.load(Ordering::Acquire) && !self.is_valid()
    }

    /// Is pending while the lease is frozen.
    pub fn poll_thaw(&self, cx: &Context<'_>) -> Poll<()> {
        if !self.is_frozen() {
            return Poll::Ready(());
        }
        let (mut frozen, task) = (self.frozen.lock(), cx.waker());
        if frozen.known.insert((task.data().addr(), std::ptr::from_ref(task.vtable()).addr())) {
            frozen.tasks.push(task.clone());
        }
        if self.is_frozen() { Poll::Pending } else { Poll::Ready(()) }
    }

    /// Polls `work` only while the lease is valid. Returns `None` if the lease is lost first.
    pub async fn run<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        let (mut work, mut revoked) = (pin!(work), pin!(self.revoked.notified()));
        let gated = poll_fn(|cx| match revoked.as_mut().poll(cx) {
            Poll::Ready(()) => Poll::Ready(None),
            Poll::Pending => self.poll_under(work.as_mut(), cx),
        });
        gated.await
    }

    /// Polls as [`run`](Self::run) does, but a revocation wakes only a frozen task.
    pub(crate) fn poll_under<F: Future + ?Sized>(
        &self,
        work: Pin<&mut F>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<F::Output>> {
        ready!(self.poll_thaw(cx));
        if self.is_lost() { Poll::Ready(None) } else { work.poll(cx).map(Some) }
    }

    /// Returns the time after which the lease is lost without an extension. A freezing one has no such limit.
    #[must_use]
    pub fn lost_in(&self) -> Duration {
        if self.freezes.load(Ordering::Acquire) {
            return Duration::MAX;
        }
        let until = Duration::from_nanos(self.until_nanos.load(Ordering::Acquire));
        until.saturating_sub(self.origin.elapsed())
    }

    /// Returns the time at which the actors last went on after a freeze.
    #[must_use]
    pub fn thawed_at(&self) -> Option<Instant> {
        self.frozen.lock().thawed_at
    }

    /// Returns the result of `work`, or `None` if it takes longer than `within`. That time begins anew at a thaw.
    pub async fn timeout<T>(&self, within: Duration, work: impl Future<Output = T>) -> Option<T> {
        let (mut work, mut since) = (pin!(work), Instant::now());
        loop {
            let deadline = crate::runtime::clock::after(within.saturating_sub(since.elapsed()));
            if let Ok(result) = timeout_at(deadline, &mut work).await {
                return Some(result);
            }
            poll_fn(|cx| self.poll_thaw(cx)).await;
            since = self.thawed_at().filter(|at| *at > since)?;
        }
    }

    /// Waits until all actors and entities under this lease have been dropped.
    pub async fn unused(&self) {
        self.users.closed().await;
    }

    pub(crate) fn add_user(&self) -> watch::Receiver<()> {
        self.users.subscribe()
    }
}
