//! The loop of an actor: from its constructor to its last `Drop`.

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{self, Poll};
use std::time::Duration;

use futures_util::future::BoxFuture;
use pin_project_lite::pin_project;
use ractor::{ActorCell, ActorProcessingErr};
use umbel_supervision::__private::chain;
use umbel_supervision::__private::contained::{self, Contained};

use super::{Actor, ActorResult, Context};
use crate::address::slot::{IncarnationGuard, Reader, SlotHead, SlotOwner};
use crate::error::exit::Exit;
use crate::lifecycle::hooks::{HookContext, HookScope};
use crate::lifecycle::{AnyIncarnation, Event, Lifecycle, Request};
use crate::mailbox::MailboxOptions;
use crate::message::Message;
use crate::methods::watchers::{Access, Registration, Watchers};
use crate::system::System;
use crate::wire::owned::LEASE_LOST;

/// Time that [`Actor::failed`] may take. It delays the restart.
const FAILED_WITHIN: Duration = Duration::from_secs(4);

/// The reason why an incarnation did not stop in good order.
pub(super) enum Abnormal {
    Failed(ActorProcessingErr),
    Killed,
}

pub(super) type Outcome<T = ()> = Result<T, Abnormal>;

/// Everything that an incarnation needs beside its actor.
pub(super) struct Launch<M: Message> {
    pub(super) system: System,
    pub(super) owner: SlotOwner<M>,
    pub(super) mailbox: MailboxOptions,
    /// The actor's cell in ractor, or that of its nearest ancestor which has one.
    pub(super) cell: Option<ActorCell>,
}

/// An incarnation with its actor. The fields are dropped in this order, and the last one ends it.
pub(super) struct Running<A: Actor> {
    /// `None` until the constructor has returned.
    actor: Option<Contained<A>>,
    context: Context<A>,
    pub(super) guard: IncarnationGuard<A::Message>,
}

impl<A: Actor> Running<A> {
    /// Begins an incarnation. Its mailbox takes messages from now on.
    pub(super) fn new(Launch { system, owner, mailbox, cell }: Launch<A::Message>) -> Box<Self> {
        let slot = (*owner).clone();
        let guard = IncarnationGuard::new(system.clone(), owner, mailbox, Reader::Own(cell));
        if guard.is_too_late() || slot.head.is_dismissed() {
            guard.incarnation().request(Request::Kill);
        }
        let context = Context::new(system, slot, guard.incarnation().clone());
        Box::new(Self { actor: None, context, guard })
    }

    /// Runs the constructor and `started` on the caller's task. After an error, nothing of the
    /// incarnation remains.
    ///
    /// The future is boxed, because `started` may start an actor of its own type.
    pub(super) fn start<'a>(
        mut self: Box<Self>,
        make: impl Future<Output = Result<A, ActorProcessingErr>> + Send + 'a,
    ) -> BoxFuture<'a, Result<Box<Self>, ActorProcessingErr>> {
        Box::pin(async move {
            let Self { actor, context, guard } = &mut *self;
            let progress = &guard.incarnation().lifecycle.progress;
            let started = Guarded::new(guard, async {
                progress.begin();
                let actor = actor.insert(Contained::new(make.await?));
                progress.end();
                progress.begin();
                actor.started(context).await?;
                progress.end();
                Ok(())
            });
            let Err(why) = started.await else {
                guard.started();
                return Ok(self);
            };
            Err(match Box::pin(self.end(Err(why))).await {
                Err(Abnormal::Failed(why)) => why,
                _ => "the actor was killed while it was starting".into(),
            })
        })
    }

    /// Handles messages until the actor has to end, and ends it.
    pub(super) async fn run(mut self: Box<Self>) -> Outcome {
        let Self { actor, context, guard } = &mut *self;
        let actor = actor.as_mut().expect("an actor runs only after its start");
        let served = Guarded::new(guard, serve(&mut **actor, context, &guard.hooks)).await;
        self.end(served).await
    }

    /// Closes the mailbox, runs the last hook, and drops everything of the incarnation.
    async fn end(mut self: Box<Self>, outcome: Outcome) -> Outcome {
        let Self { actor, context, guard } = &mut *self;
        let incarnation = guard.incarnation().clone();
        let lifecycle = &incarnation.lifecycle;
        incarnation.close();
        lifecycle.progress.begin();
        let outcome = match (with_failure(outcome, lifecycle), actor) {
            (Ok(()), Some(actor)) => {
                let stopped = Guarded::new(guard, async {
                    if lifecycle.has_children() {
                        Box::pin(lifecycle.stop_children()).await;
                    }
                    actor.stopped(context).await
                });
                stopped.await
            }
            (Err(Abnormal::Failed(why)), Some(actor)) => {
                Box::pin(after_failure(&mut **actor, context, guard)).await;
                Err(Abnormal::Failed(why))
            }
            (outcome, _) => outcome,
        };
        // A task may have failed meanwhile. From now on the exit no longer changes.
        let exit = lifecycle.set_exit(if outcome.is_ok() { Exit::Stopped } else { Exit::Killed });
        let outcome = match (outcome, exit) {
            (Ok(()), Exit::Failed(why)) => Err(Abnormal::Failed(why.into())),
            (outcome, _) => outcome,
        };
        if lifecycle.has_jobs() {
            report_cancelled(guard.hooks.slot.head());
        }
        let has_dependents = lifecycle.end_dependents();
        let Self { actor, context, guard } = *self;
        drop(actor);
        contained::discard(context);
        if has_dependents {
            lifecycle.until(Lifecycle::has_no_dependents).await;
        }
        drop(guard);
        outcome
    }
}

