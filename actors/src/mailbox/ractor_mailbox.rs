//! The way of a message and its metadata through ractor's mailbox, to an actor of ractor's trait.

use std::any::Any;
use std::cell::Cell;
use std::collections::VecDeque;
use std::sync::Arc;

use ractor::message::{BoxedDowncastErr, BoxedMessage};
use ractor::{ActorRef, MessagingErr};
use tracing::{Dispatch, Span, dispatcher};
use umbel_supervision::__private::contained::Contained;

use super::backlog::Backlog;
use super::envelope::{Envelope, Meta};
use super::retained_mailbox::{RetainedMailbox, SharedEnvelope};

/// The mailbox of an actor of ractor's trait.
///
/// For each message, ractor checks four queues and moves the actor's state, which costs more than
/// handling a small message. So if the actor handles batches, only the head is in ractor's mailbox,
/// and the messages behind it are in the [`Backlog`].
pub(crate) struct RactorMailbox<M> {
    pub(crate) actor: ActorRef<M>,
    /// The maximum number of messages that the actor handles in a row.
    pub(crate) batch_max: usize,
    /// The retained mailbox, and the number of this incarnation in it.
    pub(crate) retained: Option<(Arc<RetainedMailbox<M>>, u64)>,
    // Pointers, so that only actors of ractor's trait compile these functions.
    pub(crate) send: SendOne<M>,
    pub(crate) send_all: SendAll<M>,
}

type SendOne<M> =
    fn(&RactorMailbox<M>, &Backlog<Envelope<M>>, Envelope<M>) -> Result<(), Envelope<M>>;
type SendAll<M> = fn(&RactorMailbox<M>, &Backlog<Envelope<M>>, &mut VecDeque<Envelope<M>>);

impl<M: ractor::Message> RactorMailbox<M> {
    pub(crate) fn new(actor: ActorRef<M>, batch_max: usize) -> Box<Self> {
        Box::new(Self {
            actor,
            batch_max,
            retained: None,
            send: Self::send,
            send_all: Self::send_all,
        })
    }

    /// Sends a message. Returns it if ractor refuses it, because the actor drains or stops.
    fn send(
        &self,
        backlog: &Backlog<Envelope<M>>,
        envelope: Envelope<M>,
    ) -> Result<(), Envelope<M>> {
        match &self.retained {
            Some((retained, number)) => retained.send(*number, envelope, |it| self.cast_shared(it)),
            None if self.batch_max == 1 => self.cast(envelope, false),
            None => match backlog.push_behind_head(envelope)? {
                Some(head) => self.send_head(backlog, head),
                None => Ok(()),
            },
        }
    }

    /// Sends all messages. Those that ractor refuses stay in `batch`.
    fn send_all(&self, backlog: &Backlog<Envelope<M>>, batch: &mut VecDeque<Envelope<M>>) {
        let has_batches = self.batch_max > 1;
        loop {
            let sent = if has_batches {
                backlog.push_all_behind_head(batch).map(|head| self.send_head(backlog, head))
            } else {
                batch.pop_front().map(|next| self.send(backlog, next))
            };
            match sent {
                Some(Ok(())) => {}
                Some(Err(refused)) => return batch.push_front(refused),
                None => return,
            }
        }
    }

    /// Sends the head of the backlog. If ractor refuses it, closes the backlog and returns it.
    pub(crate) fn send_head(
        &self,
        backlog: &Backlog<Envelope<M>>,
        head: Envelope<M>,
    ) -> Result<(), Envelope<M>> {
        self.cast(head, false).inspect_err(|_| backlog.close())
    }

    fn cast(
        &self,
        Envelope { message, meta }: Envelope<M>,
        is_shared: bool,
    ) -> Result<(), Envelope<M>> {
        OUTGOING.set(Some((meta, is_shared)));
        let sent = self.actor.send_message(message);
        let unpacked = OUTGOING.take();
        sent.map_err(|why| match why {
            // ractor refuses a message before it packs it, or unpacks it again.
            MessagingErr::SendErr(message) => {
                Envelope { message, meta: unpacked.map_or_else(received, |(meta, _)| meta) }
            }
            MessagingErr::ChannelClosed | MessagingErr::InvalidActorType => {
                unreachable!("a local actor accepts its own message type")
            }
        })
    }

    fn cast_shared(&self, envelope: Envelope<M>) -> Result<Arc<SharedEnvelope<M>>, Envelope<M>> {
        let sent = self.cast(envelope, true);
        let shared = OUTGOING_SHARED.take();
        sent?;
        let shared = shared.expect("a message in a mailbox was packed");
        Ok(shared.downcast().expect("the message was packed for a mailbox of its type"))
    }
}

/// The value that ractor's mailbox holds for a message of type `M`.
enum MailboxItem<M> {
    /// `Contained`, because ractor drops all unread messages in one go: a second panic in a
    /// message's `Drop` would abort the process.
    Owned(Contained<Envelope<M>>),
    Shared(Arc<SharedEnvelope<M>>),
}

impl<M: Send + 'static> ractor::Message for MailboxItem<M> {}

thread_local! {
    /// The metadata of the message that this thread is putting into a mailbox, and whether it goes
    /// into a [`SharedEnvelope`]. ractor's `box_message` has no parameter for it.
    static OUTGOING: Cell<Option<(Meta, bool)>> = const { Cell::new(None) };
    /// The [`SharedEnvelope`] into which that message was put, for its sender.
    static OUTGOING_SHARED: Cell<Option<Arc<dyn Any + Send + Sync>>> = const { Cell::new(None) };
    /// The metadata of the message that ractor just took out of a mailbox on this thread.
    static RECEIVED: Cell<Option<Meta>> = const { Cell::new(None) };
}

/// Takes the metadata of the message that ractor has just unpacked on this thread.
#[inline]
pub(crate) fn received() -> Meta {
    RECEIVED.take().unwrap_or_default()
}

/// Implements `ractor::Message::box_message` for every derived message.
#[doc(hidden)]
pub fn pack<M: Send + 'static>(
    message: M,
    to: &ractor::ActorId,
) -> Result<BoxedMessage, BoxedDowncastErr> {
    let (meta, is_shared) = OUTGOING.take().unwrap_or_default();
    let envelope = Envelope { message, meta };
    let item = if is_shared {
        let shared = SharedEnvelope::new(envelope);
        OUTGOING_SHARED.set(Some(shared.clone()));
        MailboxItem::Shared(shared)
    } else {
        MailboxItem::Owned(Contained::new(envelope))
    };
    // ractor would run the handler in the current span. The spans of two actors that talk to and fro
    // would then nest without end. A program can switch that feature on, so the span is hidden.
    let _hidden =
        (!Span::current().is_disabled()).then(|| dispatcher::set_default(&Dispatch::none()));
    ractor::Message::box_message(item, to)
}

/// Implements `ractor::Message::from_boxed` for every derived message.
#[doc(hidden)]
pub fn unpack<M: Send + 'static>(boxed: BoxedMessage) -> Result<M, BoxedDowncastErr> {
    let Envelope { message, meta } = match ractor::Message::from_boxed(boxed)? {
        MailboxItem::Owned(envelope) => envelope.into_inner(),
        MailboxItem::Shared(shared) => {
            shared.take().expect("the next incarnation gets only what this one has not read")
        }
    };
    RECEIVED.set(Some(meta));
    Ok(message)
}
