//! The wrapper around the user's actor.

use std::future::poll_fn;
use std::num::NonZeroUsize;
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};

use metrics::Counter;
use pin_project_lite::pin_project;
use ractor::{Actor, ActorProcessingErr, ActorRef, ActorStatus, SupervisionEvent};
use tracing::Span;
use umbel_supervision::__private::contained::{self, Contained};

use crate::ask::reply;
use crate::hooks::{self, HookContext, OwnTimers};
use crate::kind::{is_adapter, kind_of};
use crate::mailbox::backlog::{Backlog, Batch, Waiting};
use crate::mailbox::coop_budget::{CoopBudget, WokenCallers};
use crate::mailbox::envelope::{self, Admission, ReceivedMeta};
use crate::message::Message;
use crate::owned::LEASE_LOST;
use crate::slot::{Incarnation, Slot, SlotOwner};
use crate::system::System;
use crate::trace::TraceContext;
use crate::watch::Exit;
use crate::wire::Unanswered;

type HookResult<T> = Result<T, ActorProcessingErr>;

/// The options of an actor's mailbox.
#[derive(Clone, Debug)]
pub(crate) struct Mailbox {
    pub(crate) capacity: usize,
    pub(crate) throughput: Option<NonZeroUsize>,
    /// Set while the actor's parent stops its children. ractor does not show their stop within a batch.
    pub(crate) parent_is_stopping: Arc<AtomicBool>,
}

/// A wrapper around a user's actor. It has the same messages and arguments, so that every ractor
/// tool works with it.
///
/// Around each hook, it updates the counters of the mailbox, sets the context of the hook, records
/// metrics, and records why the actor ends.
pub(crate) struct Managed<A: Actor<Msg: Message>> {
    actor: A,
    mailbox: Mailbox,
    slot: Arc<Slot<A::Msg>>,
    owner: Option<Arc<SlotOwner<A::Msg>>>,
    incarnation: OnceLock<Arc<Incarnation<A::Msg>>>,
    context: HookContext,
    handled: Counter,
    /// True for a simple actor. An actor of ractor's trait finishes its batch when it is drained.
    is_simple: bool,
    /// True for a simple actor without a supervisor. The system finds it in its own list, because
    /// a link to the root takes a global lock and wakes the root: a seventh of a start.
    pub(crate) is_unlinked: bool,
}

impl<A: Actor<Msg: Message>> Managed<A> {
    pub(crate) fn new(
        actor: A,
        mailbox: Mailbox,
        owner: Arc<SlotOwner<A::Msg>>,
        system: System,
    ) -> Self {
        let context = HookContext {
            system,

            slot: owner.slot.clone(),
            started: OnceLock::new(),
            timers: OwnTimers::default(),
            grant: owner.slot.grant.get().cloned(),
        };
        let kind = kind_of::<A>();
        metrics::counter!("umbel_actors_started_total", "actor" => kind).increment(1);
        let handled = metrics::counter!("umbel_messages_handled_total", "actor" => kind);
        Self {
            actor,
            mailbox,
            slot: owner.slot.clone(),
            owner: Some(owner),
            incarnation: OnceLock::new(),
            context,
            handled,
            is_simple: is_adapter::<A>(),
            is_unlinked: false,
        }
    }

    fn incarnation(&self) -> &Arc<Incarnation<A::Msg>> {
        self.incarnation.get().expect("ractor calls pre_start before every other hook")
    }

    /// Runs a part of a hook in its context. A panic in it ends the actor.
    #[inline]
    fn within<R>(&self, part: impl FnOnce() -> R) -> R {
        let failed = |why| self.incarnation().set_exit(Exit::Failed(why));
        hooks::within(&self.context, part, failed)
    }

    /// Returns whether the actor has started, and no parent will receive its error.
    fn reports_own_failure(&self) -> bool {
        self.is_unlinked && self.slot.runtime().is_some()
    }

    /// Records that a hook has returned an error.
    #[cold]
    fn fail(&self, why: &mut ActorProcessingErr) {
        let text = contained::text(|| why.to_string());
        self.incarnation().set_exit(Exit::Failed(text.clone()));
        if self.reports_own_failure() {
            // ractor would drop the error in the middle of its cleanup, and the drop may panic.
            contained::discard(std::mem::replace(why, text.into()));
        }
    }

