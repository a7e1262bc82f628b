//! One call with all its attempts.

mod hedging;

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::time::{Instant, sleep, timeout_at};
use umbel_actors::{Address, AskError, System};

use super::handles::{Handles, PickCriteria, Picked};
use super::options::ServiceOptions;
use super::standing::Unanswered;
use crate::call::{Call, CallContext};
use crate::callers::Callers;
use crate::chain::{Guarding, Link};
use crate::error::{CallError, Executed};
use crate::message::{Request, ServiceMessage};
use crate::payload::Payload;
use crate::service::Outcome;
use crate::spans::AttemptRecorder;

/// The innermost link of a caller's chain: chooses an instance, sends it the request, and retries.
pub(super) struct Caller {
    pub(super) system: System,
    pub(super) service: Arc<str>,
    pub(super) options: ServiceOptions,
    pub(super) handles: Arc<Handles>,
}

/// How the caller retries, hedges and routes a call: the part of its options that [`CallContext`] does
/// not have.
#[derive(Clone, Debug)]
pub(crate) struct CallPlan {
    pub(crate) retries: u32,
    pub(crate) retry_after: Duration,
    pub(crate) hedge_after: Option<Duration>,
    pub(crate) key: Option<Vec<u8>>,
    /// True if the caller may repeat the call with the same id.
    pub(crate) is_repeatable: bool,
    /// The services that wait for this call.
    pub(crate) callers: Callers,
}

impl Link for Caller {
    fn call(&self, call: Call) -> BoxFuture<'_, Outcome> {
        if self.options.middleware.is_empty() {
            return Box::pin(self.attempts(call));
        }
        // The deadline of an ask is enforced by the actor system, which may report it slightly
        // late. By then, `within_deadline` would have cancelled the middleware, which would not see
        // the end of the call.
        let (begun, deadline) = (call.context.begun, call.context.deadline);
        Box::pin(async move {
            let within = deadline.saturating_duration_since(begun);
            let late = Err(CallError::TimedOut { within });
            timeout_at(deadline, self.attempts(call)).await.unwrap_or(late)
        })
    }

    fn guarding(&self) -> Guarding {
        let instances = self.handles.of(&self.service).instances();
        if instances.is_empty() {
            Guarding::Unknown
        } else if instances.iter().any(|it| it.is_guarded) {
            Guarding::Guarded
        } else {
            Guarding::Open
        }
    }
}

/// The error of a failed attempt, and the address of its instance.
type Failed = (CallError, Option<Address<ServiceMessage>>);

/// An attempt is overdue when it has used up this part of its time.
const OVERDUE_DIVISOR: u32 = 3;

/// The role of a request among those of a call that run at the same time.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Role {
    First,
    /// The request has less time than the first one, so its instance is not blamed for being late.
    Hedge,
}

// Rare cases are boxed, so that the future of a normal call stays small and cheap to move.
impl Caller {
    async fn attempts(&self, call: Call) -> Outcome {
        let Call { mut context, request, plan, .. } = call;
        let plan = plan.unwrap_or_else(|| CallPlan::of(&self.options));
        let mut request = Some(request);
        let (mut failed, recorder) = (Vec::new(), AttemptRecorder::new());
        let mut before = None;
        // Without middleware the call has only just started, so its start is the current time. This
        // saves reading the clock.
        let is_fresh = self.options.middleware.is_empty();
        let mut now = if is_fresh { context.begun } else { Instant::now() };
        loop {
            let is_last = context.attempt > plan.retries;
            let payload = take(&mut request, is_last).expect("only the last attempt takes it");
            let attempt = self.attempt((&mut context, &recorder), now, &plan, payload, &failed);
            let (why, at) = match attempt.await {
                Ok(answer) => return Ok(answer),
                Err(failed) => failed,
            };
            let is_last = context.attempt > plan.retries;
            if is_last || !why.may_be_tried_again(context.is_idempotent) {
                return Err(combined_error(before, why));
            }
            let CallContext { service, method, attempt, .. } = &context;
            tracing::debug!(
                target: "umbel::service", %service, %method, attempt, %why, "an attempt failed"
            );
            let is_unavailable =
                matches!(why, CallError::Stopped { .. } | CallError::Unreachable { .. });
            failed.retain(|one| Some(one) != at.as_ref());
            failed.extend(at);
            now = Instant::now();
            let another = is_unavailable.then(|| self.pick(now, &plan, &failed)).flatten();
            if another.is_none_or(|another| failed.contains(&another.address)) {
                if context.deadline.saturating_duration_since(now) <= plan.retry_after {
                    // There is no time left for another attempt.
                    return Err(combined_error(before, why));
                }
                Box::pin(sleep(plan.retry_after)).await;
                now = Instant::now();
            }
            context.attempt += 1;
            if may_have_executed(&why) {
                before = Some(why);
            }
        }
    }

