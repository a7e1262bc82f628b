//! The wrapper around an actor of ractor's trait.

pub(crate) mod myself;

use std::collections::VecDeque;
use std::future::poll_fn;
use std::panic::resume_unwind;
use std::pin::{Pin, pin};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, ready};

use parking_lot::Mutex;
use pin_project_lite::pin_project;
use ractor::{Actor, ActorProcessingErr, ActorRef, SupervisionEvent};
use umbel_supervision::__private::chain;
use umbel_supervision::__private::contained::Contained;

use crate::address::slot::{Incarnation, IncarnationGuard, Reader, SlotOwner, Turn};
use crate::error::exit::Exit;
use crate::lifecycle::hooks::{HookContext, HookScope};
use crate::lifecycle::{AnyIncarnation, Lifecycle};
use crate::mailbox::MailboxOptions;
use crate::mailbox::backlog::Refill;
use crate::mailbox::coop_budget::Pace;
use crate::mailbox::envelope::{Admission, Envelope};
use crate::mailbox::ractor_mailbox::{self, RactorMailbox};
use crate::message::Message;
use crate::runtime::time_slice::TimeSlice;
use crate::system::System;

type HookResult<T = ()> = Result<T, ActorProcessingErr>;

/// A wrapper around a user's actor. It has the same messages and arguments, so that every ractor
/// tool works with it.
///
/// Around each hook, it updates the counters of the mailbox, sets the context of the hook, and
/// records why the actor ends.
pub(crate) struct Managed<A: Actor<Msg: Message>> {
    actor: A,
    system: System,
    mailbox: MailboxOptions,
    /// Moved into the guard by `pre_start`.
    owner: Mutex<Option<SlotOwner<A::Msg>>>,
    guard: OnceLock<Arc<IncarnationGuard<A::Msg>>>,
}

/// The actor's state, and its batch if it handles batches.
pub(crate) struct State<S, M: Message> {
    /// Emptied after `post_stop`, so that the actor's own task drops it, and not its supervisor's.
    state: Contained<S>,
    batch: Option<Box<Batch<M>>>,
    /// The slice of the messages that come one by one.
    slice: TimeSlice,
    /// After a kill, ractor hands the state to the supervisor. The incarnation ends when that drops it.
    guard: Option<Arc<IncarnationGuard<M>>>,
}

/// The messages that the actor has taken out of its backlog, and has not handled yet.
struct Batch<M> {
    messages: VecDeque<Envelope<M>>,
    pace: Pace,
}

impl<A: Actor<Msg: Message>> Managed<A> {
    pub(crate) fn new(
        actor: A,
        mailbox: MailboxOptions,
        owner: SlotOwner<A::Msg>,
        system: System,
    ) -> Self {
        Self { actor, system, mailbox, owner: Mutex::new(Some(owner)), guard: OnceLock::new() }
    }

    #[inline]
    fn guard(&self) -> &IncarnationGuard<A::Msg> {
        self.guard.get().expect("ractor calls pre_start before every other hook")
    }

    /// Starts a hook.
    #[inline]
    fn begin<F>(&self, turn: Turn, make: impl FnOnce() -> F) -> Hook<'_, F> {
        let guard = self.guard();
        let (context, lifecycle) = (&guard.hooks, &guard.incarnation().lifecycle);
        lifecycle.progress.begin();
        let future = turn.in_span(|| within(context, make));
        Hook { context, lifecycle, future, turn }
    }

    /// Handles the head and the messages behind it. It is polled in the context of hooks: entering
    /// that for each message took a tenth of a tell.
    async fn handle_batch(
        &self,
        ractor: &RactorMailbox<A::Msg>,
        mut next: Envelope<A::Msg>,
        batch: &mut Batch<A::Msg>,
        state: &mut A::State,
    ) -> HookResult {
        let (context, incarnation) = (&*self.guard().hooks, self.guard().incarnation());
        let Incarnation { lifecycle, backlog, .. } = &**incarnation;
        let mut left = ractor.batch_max;
        loop {
            batch.pace.record(next.meta.ask.is_some());
            if let Some((message, turn)) = take(incarnation, next) {
                lifecycle.progress.begin();
                let myself = ractor.actor.clone();
                let mut hook = pin!(crate::__simulated!(
                    About::of::<A>(context.slot.head().label(), crate::message::name_of(&message)),
                    turn.in_span(|| self.actor.handle(myself, message, state)),
                ));
                let slice = &mut batch.pace.slice;
                poll_fn(move |cx| {
                    let polled = slice.reset_if_pending(turn.in_span(|| hook.as_mut().poll(cx)));
                    record(context, lifecycle, polled)
                })
                .await?;
            }
            let is_used_up = batch.messages.is_empty();
            poll_fn(|cx| batch.pace.poll(cx, is_used_up)).await;
            context.thawed().await;
            if is_used_up && backlog.refill(&mut batch.messages, None) != Refill::Filled {
                batch.pace.reset();
                return Ok(());
            }
            next = batch.messages.pop_front().expect("the batch was filled");
            left -= 1;
            // Checked after the last wait, during which a stop may have been requested.
            let goes_on = lifecycle.state().takes_next() && !context.is_fenced();
            if left == 0 || !goes_on {
                // ractor checks its other queues first. It refuses the head only while it drains.
                let Err(refused) = ractor.send_head(backlog, next) else { return Ok(()) };
                if !goes_on {
                    batch.messages.push_front(refused);
                    return Ok(());
                }
                (next, left) = (refused, ractor.batch_max);
            }
        }
    }
}

