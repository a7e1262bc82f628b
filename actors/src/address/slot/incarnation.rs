//! One incarnation of an actor.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use metrics::Counter;
use tokio::runtime::Handle;
use tracing::Span;
use umbel_supervision::__private::SHUTDOWN;

use super::method_counts::MethodCounts;
use super::{AnySlot, Position, Reader, Receipt, Slot};
use crate::error::dead_letter::DeadLetterReason;
use crate::error::exit::Exit;
use crate::lifecycle::hooks;
use crate::lifecycle::{AnyIncarnation, Event, Lifecycle, Phase, Request, Work};
use crate::mailbox::MailboxOptions;
use crate::mailbox::backlog::Backlog;
use crate::mailbox::caller::Caller;
use crate::mailbox::envelope::{Admission, Envelope, Meta, PendingAsk, RareMeta, Taker, has_spans};
use crate::mailbox::ractor_mailbox::RactorMailbox;
use crate::message::ask::pending_asks::PendingAsks;
use crate::message::ask::reply;
use crate::message::trace::Traces;
use crate::message::{Addressee, Message, name_of};
use crate::system::System;
use crate::wire::Unanswered;

/// An incarnation of an actor, from its start to its end: its state and its mailbox.
///
/// For each message, the actor uses the fields up to the start of the gate, and a sender those from
/// the end of the gate on. This order keeps the two sides on different cache lines.
#[repr(C)]
pub(crate) struct Incarnation<M: Message> {
    methods: Option<MethodCounts>,
    handled: Counter,
    /// Set before the first urgent message. Until then the actor does not look for one.
    has_had_urgent: AtomicBool,
    pub(crate) lifecycle: Lifecycle,
    pub(crate) backlog: Backlog<Envelope<M>>,
    /// The mailbox in front of the backlog, if the actor is of ractor's trait.
    pub(crate) ractor: Option<Box<RactorMailbox<M>>>,
    traces: Option<Arc<dyn Traces>>,
    /// Created for the first ask. `None` if the mailbox was closed before that.
    pending_asks: OnceLock<Option<Arc<PendingAsks>>>,
    /// True if the system has an audit.
    pub(super) is_audited: bool,
    /// True while the running hook pipes background work. It rarely changes.
    is_in_background: AtomicBool,
    /// The runtime that the actor runs on.
    pub(super) runtime: Handle,
    pub(super) slot: Weak<Slot<M>>,
}

/// The values that are kept while the actor handles a message.
#[derive(Default)]
pub(crate) struct Turn {
    span: Option<Box<Span>>,
    _job: Option<Box<dyn Send + Sync>>,
}

impl<M: Message> Incarnation<M> {
    /// Creates an incarnation, and sends it the retained messages of earlier ones.
    pub(super) fn new(
        system: &System,
        slot: &Arc<Slot<M>>,
        options: MailboxOptions,
        reader: Reader<M>,
    ) -> Arc<Self> {
        let (cell, mut ractor) = match reader {
            Reader::Own(cell) => (cell, None),
            Reader::Ractor(mailbox) => (Some(mailbox.actor.get_cell()), Some(mailbox)),
        };
        let mut unread = VecDeque::new();
        if let Some(retained) = &slot.retained {
            let number;
            (number, unread) = retained.start_incarnation();
            if let Some(ractor) = &mut ractor {
                ractor.retained = Some((retained.clone(), number));
                ractor.batch_max = 1;
            }
        }
        let kind = slot.head.kind;
        let handled = count_start(kind);
        let incarnation = Arc::new(Self {
            lifecycle: Lifecycle::new(options.capacity, cell, hooks::starter()),
            has_had_urgent: AtomicBool::new(false),
            backlog: Backlog::new(),
            ractor,
            runtime: Handle::current(),
            pending_asks: OnceLock::new(),
            traces: system.traces().cloned(),
            handled,
            slot: Arc::downgrade(slot),
            is_in_background: AtomicBool::new(false),
            is_audited: slot.head.is_audited,
            methods: MethodCounts::new(kind, M::METHOD_NAMES),
        });
        for envelope in unread {
            incarnation.lifecycle.gate.readmit(envelope.meta.admission);
            if let (Err(refused), Some(retained)) = (incarnation.send(envelope), &slot.retained) {
                retained.keep(VecDeque::from([refused]));
            }
        }
        incarnation
    }

    /// Puts a message from this node into an envelope. No lock may be held.
    #[inline]
    pub(crate) fn envelope(&self, message: M, admission: Admission) -> Envelope<M> {
        let mut meta = Meta::local(admission, self.traces.as_ref());
        if self.work() == Work::Background {
            inherit_background(&mut meta, &self.lifecycle);
        }
        Envelope { meta, message }
    }

