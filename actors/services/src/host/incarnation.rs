//! An incarnation of a service: its value, its queue and its workers.

use std::panic::AssertUnwindSafe;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, poll_fn};
use futures_util::stream::FuturesUnordered;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};
use tracing::Instrument;
use umbel_actors::__private::inspect::Label;
use umbel_actors::supervision::__private::contained::panic_text;
use umbel_actors::{Reply, System};

use super::batch::Batch;
use super::deduplicator::{Admitted, Deduplicator};
use super::job::Job;
use super::queue::{Pushed, Queue, Taken, Ticket};
use super::shared::{Shared, UnfinishedTasks};
use super::wait_estimate::WaitEstimate;
use crate::call::{Call, CallContext, RequestId};
use crate::callers::Callers;
use crate::chain::Link;
use crate::error::CallError;
use crate::message::Request;
use crate::service::{Execute, Methods, Outcome, Service};
use crate::spans;

/// An incarnation of a service: its value, its queue, and what its workers share.
pub(super) struct Incarnation<S> {
    pub(super) service: Arc<S>,
    pub(super) methods: Arc<Methods<S>>,
    pub(super) label: Label,
    chain: Arc<dyn Link>,
    pub(super) queue: Queue<Job>,
    deduplicator: Mutex<Deduplicator<Reply<Outcome>, Outcome>>,
    wait_estimate: Mutex<WaitEstimate>,
    pub(super) shared: Arc<Shared>,
    /// Dropped last. This notifies [`UnfinishedTasks`] that the incarnation has ended.
    _end: watch::Sender<()>,
}

impl<S: Service> Incarnation<S> {
    pub(super) fn new(
        system: &System,
        service: S,
        methods: Arc<Methods<S>>,
        shared: Arc<Shared>,
    ) -> Self {
        let service = Arc::new(service);
        let options = &shared.options;
        let method_link = MethodLink { service: service.clone(), methods: methods.clone() };
        let (end, ended) = watch::channel(());
        shared.set_previous(UnfinishedTasks::new(ended, &service));
        let names = (0..methods.len()).map(|index| methods.entry(index).name).collect();
        Self {
            label: Label::new(system, &shared.name, names),
            chain: options.middleware.around(Arc::new(method_link)),
            queue: Queue::new(methods.len(), options.queue, options.queue_bytes, Job::is_abandoned),
            deduplicator: Mutex::new(Deduplicator::new(options.remember, options.remembered)),
            wait_estimate: Mutex::new(WaitEstimate::new(methods.len())),
            service,
            methods,
            shared,
            _end: end,
        }
    }

