//! One run of an entity's code: its start, the handling of a message, or a hook.
//!
//! The worker polls a turn once, in place. Only a turn that has to wait gets a task.

use std::future::{pending, poll_fn};
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{join_all, select};
use tokio::sync::oneshot;
use tokio::time::sleep;
use tokio_util::task::AbortOnDropHandle;
use tracing::Instrument;
use umbel_actors::__private::owned::{LEASE_LOST, Lease};
use umbel_actors::__private::task::spawn;
use umbel_actors::supervision::__private::chain;
use umbel_actors::supervision::__private::contained::{self, Contained};

use super::host::Host;
use super::map::sender_of;
use super::timers::TimerChange;
use super::{AsyncEntity, EntityContext, EntityError, Parting};

/// Time after which a hook `stopped` no longer keeps others waiting. It may be waiting for one of them.
const PERMIT_TIME_MAX: Duration = Duration::from_secs(1);

tokio::task_local! {
    /// The entity whose turn this task runs. A handle has no other way to know its caller.
    static RUNNING: Identity;
}

/// An entity of this node: the address of its type's gates, and the hash of its key.
pub(super) type Identity = (usize, u64);

/// A turn that handles no message.
pub(super) enum Hook<E> {
    Start,
    Arrive(E),
    Part(E, Parting),
}

/// The state of an entity after a turn.
pub(super) enum Outcome<E: AsyncEntity> {
    Runs(E, Vec<TimerChange<E::Message>>),
    Ended(Parting),
    Failed(String),
}

/// The output of a turn. It hands the host back, so that the next turn need not count a reference.
pub(super) type Output<E> = (Outcome<E>, Arc<Host<E>>);

/// A turn that waits, on a task of its own. Dropping it cancels the turn.
pub(super) struct Parked<E: AsyncEntity> {
    outcome: oneshot::Receiver<Outcome<E>>,
    _task: AbortOnDropHandle<()>,
}

/// Returns the entity whose turn has waited, and is running on this task.
pub(super) fn running() -> Option<Identity> {
    RUNNING.try_with(|identity| *identity).ok()
}

/// Has an entity handle a message.
pub(super) async fn handle<E: AsyncEntity>(
    host: Arc<Host<E>>,
    key: E::Key,
    epoch: u64,
    entity: E,
    message: E::Message,
) -> Output<E> {
    let (mut entity, mut context) =
        (Contained::new(entity), EntityContext::new(&host, &key, epoch));
    let outcome = match entity.handle(message, &mut context).await {
        Ok(()) if context.waits.get_mut().is_empty() && !context.stops => {
            Outcome::Runs(entity.into_inner(), context.timers.into_inner())
        }
        Ok(()) => Box::pin(conclude(entity, context)).await,
        Err(why) => Outcome::Failed(text(why)),
    };
    (outcome, host)
}

/// Runs a hook of an entity.
pub(super) async fn hook<E: AsyncEntity>(
    host: Arc<Host<E>>,
    key: E::Key,
    epoch: u64,
    hook: Hook<E>,
) -> Output<E> {
    let mut context = EntityContext::new(&host, &key, epoch);
    let outcome = async move {
        let entity = match hook {
            Hook::Start => Contained::new(E::start(&mut context).await?),
            Hook::Arrive(entity) => {
                let mut entity = Contained::new(entity);
                (context.host.options.prepare)(&mut entity);
                entity.arrived(&mut context).await?;
                entity
            }
            Hook::Part(entity, why) => {
                return Ok(Box::pin(part(Contained::new(entity), why, context)).await);
            }
        };
        Ok(conclude(entity, context).await)
    };
    (outcome.await.unwrap_or_else(|why| Outcome::Failed(text(why))), host)
}

/// Runs the waits of a turn, and stops the entity if it has asked for that.
async fn conclude<E: AsyncEntity>(
    mut entity: Contained<E>,
    mut context: EntityContext<'_, E>,
) -> Outcome<E> {
    finish_waits(&mut *entity, &mut context).await;
    if context.stops {
        return Box::pin(part(entity, Parting::Stopped, context)).await;
    }
    Outcome::Runs(entity.into_inner(), context.timers.into_inner())
}