    /// Returns the kind of the work that the running hook pipes.
    #[inline]
    pub(crate) fn work(&self) -> Work {
        if self.is_in_background.load(Ordering::Relaxed) { Work::Background } else { Work::Job }
    }

    pub(crate) fn set_work(&self, work: Work) {
        self.is_in_background.store(work == Work::Background, Ordering::Relaxed);
    }

    /// Puts a message into the mailbox. The gate has admitted it. Returns it if the mailbox has
    /// closed meanwhile.
    #[cfg_attr(not(debug_assertions), inline(always))]
    pub(crate) fn send(&self, envelope: Envelope<M>) -> Result<(), Envelope<M>> {
        if self.is_audited { self.put_audited(envelope) } else { self.put(envelope) }
    }

    #[cold]
    fn put_audited(&self, mut envelope: Envelope<M>) -> Result<(), Envelope<M>> {
        let receipt = self.receipt(&mut envelope.meta, Position::Last);
        self.put(envelope).map(|()| receipt.iter().for_each(Receipt::report))
    }

    #[cfg_attr(not(debug_assertions), inline(always))]
    fn put(&self, envelope: Envelope<M>) -> Result<(), Envelope<M>> {
        let admission = envelope.meta.admission;
        let sent = match &self.ractor {
            None => self.backlog.push(envelope),
            Some(ractor) => (ractor.send)(ractor, &self.backlog, envelope),
        };
        if sent.is_err() {
            self.refused(admission);
        }
        sent
    }

    /// Sends a request as [`Self::send`] does, and lets its ask fail at its deadline.
    pub(super) fn send_request(&self, envelope: Envelope<M>) -> Result<(), Envelope<M>> {
        let asks = pending_asks(&self.pending_asks, Some(&self.runtime));
        let Some((asks, ask)) = asks.zip(envelope.meta.ask.clone()) else {
            self.refused(envelope.meta.admission);
            return Err(envelope);
        };
        self.send(envelope).map(|()| asks.add(ask))
    }

    /// Puts a message into the mailbox without a permit. Returns it if the mailbox is closed.
    pub(crate) fn send_beyond(&self, envelope: Envelope<M>) -> Result<(), Envelope<M>> {
        if !self.lifecycle.gate.enter_beyond(1) {
            self.stop_if_drained();
            return Err(envelope);
        }
        self.send(envelope)
    }

    /// Puts messages into the mailbox without permits. Those that it does not take stay in `batch`.
    pub(super) fn send_all_beyond(&self, batch: &mut VecDeque<Envelope<M>>) {
        if !self.lifecycle.gate.enter_beyond(batch.len()) {
            return self.stop_if_drained();
        }
        let mut receipts = Vec::new();
        if self.is_audited {
            for envelope in &mut *batch {
                receipts.extend(self.receipt(&mut envelope.meta, Position::Last));
            }
        }
        match &self.ractor {
            None => self.backlog.push_all(batch),
            Some(ractor) => (ractor.send_all)(ractor, &self.backlog, batch),
        }
        receipts.iter().rev().skip(batch.len()).rev().for_each(Receipt::report);
        for refused in batch {
            self.refused(refused.meta.admission);
        }
    }

    /// Puts a message before all waiting ones. Returns it if the mailbox is closed, or if it holds as
    /// many urgent messages as its capacity.
    pub(super) fn send_urgent(&self, message: M) -> Result<(), M> {
        let gate = &self.lifecycle.gate;
        let mut envelope = self.envelope(message, Admission::Beyond);
        let receipt = self.receipt(&mut envelope.meta, Position::Any);
        if !gate.enter_beyond(1) {
            return Err(envelope.message);
        }
        self.has_had_urgent.store(true, Ordering::Relaxed);
        self.backlog.push_urgent(envelope, gate.capacity() as usize).map_err(|refused| {
            gate.leave_beyond(1);
            refused.message
        })?;
        receipt.iter().for_each(Receipt::report);
        Ok(())
    }

    /// Returns the next urgent message.
    #[inline]
    pub(crate) fn pop_urgent(&self) -> Option<Envelope<M>> {
        if self.has_had_urgent.load(Ordering::Relaxed) { self.backlog.pop_urgent() } else { None }
    }

    /// Sends a message that its sender cannot get back. If the mailbox is closed, the message
    /// becomes a dead letter.
    pub(crate) fn send_or_lose(&self, message: M) {
        if let Err(refused) = self.send_beyond(self.envelope(message, Admission::Beyond)) {
            let name = name_of(&refused.message);
            refused.discard();
            self.lose_late(name);
        }
    }

