//! The stop of one child.

use std::{sync::Arc, time::Duration};

use ractor::ActorCell;

use super::Request;
use crate::{
    ChildKind, Shutdown, contained,
    spec::{OnStop, Spec},
    stopper::{SHUTDOWN, Stopper, time_to_drain},
};

/// The parts of a declaration that define how its child is ended.
pub(super) struct Stopping {
    kind: ChildKind,
    shutdown: Shutdown,
    is_shutdown_set: bool,
    on_stop: Option<OnStop>,
    stopper: Option<Arc<dyn Stopper>>,
}

impl Stopping {
    pub(super) fn of(spec: &Spec) -> Self {
        let (on_stop, stopper) = (spec.on_stop.clone(), spec.stopper.clone());
        Self {
            kind: spec.start.kind(),
            shutdown: spec.shutdown,
            is_shutdown_set: spec.is_shutdown_set,
            on_stop,
            stopper,
        }
    }

    /// Stops an actor, and returns when it has ended. Returns true if the actor was killed. Calls
    /// `overdue` if the actor exceeded its timeout.
    ///
    /// A kill takes effect at the actor's next `await`. An endless loop without an `await` cannot be
    /// interrupted, and is waited for without a limit. Starting its successor earlier would break the
    /// rule that only one incarnation runs at a time.
    pub(super) async fn run(&self, actor: &ActorCell, overdue: impl FnOnce()) -> bool {
        let timeout = match self.shutdown {
            Shutdown::BrutalKill => Some(Duration::ZERO),
            Shutdown::Timeout(timeout) => Some(timeout),
            Shutdown::Infinity => None,
        };
        if self.shutdown != Shutdown::BrutalKill {
            if self.stops_within(actor, timeout).await {
                return false;
            }
            overdue();
        }
        self.kill(actor);
        let _ = actor.wait(None).await;
        true
    }

    pub(super) fn kill(&self, actor: &ActorCell) {
        match &self.stopper {
            Some(stopper) => stopper.kill(actor),
            None => actor.kill(),
        }
    }

    /// Asks an actor to stop, and returns whether it has ended in time.
    async fn stops_within(&self, actor: &ActorCell, timeout: Option<Duration>) -> bool {
        self.request(actor);
        let (Some(stopper), Some(timeout)) = (&self.stopper, timeout) else {
            return actor.wait(timeout).await.is_ok();
        };
        let draining = time_to_drain(timeout);
        let extra = if self.is_shutdown_set { Duration::ZERO } else { stopper.extra_time() };
        if actor.wait(Some(draining + extra)).await.is_ok() {
            return true;
        }
        stopper.stop(actor);
        actor.wait(Some(timeout - draining)).await.is_ok()
    }

    fn request(&self, actor: &ActorCell) {
        if let Some(stopper) = &self.stopper {
            stopper.drain(actor);
        } else if self.kind != ChildKind::Supervisor || actor.send_message(Request::Stop).is_err() {
            // A supervisor is stopped by a message, so that it continues to answer requests.
            actor.stop(Some(SHUTDOWN.to_owned()));
        }
        if let Some(notify) = &self.on_stop {
            // The function is the user's. If it panics, the child stops nevertheless.
            let _ = contained::run(|| notify(actor));
        }
    }
}