    /// Records the result of polling a hook.
    #[inline(always)]
    fn record<T>(&self, mut polled: Poll<HookResult<T>>) -> Poll<HookResult<T>> {
        match &mut polled {
            Poll::Pending => self.incarnation().gate.wake_sender(),
            Poll::Ready(Err(why)) => self.fail(why),
            Poll::Ready(Ok(_)) => self.incarnation().progress.end(),
        }
        polled
    }

    /// Starts a hook other than `handle`.
    fn begin<F>(&self, make: impl FnOnce() -> F) -> Hook<'_, A, F> {
        self.incarnation().progress.begin();
        let mut hook = Hook::new(self);
        hook.begin(make);
        hook
    }

    /// Records that the actor took a message out of its mailbox, and sets its `span`. Returns
    /// `false` if the message is an ask and its caller no longer waits.
    #[inline]
    fn take(&self, span: &mut Option<Box<Span>>, meta: ReceivedMeta) -> bool {
        let incarnation = self.incarnation();
        let ReceivedMeta { admission, mut is_abandoned, .. } = meta;
        let trace = meta.trace();
        if admission == Admission::Ask {
            is_abandoned = !incarnation.pending_asks().is_some_and(|asks| asks.take());
        }
        incarnation.gate.leave_as(admission);
        incarnation.progress.begin();
        if is_abandoned {
            return false;
        }
        self.handled.increment(1);
        if trace.is_some() || tracing::enabled!(target: "umbel::message", tracing::Level::DEBUG) {
            *span = self.span(trace);
        }
        true
    }

    /// Drops a message without handling it.
    #[cold]
    fn skip(&self, message: A::Msg) {
        let kind = kind_of::<A>();
        metrics::counter!("umbel_questions_skipped_total", "actor" => kind).increment(1);
        self.within(|| reply::drop_with_reason(&Unanswered::Expired, message));
        self.incarnation().progress.end();
    }

    /// Creates the span of a message. If the message has a trace, the span has the level info
    /// instead of debug. So a tracer can record it without starting a trace for each tick of a
    /// timer.
    ///
    /// A recorded span costs 1 to 2 µs. Without a subscriber, only the check before this call remains.
    #[cold]
    fn span(&self, trace: Option<TraceContext>) -> Option<Box<Span>> {
        let (actor, message) = (&self.slot.label, A::Msg::NAME);
        let span = match &trace {
            None => {
                tracing::debug_span!(target: "umbel::message", "handle", %actor, message)
            }
            Some(_) => tracing::info_span!(
                target: "umbel::message",
                "handle",
                otel.name = %format_args!("handle {message}"),
                %actor,
                message,
            ),
        };
        if let (Some(trace), Some(traces)) = (trace, &self.incarnation().traces) {
            traces.go_on(&span, &trace);
        }
        (!span.is_disabled()).then(|| Box::new(span))
    }

    /// Returns whether the actor has to stop after the current message.
    #[inline]
    fn is_stop_requested(&self) -> bool {
        let incarnation = self.incarnation();
        incarnation.is_stop_requested()
            || self.context.is_fenced()
            || self.mailbox.parent_is_stopping.load(Ordering::Acquire)
            || (self.is_simple && incarnation.actor.get_status() == ActorStatus::Draining)
    }

    /// Handles a message and those behind it in the backlog. It is polled in the context of hooks:
    /// entering that for each message took a tenth of a tell.
    async fn handle_batch(
        &self,
        backlog: &Backlog<A::Msg>,
        myself: ActorRef<A::Msg>,
        mut message: A::Msg,
        mut meta: ReceivedMeta,
        state: &mut A::State,
    ) -> Result<(), ActorProcessingErr> {
        let mut batch = Batch::new(backlog);
        let mut budget = None::<CoopBudget>;
        let mut myself = Some(myself);
        let mut callers = WokenCallers::default();
        for left in (0..backlog.batch_max()).rev() {
            let mut span = None;
            if self.take(&mut span, meta) {
                let myself = myself.take().unwrap_or_else(|| self.incarnation().actor.clone());
                let span = span.as_deref();
                let mut hook = pin!(in_span(span, || self.actor.handle(myself, message, state)));
                poll_fn(|cx| self.record(in_span(span, || hook.as_mut().poll(cx)))).await?;
            } else {
                self.skip(message);
            }
            drop(span);
            callers.record(meta.admission);
            if batch.is_used_up() {
                callers.let_run().await;
            }
            // An actor that never waits must not block its thread or delay a kill.
            if let Some(budget) = &mut budget {
                for _ in 0..budget.units(left == 0) {
                    tokio::task::coop::consume_budget().await;
                }
            }
            // Checked after the last wait, during which a stop may have been requested.
            if left == 0 || self.is_stop_requested() {
                break;
            }
            let Some(Waiting { envelope: next, .. }) = batch.next() else { return Ok(()) };
            message = next.message;
            meta = envelope::receive(next.admission, next.rare);
            budget.get_or_insert_with(CoopBudget::begin);
        }
        batch.pause(|envelope| self.incarnation().send_head(envelope));
        Ok(())
    }
}