    /// Reports a message that came after the mailbox had closed.
    pub(crate) fn lose_late(&self, name: &'static str) {
        if let Some(slot) = self.slot.upgrade() {
            self.receipt(&mut Meta::default(), Position::Any).iter().for_each(Receipt::report);
            let exit = self.lifecycle.failure().map_or(Exit::Stopped, Exit::Failed);
            slot.head.lose(M::ADDRESSEE, name, 1, DeadLetterReason::Unread(exit));
        }
    }

    /// Takes back the admission of a message that the mailbox has refused.
    #[cold]
    fn refused(&self, admission: Admission) {
        self.lifecycle.gate.leave_as(admission);
        // ractor's own `drain` is noticed only here. The accepted messages are still handled.
        self.close_gate();
        self.stop_if_drained();
    }

    fn close_gate(&self) {
        if self.lifecycle.gate.close()
            && let Some(slot) = self.slot.upgrade()
        {
            slot.head.call_listeners();
        }
    }

    /// Stops an actor of ractor's trait that drains and has taken its last message.
    #[inline]
    pub(crate) fn stop_if_drained(&self) {
        if self.ractor.is_some()
            && self.lifecycle.state().phase() == Phase::Draining
            && self.lifecycle.gate.is_closed()
            && self.lifecycle.gate.depth() == 0
        {
            self.stop_ractor();
        }
    }

    fn stop_ractor(&self) {
        let reason = self.lifecycle.state().has(Event::Dismissed).then(|| SHUTDOWN.to_owned());
        if let Some(ractor) = &self.ractor {
            ractor.actor.stop(reason);
        }
    }

    /// Records that the actor takes a message out of its mailbox. Returns `None` and drops the
    /// message if it is a request whose callers no longer wait.
    #[cfg_attr(not(debug_assertions), inline(always))]
    pub(crate) fn take(&self, Envelope { mut message, meta }: Envelope<M>) -> Option<(M, Turn)> {
        let Meta { admission, ask, rare } = meta;
        self.lifecycle.gate.leave_as(admission);
        if !is_awaited(ask.as_deref(), rare.as_deref(), hooks::taker_of(&self.lifecycle)) {
            count_skipped(self, rare.as_deref());
            reply::drop_with_reason(&Unanswered::Expired, message);
            return None;
        }
        let method = M::method_of(&message).and_then(|method| self.methods.as_ref()?.take(method));
        method.unwrap_or(&self.handled).increment(1);
        message.set_caller(|| Caller::of(ask, rare.as_ref().map_or(&[], |rare| &rare.asks)));
        let is_plain = rare.is_none() && !has_spans();
        let turn = if is_plain {
            Turn::default()
        } else {
            Turn::new(self, name_of(&message), self.traces.as_ref(), rare)
        };
        Some((message, turn))
    }

    /// Keeps the unread messages for the next incarnation, or drops them. Returns the numbers of
    /// those that are lost, by their receivers and names.
    pub(super) fn dispose_of_unread(
        &self,
        slot: &Slot<M>,
        exit: &Exit,
    ) -> BTreeMap<(Addressee, &'static str), u64> {
        let (unread, mut lost) = (self.backlog.take_all(), BTreeMap::new());
        if let Some(retained) = &slot.retained {
            retained.record_exit(exit);
            retained.keep(unread);
            return lost;
        }
        for envelope in unread {
            *lost.entry((envelope.message.addressee(), name_of(&envelope.message))).or_default() +=
                1;
            envelope.discard();
        }
        // ractor drops its own mailbox, so only the gate knows how many messages were in it.
        if self.ractor.is_some() {
            lost.insert((M::ADDRESSEE, M::NAME), self.lifecycle.gate.depth());
        }
        lost
    }
}

impl<M: Message> AnyIncarnation for Incarnation<M> {
    fn lifecycle(&self) -> &Lifecycle {
        &self.lifecycle
    }

    fn slot(&self) -> Option<Arc<dyn AnySlot>> {
        Some(self.slot.upgrade()?)
    }

