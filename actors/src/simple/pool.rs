//! Several actors behind one address.

use std::fmt;
use std::future::ready;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use ractor::ActorProcessingErr;
use tokio::sync::mpsc;
use umbel_supervision::{Backoff, Intensity, Restart};

use super::{Actor, ActorResult, Context, RestartPolicy};
use crate::address::Address;
use crate::address::slot::Slot;

/// An actor that passes each message to the next idle one of its workers.
///
/// The messages wait in the pool's mailbox, so a slow message delays no other while a worker is
/// idle. They are not handled in order. The workers are [children](Context::supervise) of the pool,
/// and are restarted after every end.
///
/// ```
/// # use umbel::{Actor, ActorResult, Context, Message, Reply, System, tokio};
/// use umbel::actors::Pool;
///
/// #[derive(Message)]
/// struct Square(u64, Reply<u64>);
///
/// struct Worker;
/// # impl Actor for Worker {
/// #     type Message = Square;
/// #     async fn handle(&mut self, Square(it, reply): Square, _: &mut Context<Self>) -> ActorResult {
/// #         reply.send(it * it);
/// #         Ok(())
/// #     }
/// # }
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let pool = System::new("maths").start(Pool::new(4, || Worker).tolerate_failed_jobs()).await?;
/// assert_eq!(pool.ask(|reply| Square(7, reply)).await?, 49);
/// # Ok(())
/// # }
/// ```
pub struct Pool<A: Actor> {
    size: usize,
    make: Arc<dyn Fn() -> A + Send + Sync>,
    policy: RestartPolicy,
    workers: Vec<Address<A::Message>>,
    /// For each worker, whether its incarnation has had a job. Empty unless failed jobs are tolerated.
    had_job: Vec<Arc<AtomicBool>>,
    /// The idle worker that gets the next message.
    next: usize,
    /// The numbers of the other idle workers. Each is in it at most once.
    idle: mpsc::UnboundedReceiver<usize>,
    finished: mpsc::UnboundedSender<usize>,
}

/// A worker's message, or its restart. Dropping it makes the worker idle.
struct Job {
    worker: usize,
    finished: mpsc::UnboundedSender<usize>,
    had_job: Option<Arc<AtomicBool>>,
}

impl<A: Actor> Pool<A> {
    /// Creates a pool of `size` workers, at least one. `make` is called for each start of a worker.
    pub fn new(size: usize, make: impl Fn() -> A + Send + Sync + 'static) -> Self {
        let ((finished, idle), make) = (mpsc::unbounded_channel(), Arc::new(make));
        let policy = RestartPolicy::default();
        Self {
            size: size.max(1),
            make,
            policy,
            workers: Vec::new(),
            had_job: Vec::new(),
            next: 0,
            idle,
            finished,
        }
    }

    /// Sets the delay before the restart of a worker. Default: none.
    #[must_use]
    pub fn backoff(mut self, backoff: Backoff) -> Self {
        self.policy.backoff = backoff;
        self
    }

    /// Sets the limit on the restarts of each worker. If it is exceeded, the pool fails. Default: that
    /// of a [`RestartPolicy`].
    #[must_use]
    pub fn intensity(mut self, restarts: u32, period: Duration) -> Self {
        self.policy.intensity = Intensity { restarts, period };
        self
    }

    /// Keeps the pool running however many messages make their workers fail.
    ///
    /// The [`intensity`](Self::intensity) then counts only workers that do not start, or that end before their first
    /// message. By default it counts every restart, so a few bad messages fail the pool.
    #[must_use]
    pub fn tolerate_failed_jobs(mut self) -> Self {
        self.had_job.resize_with(self.size, Arc::default);
        self
    }

    fn worker(&self, number: usize) -> &Arc<Slot<A::Message>> {
        self.workers[number].slot().expect("a child is local")
    }

    /// Waits until a running worker is idle, or the pool has to stop. The next message stays in the
    /// mailbox meanwhile, where it can expire and is counted if it is lost.
    async fn reserve_worker(&mut self, context: &Context<Self>) {
        let lifecycle = &context.inbox.incarnation.lifecycle;
        loop {
            self.next = tokio::select! {
                biased;
                () = lifecycle.until(|it| !it.state().takes_next()) => return,
                number = self.idle.recv() => number.expect("the pool holds a sender"),
            };
            let worker = self.worker(self.next).clone();
            if !worker.is_restarting() {
                return;
            }
            let restart = Job { worker: self.next, finished: self.finished.clone(), had_job: None };
            context.task(None).spawn(async move {
                worker.until_restarted().await;
                drop(restart);
            });
        }
    }
}

impl<A: Actor> Actor for Pool<A> {
    type Message = A::Message;

    async fn started(&mut self, context: &mut Context<Self>) -> ActorResult {
        // A message may reach a worker just before it ends.
        let policy =
            RestartPolicy { restart: Restart::Permanent, keep_unread: true, ..self.policy.clone() };
        for number in 0..self.size {
            let make = self.make.clone();
            let make = move || ready(Ok::<_, ActorProcessingErr>(make()));
            let had_job = self.had_job.get(number).cloned();
            self.workers.push(context.supervise_exempting(policy.clone(), had_job, make).await?);
            self.finished.send(number)?;
        }
        context.inbox.incarnation.lifecycle.mark_as_pool();
        self.reserve_worker(context).await;
        Ok(())
    }

    async fn handle(&mut self, message: A::Message, context: &mut Context<Self>) -> ActorResult {
        let had_job = self.had_job.get(self.next).cloned();
        let job = Box::new(Job { worker: self.next, finished: self.finished.clone(), had_job });
        if let Err(message) = self.worker(self.next).send_job(message, job) {
            // The worker was restarted too often, so the pool fails after this hook.
            context.send_to_self(message);
        }
        self.reserve_worker(context).await;
        Ok(())
    }
}

impl Drop for Job {
    fn drop(&mut self) {
        if let Some(had_job) = &self.had_job {
            had_job.store(true, Ordering::Relaxed);
        }
        // The pool may have ended.
        let _ = self.finished.send(self.worker);
    }
}

impl<A: Actor> fmt::Debug for Pool<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Pool").field("size", &self.size).finish_non_exhaustive()
    }
}
