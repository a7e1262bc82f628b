//! The limit of a server's connections, and the wait of those that are over it.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, interval, sleep};
use umbel_actors::__private::LogThrottle;

/// Maximum number of accepted connections over the limit. Further ones stay in the system's backlog.
const WAITING_MAX: usize = 1024;

/// Maximum time that a connection over the limit waits for a slot.
const WAIT_MAX: Duration = Duration::from_secs(3);

/// Time after which a waiting connection asks for the slot of a further idle one.
const ASK_AGAIN: Duration = Duration::from_millis(500);

/// Minimum time that a connection is idle before it gives up its slot. A client that has just got a
/// response is likely to be sending its next request.
const IDLE_MIN: Duration = Duration::from_secs(1);

/// Minimum time between two warnings.
const WARN_EVERY: Duration = Duration::from_secs(10);

/// The slots for the connections of one server.
#[derive(Debug)]
pub(crate) struct Slots {
    max: usize,
    served: Arc<Semaphore>,
    waiting: Arc<Semaphore>,
    /// Wakes the connection that has been idle for the longest time.
    wanted: Notify,
    warnings: Mutex<LogThrottle<()>>,
}

/// The permit of one accepted connection.
pub(crate) struct Slot {
    pub(crate) permit: OwnedSemaphorePermit,
    /// True if the permit only allows the connection to wait, and to get a refusal.
    pub(crate) is_over_limit: bool,
}

impl Slots {
    pub(crate) fn new(max: usize) -> Self {
        Self {
            max,
            served: Arc::new(Semaphore::new(max)),
            waiting: Arc::new(Semaphore::new(WAITING_MAX)),
            wanted: Notify::new(),
            warnings: Mutex::new(LogThrottle::new(WARN_EVERY)),
        }
    }

    /// Returns the number of connections within the limit.
    pub(crate) fn count(&self) -> usize {
        self.max - self.served.available_permits()
    }

    /// Returns a slot within the limit if one is free, and otherwise one over it.
    pub(crate) async fn take(&self) -> Slot {
        tokio::select! {
            biased;
            permit = acquire(&self.served) => Slot { permit, is_over_limit: false },
            permit = acquire(&self.waiting) => Slot { permit, is_over_limit: true },
        }
    }

    /// Exchanges a slot over the limit for one within it. Returns it unchanged if none becomes free in
    /// time, or before `stop` resolves.
    pub(crate) async fn wait_for_room(&self, slot: Slot, stop: impl Future) -> Slot {
        if let Some(unsaid) = self.warnings.lock().note((), Instant::now()) {
            tracing::warn!(
                max = self.max,
                unsaid,
                "the http server is at its limit of connections, so it closes idle ones and may \
                 refuse new ones: raise `http.connections`"
            );
        }
        let mut room = pin!(acquire(&self.served));
        let mut stop = pin!(stop);
        let mut expired = pin!(sleep(WAIT_MAX));
        let mut asking = interval(ASK_AGAIN);
        loop {
            tokio::select! {
                biased;
                permit = &mut room => return Slot { permit, is_over_limit: false },
                _ = &mut stop => return slot,
                () = &mut expired => return slot,
                _ = asking.tick() => self.wanted.notify_one(),
            }
        }
    }

    /// Waits until another connection needs the caller's slot. The caller must be idle all that time.
    pub(crate) async fn until_wanted(&self) {
        sleep(IDLE_MIN).await;
        loop {
            self.wanted.notified().await;
            // `Notify` keeps the last call of a connection that has stopped waiting.
            if self.waiting.available_permits() < WAITING_MAX {
                return;
            }
        }
    }
}

async fn acquire(semaphore: &Arc<Semaphore>) -> OwnedSemaphorePermit {
    semaphore.clone().acquire_owned().await.expect("the semaphores of slots are never closed")
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use futures_util::future::join_all;
    use tokio::time::timeout;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn when_too_many_connections_wait_the_next_one_gets_no_slot() {
        let slots = Slots::new(1);
        let mut taken = join_all((0..=WAITING_MAX).map(|_| slots.take())).await;
        assert_eq!(taken.iter().filter(|it| it.is_over_limit).count(), WAITING_MAX);
        assert!(timeout(WAIT_MAX, slots.take()).await.is_err());
        taken.retain(|it| !it.is_over_limit);
        assert!(slots.take().await.is_over_limit);
    }

    #[tokio::test(start_paused = true)]
    async fn after_a_wait_in_vain_no_idle_connection_is_closed() {
        let slots = Slots::new(1);
        let (_busy, late) = (slots.take().await, slots.take().await);
        let begun = Instant::now();
        assert!(slots.wait_for_room(late, pending::<()>()).await.is_over_limit);
        assert_eq!(begun.elapsed().as_secs(), WAIT_MAX.as_secs());
        assert!(timeout(10 * WAIT_MAX, slots.until_wanted()).await.is_err());
    }
}
