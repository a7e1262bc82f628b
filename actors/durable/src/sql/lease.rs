//! Connections that stay out of the pool between calls.
//!
//! A pool checks a connection twice for each use. These two round trips would triple those of a call. A busy
//! store makes them ten times a second instead.

use std::collections::VecDeque;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::{oneshot, watch};
use tokio::time::{Instant, timeout, timeout_at};
use umbel_database::sqlx::pool::PoolConnection;
use umbel_database::sqlx::{Any, AnyConnection};
use umbel_database::{AcquireError, Database, DatabaseKind};

/// The time after which a connection goes back to the pool.
const TERM: Duration = Duration::from_millis(100);

/// The time after which a connection to a server is closed if the pool's check of it gets no answer.
pub(crate) const RETURN_WITHIN: Duration = Duration::from_secs(2);

/// The leases that no call uses.
#[derive(Default)]
pub(crate) struct Leases {
    idle: Arc<Mutex<Vec<Lease>>>,
    /// A channel with a receiver for each connection that is on its way to its pool.
    returning: watch::Sender<()>,
    /// The calls that wait for a lease, in order.
    waiters: Mutex<VecDeque<oneshot::Sender<Lease>>>,
}

/// A connection of the pool. Dropping the lease returns it.
pub(crate) struct Lease {
    /// `None` only during the drop.
    connection: Option<PoolConnection<Any>>,
    until: Instant,
    returning: Option<watch::Sender<()>>,
    pub(crate) lender: Database,
}

/// The end of a term. Its drop returns the idle leases, so that this also happens when a runtime ends.
struct Expiry {
    idle: Weak<Mutex<Vec<Lease>>>,
    until: Instant,
}

impl Leases {
    pub(crate) fn take(&self) -> Option<Lease> {
        self.idle.lock().pop().filter(|it| !it.lender.is_closed())
    }

    /// Starts the timer of a new lease, which may then be kept.
    pub(crate) fn register(&self, mut lease: Lease) -> Lease {
        let expiry = Expiry { idle: Arc::downgrade(&self.idle), until: lease.until };
        let ended = timeout_at(lease.until, lease.lender.pool().close_event());
        tokio::spawn(async move {
            let _ = ended.await;
            drop(expiry);
        });
        lease.returning = Some(self.returning.clone());
        lease
    }

    /// Keeps a registered lease for the next call, unless it has ended.
    pub(crate) fn keep(&self, lease: Lease) {
        // The checks run under the lock, so the lease is not added after its timer has looked for it.
        let mut idle = self.idle.lock();
        if Instant::now() < lease.until && !lease.lender.is_closed() {
            idle.push(lease);
        }
    }

    /// Returns a lease as soon as one is free.
    pub(crate) async fn next(&self) -> Lease {
        let (sender, passed) = oneshot::channel();
        {
            let mut waiters = self.waiters.lock();
            if let Some(lease) = self.take() {
                return lease;
            }
            waiters.retain(|it| !it.is_closed());
            waiters.push_back(sender);
        }
        passed.await.expect("a waiter stays in the list until it gets a lease")
    }

    /// Passes a lease in its term to the first waiting call. Else runs `otherwise`, during which no call begins to wait.
    pub(crate) fn pass(&self, mut lease: Lease, otherwise: impl FnOnce(Lease)) {
        let is_in_term = Instant::now() < lease.until;
        let mut waiters = self.waiters.lock();
        while is_in_term && let Some(waiter) = waiters.pop_front() {
            let Err(unsent) = waiter.send(lease) else { return };
            lease = unsent;
        }
        otherwise(lease);
    }

    /// Finishes a request that its call no longer needs. Dropping it would close the connection that it is opening.
    pub(crate) fn finish(&self, request: BoxFuture<'static, Result<Lease, AcquireError>>) {
        let (returning, pending) = (self.returning.clone(), self.returning.subscribe());
        tokio::spawn(async move {
            if let Ok(Ok(mut lease)) = timeout(RETURN_WITHIN, request).await {
                lease.returning = Some(returning);
                drop(lease);
            }
            drop(pending);
        });
    }

    /// Waits until the connections of all dropped leases and requests are in their pools.
    pub(crate) async fn returned(&self) {
        self.returning.closed().await;
    }
}

impl Lease {
    pub(crate) async fn of(lender: Database) -> Result<Self, AcquireError> {
        let connection = Some(lender.acquire().await?);
        Ok(Self { connection, until: Instant::now() + TERM, returning: None, lender })
    }

    pub(crate) fn connection(&mut self) -> &mut AnyConnection {
        self.connection.as_mut().expect("a lease has its connection until it is dropped")
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        match (self.connection.take(), Handle::try_current()) {
            // SQLite cannot go silent, and a database in memory would be lost with its connection.
            (it, Ok(_)) if self.lender.kind() == DatabaseKind::Sqlite => drop(it),
            (Some(mut it), Ok(runtime)) => {
                let returning = self.returning.as_ref().map(watch::Sender::subscribe);
                // The future owns the connection, so the timeout closes its socket.
                let returned = it.return_to_pool();
                runtime.spawn(async move {
                    let _ = timeout(RETURN_WITHIN, returned).await;
                    drop(returning);
                });
            }
            (it, _) => drop(it.map(PoolConnection::detach)),
        }
    }
}

impl Drop for Expiry {
    fn drop(&mut self) {
        if let Some(idle) = self.idle.upgrade() {
            idle.lock().retain(|it| it.until > self.until);
        }
    }
}
