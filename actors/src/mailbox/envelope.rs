//! A message in an actor's mailbox, with its metadata.
//!
//! This module lies below the rest of the crate: it imports nothing but traces.

use std::any::Any;
use std::cell::{Cell, RefCell};
use std::sync::Arc;

use parking_lot::Mutex;
use ractor::message::{BoxedDowncastErr, BoxedMessage};
use tokio::time::Instant;
use umbel_supervision::__private::contained::Contained;

use crate::trace::{TraceContext, Traces};

/// A message with its metadata: the fields of [`EnvelopeMeta`].
///
/// The fields are not nested, so that the compiler can use their padding for a small message.
pub(crate) struct Envelope<M> {
    pub(crate) message: M,
    pub(crate) admission: Admission,
    pub(crate) rare: Option<Box<RareMeta>>,
}

/// The metadata of a message that is not in its [`Envelope`] yet.
pub(crate) struct EnvelopeMeta {
    pub(crate) admission: Admission,
    pub(crate) rare: Option<Box<RareMeta>>,
}

/// How a message was admitted to the mailbox, which decides what is released when it is taken out.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Admission {
    /// Cast through ractor, past the gate: there is nothing to release.
    #[default]
    Raw,
    /// Holds a permit of the gate.
    Permit,
    /// Holds a permit of the gate, and is listed in the incarnation's pending asks.
    Ask,
    /// Came over a link, whose credit bounds it: holds no permit.
    Link,
}

/// Metadata that few messages have. It is boxed to keep all other envelopes small.
#[derive(Default)]
pub(crate) struct RareMeta {
    pub(crate) asks: Option<Asks>,
    /// The credit of a link. The last message of a batch holds it for all of them.
    pub(crate) charge: Option<Charge>,
    /// The trace that the handler continues.
    pub(crate) trace: Option<TraceContext>,
}

/// The asks that a message carries, if the incarnation's pending asks do not track them.
pub(crate) enum Asks {
    /// An ask of this node that was sent to an earlier incarnation.
    Local(Arc<dyn PendingAsk>),
    /// All asks in a message from another node.
    Remote(Vec<Arc<dyn RemoteAsk>>),
}

impl Asks {
    /// Returns whether there are asks and none of their callers still waits.
    fn are_abandoned(&self) -> bool {
        match self {
            Self::Local(ask) => ask.is_settled(),
            Self::Remote(asks) => !asks.is_empty() && asks.iter().all(|ask| ask.is_abandoned()),
        }
    }
}

/// An ask whose caller is on this node.
pub(crate) trait PendingAsk: Send + Sync {
    /// Returns whether the ask has its outcome or its caller no longer waits.
    fn is_settled(&self) -> bool;

    /// Returns the time at which the caller stops waiting.
    fn deadline(&self) -> Instant;

    /// Returns the address of the caller's task, as a hint for a prefetch.
    fn task(&self) -> usize {
        0
    }

    /// Fails the ask because its deadline has passed.
    fn expire(&self);

    /// Fails the ask because the mailbox closed before the actor took the request.
    fn close(&self);
}

/// An ask whose caller is on another node.
pub(crate) trait RemoteAsk: Send + Sync {
    /// Returns whether the caller no longer waits for the answer.
    fn is_abandoned(&self) -> bool;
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

/// The mailbox refused a message. Its sender still holds it.
#[derive(Debug)]
pub(crate) struct Refused;

/// An envelope that is both in the mailbox and in the actor's retained mailbox. The first reader
/// takes it.
pub(crate) struct SharedEnvelope<M>(Mutex<Option<Envelope<M>>>);

impl<M> SharedEnvelope<M> {
    pub(crate) fn new(envelope: Envelope<M>) -> Arc<Self> {
        Arc::new(Self(Mutex::new(Some(envelope))))
    }

    pub(crate) fn take(&self) -> Option<Envelope<M>> {
        self.0.lock().take()
    }