    /// Accepts a request into the queue, or answers it at once.
    pub(super) fn accept(&self, mut request: Request) {
        let now = Instant::now();
        let callers = Callers::take(&mut request.headers);
        let is_reentrant = callers.contains(&self.shared.name);
        self.shared.record_arrival(now);
        let Request { method, id, attempt, is_idempotent, is_repeatable, headers, payload, reply } =
            request;
        let Some(index) = self.methods.index(&method) else {
            let reply = match method == crate::message::OUTCOME_OF {
                false => reply,
                true => match self.deduplicator.lock().look_up(now, id, reply) {
                    Admitted::New(reply) | Admitted::TooMany(reply) | Admitted::Reused(reply) => {
                        reply
                    }
                    Admitted::Joined => return self.shared.record_repeat(),
                    Admitted::Known(reply, outcome) => {
                        self.shared.record_repeat();
                        return reply.send(outcome);
                    }
                },
            };
            let (service, known) = (self.shared.name.to_string(), self.methods.names());
            let why = CallError::NoSuchMethod { service, method: method.into_owned(), known };
            return self.refuse(reply, why);
        };
        let options = &self.shared.options;
        let deadline = reply.deadline().unwrap_or_else(|| now + options.deadline);
        let reply = match is_repeatable {
            false => reply,
            true => match self.deduplicator.lock().admit(now, id, index, reply) {
                Admitted::New(reply) => reply,
                Admitted::Joined => return self.shared.record_repeat(),
                Admitted::TooMany(reply) => return self.refuse(reply, self.busy()),
                Admitted::Reused(reply) => {
                    let method = method.into_owned();
                    let why = "its id was used for another method: choose another id".to_owned();
                    return self.refuse(reply, CallError::BadRequest { method, why });
                }
                Admitted::Known(reply, outcome) => {
                    self.shared.record_repeat();
                    return reply.send(outcome);
                }
            },
        };
        let service = || self.shared.name.to_string();
        let is_remote = payload.encoded_bytes() > 0;
        if is_remote && self.shared.admits_other_nodes.get().is_some_and(|admits| !admits()) {
            self.forget(is_repeatable, id);
            return self.refuse(reply, CallError::Stopped { service: service() });
        }
        let remaining = deadline.saturating_duration_since(now);
        let is_in_time = self.queue.with_lengths(is_reentrant, |waiting| {
            self.wait_estimate.lock().is_in_time(index, waiting, options.workers, remaining)
        });
        if !is_in_time {
            self.forget(is_repeatable, id);
            return self.refuse(reply, self.busy());
        }
        let bytes = headers.iter().map(|(name, value)| name.len() + value.len()).sum::<usize>();
        let bytes = bytes + payload.encoded_bytes();
        let context = CallContext {
            service: self.shared.name.clone(),
            method: self.methods.entry(index).name.into(),
            id,
            attempt,
            deadline,
            begun: now,
            is_idempotent,
            headers,
        };
        let expires = deadline.min(now.checked_add(options.queue_wait).unwrap_or(deadline));
        let job = Job::new((context, payload, callers), reply, is_repeatable, self.shared.clone());
        let ticket = Ticket { method: index, is_reentrant, deadline: expires, bytes };
        let removed = match self.queue.push(now, ticket, job) {
            Pushed::Waits(removed) => removed,
            Pushed::Full(job, waiting, removed) => {
                self.end(now, job, Err(CallError::Busy { service: service(), waiting }));
                removed
            }
            Pushed::Closed(job) => {
                return self.end(now, job, Err(CallError::Stopped { service: service() }));
            }
        };
        for job in removed {
            match self.is_expired(&job, now) {
                true => self.expire(job, now),
                false => self.abandon(job, now),
            }
        }
    }

    fn busy(&self) -> CallError {
        CallError::Busy { service: self.shared.name.to_string(), waiting: self.queue.len() }
    }

    fn refuse(&self, reply: Reply<Outcome>, why: CallError) {
        self.shared.record_refusal(why.kind());
        reply.send(Err(why));
    }

    fn forget(&self, is_repeatable: bool, id: RequestId) {
        if is_repeatable {
            // No other request can have joined it yet.
            self.deduplicator.lock().done(Instant::now(), id, None);
        }
    }

    /// Closes the queue for new requests. The waiting ones are still executed.
    pub(super) fn close(&self) {
        self.queue.close();
    }

    pub(super) async fn execute(&self, Taken { method, first, others }: Taken<Job>) {
        let (begun, count) = (Instant::now(), 1 + others.len() as u32);
        let ended = match self.methods.entry(method).execute {
            Execute::One(_) => {
                let remaining = first.deadline.saturating_duration_since(begun);
                if self.queue.len() > 0 && self.wait_estimate.lock().is_too_late(method, remaining)
                {
                    return self.expire(first, begun);
                }
                self.run(begun, first, None).await
            }
            Execute::Batch { execute, .. } => {
                let batch = Arc::new(Batch::default());
                let jobs = std::iter::once(first).chain(others);
                let runs = jobs.map(|job| self.run(begun, job, Some(batch.clone())).map(drop));
                let runs: FuturesUnordered<_> = runs.collect();
                let service = self.service.clone();
                let execute = |requests: Vec<_>| {
                    let count = requests.len();
                    catch_panic(count, execute(service, requests))
                };
                batch.run(runs, execute).await.then(Instant::now)
            }
        };
        // An abandoned request does not show how long the method takes.
        if let Some(ended) = ended {
            self.wait_estimate.lock().record(method, (ended - begun) / count);
        }
    }

