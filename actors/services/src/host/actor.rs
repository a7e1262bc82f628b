//! The actor of a service.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use thiserror::Error;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use umbel_actors::supervision::__private::contained::panic_text;
use umbel_actors::{Actor, ActorProcessingErr, ActorRef, Address, Myself};

use super::incarnation::Incarnation;
use super::shared::Shared;
use super::stall_detector::StallDetector;
use crate::failure::Failure;
use crate::message::ServiceMessage;
use crate::service::{Methods, Service};

/// The actor of a service. It accepts requests, and its workers execute them in tasks that end with
/// the actor.
pub(super) struct ServiceActor<S> {
    pub(super) make: Arc<dyn Fn() -> S + Send + Sync>,
    pub(super) methods: Arc<Methods<S>>,
    pub(super) shared: Arc<Shared>,
    pub(super) health: Option<HealthCheck<S>>,
}

/// The health check that a host adds to that of its service.
pub(super) type HealthCheck<S> =
    Arc<dyn Fn(Arc<S>) -> BoxFuture<'static, Result<(), Failure>> + Send + Sync>;

/// The state of a running service. Its tasks are aborted when this value is dropped.
pub(super) struct State<S> {
    incarnation: Arc<Incarnation<S>>,
    workers: JoinSet<()>,
    _health: JoinSet<()>,
    _unhealthy_on_drop: UnhealthyOnDrop,
}

/// Marks the service as unhealthy when dropped.
struct UnhealthyOnDrop(Arc<Shared>);

impl Drop for UnhealthyOnDrop {
    fn drop(&mut self) {
        self.0.set_healthy(false);
    }
}

/// The reason why a service fails to start, or is stopped by its health checks.
#[derive(Debug, Error)]
enum ServiceError {
    #[error("the service has two methods named {0:?}; rename one of them")]
    Methods(&'static str),
    #[error("the service failed to start: {0}")]
    Start(String),
    #[error("the service is unhealthy: {0}")]
    Health(String),
}

impl<S: Service> Actor for ServiceActor<S> {
    type Msg = ServiceMessage;
    type State = State<S>;
    type Arguments = ();

    async fn pre_start(
        &self,
        myself: ActorRef<ServiceMessage>,
        (): (),
    ) -> Result<State<S>, ActorProcessingErr> {
        if let Some(name) = self.methods.duplicate() {
            return Err(ServiceError::Methods(name).into());
        }
        // The tasks of the previous incarnation end slightly later than its actor.
        if let Some(previous) = self.shared.take_previous() {
            previous.finished().await;
        }
        let service = (self.make)();
        service.on_start().await.map_err(|why| ServiceError::Start(why.to_string()))?;
        let incarnation = Arc::new(Incarnation::new(
            &myself.system(),
            service,
            self.methods.clone(),
            self.shared.clone(),
        ));
        let mut workers = JoinSet::new();
        for _ in 0..self.shared.options.workers {
            workers.spawn(incarnation.clone().work());
        }
        // Check the health before any request arrives, so that a service that is not ready yet is
        // not reported as healthy. The start succeeds anyway, because whatever is missing may still
        // become available. Only later failed checks count towards a restart.
        let first = check(&incarnation, self.health.as_ref()).await;
        if let Err(why) = &first {
            let service = &self.shared.name;
            tracing::warn!(target: "umbel::service", %service, %why, "the service has started, but is not healthy yet");
        }
        let mut health = JoinSet::new();
        health.spawn(check_periodically(
            incarnation.clone(),
            self.health.clone(),
            myself.address(),
        ));
        self.shared.tally().starts += 1;
        self.shared.set_healthy(first.is_ok());
        Ok(State {
            incarnation,
            workers,
            _health: health,
            _unhealthy_on_drop: UnhealthyOnDrop(self.shared.clone()),
        })
    }

    async fn handle(
        &self,
        _: ActorRef<ServiceMessage>,
        message: ServiceMessage,
        state: &mut State<S>,
    ) -> Result<(), ActorProcessingErr> {
        match message {
            ServiceMessage::Call(request) => state.incarnation.accept(*request),
            ServiceMessage::Figures(reply) => reply.send(self.shared.figures()),
            ServiceMessage::Look => {
                if let Some(why) = state.incarnation.unhealthy_reason.get() {
                    return Err(ServiceError::Health(why.clone()).into());
                }
            }
        }
        Ok(())
    }

    /// Executes the accepted requests. The supervisor's shutdown timeout limits how long this may
    /// take.
    async fn post_stop(
        &self,
        _: ActorRef<ServiceMessage>,
        state: &mut State<S>,
    ) -> Result<(), ActorProcessingErr> {
        self.shared.set_healthy(false);
        state.incarnation.close();
        while state.workers.join_next().await.is_some() {}
        state.incarnation.service.on_stop().await;
        Ok(())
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

/// Checks the health of the service at regular intervals.
async fn check_periodically<S: Service>(
    incarnation: Arc<Incarnation<S>>,
    added: Option<HealthCheck<S>>,
    address: Address<ServiceMessage>,
) {
    let options = &incarnation.shared.options;
    let (mut failures, mut stall_detector) = (0, StallDetector::default());
    loop {
        sleep(options.health_interval).await;
        let checked = check(&incarnation, added.as_ref()).await;
        let service = &incarnation.shared.name;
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
        incarnation.shared.set_healthy(checked.is_ok() && checks < options.health_failures.max(2));
        let Err(why) = checked else {
            failures = 0;
            continue;
        };
        failures += 1;
        tracing::warn!(target: "umbel::service", %service, %why, failures, "health check failed");
        if failures >= options.health_failures {
            let _ = incarnation.unhealthy_reason.set(why);
            // This fails only if the actor has already stopped.
            let _ = address.tell(ServiceMessage::Look).await;
            return;
        }
    }
}