    async fn attempt(
        &self,
        (context, recorder): (&mut CallContext, &AttemptRecorder),
        mut now: Instant,
        plan: &CallPlan,
        payload: Payload,
        failed: &[Address<ServiceMessage>],
    ) -> Result<Payload, Failed> {
        let picked = match self.pick(now, plan, failed) {
            Some(picked) => picked,
            None => {
                let waited = Box::pin(self.wait(context, plan, failed)).await;
                now = Instant::now();
                waited.map_err(|why| (why, None))?
            }
        };
        if let Some(hedging) = self.hedging(context, plan, now, &picked) {
            return Box::pin(self.hedged(picked, (context, recorder), hedging, plan, payload))
                .await;
        }
        let outcome =
            self.ask(&picked, (context, recorder), (now, Role::First), plan, payload).await;
        outcome.map_err(|why| (why, Some(picked.address.clone())))
    }

    fn pick(
        &self,
        now: Instant,
        plan: &CallPlan,
        avoid: &[Address<ServiceMessage>],
    ) -> Option<Picked> {
        let followed = self.handles.of(&self.service);
        followed.pick(&self.system, now, self.criteria(plan, avoid))
    }

    /// Waits for an instance while none is available.
    async fn wait(
        &self,
        context: &CallContext,
        plan: &CallPlan,
        avoid: &[Address<ServiceMessage>],
    ) -> Result<Picked, CallError> {
        let begun = Instant::now();
        let within = self.options.resolve_within.min(context.remaining());
        let criteria = self.criteria(plan, avoid);
        let picked = self.handles.wait(&self.system, &self.service, within, criteria).await;
        picked.ok_or_else(|| CallError::NotFound {
            service: self.service.to_string(),
            waited: Duration::from_millis(begun.elapsed().as_millis() as u64),
        })
    }

