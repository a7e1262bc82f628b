//! Starting a service, checking its health, and restarting it.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};
use umbel_actors::supervision::__private::contained::panic_text;
use umbel_actors::{Backoff, System};

use super::incarnation::Incarnation;
use super::shared::Shared;
use super::stall_detector::StallDetector;
use crate::error::CallError;
use crate::failure::Failure;
use crate::message::Request;
use crate::service::{Methods, Service};

/// The delay after the first failed restart. It grows up to the interval of the health checks.
const RESTART_DELAY_MIN: Duration = Duration::from_millis(100);

/// The time after which a restart counts as hung. Each hung one doubles it, because the service may just be slow to start.
pub(super) const RESTART_WITHIN: Duration = Duration::from_secs(60);

/// Runs the incarnations of a service inside one actor.
///
/// A failed check or restart often means an outage of something that the service uses. No supervisor learns of it,
/// because that would restart other children, and in the end give up.
pub(super) struct Runner<S> {
    system: System,
    recipe: Arc<Recipe<S>>,
    shared: Arc<Shared>,
    /// `None` during a restart.
    running: Mutex<Option<Running<S>>>,
}

/// The parts from which each incarnation of a service is made.
pub(super) struct Recipe<S> {
    pub(super) make: Arc<dyn Fn() -> S + Send + Sync>,
    pub(super) methods: Arc<Methods<S>>,
    pub(super) health: Option<HealthCheck<S>>,
}

/// The health check that a host adds to that of its service.
pub(super) type HealthCheck<S> =
    Arc<dyn Fn(Arc<S>) -> BoxFuture<'static, Result<(), Failure>> + Send + Sync>;

/// An incarnation with its workers, which are aborted when this value is dropped.
struct Running<S> {
    incarnation: Arc<Incarnation<S>>,
    workers: JoinSet<()>,
}

impl<S> Drop for Running<S> {
    fn drop(&mut self) {
        self.incarnation.shared.set_healthy(false);
    }
}

impl<S> Runner<S> {
    /// Ends the incarnation without waiting for its requests.
    pub(super) fn abort(&self) {
        // The service's value is dropped outside the lock.
        let _running = self.running.lock().take();
    }
}

impl<S: Service> Runner<S> {
    pub(super) fn new(system: System, recipe: Arc<Recipe<S>>, shared: Arc<Shared>) -> Self {
        Self { system, recipe, shared, running: Mutex::new(None) }
    }

    /// Passes a request to the incarnation, or refuses it during a restart.
    pub(super) fn accept(&self, request: Request) {
        if let Some(running) = &*self.running.lock() {
            return running.incarnation.accept(request);
        }
        let why = CallError::Stopped { service: self.shared.name.to_string() };
        self.shared.record_arrival(Instant::now());
        self.shared.record_refusal(why.kind());
        request.reply.send(Err(why));
    }

    /// Replaces the incarnation with a new one.
    ///
    /// # Errors
    /// Returns the reason if the service's start fails or panics.
    pub(super) async fn start(&self) -> Result<(), String> {
        match AssertUnwindSafe(self.replace()).catch_unwind().await {
            Ok(started) => started.map_err(|why| why.to_string()),
            Err(panic) => Err(format!("it panicked: {}", panic_text(panic))),
        }
    }

    /// Starts the service like [`Runner::start`], and fails after `within`.
    pub(super) async fn restart(&self, within: Duration) -> Result<(), String> {
        let started = timeout(within, self.start()).await;
        started.unwrap_or_else(|_| Err(format!("its start did not finish within {within:?}")))
    }

    async fn replace(&self) -> Result<(), Failure> {
        self.abort();
        let _only_start = self.shared.until_vacant().await;
        let service = (self.recipe.make)();
        service.on_start().await?;
        let (methods, shared) = (self.recipe.methods.clone(), self.shared.clone());
        let incarnation = Arc::new(Incarnation::new(&self.system, service, methods, shared));
        let mut workers = JoinSet::new();
        for _ in 0..self.shared.options.workers {
            workers.spawn(incarnation.clone().work());
        }
        // Check the health before any request arrives, so that a service that is not ready yet is
        // not reported as healthy. The start succeeds anyway, because whatever is missing may still
        // become available. Only later failed checks count towards a restart.
        let first = check(&incarnation, self.recipe.health.as_ref()).await;
        if let Err(why) = &first {
            let service = &self.shared.name;
            tracing::warn!(target: "umbel::service", %service, %why, "the service has started, but is not healthy yet");
        }
        *self.running.lock() = Some(Running { incarnation, workers });
        self.shared.tally().starts += 1;
        self.shared.set_healthy(first.is_ok());
        Ok(())
    }

