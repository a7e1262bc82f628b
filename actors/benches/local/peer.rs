//! The compared operations, and what each implementation provides for them.
//!
//! Each round of each case has a new runtime with two worker threads.

use tokio::runtime::Runtime;
use tokio::time::Instant;

use crate::harness::{Latencies, Sample, Stopwatch};

/// Number of messages from one that is timed to the next. Reading the clock for each message would
/// hide the differences.
const TIMED: u64 = 16;

/// An actor that handles tells and asks, in one of the compared implementations.
pub(crate) trait Peer: Clone + Send + Sync + 'static {
    /// The environment in which actors start.
    type Environment: Send + Sync + 'static;

    fn environment() -> Self::Environment;
    fn start(environment: &Self::Environment) -> impl Future<Output = Self> + Send;
    fn tell(&self, timed: Option<Instant>) -> impl Future<Output = ()> + Send;
    fn ask(&self, number: u64) -> impl Future<Output = u64> + Send;
    /// Returns the latencies of the tells. Answered after all earlier messages.
    fn report(&self) -> impl Future<Output = Latencies> + Send;
    /// Stops all actors.
    fn end(environment: Self::Environment, all: Vec<Self>) -> impl Future<Output = ()> + Send;
}

fn runtime() -> Runtime {
    tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_time()
        .build()
        .expect("the runtime starts")
}

/// Runs `work` as a task, and so on a worker thread and not on the one that blocks.
pub(crate) fn measure<F>(work: F) -> Sample
where
    F: Future<Output = Sample> + Send + 'static,
{
    let runtime = runtime();
    runtime.block_on(async { tokio::spawn(work).await.expect("no benchmark panics") })
}

pub(crate) fn tell<P: Peer>(producers: u64, ops: u64) -> Sample {
    measure(async move {
        let environment = P::environment();
        let actor = P::start(&environment).await;
        let watch = Stopwatch::start();
        let share = ops / producers;
        let tasks: Vec<_> = (0..producers)
            .map(|_| {
                let actor = actor.clone();
                tokio::spawn(async move {
                    for number in 0..share {
                        let timed = number.is_multiple_of(TIMED).then(Instant::now);
                        actor.tell(timed).await;
                    }
                })
            })
            .collect();
        for task in tasks {
            task.await.expect("no producer panics");
        }
        let latencies = actor.report().await;
        let reading = watch.stop();
        P::end(environment, vec![actor]).await;
        reading.sample(share * producers, latencies)
    })
}

pub(crate) fn ask<P: Peer>(callers: u64, ops: u64) -> Sample {
    measure(async move {
        let environment = P::environment();
        let actor = P::start(&environment).await;
        let watch = Stopwatch::start();
        let share = ops / callers;
        let latencies = Latencies::of_tasks(callers, || {
            let actor = actor.clone();
            async move {
                let mut latencies = Latencies::new();
                for number in 0..share {
                    let asked = number.is_multiple_of(TIMED).then(Instant::now);
                    assert_eq!(actor.ask(number).await, number + 1);
                    if let Some(asked) = asked {
                        latencies.record(asked.elapsed());
                    }
                }
                latencies
            }
        });
        let latencies = latencies.await;
        let reading = watch.stop();
        P::end(environment, vec![actor]).await;
        reading.sample(share * callers, latencies)
    })
}

pub(crate) fn spawn<P: Peer>(ops: u64) -> Sample {
    measure(async move {
        let environment = P::environment();
        let mut latencies = Latencies::new();
        let mut actors = Vec::with_capacity(ops as usize);
        let watch = Stopwatch::start();
        for _ in 0..ops {
            let begun = Instant::now();
            actors.push(P::start(&environment).await);
            latencies.record(begun.elapsed());
        }
        let reading = watch.stop();
        P::end(environment, actors).await;
        reading.sample(ops, latencies)
    })
}

/// The state of every actor: the latencies of its tells.
#[derive(Default)]
pub(crate) struct Tally(Option<Latencies>);

impl Tally {
    pub(crate) fn count(&mut self, timed: Option<Instant>) {
        if let Some(sent) = timed {
            // Created when it is first needed. A histogram is large, and `spawn` must not measure
            // it.
            self.0.get_or_insert_with(Latencies::new).record(sent.elapsed());
        }
    }

    pub(crate) fn report(&mut self) -> Latencies {
        self.0.take().unwrap_or_else(Latencies::new)
    }
}