    fn criteria<'a>(
        &'a self,
        plan: &'a CallPlan,
        avoid: &'a [Address<ServiceMessage>],
    ) -> PickCriteria<'a> {
        PickCriteria { options: &self.options, key: plan.key.as_deref(), avoid }
    }

    async fn ask(
        &self,
        picked: &Picked,
        (context, recorder): (&CallContext, &AttemptRecorder),
        (now, role): (Instant, Role),
        plan: &CallPlan,
        payload: Payload,
    ) -> Outcome {
        recorder.record(context.attempt, picked.address.node());
        let remaining = context.deadline.saturating_duration_since(now);
        let within = self.options.attempt_deadline.map_or(remaining, |most| most.min(remaining));
        let is_repeatable = plan.is_repeatable || (context.is_idempotent && plan.retries > 0);
        let mut headers = context.headers.clone();
        plan.callers.put(&mut headers);
        let message = |reply| {
            ServiceMessage::Call(Box::new(Request {
                method: context.method.clone(),
                id: context.id,
                attempt: context.attempt,
                is_idempotent: context.is_idempotent,
                is_repeatable,
                headers,
                payload,
                reply,
            }))
        };
        // Report the time that the caller has set, not what the first steps have left of it.
        let whole = context.deadline.saturating_duration_since(context.begun);
        let allowed = if within < remaining { within } else { whole };
        let overdue_after = (role == Role::First).then(|| within / OVERDUE_DIVISOR);
        let unanswered = Unanswered::new(picked, &self.service, now, overdue_after);
        let outcome = match picked.address.ask_within(within, message).await {
            // The service reports the time that it has measured itself.
            Ok(Err(CallError::TimedOut { .. })) => Err(CallError::TimedOut { within: allowed }),
            Ok(outcome) => {
                // If two attempts are in flight, record the one that was answered.
                recorder.record(context.attempt, picked.address.node());
                outcome
            }
            Err(why) => Err(self.ask_error(why, context, allowed)),
        };
        unanswered.conclude(&outcome);
        outcome
    }

    fn ask_error(&self, why: AskError, context: &CallContext, within: Duration) -> CallError {
        let service = self.service.to_string();
        match why {
            AskError::Closed | AskError::NoSuchActor | AskError::Restarting => {
                CallError::Stopped { service }
            }
            AskError::NoRoom(waited) => CallError::Expired { waited },
            AskError::Overloaded => CallError::Busy { service, waiting: 0 },
            AskError::Unreachable(node) => CallError::Unreachable { node },
            AskError::Unencodable(why) => {
                CallError::BadRequest { method: context.method.to_string(), why }
            }
            AskError::AnswerUnencodable(why) => CallError::BadAnswer { why },
            AskError::TimedOut(_) => CallError::TimedOut { within },
            // `AskError::Dropped` may also mean that the service ended while a request from another
            // node was still in its mailbox. The two cases cannot be distinguished.
            why => CallError::Lost { why: why.to_string() },
        }
    }
}

impl CallPlan {
    pub(crate) fn of(options: &ServiceOptions) -> Self {
        Self {
            retries: options.retries,
            retry_after: options.retry_after,
            hedge_after: options.hedge_after,
            key: None,
            is_repeatable: false,
            callers: Callers::default(),
        }
    }
}

/// Returns the error of a call whose attempts have all failed. This is the last error, unless only
/// an earlier attempt may have executed the request.
fn combined_error(before: Option<CallError>, last: CallError) -> CallError {
    match before.filter(may_have_executed) {
        Some(before) if !may_have_executed(&last) => before,
        _ => last,
    }
}

fn may_have_executed(why: &CallError) -> bool {
    match why {
        // A transient failure means that nothing was done.
        CallError::Failed(failure) => !failure.is_transient,
        why => why.executed() != Executed::No,
    }
}

/// Returns the request, or a clone of it if a later attempt may need it.
fn take(request: &mut Option<Payload>, is_last: bool) -> Option<Payload> {
    if is_last { request.take() } else { request.clone() }
}

/// Passes a call through its middleware, and cancels it at its deadline even if the middleware
/// waits.
pub(super) async fn within_deadline(chain: &dyn Link, call: Call, within: Duration) -> Outcome {
    let deadline = call.context.deadline;
    timeout_at(deadline, chain.call(call)).await.unwrap_or(Err(CallError::TimedOut { within }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::failure::Failure;

    #[test]
    fn a_call_is_not_reported_as_not_executed_if_an_earlier_attempt_may_have_executed_it() {
        let not = || CallError::Stopped { service: "s".into() };
        let lost = || CallError::Lost { why: "a link".into() };
        let sold = || CallError::Failed(Failure::new("sold out"));
        let declined = || CallError::Failed(Failure::new("locked").transient());
        assert_eq!(combined_error(None, not()), not());
        for nothing_done in [not(), declined()] {
            assert_eq!(combined_error(Some(lost()), nothing_done.clone()), lost());
            assert_eq!(combined_error(Some(sold()), nothing_done.clone()), sold());
            assert_eq!(combined_error(Some(nothing_done.clone()), lost()), lost());
            assert_eq!(combined_error(Some(nothing_done), not()), not());
        }
        assert_eq!(combined_error(Some(lost()), sold()), sold());
    }
}
