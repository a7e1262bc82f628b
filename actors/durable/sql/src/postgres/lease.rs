//! Connections that stay out of the pool between calls.
//!
//! The pool asks the server before it lends a connection, and again when it gets it back. These two round
//! trips would triple those of a call. A busy store makes them ten times a second instead.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::select_ok;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::time::{Instant, sleep_until, timeout};
use umbel_database::sqlx::pool::PoolConnection;
use umbel_database::sqlx::{Any, AnyConnection};
use umbel_database::{AcquireError, Database};

use crate::pools::Pools;

/// The time after which a connection goes back to the pool.
const TERM: Duration = Duration::from_millis(100);

/// The time after which a connection is closed if the pool's check of it gets no answer.
const RETURN_WITHIN: Duration = Duration::from_secs(2);

/// The wait for a full pool after which a call also asks the other pool.
const FULL_WITHIN: Duration = Duration::from_millis(10);

/// The leases that no call uses.
#[derive(Default)]
pub(super) struct Leases(Arc<Mutex<Vec<Lease>>>);

/// A connection of the pool. Dropping the lease returns it.
pub(super) struct Lease {
    /// `None` only during the drop.
    connection: Option<PoolConnection<Any>>,
    until: Instant,
    lender: Database,
}

impl Leases {
    pub(super) async fn take(&self, pools: &Pools) -> Result<Lease, AcquireError> {
        if let Some(lease) = self.0.lock().pop().filter(|_| !pools.shared.is_closed()) {
            return Ok(lease);
        }
        let lease = match pools.own() {
            Some(own) if !has_spare(&pools.shared) && own.pool().num_idle() > 0 => {
                Lease::of_either(own, &pools.shared).await?
            }
            Some(own) => Lease::of_either(&pools.shared, own).await?,
            None => Lease::of(pools.shared.clone()).await?,
        };
        let (until, idle) = (lease.until, Arc::downgrade(&self.0));
        tokio::spawn(async move {
            sleep_until(until).await;
            if let Some(idle) = idle.upgrade() {
                idle.lock().retain(|it| it.until > until);
            }
        });
        Ok(lease)
    }

    /// Keeps a lease for the next call, unless it has ended or another caller may wait for a connection.
    pub(super) fn keep(&self, lease: Lease) {
        let has_spare = has_spare(&lease.lender);
        // The time is read under the lock, so the lease is not added after its timer has looked for it.
        let mut idle = self.0.lock();
        if has_spare && Instant::now() < lease.until {
            idle.push(lease);
        }
    }
}

fn has_spare(database: &Database) -> bool {
    database.pool().num_idle() > 0 || database.pool().size() < database.options().connections_max
}

impl Lease {
    async fn of(lender: Database) -> Result<Self, AcquireError> {
        let connection = Some(lender.acquire().await?);
        Ok(Self { connection, until: Instant::now() + TERM, lender })
    }

    /// Asks the second pool too if the first one is full. The server may refuse further connections, so the call
    /// keeps waiting for both.
    async fn of_either(first: &Database, second: &Database) -> Result<Self, AcquireError> {
        let mut asked = Box::pin(Self::of(first.clone()));
        loop {
            match timeout(FULL_WITHIN, &mut asked).await {
                Ok(lease) => return lease,
                Err(_) if has_spare(first) => {}
                Err(_) => break,
            }
        }
        let (lease, others) = select_ok([asked, Box::pin(Self::of(second.clone()))]).await?;
        // Dropping a request would close the connection that it is opening or checking.
        for other in others {
            tokio::spawn(timeout(RETURN_WITHIN, other));
        }
        Ok(lease)
    }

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
