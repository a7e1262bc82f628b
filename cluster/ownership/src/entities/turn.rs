//! One run of an entity's code: its start, the handling of a message, or a hook.
//!
//! The worker polls a turn once, in place. Only a turn that has to wait, or for which the worker has no
//! time left, gets a task.

use std::future::{pending, poll_fn};
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use futures_util::future::{BoxFuture, join, join_all, select};
use tokio::sync::{SemaphorePermit, oneshot};
use tokio::time::sleep;
use tokio_util::task::AbortOnDropHandle;
use tracing::Instrument;
use umbel_actors::__private::TimeSlice;
use umbel_actors::__private::owned::{FencingScope, LEASE_LOST, Lease};
use umbel_actors::simple::ActorResult;
use umbel_actors::supervision::__private::chain;
use umbel_actors::supervision::__private::contained::{self, Contained};

use super::gates::Identity;
use super::host::Host;
use super::instance::{Effects, EntityError, Hook, Instance, Outcome, Parting, Turn};
use super::method::Method;

/// Time after which a hook `stopped` no longer keeps others waiting. It may be waiting for one of them.
const PERMIT_TIME_MAX: Duration = Duration::from_secs(1);

/// The entity and the method of a turn.
#[derive(Clone, Copy)]
pub(super) struct Subject {
    pub(super) entity: Identity,
    pub(super) method: Method,
}

/// A turn after its first poll.
pub(super) enum Polled {
    Ended(Outcome),
    /// The turn must be [parked](Parked::new).
    Waits(Subject, Turn),
}

/// A turn that waits, on a task of its own. Dropping it cancels the turn.
pub(super) struct Parked {
    outcome: oneshot::Receiver<Outcome>,
    _task: AbortOnDropHandle<()>,
}

/// The part of a parked turn that its task owns.
struct Waiting {
    scope: FencingScope,
    entity: Identity,
    turn: Contained<Turn>,
}

/// Returns the memory for a turn. It allocates nothing yet.
pub(super) fn vacant() -> Turn {
    Turn::new(pending())
}

/// Polls a turn for the first time. One that has ended leaves its memory for the next turn.
#[inline]
pub(super) fn begin(
    host: &Host,
    scope: &mut FencingScope,
    subject: Subject,
    turn: &mut Turn,
) -> Polled {
    if host.is_frozen() {
        return Polled::Waits(subject, std::mem::replace(turn, vacant()));
    }
    match poll(host, scope, subject, turn, &mut Context::from_waker(Waker::noop())) {
        Poll::Ready(outcome) => Polled::Ended(outcome),
        Poll::Pending => Polled::Waits(subject, std::mem::replace(turn, vacant())),
    }
}

/// Begins a turn in a time slice. If that is used up, the turn waits for a task without a first poll.
pub(super) fn begin_in(
    slice: &mut TimeSlice,
    host: &Host,
    scope: &mut FencingScope,
    subject: Subject,
    turn: &mut Turn,
) -> Polled {
    if slice.is_used_up() {
        return Polled::Waits(subject, std::mem::replace(turn, vacant()));
    }
    slice.begin_turn();
    begin(host, scope, subject, turn)
}

/// Polls a turn. A panic ends only its entity.
#[inline]
fn poll(
    host: &Host,
    scope: &mut FencingScope,
    subject: Subject,
    turn: &mut Turn,
    cx: &mut Context<'_>,
) -> Poll<Outcome> {
    let failed = |why| Poll::Ready(Outcome::Failed(format!("panicked: {why}")));
    let _marked = host.label.mark_thread(subject.method.0);
    scope.run(subject.entity.0, || turn.poll(cx)).unwrap_or_else(failed)
}

/// Runs a hook of an entity.
pub(super) async fn hook(mut entity: Box<dyn Instance>, hook: Hook) -> Outcome {
    let mut effects = Effects::default();
    if let Hook::Stopped(why) = hook {
        return Box::pin(part(entity, why, effects)).await;
    }
    let result = entity.call(hook, &mut effects).await;
    if result.is_ok() && !effects.prolong_turn() {
        return effects.into_outcome(entity);
    }
    conclude(entity, result, effects).await
}

/// Ends a turn whose method has returned: runs its waits, and stops the entity if it has asked for that.
pub(super) fn conclude(
    mut entity: Box<dyn Instance>,
    result: ActorResult,
    mut effects: Effects,
) -> BoxFuture<'static, Outcome> {
    Box::pin(async move {
        if let Err(why) = result {
            return Outcome::Failed(text(why));
        }
        finish_waits(&mut *entity, &mut effects).await;
        if effects.stops {
            return Box::pin(part(entity, Parting::Stopped, effects)).await;
        }
        effects.into_outcome(entity)
    })
}