    /// Restarts the service whenever it stays unhealthy or fails to start. `started` is the result of its last start.
    pub(super) async fn keep_running(self: Arc<Self>, mut started: Result<(), String>) {
        let service = &self.shared.name;
        let backoff = Backoff::exponential(RESTART_DELAY_MIN, self.shared.options.health_interval);
        let (mut failures, mut within) = (0_u32, RESTART_WITHIN);
        loop {
            match started {
                Ok(()) => {
                    (failures, within) = (0, RESTART_WITHIN);
                    self.until_unhealthy().await;
                    tracing::warn!(target: "umbel::service", %service, "the service stays unhealthy, and is restarted");
                }
                Err(why) => {
                    failures = failures.saturating_add(1);
                    tracing::warn!(target: "umbel::service", %service, %why, failures, "the service has failed to restart, and is tried again");
                    sleep(backoff.ceiling(failures)).await;
                }
            }
            let begun = Instant::now();
            started = self.restart(within).await;
            if begun.elapsed() >= within {
                within = within.saturating_mul(2);
            }
        }
    }

    /// Checks the health of the incarnation at regular intervals, until enough checks in a row have failed.
    async fn until_unhealthy(&self) {
        let running = self.running.lock().as_ref().map(|it| it.incarnation.clone());
        // Only the actor's end takes the incarnation away, and that aborts this task.
        let Some(incarnation) = running else { return std::future::pending().await };
        let (service, options) = (&self.shared.name, &self.shared.options);
        let (mut failures, mut stall_detector) = (0, StallDetector::default());
        while failures < options.health_failures {
            sleep(options.health_interval).await;
            let checked = check(&incarnation, self.recipe.health.as_ref()).await;
            let checks = stall_detector.check(incarnation.queue.progress(), options.workers);
            if checks > 1 {
                let workers = options.workers;
                tracing::warn!(
                    target: "umbel::service", %service, workers, checks,
                    "all workers wait for their own calls while other requests are waiting"
                );
            }
            // A stall does not end the service: its calls may still be answered, and end at their
            // deadlines.
            self.shared.set_healthy(checked.is_ok() && checks < options.health_failures.max(2));
            let Err(why) = checked else {
                failures = 0;
                continue;
            };
            failures += 1;
            tracing::warn!(target: "umbel::service", %service, %why, failures, "health check failed");
        }
    }

    /// Executes the accepted requests, and ends the incarnation.
    pub(super) async fn stop(&self) {
        let Some(mut running) = self.running.lock().take() else { return };
        self.shared.set_healthy(false);
        running.incarnation.close();
        while running.workers.join_next().await.is_some() {}
        running.incarnation.service.on_stop().await;
    }
}

/// Runs the service's health check.
///
/// # Errors
/// Returns the reason if the service is unhealthy.
async fn check<S: Service>(
    incarnation: &Incarnation<S>,
    added: Option<&HealthCheck<S>>,
) -> Result<(), String> {
    let within = incarnation.shared.options.health_timeout;
    // Call `health` inside the guarded future: it may panic before it returns a future.
    let health = async {
        incarnation.service.health().await?;
        match added {
            Some(added) => added(incarnation.service.clone()).await,
            None => Ok(()),
        }
    };
    let health = AssertUnwindSafe(health).catch_unwind();
    match timeout(within, health).await {
        Ok(Ok(health)) => health.map_err(|failure| failure.to_string()),
        Ok(Err(panic)) => Err(format!("the health check panicked: {}", panic_text(panic))),
        Err(_) => Err(format!("the health check did not finish within {within:?}")),
    }
}