    pub(crate) fn is_taken(&self) -> bool {
        self.0.lock().is_none()
    }
}

/// The value that ractor's mailbox holds for a message of type `M`.
enum MailboxItem<M> {
    /// `Contained`, because ractor drops all unread messages in one go: a second panic in a
    /// message's `Drop` would abort the process.
    Owned(Envelope<Contained<M>>),
    Shared(Arc<SharedEnvelope<M>>),
}

impl<M: Send + 'static> ractor::Message for MailboxItem<M> {}

/// The metadata of a message that was just taken out of a mailbox.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ReceivedMeta {
    pub(crate) admission: Admission,
    /// True if the message carries asks and no caller still waits for an answer.
    pub(crate) is_abandoned: bool,
    /// True if the message has a trace, which is in [`RECEIVED_TRACE`].
    has_trace: bool,
}

impl ReceivedMeta {
    /// Takes the trace of the message. A second call returns `None`.
    #[inline]
    pub(crate) fn trace(self) -> Option<TraceContext> {
        if self.has_trace { RECEIVED_TRACE.take() } else { None }
    }
}

/// The metadata of a message that is being put into a mailbox.
#[derive(Clone, Copy, Default)]
struct OutgoingMeta {
    admission: Admission,
    /// True if [`OUTGOING_RARE`] is set.
    has_rare: bool,
    /// True if the message goes into a [`SharedEnvelope`].
    is_shared: bool,
}

thread_local! {
    /// The metadata of the message that this thread is putting into a mailbox. ractor's
    /// `box_message` has no parameter for it. No other code runs between `set` and `take`.
    static OUTGOING: Cell<OutgoingMeta> = const {
        Cell::new(OutgoingMeta { admission: Admission::Raw, has_rare: false, is_shared: false })
    };
    /// The rare metadata of that message.
    static OUTGOING_RARE: Cell<Option<Box<RareMeta>>> = const { Cell::new(None) };
    /// The [`SharedEnvelope`] into which that message was put, for its sender.
    static OUTGOING_SHARED: Cell<Option<Arc<dyn Any + Send + Sync>>> = const { Cell::new(None) };
    /// The metadata of the message that ractor just took out of a mailbox on this thread.
    static RECEIVED: Cell<ReceivedMeta> = const {
        Cell::new(ReceivedMeta { admission: Admission::Raw, is_abandoned: false, has_trace: false })
    };
    /// The trace of that message.
    static RECEIVED_TRACE: Cell<Option<TraceContext>> = const { Cell::new(None) };
    /// The trace of an event from another node, while this thread hands it to subscribers.
    static PUBLISHED_TRACE: RefCell<Option<TraceContext>> = const { RefCell::new(None) };
}

/// Runs `send`, and gives the message that it puts into a mailbox this metadata.
#[inline]
pub(crate) fn with_meta<R>(meta: EnvelopeMeta, send: impl FnOnce() -> R) -> R {
    with_outgoing(meta, false, send)
}

#[inline]
fn with_outgoing<R>(meta: EnvelopeMeta, is_shared: bool, send: impl FnOnce() -> R) -> R {
    let EnvelopeMeta { admission, rare } = meta;
    // Access to a thread-local with a destructor costs more than everything else here.
    let has_rare = rare.is_some();
    if has_rare {
        OUTGOING_RARE.set(rare);
    }
    OUTGOING.set(OutgoingMeta { admission, has_rare, is_shared });
    let result = send();
    OUTGOING.set(OutgoingMeta::default());
    if has_rare {
        drop(OUTGOING_RARE.take());
    }
    result
}

/// Runs `hand_out`, and gives the messages that it sends a trace.
///
/// For an event from another node that is handed to the subscribers of this node.
pub fn published<R>(trace: TraceContext, hand_out: impl FnOnce() -> R) -> R {
    /// Restores the outer trace when dropped.
    struct Outer(Option<TraceContext>);
    impl Drop for Outer {
        fn drop(&mut self) {
            PUBLISHED_TRACE.set(self.0.take());
        }
    }
    let _outer = Outer(PUBLISHED_TRACE.replace(Some(trace)));
    hand_out()
}

