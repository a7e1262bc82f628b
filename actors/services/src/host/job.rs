//! Requests that a service has accepted.

use std::sync::Arc;
use std::task::Waker;
use std::time::Duration;

use tokio::time::Instant;
use tracing::Span;
use umbel_actors::Reply;

use super::shared::Shared;
use crate::call::{Call, CallContext, RequestId};
use crate::callers::Callers;
use crate::error::CallError;
use crate::payload::Payload;
use crate::service::Outcome;

/// A request that a service has accepted. It is answered and counted exactly once, however it ends.
pub(crate) struct Job {
    /// The call; `None` once the execution has started.
    call: Option<(CallContext, Payload)>,
    id: RequestId,
    reply: Option<Reply<Outcome>>,
    is_from_other_node: bool,
    /// The services that wait for this request.
    pub(crate) callers: Callers,
    /// True if other requests may wait for this one's outcome, or ask for it later.
    pub(crate) is_repeatable: bool,
    pub(crate) is_idempotent: bool,
    pub(crate) deadline: Instant,
    pub(crate) since: Instant,
    /// The span in which the request's message was handled. The execution belongs to the same
    /// trace.
    pub(crate) span: Span,
    shared: Arc<Shared>,
}

impl Job {
    pub(crate) fn new(
        (context, payload, callers): (CallContext, Payload, Callers),
        reply: Reply<Outcome>,
        is_repeatable: bool,
        shared: Arc<Shared>,
    ) -> Self {
        shared.tally().waiting += 1;
        Self {
            deadline: context.deadline,
            since: context.begun,
            id: context.id,
            is_idempotent: context.is_idempotent,
            is_from_other_node: payload.is_received(),
            call: Some((context, payload)),
            reply: Some(reply),
            callers,
            is_repeatable,
            span: Span::current(),
            shared,
        }
    }

    /// Takes the call out, to execute it.
    pub(crate) fn begin(&mut self) -> Call {
        let (context, payload) = self.call.take().expect("a job is started once");
        let mut tally = self.shared.tally();
        tally.waiting -= 1;
        tally.running += 1;
        drop(tally);
        let is_reentrant = self.callers.contains(&context.service);
        Call { is_reentrant, ..Call::new(context, payload) }
    }

    pub(crate) fn id(&self) -> RequestId {
        self.id
    }

    fn is_begun(&self) -> bool {
        self.call.is_none()
    }

    /// Returns whether the request need not be executed any more. A repeatable request is needed
    /// until its deadline, even if its caller has stopped waiting: the link may have failed, and
    /// the caller may retry.
    pub(crate) fn is_unneeded(&self) -> bool {
        !self.is_repeatable && self.is_abandoned()
    }

    /// Returns whether the caller has stopped waiting. The caller of a repeatable request may still
    /// retry it.
    pub(crate) fn is_abandoned(&self) -> bool {
        self.reply.as_ref().is_none_or(Reply::is_cancelled)
    }

    /// Wakes a task when the request becomes [unneeded](Self::is_unneeded).
    pub(crate) fn wake_if_unneeded(&self, waker: &Waker) {
        if !self.is_repeatable
            && let Some(reply) = &self.reply
        {
            reply.wake_on_cancel(waker.clone());
        }
    }

    pub(crate) fn waited(&self, now: Instant) -> Duration {
        now.saturating_duration_since(self.since)
    }

    /// Answers the request with its outcome.
    pub(crate) fn end(mut self, now: Instant, outcome: Outcome) {
        let kind = outcome.as_ref().err().map(CallError::kind);
        self.count(now, kind);
        if self.is_from_other_node
            && let Ok(answer) = &outcome
        {
            self.shared.warn_of_damage(answer);
        }
        if let Some(reply) = self.reply.take() {
            reply.send(outcome);
        }
    }

    /// Ends the request without an answer, because its caller has stopped waiting.
    pub(crate) fn give_up(mut self) {
        self.count(Instant::now(), Some("cancelled"));
        self.reply = None;
    }

    fn count(&mut self, now: Instant, error: Option<&'static str>) {
        let took = self.is_begun().then(|| self.waited(now));
        self.shared.record_end(now, took, error);
    }
}

impl Drop for Job {
    /// Answers a request that is still in the queue, or being executed, when the service ends.
    fn drop(&mut self) {
        let Some(reply) = self.reply.take() else { return };
        let why = if self.is_begun() {
            CallError::Lost { why: format!("service {:?} stopped", self.shared.name) }
        } else {
            CallError::Stopped { service: self.shared.name.to_string() }
        };
        self.count(Instant::now(), Some(why.kind()));
        reply.send(Err(why));
    }
}