/// Runs the hook `stopped`. Only an entity that moves outlives it.
async fn part<E: AsyncEntity>(
    mut entity: Contained<E>,
    why: Parting,
    mut context: EntityContext<'_, E>,
) -> Outcome<E> {
    let host = context.host;
    let permit = match host.partings.try_acquire() {
        _ if why == Parting::Stopped => None,
        Ok(permit) => Some(permit),
        Err(_) => host.partings.acquire().await.ok(),
    };
    let yield_permit = async move {
        sleep(PERMIT_TIME_MAX).await;
        drop(permit);
        pending().await
    };
    // `select!` would count against the task's budget, and so make a hook wait that need not.
    let stopped = {
        let hook = pin!(entity.stopped(why, &mut context));
        select(hook, pin!(yield_permit)).await.factor_first().0
    };
    if let Err(error) = stopped {
        host.totals().failed_partings +=
            u64::from(matches!(why, Parting::Moving | Parting::Leaving));
        host.failed(context.key(), &format!("in its hook `stopped`: {}", text(error)));
    }
    finish_waits(&mut *entity, &mut context).await;
    match why {
        Parting::Moving if context.stops => Outcome::Ended(Parting::Stopped),
        Parting::Moving => Outcome::Runs(entity.into_inner(), context.timers.into_inner()),
        why => Outcome::Ended(why),
    }
}

async fn finish_waits<E: AsyncEntity>(entity: &mut E, context: &mut EntityContext<'_, E>) {
    if !context.waits.get_mut().is_empty() {
        // The work may compute for long, so it must leave the worker first.
        tokio::task::yield_now().await;
    }
    while !context.waits.get_mut().is_empty() {
        for then in join_all(std::mem::take(context.waits.get_mut())).await {
            then(entity, context);
        }
    }
}

fn text(why: EntityError) -> String {
    let text = chain(&*why);
    contained::discard(why);
    text
}

/// Polls a turn. A panic ends only its entity.
#[inline]
fn poll<E: AsyncEntity>(
    host: &Arc<Host<E>>,
    sender: u64,
    turn: &mut (impl Future<Output = Output<E>> + Unpin),
    cx: &mut Context<'_>,
) -> Poll<Output<E>> {
    let failed = |why| Poll::Ready((Outcome::Failed(format!("panicked: {why}")), host.clone()));
    host.guests.run(sender, || turn.poll_unpin(cx)).unwrap_or_else(failed)
}

/// Polls a turn for the first time. If it waits, it must be [parked](Parked::new).
#[inline]
pub(super) fn begin<E: AsyncEntity>(
    host: &Arc<Host<E>>,
    sender: u64,
    turn: &mut (impl Future<Output = Output<E>> + Unpin),
) -> Poll<Output<E>> {
    poll(host, sender, turn, &mut Context::from_waker(Waker::noop()))
}

impl<E: AsyncEntity> Parked<E> {
    /// Runs the rest of a turn while the node's lease and the shard's `permit` are valid, and then calls `done`.
    pub(super) fn new(
        (host, permit): (&Arc<Host<E>>, &Arc<Lease>),
        key: &E::Key,
        turn: impl Future<Output = Output<E>> + Send + Unpin + 'static,
        done: impl FnOnce() + Send + 'static,
    ) -> Self {
        let identity = host.entities.identity(key);
        let as_sender = sender_of(key);
        let (host, permit, mut turn) = (host.clone(), permit.clone(), Contained::new(turn));
        let (sender, outcome) = oneshot::channel();
        let rest = poll_fn(move |cx| {
            if !(host.lease.is_valid() && permit.is_valid()) {
                return Poll::Ready(Outcome::Failed(LEASE_LOST.to_owned()));
            }
            poll(&host, as_sender, &mut *turn, cx).map(|(outcome, _)| outcome)
        });
        let task = async move {
            if sender.send(rest.await).is_ok() {
                done();
            }
        };
        let task = spawn(Box::pin(RUNNING.scope(identity, task).in_current_span()));
        Self { outcome, _task: AbortOnDropHandle::new(task) }
    }

    /// Returns the outcome if the turn has ended.
    pub(super) fn try_finish(&mut self) -> Option<Outcome<E>> {
        self.outcome.try_recv().ok()
    }

    /// Waits for the end of the turn.
    pub(super) async fn finish(mut self) -> Outcome<E> {
        (&mut self.outcome).await.unwrap_or_else(|_| Outcome::Failed("cancelled".to_owned()))
    }
}