/// Returns the trace that a message sent on this thread now continues.
pub fn current_trace(traces: &dyn Traces) -> Option<TraceContext> {
    PUBLISHED_TRACE.with_borrow(Clone::clone).or_else(|| traces.current())
}

/// Does the same as [`with_meta`], but puts the message into a [`SharedEnvelope`] and returns it.
pub(crate) fn with_meta_shared<M: Send + 'static, E>(
    meta: EnvelopeMeta,
    send: impl FnOnce() -> Result<(), E>,
) -> Result<Arc<SharedEnvelope<M>>, E> {
    let result = with_outgoing(meta, true, send);
    let envelope = OUTGOING_SHARED.take();
    result?;
    let envelope = envelope.expect("a message in a mailbox was packed");
    Ok(envelope.downcast().expect("the message was packed for a mailbox of its type"))
}

/// Takes the metadata of the message that ractor just handed to the running handler.
#[inline]
pub(crate) fn received() -> ReceivedMeta {
    RECEIVED.take()
}

/// Implements `ractor::Message::box_message` for every derived message.
#[doc(hidden)]
pub fn pack<M: Send + 'static>(
    message: M,
    to: &ractor::ActorId,
) -> Result<BoxedMessage, BoxedDowncastErr> {
    let meta = OUTGOING.take();
    // Checked here, so that the compiler knows below that the message is boxed, and writes it once.
    if !to.is_local() {
        return Err(BoxedDowncastErr);
    }
    if meta.has_rare || meta.is_shared {
        return pack_more(message, meta, to);
    }
    let message = Contained::new(message);
    let envelope = Envelope { message, admission: meta.admission, rare: None };
    ractor::Message::box_message(MailboxItem::Owned(envelope), to)
}

#[inline(never)]
fn pack_more<M: Send + 'static>(
    message: M,
    OutgoingMeta { admission, has_rare, is_shared }: OutgoingMeta,
    to: &ractor::ActorId,
) -> Result<BoxedMessage, BoxedDowncastErr> {
    let rare = if has_rare { OUTGOING_RARE.take() } else { None };
    let item = if is_shared {
        let envelope = SharedEnvelope::new(Envelope { message, admission, rare });
        OUTGOING_SHARED.set(Some(envelope.clone()));
        MailboxItem::Shared(envelope)
    } else {
        MailboxItem::Owned(Envelope { message: Contained::new(message), admission, rare })
    };
    ractor::Message::box_message(item, to)
}

/// Implements `ractor::Message::from_boxed` for every derived message.
#[doc(hidden)]
pub fn unpack<M: Send + 'static>(boxed: BoxedMessage) -> Result<M, BoxedDowncastErr> {
    match <MailboxItem<M> as ractor::Message>::from_boxed(boxed)? {
        MailboxItem::Owned(Envelope { message, admission, rare }) => {
            RECEIVED.set(receive(admission, rare));
            Ok(message.into_inner())
        }
        MailboxItem::Shared(envelope) => Ok(unpack_shared(&envelope)),
    }
}

#[inline(never)]
fn unpack_shared<M>(envelope: &SharedEnvelope<M>) -> M {
    let Envelope { message, admission, rare } =
        envelope.take().expect("the next incarnation gets only what this one has not read");
    RECEIVED.set(receive(admission, rare));
    message
}

/// Releases the charge of an envelope and returns its metadata. It does not take the whole envelope:
/// between a mailbox and the actor, every move of a message costs measurable time.
#[inline(always)]
pub(crate) fn receive(admission: Admission, rare: Option<Box<RareMeta>>) -> ReceivedMeta {
    match rare {
        None => ReceivedMeta { admission, is_abandoned: false, has_trace: false },
        Some(rare) => receive_rare(admission, *rare),
    }
}

#[inline(never)]
fn receive_rare(admission: Admission, RareMeta { asks, charge, trace }: RareMeta) -> ReceivedMeta {
    drop(charge);
    let is_abandoned = asks.is_some_and(|asks| asks.are_abandoned());
    let has_trace = trace.is_some();
    RECEIVED_TRACE.set(trace);
    ReceivedMeta { admission, is_abandoned, has_trace }
}
