//! Connections that stay out of the pool between calls.
//!
//! The pool asks the server before it lends a connection, and again when it gets it back. These two round
//! trips would triple those of a call. A busy store makes them ten times a second instead.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::time::{Instant, sleep_until, timeout};
use umbel_database::sqlx::pool::PoolConnection;
use umbel_database::sqlx::{Any, AnyConnection};
use umbel_database::{AcquireError, Database};

/// The time after which a connection goes back to the pool.
const TERM: Duration = Duration::from_millis(100);

/// The time after which a connection is closed if the pool's check of it gets no answer.
const RETURN_WITHIN: Duration = Duration::from_secs(2);

/// The leases that no call uses.
#[derive(Default)]
pub(super) struct Leases(Arc<Mutex<Vec<Lease>>>);

/// A connection of the pool. Dropping the lease returns it.
pub(super) struct Lease {
    /// `None` only during the drop.
    connection: Option<PoolConnection<Any>>,
    until: Instant,
}

impl Leases {
    pub(super) async fn take(&self, database: &Database) -> Result<Lease, AcquireError> {
        if let Some(lease) = self.0.lock().pop().filter(|_| !database.is_closed()) {
            return Ok(lease);
        }
        let connection = Some(database.acquire().await?);
        let (until, idle) = (Instant::now() + TERM, Arc::downgrade(&self.0));
        tokio::spawn(async move {
            sleep_until(until).await;
            if let Some(idle) = idle.upgrade() {
                idle.lock().retain(|it| it.until > until);
            }
        });
        Ok(Lease { connection, until })
    }

    /// Keeps a lease for the next call, unless it has ended or another caller may wait for a connection.
    pub(super) fn keep(&self, lease: Lease, database: &Database) {
        let pool = database.pool();
        let has_spare = pool.num_idle() > 0 || pool.size() < database.options().connections_max;
        // The time is read under the lock, so the lease is not added after its timer has looked for it.
        let mut idle = self.0.lock();
        if has_spare && Instant::now() < lease.until {
            idle.push(lease);
        }
    }
}

impl Lease {
    pub(super) fn connection(&mut self) -> &mut AnyConnection {
        self.connection.as_mut().expect("a lease has its connection until it is dropped")
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        match (self.connection.take(), Handle::try_current()) {
            // The future owns the connection, so the timeout closes its socket.
            (Some(mut it), Ok(runtime)) => {
                drop(runtime.spawn(timeout(RETURN_WITHIN, it.return_to_pool())))
            }
            (it, _) => drop(it.map(PoolConnection::detach)),
        }
    }
}