impl<A: Actor<Msg: Message>> Actor for Managed<A> {
    type Msg = A::Msg;
    type State = State<A::State, A::Msg>;
    type Arguments = A::Arguments;

    async fn pre_start(
        &self,
        myself: ActorRef<A::Msg>,
        arguments: A::Arguments,
    ) -> HookResult<Self::State> {
        let owner = self.owner.lock().take().expect("ractor calls pre_start once");
        let reader =
            Reader::Ractor(RactorMailbox::new(myself.clone(), self.mailbox.throughput.get()));
        let guard = IncarnationGuard::new(self.system.clone(), owner, self.mailbox, reader);
        let guard = self.guard.get_or_init(|| Arc::new(guard));
        if guard.is_too_late() {
            return Err("the system is shutting down".into());
        }
        self.guard().hooks.thawed().await;
        let state = self.begin(Turn::default(), || self.actor.pre_start(myself, arguments)).await?;
        let state = Contained::new(state);
        guard.started();
        let has_batches = guard.incarnation().ractor.as_ref().is_some_and(|it| it.batch_max > 1);
        let batch = || Box::new(Batch { messages: VecDeque::new(), pace: Pace::default() });
        Ok(State {
            state,
            batch: has_batches.then(batch),
            slice: TimeSlice::default(),
            guard: Some(guard.clone()),
        })
    }

    async fn post_start(&self, myself: ActorRef<A::Msg>, state: &mut Self::State) -> HookResult {
        self.guard().hooks.thawed().await;
        let hook = self.begin(Turn::default(), || self.actor.post_start(myself, &mut state.state));
        let result = hook.await;
        // Unlike the start hooks, later ones do not run again after a restart.
        self.guard().hooks.disown_later_timers();
        result
    }

    async fn post_stop(&self, myself: ActorRef<A::Msg>, state: &mut Self::State) -> HookResult {
        // ractor keeps the mailbox until this hook has returned. Close it first, so that no sender
        // waits for an actor that takes no more messages.
        let incarnation = self.guard().incarnation();
        incarnation.close();
        self.guard().hooks.thawed().await;
        let hook = self.begin(Turn::default(), || self.actor.post_stop(myself, &mut state.state));
        let result = hook.await;
        let exit = incarnation.lifecycle.set_exit(Exit::Stopped);
        if std::mem::needs_drop::<A::State>() {
            // A tokio worker runs the task that it woke last itself, and no other worker can take
            // it. Let that task run first, because the `Drop` of the state may take long.
            tokio::task::yield_now().await;
        }
        state.state.discard();
        (state.batch, state.guard) = (None, None);
        match exit {
            Exit::Failed(why) => result.and(Err(why.into())),
            _ => result,
        }
    }

    fn handle(
        &self,
        myself: ActorRef<A::Msg>,
        message: A::Msg,
        State { state, batch, slice, .. }: &mut Self::State,
    ) -> impl Future<Output = HookResult> + Send {
        // Must be read first: ractor calls this function right after it has unpacked the message on
        // this thread.
        let envelope = Envelope { meta: ractor_mailbox::received(), message };
        let (context, incarnation) = (&self.guard().hooks, self.guard().incarnation());
        let is_raw = envelope.meta.admission == Admission::Raw;
        match (batch, &incarnation.ractor) {
            (Some(batch), Some(ractor)) if !is_raw => {
                let batch = Box::pin(self.handle_batch(ractor, envelope, batch, state));
                Work::Batch { context, batch }
            }
            _ if context.is_frozen() => Work::Frozen {
                work: Box::pin(async move {
                    context.thawed().await;
                    let taken = within(context, || take(incarnation, envelope));
                    let Some((message, turn)) = taken else { return Ok(()) };
                    self.begin(turn, || self.actor.handle(myself, message, state)).await
                }),
            },
            _ => match within(context, || take(incarnation, envelope)) {
                Some((message, turn)) => {
                    slice.begin_turn();
                    let hook = self.begin(turn, || {
                        crate::__simulated!(
                            About::of::<A>(
                                context.slot.head().label(),
                                crate::message::name_of(&message)
                            ),
                            self.actor.handle(myself, message, state)
                        )
                    });
                    Work::One { hook, slice, is_raw }
                }
                None => Work::Done,
            },
        }
    }