/// Waits for a permit, and stops an entity. The time limit begins after that wait.
async fn part(entity: Box<dyn Instance>, why: Parting, effects: Effects) -> Outcome {
    let host = entity.host().clone();
    let permit = match host.partings.try_acquire() {
        _ if why == Parting::Stopped => None,
        Ok(permit) => Some(permit),
        Err(_) => host.partings.acquire().await.ok(),
    };
    let limit = time_limit(&host, &host.lease, Method::STOPPED);
    select(pin!(stop(&host, entity, why, effects, permit)), limit).await.factor_first().0
}

/// Runs the hook `stopped`. Only an entity that moves outlives it.
async fn stop(
    host: &Host,
    mut entity: Box<dyn Instance>,
    why: Parting,
    mut effects: Effects,
    permit: Option<SemaphorePermit<'_>>,
) -> Outcome {
    let yield_permit = async move {
        sleep(PERMIT_TIME_MAX).await;
        drop(permit);
        pending().await
    };
    // `select!` would count against the task's budget, and so make a hook wait that need not.
    let hook = entity.call(Hook::Stopped(why), &mut effects);
    let stopped = select(hook, pin!(yield_permit)).await.factor_first().0;
    if let Err(error) = stopped {
        host.totals().failed_partings +=
            u64::from(matches!(why, Parting::Moving | Parting::Leaving));
        host.failed(entity.key(), &format!("in its hook `stopped`: {}", text(error)));
    }
    finish_waits(&mut *entity, &mut effects).await;
    match why {
        Parting::Moving if effects.stops => Outcome::Ended(Parting::Stopped),
        Parting::Moving => effects.into_outcome(entity),
        why => Outcome::Ended(why),
    }
}

async fn finish_waits(entity: &mut dyn Instance, effects: &mut Effects) {
    if !effects.waits.get_mut().is_empty() {
        // The work may compute for long, so it must leave the worker first.
        tokio::task::yield_now().await;
    }
    while !effects.waits.get_mut().is_empty() {
        for then in join_all(std::mem::take(effects.waits.get_mut())).await {
            then(entity, effects);
        }
    }
}

/// Returns the failure of a turn, when its time has passed without a freeze of the node's lease or of `permit`.
fn time_limit(
    host: &Arc<Host>,
    permit: &Arc<Lease>,
    method: Method,
) -> BoxFuture<'static, Outcome> {
    let Some(within) = host.settings().turn_within else { return Box::pin(pending()) };
    let host = host.clone();
    let permit = permit.clone();
    Box::pin(async move {
        join(host.lease.timeout(within, pending::<()>()), permit.timeout(within, pending::<()>()))
            .await;
        let method = host.label.methods()[method.0];
        Outcome::Failed(format!("`{method}` has not finished within {within:?}, and was cancelled"))
    })
}

fn text(why: EntityError) -> String {
    let text = chain(&*why);
    contained::discard(why);
    text
}

impl Parked {
    /// Runs the rest of a turn while the node's lease and the shard's `permit` are valid, and then calls `done`.
    pub(super) fn new(
        host: Arc<Host>,
        permit: Arc<Lease>,
        subject: Subject,
        turn: Turn,
        done: impl FnOnce() + Send + 'static,
    ) -> Self {
        let mut waiting = Waiting {
            scope: host.scope.clone(),
            entity: subject.entity,
            turn: Contained::new(turn),
        };
        let (sender, outcome) = oneshot::channel();
        let limit: BoxFuture<'_, _> = match subject.method {
            // `part` limits this hook.
            Method::STOPPED => Box::pin(pending()),
            method => time_limit(&host, &permit, method),
        };
        let rest = poll_fn(move |cx| {
            ready!(host.lease.poll_thaw(cx));
            ready!(permit.poll_thaw(cx));
            if host.lease.is_lost() || permit.is_lost() {
                return Poll::Ready(Outcome::Failed(LEASE_LOST.to_owned()));
            }
            poll(&host, &mut waiting.scope, subject, &mut waiting.turn, cx)
        });
        let task = async move {
            let outcome = select(rest, limit).await.factor_first().0;
            if sender.send(outcome).is_ok() {
                done();
            }
        };
        Self { outcome, _task: AbortOnDropHandle::new(tokio::spawn(task.in_current_span())) }
    }

    /// Returns the outcome if the turn has ended.
    pub(super) fn try_finish(&mut self) -> Option<Outcome> {
        self.outcome.try_recv().ok()
    }

    /// Waits for the end of the turn.
    pub(super) async fn finish(mut self) -> Outcome {
        (&mut self.outcome).await.unwrap_or_else(|_| Outcome::Failed("cancelled".to_owned()))
    }
}

/// A cancelled turn drops its senders before its entity, and their feeds must not complete in between.
impl Drop for Waiting {
    fn drop(&mut self) {
        self.scope.watchers().track_poll(self.entity.0, || self.turn.discard());
    }
}
