//! Further attempts of a call that run beside an overdue one.

use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::runtime::Handle;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, sleep, timeout_at};
use umbel_actors::__private::task;
use umbel_actors::System;

use super::{CallPlan, Caller, Failed, OVERDUE_DIVISOR, Picked, Role, combined_error};
use crate::call::CallContext;
use crate::payload::Payload;
use crate::spans::AttemptRecorder;

/// The schedule of a call's hedges.
#[derive(Clone, Copy, Debug)]
pub(super) struct Hedging {
    begun: Instant,
    interval: Duration,
    count: u32,
    /// True unless the user has asked for the hedge. It then needs a permit.
    is_default: bool,
}

impl Caller {
    /// Returns the schedule of hedges for an attempt that begins now, if it may have any.
    pub(super) fn hedging(
        &self,
        context: &CallContext,
        plan: &CallPlan,
        now: Instant,
        picked: &Picked,
    ) -> Option<Hedging> {
        if !context.is_idempotent {
            return None;
        }
        if let Some(interval) = plan.hedge_after {
            return Some(Hedging { begun: now, interval, count: 1, is_default: false });
        }
        // Each of these hedges uses up one retry.
        let count = plan.retries.saturating_sub(context.attempt - 1).min(OVERDUE_DIVISOR - 1);
        let interval = context.deadline.saturating_duration_since(now) / OVERDUE_DIVISOR;
        let applies =
            count > 0 && picked.has_alternative && self.options.attempt_deadline.is_none();
        applies.then_some(Hedging { begun: now, interval, count, is_default: true })
    }

    /// Makes an attempt, and while there is no answer, further ones at other instances. The first
    /// success counts. If one attempt fails, the others are awaited: a partner may refuse the second
    /// copy of an action that it is carrying out.
    pub(super) async fn hedged(
        &self,
        picked: Picked,
        (context, recorder): (&mut CallContext, &AttemptRecorder),
        Hedging { begun, interval, count, is_default }: Hedging,
        plan: &CallPlan,
        payload: Payload,
    ) -> Result<Payload, Failed> {
        let start = |picked: Picked, context: CallContext, when| {
            let payload = payload.clone();
            async move {
                let outcome = self.ask(&picked, (&context, recorder), when, plan, payload).await;
                (outcome, picked.address.clone())
            }
        };
        let (first, mut asked) = (picked.standing.clone(), vec![picked.address.clone()]);
        let mut running = FuturesUnordered::new();
        running.push(start(picked, context.clone(), (begun, Role::First)));
        let followed = self.handles.of(&self.service);
        let (mut number, mut failure) = (1, None);
        let mut permit = Permit { system: &self.system, held: None, runs_until: None };
        loop {
            let needs_permit = is_default && permit.held.is_none();
            let due = async {
                sleep(interval.saturating_mul(number).saturating_sub(begun.elapsed())).await;
                if needs_permit { followed.hedges.clone().acquire_owned().await.ok() } else { None }
            };
            tokio::select! {
                biased;
                Some((outcome, at)) = running.next() => {
                    permit.runs_until.take_if(|_| at != asked[0]);
                    let why = match outcome {
                        Ok(answer) => return Ok(answer),
                        Err(why) => why,
                    };
                    let why = combined_error(failure.take(), why);
                    if running.is_empty() {
                        return Err((why, Some(at)));
                    }
                    failure = Some(why);
                }
                acquired = due, if number <= count => {
                    number += 1;
                    let now = Instant::now();
                    let other = self.pick(now, plan, &asked);
                    let Some(other) = other.filter(|one| !asked.contains(&one.address)) else { continue };
                    // This node shuts down, and might cut off a copy of what another node will finish.
                    let comes_here = other.address.node().is_none() && asked[0].node().is_some();
                    if is_default && comes_here && self.system.is_ending() && !first.is_silent(now) {
                        continue;
                    }
                    // A hedge away from a silent instance moves work, and does not double it.
                    if !first.is_silent(now) || other.standing.is_silent(now) {
                        permit.held = permit.held.take().or(acquired);
                    }
                    permit.runs_until = Some(context.deadline);
                    context.attempt += 1;
                    asked.push(other.address.clone());
                    running.push(start(other, context.clone(), (now, Role::Hedge)));
                }
            }
        }
    }
}

/// The permit for the hedges of a call.
///
/// An instance finishes a request although its caller has left. So a call that leaves a hedge behind
/// keeps its permit until the deadline, at which the instance cancels the request.
struct Permit<'a> {
    system: &'a System,
    held: Option<OwnedSemaphorePermit>,
    /// The deadline of the latest hedge, until a hedge ends.
    runs_until: Option<Instant>,
}

impl Drop for Permit<'_> {
    fn drop(&mut self) {
        let (Some(held), Some(deadline)) = (self.held.take(), self.runs_until) else { return };
        let Ok(runtime) = Handle::try_current() else { return };
        let system = self.system.clone();
        task::spawn_on(
            &runtime,
            Box::pin(async move {
                let _ = timeout_at(deadline, system.stopped()).await;
                drop(held);
            }),
        );
    }
}
