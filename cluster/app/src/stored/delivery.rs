//! A handler's access to one attempt at a stored event.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime};

use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep_until, timeout};
use umbel_actors::__private::rendezvous::place;
use umbel_database::DatabaseKind;
use umbel_database::sqlx::AnyConnection;
use umbel_durable::__private::Subscription;
use umbel_services::Failure;

use crate::app::App;
use crate::modules::ModuleContext;

/// The time for a handler's SQL on SQLite. All durable actors and the cluster's leases wait meanwhile.
const SQLITE_WITHIN: Duration = Duration::from_secs(1);

/// The time for which a handler leaves SQLite to other writers after it has exceeded that limit.
const SQLITE_PAUSE: Duration = Duration::from_secs(2);

/// Maximum number of a handler's transactions that wait for SQLite. With fewer, a busy module would get most writes.
const SQLITE_TRANSACTIONS: usize = 32;

/// Maximum number of a handler's open transactions on PostgreSQL, so that a backlog does not exhaust the pool.
const POSTGRES_TRANSACTIONS: usize = 4;

/// One attempt of a module at a [`StoredEvent`](crate::StoredEvent).
///
/// A handler runs at least once, and with no open transaction. Its SQL in [`transact`](Self::transact) commits
/// exactly once. Pass [`id`](Self::id) with each other effect.
pub struct Delivery {
    pub(super) app: Arc<App>,
    pub(super) context: Arc<ModuleContext>,
    pub(super) subscriber: Arc<Subscriber>,
    pub(super) id: i64,
    pub(super) published_at: SystemTime,
    pub(super) attempt: u32,
    pub(super) has_transaction: AtomicBool,
}

/// The state that all deliveries to one handler share.
pub(super) struct Subscriber {
    subscription: Subscription,
    is_on_sqlite: bool,
    transactions: Semaphore,
    /// The time until which the handler leaves SQLite to other writers.
    paused_until: Mutex<Instant>,
}

impl Delivery {
    /// Returns the application.
    #[must_use]
    pub fn app(&self) -> &App {
        &self.app
    }

    /// Returns the context of the subscribing module.
    #[must_use]
    pub fn context(&self) -> &ModuleContext {
        &self.context
    }

    /// Returns an id that is the same in all attempts, and differs for each event and each module. Pass it to
    /// `once`, or to another system as the key by which that recognizes a repetition. It has 32 hexadecimal digits.
    #[must_use]
    pub fn id(&self) -> String {
        format!("{:016x}{:016x}", place(self.subscriber.subscription.kind.as_bytes()), self.id)
    }

    /// Returns the time at which the event was published.
    #[must_use]
    pub fn published_at(&self) -> SystemTime {
        self.published_at
    }

    /// Returns the number of this attempt, from 1.
    #[must_use]
    pub fn attempt(&self) -> u32 {
        self.attempt
    }

    /// Runs `work` in a [transaction](umbel_database::Database::transact) that commits once for this event and this
    /// module. If an earlier attempt has committed, this method returns `Ok` and does not run `work`.
    ///
    /// `work` must wait only for its connection. Call actors and services before or after this method.
    ///
    /// # Errors
    /// Returns the error of `work` or of the database. On SQLite, `work` is rolled back after one second, because
    /// it blocks all other writers. A second call in one attempt fails.
    pub async fn transact(
        &self,
        work: impl AsyncFnOnce(&mut AnyConnection) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        if self.has_transaction.swap(true, Ordering::Relaxed) {
            return Err(Failure::new(
                "an event has one transaction; run all its SQL in one call of `transact`",
            ));
        }
        let Subscriber { subscription, is_on_sqlite, transactions, paused_until } =
            &*self.subscriber;
        let _permit = transactions.acquire().await?;
        let now = self.app.system().clock().now();
        let mut waiting = Some(work);
        loop {
            let queued = Instant::now();
            let transaction = subscription.store.database().transact(async |connection| {
                let is_paused = Instant::now() < *paused_until.lock();
                let Some(work) = waiting.take_if(|_| !is_paused) else { return Ok(()) };
                // The receipt comes first, so a competing attempt waits here and never runs its closure.
                if !subscription.add_receipt(connection, self.id, now).await? {
                    return Ok(());
                }
                if !is_on_sqlite {
                    return work(connection).await;
                }
                let begun = Instant::now();
                let outcome = timeout(SQLITE_WITHIN, work(connection)).await;
                if outcome.is_err() {
                    *paused_until.lock() = Instant::now() + SQLITE_PAUSE;
                } else if queued.elapsed() > SQLITE_WITHIN {
                    // The queue is long, so the handler's other transactions go to its end for a while.
                    *paused_until.lock() = Instant::now() + begun.elapsed();
                }
                outcome.unwrap_or_else(|_| Err(late()))
            });
            transaction.await?;
            if waiting.is_none() {
                return Ok(());
            }
            let until = *paused_until.lock();
            sleep_until(until).await;
        }
    }
}

impl Subscriber {
    pub(super) fn new(subscription: Subscription) -> Self {
        let is_on_sqlite = subscription.store.database().kind() == DatabaseKind::Sqlite;
        let transactions =
            Semaphore::new(if is_on_sqlite { SQLITE_TRANSACTIONS } else { POSTGRES_TRANSACTIONS });
        Self { subscription, is_on_sqlite, transactions, paused_until: Mutex::new(Instant::now()) }
    }
}

fn late() -> Failure {
    Failure::new(format!(
        "the handler's transaction blocked SQLite for {SQLITE_WITHIN:?}, and was rolled back; call actors and \
         services before or after `transact`"
    ))
}

impl fmt::Debug for Delivery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Delivery").field("id", &self.id()).field("attempt", &self.attempt).finish()
    }
}