    fn method(&self) -> Option<&'static str> {
        self.methods.as_ref()?.last()
    }

    fn request(&self, request: Request) {
        // ractor has to know of a stop before a batch ends because of it.
        match (request, &self.ractor) {
            (Request::Stop, Some(_)) => self.stop_ractor(),
            (Request::Kill, Some(ractor)) => ractor.actor.kill(),
            _ => {}
        }
        self.lifecycle.record(Event::Asked(request));
        if request != Request::Stop {
            // A listener may be the one that kills, under its lock. `close` calls it soon.
            if request == Request::Kill {
                self.lifecycle.gate.close();
            } else {
                self.close_gate();
            }
            match &self.ractor {
                None => self.backlog.close(),
                Some(_) => self.stop_if_drained(),
            }
        }
        self.lifecycle.wake();
    }

    /// The callers of unread requests get an error, unless the actor keeps its unread messages.
    fn close(&self) {
        if self.lifecycle.record(Event::Closed).has(Event::Closed) {
            return;
        }
        let slot = self.slot.upgrade();
        self.lifecycle.gate.close();
        self.backlog.close();
        if slot.as_ref().is_none_or(|slot| slot.retained.is_none())
            && let Some(asks) = pending_asks(&self.pending_asks, None)
        {
            asks.close();
        }
        if let Some(slot) = slot {
            slot.head.call_listeners();
        }
    }
}

impl Turn {
    #[inline(never)]
    fn new(
        of: &dyn AnyIncarnation,
        message: &str,
        traces: Option<&Arc<dyn Traces>>,
        rare: Option<Box<RareMeta>>,
    ) -> Self {
        of.audit_taken(rare.as_deref(), false);
        let mut rare = rare.map_or_else(RareMeta::default, |rare| *rare);
        let slot = (rare.trace.is_some() || has_spans()).then(|| of.slot()).flatten();
        let span = slot.and_then(|slot| span((slot.head().label(), message), traces, &rare));
        Self { span, _job: rare.job.take() }
    }

    /// Runs a part of the handler in the span of its message.
    #[cfg_attr(not(debug_assertions), inline(always))]
    pub(crate) fn in_span<R>(&self, work: impl FnOnce() -> R) -> R {
        let _entered = self.span.as_deref().map(Span::enter);
        work()
    }
}

/// Creates the span of a message. It is a root that only links to the sender's span, so the spans of
/// a conversation do not nest.
///
/// If the message has a trace, the span has the level info instead of debug. So a tracer can record
/// it without starting a trace for each tick of a timer. A recorded span costs 1 to 2 µs.
fn span(
    (actor, message): (&str, &str),
    traces: Option<&Arc<dyn Traces>>,
    rare: &RareMeta,
) -> Option<Box<Span>> {
    let span = match &rare.trace {
        None => {
            tracing::debug_span!(target: "umbel::message", parent: None, "handle", %actor, message)
        }
        Some(_) => tracing::info_span!(
            target: "umbel::message",
            parent: None,
            "handle",
            otel.name = %format_args!("handle {message}"),
            %actor,
            message,
        ),
    };
    if let Some(sent_in) = &rare.sent_in {
        span.follows_from(sent_in);
    }
    if let (Some(trace), Some(traces)) = (&rare.trace, traces) {
        traces.go_on(&span, trace);
    }
    (!span.is_disabled()).then(|| Box::new(span))
}

/// Marks a message if the receiver's own hook sends it.
#[cold]
fn inherit_background(meta: &mut Meta, receiver: &Lifecycle) {
    if hooks::with(|hook| std::ptr::eq(hook.incarnation.lifecycle(), receiver)) == Some(true) {
        meta.set_work(Work::Background);
    }
}

/// Counts the start of an incarnation, and returns the counter of its messages.
fn count_start(kind: &'static str) -> metrics::Counter {
    metrics::counter!("umbel_actors_started_total", "actor" => kind).increment(1);
    metrics::counter!("umbel_messages_handled_total", "actor" => kind)
}

/// Returns the pending asks. The first call creates them on `runtime`, or without one prevents that for good.
#[inline]
fn pending_asks<'a>(
    asks: &'a OnceLock<Option<Arc<PendingAsks>>>,
    runtime: Option<&Handle>,
) -> Option<&'a Arc<PendingAsks>> {
    asks.get_or_init(|| runtime.cloned().map(PendingAsks::new)).as_ref()
}

/// Takes the asks of a message. Returns `false` if it is a request whose callers no longer wait.
#[cfg_attr(not(debug_assertions), inline(always))]
fn is_awaited(ask: Option<&dyn PendingAsk>, rare: Option<&RareMeta>, taker: Taker) -> bool {
    ask.is_none_or(|ask| ask.take(taker))
        && rare.is_none_or(|rare| {
            rare.asks.is_empty() || rare.asks.iter().filter(|ask| ask.take(taker)).count() > 0
        })
}

#[cold]
fn count_skipped(by: &dyn AnyIncarnation, rare: Option<&RareMeta>) {
    by.audit_taken(rare, true);
    if let Some(slot) = by.slot() {
        metrics::counter!("umbel_questions_skipped_total", "actor" => slot.head().kind)
            .increment(1);
    }
}
