//! The application's own steps in the stages of the end.

use std::sync::Arc;

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared, join_all};
use parking_lot::Mutex;
use tokio::time::timeout_at;
use tokio_util::sync::CancellationToken;
use umbel_actors::__private::stages::{Deadline, Stage, Staged};

/// The steps that the start has left for the end.
#[derive(Default)]
pub(crate) struct Closing {
    /// Cancelled in the first stage.
    pub(crate) begun: CancellationToken,
    steps: Mutex<Vec<Step>>,
    releases: Mutex<Vec<Box<dyn FnOnce() + Send>>>,
}

#[derive(Clone)]
struct Step {
    stage: Stage,
    name: &'static str,
    /// Shared, because a stage can be cancelled and run again.
    work: Shared<BoxFuture<'static, Result<(), String>>>,
}

impl Closing {
    /// Adds work for `Flush` or `Close`. An error in `Close` is a loss in the report. One in `Flush` is logged, because
    /// it loses no work.
    #[cfg(any(feature = "database", feature = "telemetry"))]
    pub(crate) fn at(
        &self,
        stage: Stage,
        name: &'static str,
        work: impl Future<Output = Result<(), String>> + Send + 'static,
    ) {
        self.steps.lock().push(Step { stage, name, work: work.boxed().shared() });
    }

    /// Adds a function that runs last, also after the deadline.
    pub(crate) fn finally(&self, release: impl FnOnce() + Send + 'static) {
        self.releases.lock().push(Box::new(release));
    }

    /// Runs the functions of [`Self::finally`].
    pub(crate) fn release(&self) {
        let releases = std::mem::take(&mut *self.releases.lock());
        for release in releases {
            release();
        }
    }
}

impl Staged for Closing {
    fn stages(&self) -> &'static [Stage] {
        &[Stage::Unready, Stage::Requests, Stage::Flush, Stage::Close]
    }

    fn stop(self: Arc<Self>, stage: Stage, deadline: Deadline) -> BoxFuture<'static, Vec<String>> {
        self.begun.cancel();
        // A silent collector must leave time to close the database.
        let left = deadline.left();
        let until = if stage == Stage::Flush { deadline.end - left / 4 } else { deadline.end };
        let steps = self.steps.lock().clone().into_iter().filter(|step| step.stage == stage);
        let losses = join_all(steps.map(|Step { name, work, .. }| async move {
            let late = |_| Err("not finished by the deadline".to_owned());
            let why = timeout_at(until, work).await.unwrap_or_else(late).err()?;
            tracing::warn!(target: "umbel", %why, "could not finish with {name}");
            (stage == Stage::Close).then(|| format!("{name} ({why})"))
        }));
        async move {
            let losses = losses.await;
            if stage == Stage::Close {
                self.release();
            }
            losses.into_iter().flatten().collect()
        }
        .boxed()
    }
}
