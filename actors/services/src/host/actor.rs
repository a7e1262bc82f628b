//! The actor of a service.

use std::sync::Arc;

use thiserror::Error;
use tokio::task::JoinSet;
use umbel_actors::{Actor, ActorProcessingErr, ActorRef, Myself};

use super::runner::{RESTART_WITHIN, Recipe, Runner};
use super::shared::Shared;
use crate::message::ServiceMessage;
use crate::service::Service;

/// The actor of a service. It accepts requests, and its workers execute them in tasks that end with
/// the actor.
pub(super) struct ServiceActor<S> {
    pub(super) recipe: Arc<Recipe<S>>,
    pub(super) shared: Arc<Shared>,
}

/// The state of a service's actor. Its tasks are aborted when this value is dropped.
pub(super) struct State<S> {
    runner: Arc<Runner<S>>,
    restarts: JoinSet<()>,
}

impl<S> Drop for State<S> {
    fn drop(&mut self) {
        self.runner.abort();
    }
}

/// The reason why a service fails to start.
#[derive(Debug, Error)]
enum ServiceError {
    #[error("the service has two methods named {0:?}; rename one of them")]
    Methods(&'static str),
    #[error("the service failed to start: {0}")]
    Start(String),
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
        if let Some(name) = self.recipe.methods.duplicate() {
            return Err(ServiceError::Methods(name).into());
        }
        let runner = Runner::new(myself.system(), self.recipe.clone(), self.shared.clone());
        let runner = Arc::new(runner);
        let is_first = self.shared.tally().starts == 0;
        let started = if is_first {
            runner.start().await.map_err(ServiceError::Start)?;
            Ok(())
        } else {
            runner.restart(RESTART_WITHIN).await
        };
        let mut restarts = JoinSet::new();
        restarts.spawn(runner.clone().keep_running(started));
        Ok(State { runner, restarts })
    }

    async fn handle(
        &self,
        _: ActorRef<ServiceMessage>,
        message: ServiceMessage,
        state: &mut State<S>,
    ) -> Result<(), ActorProcessingErr> {
        match message {
            ServiceMessage::Call(request) => state.runner.accept(*request),
            ServiceMessage::Figures(reply) => reply.send(self.shared.figures()),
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
        state.restarts.shutdown().await;
        state.runner.stop().await;
        Ok(())
    }
}