impl<A: Actor<Msg: Message>> Actor for Managed<A> {
    type Msg = A::Msg;
    /// `Contained` and emptied after `post_stop`, so that the actor's own task drops the state, and
    /// not its supervisor's.
    type State = Contained<A::State>;
    type Arguments = A::Arguments;

    async fn pre_start(
        &self,
        myself: ActorRef<A::Msg>,
        arguments: A::Arguments,
    ) -> Result<Self::State, ActorProcessingErr> {
        let incarnation = Incarnation::new(myself.clone(), &self.mailbox, &self.slot);
        let _ = self.context.started.set((myself.get_cell(), incarnation.clone()));
        let (system, unlinked) =
            (&self.context.system, self.is_unlinked.then(|| myself.get_cell()));
        system.running().insert(&self.slot, myself.get_id(), unlinked, kind_of::<A>());
        // A shutdown that has begun before the insertion may not have seen this actor.
        if self.is_unlinked && system.is_stopping() {
            return Err("the system is shutting down".into());
        }
        let _ = self.incarnation.set(incarnation.clone());
        let state = self.begin(|| self.actor.pre_start(myself, arguments)).await?;
        let state = Contained::new(state);
        // Admit messages only now. If the start failed, messages sent before would be lost, while a
        // waiting sender keeps its message.
        self.slot.fill(incarnation);
        Ok(state)
    }

    async fn post_start(
        &self,
        myself: ActorRef<A::Msg>,
        state: &mut Self::State,
    ) -> Result<(), ActorProcessingErr> {
        let result = self.begin(|| self.actor.post_start(myself, state)).await;
        self.context.timers.end_of_start();
        result
    }

    async fn post_stop(
        &self,
        myself: ActorRef<A::Msg>,
        state: &mut Self::State,
    ) -> Result<(), ActorProcessingErr> {
        // ractor keeps the mailbox until this hook has returned. Close it first, so that no sender
        // waits for an actor that takes no more messages.
        self.incarnation().close();
        let result = self.begin(|| self.actor.post_stop(myself, state)).await;
        self.incarnation().set_exit(Exit::Stopped);
        if std::mem::needs_drop::<A::State>() {
            // A tokio worker runs the task that it woke last itself, and no other worker can take
            // it. Let that task run first, because the `Drop` of the state may take long.
            tokio::task::yield_now().await;
        }
        state.discard();
        result
    }

    fn handle(
        &self,
        myself: ActorRef<A::Msg>,
        message: A::Msg,
        state: &mut Self::State,
    ) -> impl Future<Output = Result<(), ActorProcessingErr>> + Send {
        // Must be read first: ractor calls this function right after it has unpacked the message on
        // this thread.
        let meta = envelope::received();
        let mut work = Work { hook: Hook::new(self), batch: None };
        match &self.incarnation().backlog {
            Some(backlog) if meta.admission != Admission::Raw => {
                work.batch =
                    Some(Box::pin(self.handle_batch(backlog, myself, message, meta, state)));
            }
            _ if self.take(&mut work.hook.span, meta) => {
                work.hook.begin(|| self.actor.handle(myself, message, state));
            }
            _ => self.skip(message),
        }
        work
    }

    /// Returns a boxed future, because this hook is rare. ractor stores its future in the same
    /// place as that of `handle`, and moves that place twice for each message, whatever its
    /// content.
    fn handle_serialized(
        &self,
        myself: ActorRef<A::Msg>,
        message: ractor::message::SerializedMessage,
        state: &mut Self::State,
    ) -> impl Future<Output = Result<(), ActorProcessingErr>> + Send {
        Box::pin(async move {
            self.begin(|| self.actor.handle_serialized(myself, message, state)).await
        })
    }