    /// Returns a boxed future, because this hook is rare. ractor stores its future in the same
    /// place as that of `handle`, and moves that place twice for each message, whatever its
    /// content.
    fn handle_serialized(
        &self,
        myself: ActorRef<A::Msg>,
        message: ractor::message::SerializedMessage,
        State { state, .. }: &mut Self::State,
    ) -> impl Future<Output = HookResult> + Send {
        Box::pin(async move {
            self.guard().hooks.thawed().await;
            self.begin(Turn::default(), || self.actor.handle_serialized(myself, message, state))
                .await
        })
    }

    async fn handle_supervisor_evt(
        &self,
        myself: ActorRef<A::Msg>,
        event: SupervisionEvent,
        State { state, .. }: &mut Self::State,
    ) -> HookResult {
        self.guard().hooks.thawed().await;
        self.begin(Turn::default(), || self.actor.handle_supervisor_evt(myself, event, state)).await
    }
}

impl<A: Actor<Msg: Message>> Drop for Managed<A> {
    fn drop(&mut self) {
        // If the actor is killed while it is idle, no hook is called. This is the only code that
        // runs at every end.
        self.system.record_end();
        self.guard.get().iter().for_each(|guard| guard.incarnation().close());
    }
}

impl<M> Drop for Batch<M> {
    fn drop(&mut self) {
        self.messages.drain(..).for_each(Envelope::discard);
    }
}

#[inline]
fn take<M: Message>(incarnation: &Arc<Incarnation<M>>, envelope: Envelope<M>) -> Option<(M, Turn)> {
    let taken = incarnation.take(envelope);
    incarnation.stop_if_drained();
    taken
}

/// Runs a part of a hook in its context. A panic in it ends the actor.
#[inline]
fn within<R>(context: &HookScope, part: impl FnOnce() -> R) -> R {
    // ractor drops a payload that is not text, and that drop may panic in turn.
    context.run(part).unwrap_or_else(|text| resume_unwind(Box::new(text)))
}

/// Records the result of polling a hook.
#[inline(always)]
fn record<T>(
    context: &HookContext,
    lifecycle: &Lifecycle,
    polled: Poll<HookResult<T>>,
) -> Poll<HookResult<T>> {
    match &polled {
        Poll::Pending => lifecycle.gate.wake_sender(),
        Poll::Ready(Err(why)) => context.fail(chain(&**why)),
        Poll::Ready(Ok(_)) => lifecycle.progress.end(),
    }
    polled
}

pin_project! {
    /// The handling of one message or of a batch.
    #[project = WorkParts]
    enum Work<'a, 's, F, B, L> {
        One { #[pin] hook: Hook<'a, F>, slice: &'s mut TimeSlice, is_raw: bool },
        Batch { context: &'a HookScope, batch: Pin<Box<B>> },
        /// The actor takes the message after its thaw.
        Frozen { work: Pin<Box<L>> },
        /// The message was handled or skipped.
        Done,
    }
}

impl<F: Future<Output = HookResult>, B: Future<Output = HookResult>, L: Future<Output = HookResult>>
    Future for Work<'_, '_, F, B, L>
{
    type Output = HookResult;

    #[inline]
    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<HookResult> {
        match self.as_mut().project() {
            WorkParts::One { hook, slice, is_raw } => {
                let gate = &hook.lifecycle.gate;
                ready!(slice.reset_if_pending(hook.poll(cx)))?;
                // ractor does not show when its loop waits. The gate does, but it counts no raw casts, and
                // senders write to it, so it is read as rarely as the clock.
                let will_wait = slice.is_check_due() && !*is_raw && gate.depth() == 0;
                if slice.poll_yield(cx).is_pending() {
                    self.set(Self::Done);
                    return Poll::Pending;
                }
                if will_wait {
                    slice.reset();
                }
                Poll::Ready(Ok(()))
            }
            WorkParts::Batch { context, batch } => {
                ready!(context.poll_thaw(cx));
                let _marked = context.mark_thread();
                let _poll = context.incarnation.lifecycle().begin_hook_poll();
                within(context, || batch.as_mut().poll(cx))
            }
            WorkParts::Frozen { work } => work.as_mut().poll(cx),
            WorkParts::Done => Poll::Ready(Ok(())),
        }
    }
}

pin_project! {
    /// A running hook of the actor.
    ///
    /// It is small and holds the hook's future only once, because ractor moves it several times
    /// before the first poll. An `async` block would hold the arguments of the hook twice.
    struct Hook<'a, F> {
        context: &'a HookScope,
        lifecycle: &'a Lifecycle,
        #[pin]
        future: F,
        turn: Turn,
    }
}

impl<F: Future<Output = HookResult<T>>, T> Future for Hook<'_, F> {
    type Output = F::Output;

    /// Polls the hook. An error or a panic ends the actor.
    #[inline]
    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<F::Output> {
        let this = self.project();
        ready!(this.context.poll_thaw(cx));
        let _marked = this.context.mark_thread();
        let _poll = this.lifecycle.begin_hook_poll();
        let polled = this.turn.in_span(|| within(this.context, || this.future.poll(cx)));
        record(this.context, this.lifecycle, polled)
    }
}
