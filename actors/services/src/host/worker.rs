//! Workers, and the reentrant requests that they execute while they wait.

use std::future::poll_fn;
use std::panic::AssertUnwindSafe;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll};

use futures_util::future::{BoxFuture, FusedFuture};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use umbel_actors::__private::TimeSlice;
use umbel_actors::supervision::__private::contained::panic_text;

use super::incarnation::Incarnation;
use super::job::Job;
use super::queue::Taken;
use crate::callers::Execution;
use crate::service::{Execute, Service};

/// Maximum number of reentrant requests that one worker executes at a time.
const REENTRANT_MAX: usize = 10_000;

/// A reentrant request. A worker executes it while all its other requests wait for their own calls.
/// One of those calls may be waiting for this request.
struct ReentrantWork<'a> {
    execution: Arc<Execution>,
    work: BoxFuture<'a, ()>,
}

impl Future for ReentrantWork<'_> {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        self.work.as_mut().poll(cx)
    }
}

impl<S: Service> Incarnation<S> {
    /// Executes the requests of the queue, one after the other, until the queue is closed and
    /// empty.
    pub(super) async fn work(self: Arc<Self>) {
        let incarnation = &*self;
        let batch_max = |method| incarnation.batch_max(method);
        // The requests are polled side by side. If they were nested, thousands of them would
        // overflow the stack.
        let mut reentrant = FuturesUnordered::<ReentrantWork<'_>>::new();
        let mut slice = TimeSlice::default();
        while let Some(taken) = slice.wait(pin!(incarnation.queue.pop(batch_max))).await {
            slice.begin_turn();
            let (execution, work) = incarnation.begin(taken);
            let (mut work, mut next) = (pin!(work.fuse()), None);
            let all = poll_fn(|cx| {
                let _ = work.as_mut().poll(cx);
                while let Poll::Ready(Some(())) = reentrant.poll_next_unpin(cx) {}
                let is_done = work.is_terminated();
                if is_done && reentrant.is_empty() {
                    return Poll::Ready(());
                }
                let is_waiting = (is_done || execution.is_waiting())
                    && reentrant.len() < REENTRANT_MAX
                    && reentrant.iter().all(|other| other.execution.is_waiting());
                if !is_waiting {
                    // Dropping the future leaves the next request to another worker.
                    next = None;
                    return Poll::Pending;
                }
                let pop = next
                    .get_or_insert_with(|| Box::pin(incarnation.queue.pop_reentrant(batch_max)));
                if let Poll::Ready(taken) = pop.as_mut().poll(cx) {
                    next = None;
                    reentrant.push(incarnation.begin_reentrant(taken));
                    // Poll the current requests again before another one is taken.
                    cx.waker().wake_by_ref();
                }
                Poll::Pending
            });
            slice.wait(pin!(all)).await;
            poll_fn(|cx| slice.poll_yield(cx)).await;
        }
    }

    /// Returns how many requests of a method are executed together.
    fn batch_max(&self, method: usize) -> usize {
        match self.methods.entry(method).execute {
            Execute::One(_) => 1,
            Execute::Batch { max, .. } => max,
        }
    }

    fn begin_reentrant(&self, taken: Taken<Job>) -> ReentrantWork<'_> {
        let (execution, work) = self.begin(taken);
        ReentrantWork { execution, work: Box::pin(work) }
    }

    /// Starts the execution of requests. Returns its state, and the future that runs it.
    fn begin(&self, taken: Taken<Job>) -> (Arc<Execution>, impl Future<Output = ()> + Send) {
        let jobs = std::iter::once(&taken.first).chain(&taken.others);
        let execution = Execution::new(&self.shared.name, jobs.map(|job| &job.callers));
        let work = async { self.label.run(taken.method, pin!(self.execute(taken))).await };
        // A panic of a method is caught where the method runs. A panic can still come from dropping
        // a cancelled method. Its requests are then lost, and the worker continues.
        let work = execution.clone().run(AssertUnwindSafe(work).catch_unwind());
        let work = work.map(|executed| {
            if let Err(panic) = executed {
                let (service, why) = (&self.shared.name, panic_text(panic));
                tracing::error!(target: "umbel::service", %service, %why, "a cancelled request panicked while it was dropped");
            }
        });
        (execution, work)
    }
}
