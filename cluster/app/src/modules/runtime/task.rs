//! The child that supervises a background task of a module.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::timeout;
use umbel_actors::__private::inspect::FailingTask;
use umbel_actors::{Actor, ActorProcessingErr, ActorRef, ChildSpec};
use umbel_services::Failure;

use super::background::{Failed, fail_with};
use super::lifecycle::InstanceStatus;
use crate::modules::activity::Activity;
use crate::modules::context::ModuleContext;
use crate::modules::module::catch_panic;
use crate::modules::registration::{TaskSpec, restarted_alone};

/// The time for which a task must run until it counts as recovered.
const RECOVERED_AFTER: Duration = Duration::from_secs(60);

/// Runs a background task from the time its instance serves.
#[derive(Clone)]
pub(super) struct Task {
    spec: TaskSpec,
    context: ModuleContext,
    status: Arc<InstanceStatus>,
    /// The task has a receiver while it runs.
    pub(super) running: watch::Sender<()>,
    /// The number of its failures in a row, and the last one.
    failures: Arc<Mutex<Option<(u64, Failure)>>>,
}

impl Task {
    pub(super) fn new(spec: TaskSpec, context: ModuleContext, status: Arc<InstanceStatus>) -> Self {
        Self { spec, context, status, running: watch::Sender::default(), failures: Arc::default() }
    }

    pub(super) fn name(&self) -> &str {
        &self.spec.name
    }

    pub(super) fn child(self) -> ChildSpec<()> {
        let context = self.context.clone();
        let name = context.actor_name(&format!("task/{}", self.name()));
        let supervisor_name = context.actor_name(&format!("retries/{}", self.name()));
        let child = context.system().child(name, move || (self.clone(), ())).with_handle(());
        restarted_alone(supervisor_name, child, context.options().module_backoff, &context)
    }

    /// Returns the failures for operators, if the task is failing.
    pub(super) fn failing(&self) -> Option<FailingTask> {
        let (failures, last) = self.failures.lock().clone()?;
        Some(FailingTask {
            module: self.context.name().to_owned(),
            name: self.name().to_owned(),
            failures,
            last_error: last.to_string(),
        })
    }

    async fn run(self) -> Result<(), Failure> {
        self.status.until_serving().await;
        let _running = self.running.subscribe();
        if self.context.is_retiring() {
            return Ok(());
        }
        match self.attempt().await {
            // The next instance or process makes the next attempt.
            Err(why) if self.context.is_retiring() => {
                let (module, task) = (self.context.name(), self.name());
                tracing::warn!(target: "umbel::module", module, task, %why, "the last attempt of a task has failed");
                Ok(())
            }
            result => result,
        }
    }

    /// Runs the body once, and keeps the count of its failures.
    async fn attempt(&self) -> Result<(), Failure> {
        let mut work = catch_panic(async { (self.spec.work)(self.context.clone()).await });
        let result = match timeout(RECOVERED_AFTER, &mut work).await {
            Ok(result) => result,
            Err(_) => {
                *self.failures.lock() = None;
                work.await
            }
        };
        let mut failures = self.failures.lock();
        let before = failures.as_ref().map_or(0, |(count, _)| *count);
        *failures = result.clone().err().map(|why| (before + 1, why));
        result
    }
}

impl Actor for Task {
    type Msg = Failed;
    type State = JoinSet<()>;
    type Arguments = ();

    async fn pre_start(
        &self,
        myself: ActorRef<Failed>,
        (): (),
    ) -> Result<JoinSet<()>, ActorProcessingErr> {
        let activity = Activity::Instance(self.context.phases().clone());
        Ok(fail_with(&myself, activity.run(self.clone().run())))
    }

    async fn handle(
        &self,
        _: ActorRef<Failed>,
        Failed(why): Failed,
        _: &mut JoinSet<()>,
    ) -> Result<(), ActorProcessingErr> {
        Err(why.to_string().into())
    }
}
