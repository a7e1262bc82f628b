//! A message in an actor's mailbox, with its metadata.

use std::sync::Arc;

use tokio::time::Instant;
use tracing::level_filters::LevelFilter;
use tracing::{Level, Span};
use umbel_supervision::__private::contained;

use crate::lifecycle::Work;
use crate::lifecycle::current::current_trace;
use crate::message::trace::{TraceContext, Traces};

/// A message with its metadata.
pub(crate) struct Envelope<M> {
    pub(crate) message: M,
    pub(crate) meta: Meta,
}

/// The metadata of a message.
#[derive(Default)]
pub(crate) struct Meta {
    pub(crate) admission: Admission,
    /// The ask of this node whose request the message is.
    pub(crate) ask: Option<Arc<dyn PendingAsk>>,
    pub(crate) rare: Option<Box<RareMeta>>,
}

/// How a message was admitted to the mailbox, which decides what is released when it is taken out.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Admission {
    /// Past the gate, such as a cast through ractor: there is nothing to release.
    #[default]
    Raw,
    /// With a permit of the gate.
    Permit,
    /// Beyond the capacity, because something else bounds it: the credit of a link, or a timer.
    Beyond,
}

/// Metadata that few messages have. It is boxed to keep all other envelopes small.
#[derive(Default)]
pub(crate) struct RareMeta {
    /// The asks in a message from another node, or from the stash.
    pub(crate) asks: Vec<Arc<dyn RemoteAsk>>,
    /// Dropped when the actor takes the message. The last message of a link's batch holds the credit
    /// for all of them.
    pub(crate) charge: Option<Charge>,
    /// Dropped when the actor has handled the message.
    pub(crate) job: Option<Box<dyn Send + Sync>>,
    /// The kind of the work that the handler pipes.
    pub(crate) work: Work,
    /// The trace that the handler continues.
    pub(crate) trace: Option<TraceContext>,
    /// The span in which the message was sent.
    pub(crate) sent_in: Option<Span>,
    /// The number of the message in the audit of a simulation.
    pub(crate) number: Option<u64>,
}

impl<M> Envelope<M> {
    /// Drops a message that no actor will take. Its caller, if there is one, learns that.
    pub(crate) fn discard(self) {
        // The dropped reply would report that the actor had taken the request.
        if let Some(ask) = &self.meta.ask {
            ask.close();
        }
        contained::discard(self);
    }
}

impl Meta {
    /// Creates the metadata of a message from this node. Calls the user's [`Traces`], so no lock may
    /// be held.
    #[inline]
    pub(crate) fn local(admission: Admission, traces: Option<&Arc<dyn Traces>>) -> Self {
        let may_be_traced = traces.is_some() || LevelFilter::current() >= Level::DEBUG;
        Self { admission, ask: None, rare: if may_be_traced { traced(traces) } else { None } }
    }

    /// Returns whether the message is the request of an ask.
    #[inline]
    pub(crate) fn is_request(&self) -> bool {
        self.ask.is_some() || self.rare.as_ref().is_some_and(|rare| !rare.asks.is_empty())
    }

    /// Sets the kind of the work that the handler of a new message pipes.
    pub(crate) fn set_work(&mut self, work: Work) {
        if work != Work::default() {
            self.rare().work = work;
        }
    }

    /// Returns the rare metadata, to add to it.
    pub(crate) fn rare(&mut self) -> &mut RareMeta {
        self.rare.get_or_insert_default()
    }
}

/// Returns the trace or the span that a message continues which is sent now.
fn traced(traces: Option<&Arc<dyn Traces>>) -> Option<Box<RareMeta>> {
    let trace = traces.and_then(|traces| current_trace(&**traces));
    let sent_in = (trace.is_none() && has_spans()).then(Span::current);
    (trace.is_some() || sent_in.is_some())
        .then(|| Box::new(RareMeta { trace, sent_in, ..RareMeta::default() }))
}

/// Returns whether messages without a trace get a span.
#[inline]
pub(crate) fn has_spans() -> bool {
    fn is_enabled() -> bool {
        tracing::enabled!(target: "umbel::message", Level::DEBUG)
    }
    LevelFilter::current() >= Level::DEBUG && is_enabled()
}

/// The identity of an incarnation: its address in memory.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Taker(pub(crate) usize);

/// An ask whose caller is on this node.
pub(crate) trait PendingAsk: Send + Sync {
    /// Returns whether the ask has its outcome or its caller no longer waits.
    fn is_settled(&self) -> bool;

    /// Returns the time at which the caller stops waiting.
    fn deadline(&self) -> Instant;

    /// Takes the request. Returns `false` if its caller no longer waits.
    fn take(&self, taker: Taker) -> bool;

    /// Fails the ask because its deadline has passed.
    fn expire(&self);

    /// Fails the ask because the mailbox has closed, unless the actor has taken the request.
    fn close(&self);
}

/// An ask whose caller is on another node.
pub(crate) trait RemoteAsk: Send + Sync {
    /// Returns whether the caller no longer waits.
    fn is_abandoned(&self) -> bool;

    /// Takes the request. Returns `false` if its caller no longer waits.
    fn take(&self, taker: Taker) -> bool;
}

/// The credit of a link: the bytes that its peer may still send.
pub trait Credit: Send + Sync {
    /// Returns `bytes` to the link, because they no longer occupy a mailbox.
    fn release(&self, bytes: u32);
}

/// The share of a link's credit that a message occupies until the actor takes it or it is dropped.
///
/// Dropping the charge releases the credit.
pub struct Charge {
    credit: Arc<dyn Credit>,
    bytes: u32,
}

impl Charge {
    /// Creates a charge of `bytes`.
    #[must_use]
    pub fn new(credit: Arc<dyn Credit>, bytes: u32) -> Self {
        Self { credit, bytes }
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.credit.release(self.bytes);
    }
}

impl std::fmt::Debug for Charge {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Charge({} bytes)", self.bytes)
    }
}
