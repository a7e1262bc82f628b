//! Callers that each make one call after the other.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;
use tokio::time::Instant;

/// A call that checks its answer. It gets a number that no other call of the same run has.
#[derive(Clone)]
pub(crate) struct Load(Arc<dyn Fn(u64) -> Call + Send + Sync>);

type Call = Pin<Box<dyn Future<Output = Result<()>> + Send>>;

/// The result of a load.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Sample {
    pub(crate) calls: u64,
    pub(crate) elapsed_s: f64,
    pub(crate) median_s: f64,
    pub(crate) p99_s: f64,
}

impl Load {
    /// Creates a load whose calls each get a clone of `shared`.
    pub(crate) fn new<S, F>(shared: &S, call: impl Fn(S, u64) -> F + Send + Sync + 'static) -> Self
    where
        S: Clone + Send + Sync + 'static,
        F: Future<Output = Result<()>> + Send + 'static,
    {
        let shared = shared.clone();
        Self(Arc::new(move |number| Box::pin(call(shared.clone(), number))))
    }

    /// Calls for a duration, and then waits for the calls in progress.
    pub(crate) async fn run_for(&self, callers: u64, duration: Duration) -> Result<Sample> {
        self.run(callers, u64::MAX, duration).await
    }

    /// Makes one call with each number below `calls`.
    pub(crate) async fn run_each(&self, callers: u64, calls: u64) -> Result<Sample> {
        self.run(callers, calls, Duration::MAX).await
    }

    async fn run(&self, callers: u64, calls: u64, duration: Duration) -> Result<Sample> {
        let began = Instant::now();
        let mut tasks = JoinSet::new();
        for first in 0..callers {
            let call = self.0.clone();
            tasks.spawn(async move {
                let mut times = Vec::new();
                let mut before = began.elapsed();
                for number in (first..calls).step_by(callers as usize) {
                    call(number).await?;
                    let after = began.elapsed();
                    times.push(after - before);
                    before = after;
                    if after >= duration {
                        break;
                    }
                }
                anyhow::Ok(times)
            });
        }
        let results = tasks.join_all().await;
        let elapsed_s = began.elapsed().as_secs_f64();
        let mut times = results.into_iter().collect::<Result<Vec<_>>>()?.concat();
        times.sort_unstable();
        let at = |percent: usize| times[times.len() * percent / 100].as_secs_f64();
        Ok(Sample { calls: times.len() as u64, elapsed_s, median_s: at(50), p99_s: at(99) })
    }
}

impl Sample {
    pub(crate) fn per_s(self) -> f64 {
        self.calls as f64 / self.elapsed_s
    }
}

/// Returns one of `keys` keys for the number of a call. Successive numbers get keys that are far apart.
pub(crate) fn scatter(number: u64, keys: u64) -> u64 {
    number * 7919 % keys
}