    /// Runs one request to its end: through the middleware, and then alone or in a batch. Returns
    /// when it ended, or `None` if it was not started or was abandoned.
    async fn run(&self, now: Instant, mut job: Job, batch: Option<Arc<Batch>>) -> Option<Instant> {
        if self.is_expired(&job, now) {
            self.expire(job, now);
            return None;
        }
        if job.is_unneeded() {
            job.give_up();
            return None;
        }
        let mut call = job.begin();
        call.batch = batch;
        let (deadline, span) = (job.deadline, spans::execution(&call.context, &job.span));
        let run = AssertUnwindSafe(async { self.chain.call(call).await }).catch_unwind();
        let mut run = pin!(run.instrument(span.clone()));
        let mut is_begun = false;
        // Check at each wake-up whether the caller has stopped waiting. If so, drop the request.
        let run = poll_fn(|cx| {
            if !is_begun && self.methods.are_forwarded {
                // The next wake-up would otherwise be the answer of the actor.
                job.wake_if_unneeded(cx.waker());
            }
            // (At its deadline, a request counts as timed out and not as abandoned.)
            if std::mem::replace(&mut is_begun, true)
                && job.is_unneeded()
                && Instant::now() < deadline
            {
                return Poll::Ready(None);
            }
            run.as_mut().poll(cx).map(Some)
        });
        let outcome = tokio::select! {
            biased;
            ended = run => match ended {
                None => {
                    spans::abandoned(&span);
                    job.give_up();
                    return None;
                }
                Some(Ok(outcome)) => outcome,
                Some(Err(panic)) => Err(CallError::Panicked { why: panic_text(panic) }),
            },
            () = sleep_until(deadline) => {
                let within = deadline.saturating_duration_since(job.since);
                Err(CallError::TimedOut { within })
            }
        };
        let ended = Instant::now();
        spans::execution_ended(&span, &outcome);
        self.end(ended, job, outcome);
        Some(ended)
    }

    fn is_expired(&self, job: &Job, now: Instant) -> bool {
        job.deadline <= now || job.waited(now) >= self.shared.options.queue_wait
    }

    /// Drops a request that has not started: its caller has stopped waiting, and other requests
    /// need the space.
    fn abandon(&self, job: Job, now: Instant) {
        if job.is_repeatable {
            // Retries that have joined this request were not executed either.
            let joined = self.deduplicator.lock().done(now, job.id(), None);
            for reply in joined {
                reply.send(Err(self.busy()));
            }
        }
        job.give_up();
    }

    /// Ends a request that has waited too long.
    fn expire(&self, job: Job, now: Instant) {
        let waited = job.waited(now);
        self.end(now, job, Err(CallError::Expired { waited }));
    }

    fn end(&self, now: Instant, job: Job, outcome: Outcome) {
        if job.is_repeatable {
            let is_settled = match &outcome {
                Ok(_) => true,
                // Store an unexpected failure only if the request must not be executed again.
                Err(CallError::Failed(failure)) if failure.is_unexpected() => !job.is_idempotent,
                Err(CallError::Failed(failure)) => !failure.is_transient,
                Err(_) => false,
            };
            let stored = is_settled.then(|| outcome.clone());
            let joined = self.deduplicator.lock().done(now, job.id(), stored);
            for reply in joined {
                reply.send(outcome.clone());
            }
        }
        job.end(now, outcome);
    }
}

/// The innermost link of the chain, which executes the method.
struct MethodLink<S> {
    service: Arc<S>,
    methods: Arc<Methods<S>>,
}

impl<S: Service> Link for MethodLink<S> {
    fn call(&self, call: Call) -> BoxFuture<'_, Outcome> {
        let Call { context, request, batch, .. } = call;
        if let Some(batch) = batch {
            return Box::pin(batch.arrive(request));
        }
        let method = self.methods.index(&context.method).map(|index| self.methods.entry(index));
        match method.map(|method| &method.execute) {
            Some(Execute::One(execute)) => execute(&self.service, context, request),
            // A middleware has changed the method.
            Some(Execute::Batch { .. }) | None => {
                let (service, method) = (context.service.to_string(), context.method.into_owned());
                let known = self.methods.names();
                Box::pin(async { Err(CallError::NoSuchMethod { service, method, known }) })
            }
        }
    }
}

/// Executes a batch of `count` requests. If it panics, that is the outcome of each.
fn catch_panic(
    count: usize,
    execution: BoxFuture<'static, Vec<Outcome>>,
) -> BoxFuture<'static, Vec<Outcome>> {
    Box::pin(async move {
        match AssertUnwindSafe(execution).catch_unwind().await {
            Ok(outcomes) => outcomes,
            Err(panic) => {
                let why = panic_text(panic);
                vec![Err(CallError::Panicked { why }); count]
            }
        }
    })
}