    async fn handle_supervisor_evt(
        &self,
        myself: ActorRef<A::Msg>,
        event: SupervisionEvent,
        state: &mut Self::State,
    ) -> Result<(), ActorProcessingErr> {
        self.begin(|| self.actor.handle_supervisor_evt(myself, event, state)).await
    }
}

pin_project! {
    /// The handling of one message or of a batch. Empty if the message was dropped without being
    /// handled.
    struct Work<'a, A: Actor<Msg: Message>, F, R> {
        #[pin]
        hook: Hook<'a, A, F>,
        batch: Option<Pin<Box<R>>>,
    }
}

impl<A, F, R> Future for Work<'_, A, F, R>
where
    A: Actor<Msg: Message>,
    F: Future<Output = Result<(), ActorProcessingErr>>,
    R: Future<Output = F::Output>,
{
    type Output = F::Output;

    #[inline]
    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<F::Output> {
        let this = self.project();
        if this.hook.has_begun() {
            return this.hook.poll(cx);
        }
        match this.batch {
            Some(batch) => this.hook.managed.within(|| batch.as_mut().poll(cx)),
            None => Poll::Ready(Ok(())),
        }
    }
}

pin_project! {
    /// A running hook of the actor.
    ///
    /// It is small and holds the hook's future only once, because ractor moves it several times
    /// before the first poll. An `async` block would hold the arguments of the hook twice.
    ///
    /// The hook is called when it starts and not at the first poll. The code before its first await
    /// is part of it, and ractor polls right after this call. The future is written directly into
    /// its field. If it was stored first or returned by another function, it would be moved once
    /// more, and each move takes about 5 ns, 1 % of an ask.
    struct Hook<'a, A: Actor<Msg: Message>, F> {
        managed: &'a Managed<A>,
        #[pin]
        future: Option<F>,
        span: Option<Box<Span>>,
    }
}

impl<'a, A: Actor<Msg: Message>, F> Hook<'a, A, F> {
    #[inline]
    fn new(managed: &'a Managed<A>) -> Self {
        Self { managed, future: None, span: None }
    }

    #[inline]
    fn begin(&mut self, make: impl FnOnce() -> F) {
        let Self { managed, future, span } = self;
        in_span(span.as_deref(), || managed.within(|| *future = Some(make())));
    }

    fn has_begun(&self) -> bool {
        self.future.is_some()
    }
}

impl<A, F, T> Future for Hook<'_, A, F>
where
    A: Actor<Msg: Message>,
    F: Future<Output = Result<T, ActorProcessingErr>>,
{
    type Output = F::Output;

    /// Polls the hook. An error or a panic ends the actor.
    #[inline]
    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<F::Output> {
        let this = self.project();
        let future = this.future.as_pin_mut().expect("a hook is started before it is polled");
        let poll = || this.managed.within(|| future.poll(cx));
        this.managed.record(in_span(this.span.as_deref(), poll))
    }
}

#[inline(always)]
fn in_span<R>(span: Option<&Span>, work: impl FnOnce() -> R) -> R {
    let _entered = span.map(Span::enter);
    work()
}

impl<A: Actor<Msg: Message>> Drop for Managed<A> {
    fn drop(&mut self) {
        // If the actor is killed while it is idle, no hook is called. This is the only code that
        // runs at every end.
        if !self.is_unlinked {
            self.context.system.record_end();
        }
        if let Some(incarnation) = self.incarnation.get() {
            let is_fenced = self.context.is_fenced();
            let exit = if is_fenced { Exit::Failed(LEASE_LOST.to_owned()) } else { Exit::Killed };
            let (why, unread, watchers) = incarnation.finish(exit);
            self.slot.clear(incarnation);
            if let Exit::Failed(why) = &why
                && self.reports_own_failure()
            {
                tracing::warn!(target: "umbel", actor = %self.slot.label, %why, "an actor failed");
            }
            // Dead letters go to subscribers, whose code may panic. The watchers must be notified
            // in any case.
            let _ = contained::run(|| self.slot.unread(unread, &why));
            // Release the name first: a watcher may start another actor with the same name at once.
            contained::discard(self.owner.take());
            for watcher in watchers {
                let _ = watcher.send(why.clone());
            }
            if !why.is_normal() {
                metrics::counter!(
                    "umbel_actors_failed_total", "actor" => kind_of::<A>()
                )
                .increment(1);
            }
        }
    }
}
