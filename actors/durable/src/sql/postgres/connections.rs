//! The connections of the calls to PostgreSQL. While the server answers, a few serve any number of kinds.

use std::pin::pin;
use std::time::Duration;

use futures_util::future::select_ok;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{sleep, timeout};
use umbel_actors::__private::task;
use umbel_database::sqlx::{self, Executor};
use umbel_database::{AcquireError, Database};

use crate::StoreError;
use crate::sql::lease::{Lease, Leases, RETURN_WITHIN};
use crate::sql::pools::{POSTGRES_CONNECTIONS, Pools};
use crate::sql::rows::Row;
use crate::sql::statement::Statement;
use crate::store::Commit;

/// The number of calls at a time with a pool of the default size. A larger pool gives three fifths of its size.
const CALLS: usize = 6;

/// The time after which a call no longer counts. It probably waits for a lock, which must not stop other kinds.
const COUNTS_FOR: Duration = Duration::from_secs(1);

/// The wait for a full pool after which a call also asks the other pool.
const FULL_WITHIN: Duration = Duration::from_millis(10);

/// Maximum number of such waits for a connection that is on its way back to the pool.
const RETURN_WAITS: usize = 25;

/// The time after which a request for a connection counts as slow.
const SLOW_AFTER: Duration = Duration::from_millis(100);

/// The leases of a store, and the permits to use them.
pub(super) struct Connections {
    leases: Leases,
    calls_max: usize,
    calls: Semaphore,
    /// One permit fewer than `calls`, so that a read never waits only for writes.
    writes: Semaphore,
    /// One permit fewer than both pools have connections. A write keeps its permit, however long it takes.
    all_writes: Semaphore,
}

/// The effect of a call.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Access {
    Read,
    Write,
    /// A write that does not count as a call. A kind that waits makes larger commits, but tells are never combined.
    Tell,
}

impl Access {
    pub(super) fn of(commit: &Commit) -> Self {
        if commit.shards.is_empty() { Self::Tell } else { Self::Write }
    }
}

/// The driver's result of a statement.
type Answer = Result<Vec<Row>, sqlx::Error>;

impl Connections {
    pub(super) fn new(database: &Database) -> Self {
        let size = database.options().connections_max as usize;
        let total = size + POSTGRES_CONNECTIONS as usize;
        let calls_max = (size * 3 / 5).max(CALLS).min(total);
        Self {
            leases: Leases::default(),
            calls_max,
            calls: Semaphore::new(calls_max),
            writes: Semaphore::new(calls_max - 1),
            all_writes: Semaphore::new(total - 1),
        }
    }

    /// Returns whether a further call leaves room for those of other kinds.
    pub(super) fn has_room(&self) -> bool {
        self.calls.available_permits() > (self.calls_max / 3).max(2)
            && self.all_writes.available_permits() > self.calls_max / 2
    }

    pub(super) async fn send(
        &self,
        pools: &Pools,
        access: Access,
        statement: Statement,
    ) -> Result<Answer, StoreError> {
        let within = pools.shared.options().acquire_within;
        let permits = timeout(within, async {
            let write = permit_if(access == Access::Write, &self.writes).await;
            let lasting = permit_if(access != Access::Read, &self.all_writes).await;
            ([permit_if(access != Access::Tell, &self.calls).await, write], lasting)
        });
        let (permits, _lasting) = permits.await.map_err(|_| {
            StoreError::Unavailable(format!(
                "no connection within {within:?}: the database does not respond, or `connections_max` is too low"
            ))
        })?;
        let mut call = pin!(self.call(pools, statement));
        if let Ok(answer) = timeout(COUNTS_FOR, &mut call).await {
            return answer;
        }
        drop(permits);
        call.await
    }

    async fn call(&self, pools: &Pools, statement: Statement) -> Result<Answer, StoreError> {
        let mut lease = match self.leases.take() {
            Some(lease) => lease,
            None => Box::pin(self.lease(pools))
                .await
                .map_err(|why| StoreError::Unavailable(why.to_string()))?,
        };
        let within = pools.shared.options().operation_within;
        // The server reports the commit after the rows, and `fetch_all` waits for that.
        let rows = timeout(within, lease.connection().fetch_all(statement)).await;
        let rows = rows.map_err(|_| StoreError::Unknown(format!("no answer within {within:?}")))?;
        if rows.is_ok() {
            self.leases.pass(lease, |lease| {
                // Another caller may wait for a full pool.
                if has_spare(&lease.lender) {
                    self.leases.keep(lease);
                }
            });
        }
        Ok(rows.map(|rows| rows.into_iter().map(Row).collect()))
    }

    async fn lease(&self, pools: &Pools) -> Result<Lease, AcquireError> {
        let would_open = || pools.shared.pool().num_idle() == 0 && has_spare(&pools.shared);
        // The pool would open a connection in place of each one that it is still checking.
        let returned = async {
            for _ in 0..RETURN_WAITS {
                if !would_open() || timeout(FULL_WITHIN, self.leases.returned()).await.is_ok() {
                    break;
                }
            }
        };
        tokio::select! {
            biased;
            lease = self.leases.next() => return Ok(lease),
            () = returned => {}
        }
        self.request(pools).await
    }

    /// Asks the pools. A request that opens a connection sees no other one, and the server may refuse it until its
    /// deadline. So a slow request competes with the connections that become free.
    async fn request(&self, pools: &Pools) -> Result<Lease, AcquireError> {
        let mut requests = FuturesUnordered::new();
        requests.push(lease_of_pools(pools.shared.clone(), pools.own().cloned()).boxed());
        let mut passed = pin!(sleep(SLOW_AFTER).then(|()| self.leases.next()));
        let lease = loop {
            tokio::select! {
                biased;
                Some(lease) = requests.next() => break self.leases.register(lease?),
                lease = &mut passed => break lease,
                () = sleep(SLOW_AFTER) => {}
            }
            let mut both = [&pools.shared].into_iter().chain(pools.own());
            if let Some(idle) = both.find(|it| it.pool().num_idle() > 0) {
                requests.push(Lease::of(idle.clone()).boxed());
            }
        };
        for request in requests {
            self.leases.finish(request);
        }
        Ok(lease)
    }
}

async fn lease_of_pools(shared: Database, own: Option<Database>) -> Result<Lease, AcquireError> {
    match own {
        Some(own) if !has_spare(&shared) && own.pool().num_idle() > 0 => {
            lease_of_either(&own, &shared).await
        }
        Some(own) => lease_of_either(&shared, &own).await,
        None => Lease::of(shared).await,
    }
}

async fn permit_if(is_needed: bool, permits: &Semaphore) -> Option<SemaphorePermit<'_>> {
    if is_needed { permits.acquire().await.ok() } else { None }
}

fn has_spare(database: &Database) -> bool {
    database.pool().num_idle() > 0 || database.pool().size() < database.options().connections_max
}

/// Asks the second pool too if the first one is full. The server may refuse further connections, so the call
/// keeps waiting for both.
async fn lease_of_either(first: &Database, second: &Database) -> Result<Lease, AcquireError> {
    let mut asked = Box::pin(Lease::of(first.clone()));
    loop {
        match timeout(FULL_WITHIN, &mut asked).await {
            Ok(lease) => return lease,
            Err(_) if has_spare(first) => {}
            Err(_) => break,
        }
    }
    let (lease, others) = select_ok([asked, Box::pin(Lease::of(second.clone()))]).await?;
    // Dropping a request would close the connection that it is opening or checking.
    for other in others {
        task::spawn(Box::pin(timeout(RETURN_WITHIN, other)));
    }
    Ok(lease)
}
