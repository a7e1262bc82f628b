//! State that all incarnations of a service share.

use std::any::Any;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Notify, watch};
use tokio::task::yield_now;
use tokio::time::Instant;
use umbel_actors::Clock;

use super::options::HostOptions;
use crate::figures::{Figures, Tally};
use crate::payload::Payload;

/// A service checks this many answers to other nodes, and then one in this many. Each check decodes a copy.
const CHECKED_ANSWERS: u64 = 100;

/// State that all incarnations of a service share.
pub(crate) struct Shared {
    pub(crate) name: Arc<str>,
    pub(crate) options: HostOptions,
    /// The condition for accepting a call of another node. Set only at a shutdown.
    pub(crate) admits_other_nodes: OnceLock<Box<dyn Fn() -> bool + Send + Sync>>,
    epoch: (Duration, Instant),
    tally: Mutex<Tally>,
    is_healthy: AtomicBool,
    /// Notified when `is_healthy` changes. Calls read the atomic flag instead, because reading this
    /// channel would take a lock.
    health_changes: watch::Sender<()>,
    /// Notified when no request is waiting or running any more.
    idle: Notify,
    previous: Mutex<Option<UnfinishedTasks>>,
    /// Held during a start. An aborted one ends slightly later than its actor.
    starting: tokio::sync::Mutex<()>,
    answers_to_other_nodes: AtomicU64,
    has_warned_of_damage: AtomicBool,
}

impl Shared {
    pub(crate) fn new(name: Arc<str>, options: HostOptions, clock: &dyn Clock) -> Self {
        let epoch = (clock.now(), Instant::now());
        Self {
            name,
            options,
            admits_other_nodes: OnceLock::new(),
            epoch,
            tally: Mutex::new(Tally::new()),
            is_healthy: AtomicBool::new(false),
            health_changes: watch::Sender::new(()),
            idle: Notify::new(),
            previous: Mutex::new(None),
            starting: tokio::sync::Mutex::new(()),
            answers_to_other_nodes: AtomicU64::new(0),
            has_warned_of_damage: AtomicBool::new(false),
        }
    }

    /// Warns once of an answer that a typed caller on another node would read as another value.
    pub(crate) fn warn_of_damage(&self, answer: &Payload) {
        let number = self.answers_to_other_nodes.fetch_add(1, Ordering::Relaxed);
        if (number < CHECKED_ANSWERS || number.is_multiple_of(CHECKED_ANSWERS))
            && !self.has_warned_of_damage.load(Ordering::Relaxed)
            && let Some(why) = answer.damage()
        {
            self.has_warned_of_damage.store(true, Ordering::Relaxed);
            tracing::warn!(
                target: "umbel::service", service = %self.name, why,
                "an answer changes on its way to another node, unless the caller reads it as JSON",
            );
        }
    }

    /// Waits until no earlier value of the service exists. No other start begins until the guard is dropped.
    pub(crate) async fn until_vacant(&self) -> tokio::sync::MutexGuard<'_, ()> {
        let guard = self.starting.lock().await;
        let previous = self.previous.lock().clone();
        if let Some(previous) = previous {
            previous.finished().await;
        }
        guard
    }

    pub(crate) fn set_previous(&self, tasks: UnfinishedTasks) {
        *self.previous.lock() = Some(tasks);
    }

    pub(crate) fn tally(&self) -> MutexGuard<'_, Tally> {
        self.tally.lock()
    }

    /// Records that a request has arrived.
    pub(crate) fn record_arrival(&self, now: Instant) {
        let mut tally = self.tally();
        tally.requests += 1;
        tally.last_activity = Some(now);
    }

    /// Records that a request was a repetition of an earlier one.
    pub(crate) fn record_repeat(&self) {
        self.tally().repeats += 1;
    }

    /// Records that a request was refused on arrival.
    pub(crate) fn record_refusal(&self, kind: &'static str) {
        self.tally().record_end(None, Some(kind));
    }

    /// Records the end of an accepted request. `took` is its response time if it was started.
    pub(crate) fn record_end(
        &self,
        now: Instant,
        took: Option<Duration>,
        error: Option<&'static str>,
    ) {
        let mut tally = self.tally();
        match took {
            Some(_) => tally.running -= 1,
            None => tally.waiting -= 1,
        }
        tally.record_end(took, error);
        tally.last_activity = Some(now);
        let is_idle = tally.waiting + tally.running == 0;
        drop(tally);
        if is_idle {
            self.idle.notify_waiters();
        }
    }

    /// Waits until no request is waiting or running.
    pub(crate) async fn until_idle(&self) {
        loop {
            let mut idle = std::pin::pin!(self.idle.notified());
            idle.as_mut().enable();
            if self.is_idle() {
                return;
            }
            idle.await;
        }
    }

    fn is_idle(&self) -> bool {
        let tally = self.tally();
        tally.waiting + tally.running == 0
    }

    pub(crate) fn set_healthy(&self, is_healthy: bool) {
        if self.is_healthy.swap(is_healthy, Ordering::AcqRel) != is_healthy {
            self.health_changes.send_replace(());
        }
    }

    /// Returns a receiver that is notified of each later change of [`Shared::is_healthy`].
    pub(crate) fn health_changes(&self) -> watch::Receiver<()> {
        self.health_changes.subscribe()
    }

    pub(crate) fn is_healthy(&self) -> bool {
        self.is_healthy.load(Ordering::Acquire)
    }

    pub(crate) fn figures(&self) -> Figures {
        self.tally().figures(&self.name, self.options.workers, self.epoch)
    }
}

/// Tasks of an earlier incarnation, which may still run or hold the service's value.
#[derive(Clone)]
pub(crate) struct UnfinishedTasks {
    /// Closed when the incarnation is dropped.
    incarnation: watch::Receiver<()>,
    service: Weak<dyn Any + Send + Sync>,
}

impl UnfinishedTasks {
    pub(crate) fn new(
        incarnation: watch::Receiver<()>,
        service: &Arc<impl Any + Send + Sync>,
    ) -> Self {
        let service: Arc<dyn Any + Send + Sync> = service.clone();
        Self { incarnation, service: Arc::downgrade(&service) }
    }

    /// Waits until the tasks have ended and the service's value is dropped. The tasks were already
    /// aborted. One that blocks its thread delays the next incarnation, which might otherwise find
    /// resources of the old value still locked.
    pub(crate) async fn finished(mut self) {
        while self.incarnation.changed().await.is_ok() {}
        // A batch may hold the value for slightly longer.
        while self.service.strong_count() > 0 {
            yield_now().await;
        }
    }
}