/// Handles messages until the actor has to stop.
async fn serve<A: Actor>(
    actor: &mut A,
    context: &mut Context<A>,
    hooks: &HookContext,
) -> ActorResult {
    let mut watchers: Option<Arc<Watchers>> = None;
    while let Some((message, turn)) = poll_fn(|cx| context.inbox.poll_next(cx)).await {
        context.inbox.incarnation.lifecycle.progress.begin();
        let mut has_waited = false;
        {
            let evaluation = {
                let access = A::Message::access_of_message(&message);
                access
                    .concerns(watchers.as_deref())
                    .then(|| begin_watched(&mut watchers, access, hooks))
                    .flatten()
            };
            let mut hook = pin!(crate::__simulated!(
                About::of::<A>(hooks.slot.head().label(), crate::message::name_of(&message)),
                turn.in_span(|| actor.handle(message, context)),
            ));
            let has_waited = &mut has_waited;
            poll_fn(move |cx| {
                let polled = turn.in_span(|| match &evaluation {
                    Some(it) if const { !A::Message::METHOD_NAMES.is_empty() } => {
                        it.poll(hook.as_mut(), cx)
                    }
                    _ => hook.as_mut().poll(cx),
                });
                *has_waited |= polled.is_pending();
                polled
            })
            .await?;
        }
        if has_waited {
            context.inbox.pace.slice.reset();
        }
        context.inbox.incarnation.lifecycle.progress.end();
        hooks.thawed().await;
        if hooks.is_fenced() {
            return Err(LEASE_LOST.into());
        }
    }
    Ok(())
}

/// Prepares a turn that is an evaluation, or that may change a watched state.
#[cold]
fn begin_watched(
    watchers: &mut Option<Arc<Watchers>>,
    access: Access<'_>,
    hooks: &HookContext,
) -> Option<Arc<Registration>> {
    let evaluation = watchers.get_or_insert_default().begin(0, access)?;
    if hooks.incarnation.lifecycle().is_pool() {
        evaluation.fail("a pool has no single state, so it cannot be watched".into());
    }
    Some(evaluation)
}

/// Kills the children of a failed actor, and runs its hook for that case.
async fn after_failure<A: Actor>(
    actor: &mut A,
    context: &mut Context<A>,
    guard: &IncarnationGuard<A::Message>,
) {
    let lifecycle = &guard.incarnation().lifecycle;
    lifecycle.dismiss_children(Request::Kill);
    let why = lifecycle.failure().unwrap_or_default();
    let hook = Guarded::new(guard, async { within_limit(pin!(actor.failed(&why, context))).await });
    if let Err(Abnormal::Failed(why)) = hook.await {
        report_second_failure(&guard.hooks, why);
    }
}

async fn within_limit(failed: Pin<&mut (dyn Future<Output = ActorResult> + Send)>) -> ActorResult {
    tokio::select! {
        biased;
        result = failed => result,
        () = async { tokio::time::sleep(FAILED_WITHIN).await } => {
            Err(format!("it has not returned within {FAILED_WITHIN:?}").into())
        }
    }
}

