//! Workers that have started and wait for their only job.

use std::path::PathBuf;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::io::AsyncReadExt;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use umbel_isolation::__private::{Host, Spec, Started, frame};
use umbel_isolation::IsolationError;

use crate::RunError;
use crate::worker::Report;

const READY_WITHIN: Duration = Duration::from_secs(30);
const RETRY_AFTER: Duration = Duration::from_secs(10);
/// The head start of a run over the start of its worker's replacement.
const REFILL_AFTER: Duration = Duration::from_millis(5);

pub(crate) struct Pool {
    pub(crate) recipe: Recipe,
    waiting: Mutex<mpsc::Receiver<Started>>,
    _filling: JoinSet<()>,
}

impl Pool {
    pub(crate) fn new(recipe: Recipe, size: usize) -> Self {
        let (ready, waiting) = mpsc::channel(size.max(1));
        let mut filling = JoinSet::new();
        if size > 0 {
            filling.spawn(recipe.clone().fill(ready));
        }
        Self { recipe, waiting: Mutex::new(waiting), _filling: filling }
    }

    /// Returns a waiting worker, or starts one.
    pub(crate) async fn take(&self) -> Result<Started, RunError> {
        let waiting = std::iter::from_fn(|| self.waiting.lock().try_recv().ok())
            .find(|worker| !worker.process.has_ended());
        match waiting {
            Some(worker) => Ok(worker),
            None => self.recipe.start().await,
        }
    }
}

/// The way to start the workers of one language.
#[derive(Clone)]
pub(crate) struct Recipe {
    pub(crate) host: Host,
    pub(crate) spec: Spec,
    pub(crate) python: Option<PathBuf>,
    pub(crate) runtime: String,
    /// Whether the workers have precedence on busy processors.
    pub(crate) is_urgent: bool,
}

impl Recipe {
    async fn fill(self, ready: mpsc::Sender<Started>) {
        while let Ok(permit) = ready.reserve().await {
            sleep(REFILL_AFTER).await;
            match self.start().await {
                Ok(worker) => permit.send(worker),
                // Callers get the error from their own starts.
                Err(_) => sleep(RETRY_AFTER).await,
            }
        }
    }

    async fn start(&self) -> Result<Started, RunError> {
        let mut worker = self.host.start(self.spec.clone()).await?;
        if self.is_urgent {
            worker.process.promote();
        }
        let ready = timeout(READY_WITHIN, async {
            frame::send(&mut worker.channel, &self.python).await?;
            frame::receive(&mut worker.channel, 64).await
        });
        if let Ok(Ok(Report::Ready)) = ready.await {
            return Ok(worker);
        }
        let mut printed = String::new();
        let _ =
            timeout(Duration::from_secs(1), worker.stderr.take(2048).read_to_string(&mut printed))
                .await;
        worker.process.kill().await;
        let why = format!("{} at its start: {}", worker.process.ended().await, printed.trim());
        Err(match &self.python {
            Some(python) => {
                RunError::NoPython(format!("under isolation, {} {why}", python.display()))
            }
            None => IsolationError::Failed(format!("the worker {why}")).into(),
        })
    }
}