#[cold]
fn report_cancelled(head: &SlotHead) {
    head.record_loss(|losses| losses.add_cancelled(head));
}

#[cold]
fn report_second_failure(hooks: &HookContext, why: ActorProcessingErr) {
    // Without a lease, the hook does not run.
    if !hooks.is_fenced() {
        let actor = hooks.slot.head().label();
        let text = chain(&*why);
        tracing::warn!(target: "umbel", %actor, why = %text, "the hook `failed` has failed, too");
    }
    contained::discard(why);
}

/// Turns a normal outcome into the failure that was recorded outside the hooks, if there is one.
fn with_failure(outcome: Outcome, lifecycle: &Lifecycle) -> Outcome {
    outcome
        .and_then(|()| lifecycle.failure().map_or(Ok(()), |why| Err(Abnormal::Failed(why.into()))))
}

pin_project! {
    /// Hooks that run in their context. An error, a panic, a kill or the loss of a lease ends them.
    struct Guarded<'a, F> {
        // Dropped before the hooks.
        poller: Poller<'a>,
        #[pin]
        hooks: Option<F>,
    }
}

/// The part of [`Guarded`] that does not depend on the hooks.
struct Poller<'a> {
    context: &'a HookScope,
    lifecycle: &'a Lifecycle,
    /// The task that a request wakes, from the first wait of the hooks to their end.
    task: Option<task::Waker>,
}

impl<'a, F> Guarded<'a, F> {
    fn new<M: Message>(guard: &'a IncarnationGuard<M>, hooks: F) -> Self {
        let (context, lifecycle) = (&guard.hooks, &guard.incarnation().lifecycle);
        Self { hooks: Some(hooks), poller: Poller { context, lifecycle, task: None } }
    }
}

impl<F: Future<Output = ActorResult>> Future for Guarded<'_, F> {
    type Output = Outcome;

    fn poll(self: Pin<&mut Self>, cx: &mut task::Context<'_>) -> Poll<Outcome> {
        let mut this = self.project();
        let hooks = this.hooks.as_mut().as_pin_mut().expect("hooks are not polled after their end");
        let polled = this.poller.poll(hooks, cx);
        if polled.is_ready() {
            this.poller.task = None;
        }
        if matches!(polled, Poll::Ready(Err(_))) {
            // An interrupted hook holds values of the user, whose `Drop` may panic.
            let _ = contained::run(&mut (|| this.hooks.set(None)) as &mut dyn FnMut());
        }
        polled
    }
}

impl Poller<'_> {
    fn poll(
        &mut self,
        hooks: Pin<&mut (dyn Future<Output = ActorResult> + '_)>,
        cx: &mut task::Context<'_>,
    ) -> Poll<Outcome> {
        let state = self.lifecycle.state();
        if state.has(Event::Asked(Request::Kill)) && !self.context.is_fenced() {
            return Poll::Ready(Err(Abnormal::Killed));
        }
        let _marked = self.context.mark_thread();
        let _poll = self.lifecycle.begin_hook_poll();
        let is_frozen = self.context.poll_thaw(cx).is_pending();
        match self.context.run(|| if is_frozen { Poll::Pending } else { hooks.poll(cx) }) {
            Ok(Poll::Pending) => {}
            Ok(Poll::Ready(Ok(()))) => return Poll::Ready(Ok(())),
            Ok(Poll::Ready(Err(why))) => {
                self.context.fail(chain(&*why));
                return Poll::Ready(Err(Abnormal::Failed(why)));
            }
            Err(panic) => return Poll::Ready(Err(Abnormal::Failed(panic.into()))),
        }
        self.lifecycle.gate.wake_sender();
        if self.task.as_ref().is_none_or(|task| !task.will_wake(cx.waker())) {
            self.lifecycle.set_task(Some(self.task.insert(cx.waker().clone())));
            // A request that came before has not woken this task.
            if self.lifecycle.state() != state {
                cx.waker().wake_by_ref();
            }
        }
        Poll::Pending
    }
}

impl Drop for Poller<'_> {
    fn drop(&mut self) {
        // The task was cancelled. The senders in its hooks must not complete their feeds.
        if self.task.is_some() {
            self.lifecycle.interrupt_feeds();
        }
    }
}
