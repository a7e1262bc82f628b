//! A message of any type that is being sent. With it, the code that resolves and waits is not generic.

use std::any::{Any, TypeId};

use super::send::Ask;
use super::{AnySlot, Incarnation, Slot};
use crate::codec::EncodeError;
use crate::error::TellError;
use crate::lifecycle::AnyIncarnation;
use crate::message::{Addressee, Message, name_of};

/// The outcome of a send. After an error, the [`Outgoing`] still has its message.
pub(crate) type Sent = Result<(), TellError<()>>;

/// The steps of a send that depend on the type of the message. A local mailbox takes the message out,
/// and a link only reads it.
pub(crate) trait Outgoing: Send {
    /// Puts the message into a mailbox that has room. Returns `Closed` for a slot of another type.
    fn offer(&mut self, to: &dyn AnySlot, ask: Ask) -> Sent;

    /// Puts the message into a mailbox whose permit the caller has. Returns `false` if that has closed.
    fn send_with_permit(&mut self, to: &dyn AnyIncarnation, ask: Ask) -> bool;

    /// Keeps the message for the next incarnation.
    fn keep(&mut self, to: &dyn AnySlot) -> Sent;

    /// Returns the type of the slots that take the message.
    fn slot_type(&self) -> TypeId;

    /// Appends the encoding of the message.
    fn encode(&self, buffer: &mut Vec<u8>, bytes_max: usize) -> Result<(), EncodeError>;

    fn fingerprint(&self) -> u32;

    fn set_epoch(&mut self, epoch: u64);

    /// Returns the receiver and the name of the message in a dead letter.
    fn describe(&self) -> (Addressee, &'static str);

    /// Moves the message into a box, which can outlive its sender.
    fn detach(&mut self) -> Box<dyn Outgoing>;

    /// Returns whether the message is still here.
    fn is_present(&self) -> bool;

    /// Drops the message, if it is still here.
    fn discard(&mut self);
}

const UNSENT: &str = "a message stays with its sender until a mailbox takes it";
const OFFERED: &str = "the first offer has checked the type";

impl<M: Message> Outgoing for Option<M> {
    fn offer(&mut self, to: &dyn AnySlot, ask: Ask) -> Sent {
        let Some(slot) = (to as &dyn Any).downcast_ref::<Slot<M>>() else {
            return Err(TellError::Closed(()));
        };
        let Err(why) = slot.offer(self.take().expect(UNSENT), ask) else { return Ok(()) };
        Err(why.leave_message_in(self))
    }

    fn send_with_permit(&mut self, to: &dyn AnyIncarnation, ask: Ask) -> bool {
        let to: &Incarnation<M> = (to as &dyn Any).downcast_ref().expect(OFFERED);
        let Err(refused) = to.send_with_permit(self.take().expect(UNSENT), ask) else {
            return true;
        };
        *self = Some(refused);
        false
    }

    fn keep(&mut self, to: &dyn AnySlot) -> Sent {
        let slot: &Slot<M> = (to as &dyn Any).downcast_ref().expect(OFFERED);
        let Err(why) = slot.keep(self.take().expect(UNSENT)) else { return Ok(()) };
        Err(why.leave_message_in(self))
    }

    fn slot_type(&self) -> TypeId {
        TypeId::of::<Slot<M>>()
    }

    fn encode(&self, buffer: &mut Vec<u8>, bytes_max: usize) -> Result<(), EncodeError> {
        match (self, M::CODEC) {
            (Some(message), Some(codec)) => (codec.encode)(message, buffer, bytes_max),
            _ => Err(no_codec(M::NAME)),
        }
    }

    fn fingerprint(&self) -> u32 {
        M::FINGERPRINT
    }

    fn set_epoch(&mut self, epoch: u64) {
        if let Some(message) = self {
            message.set_epoch(epoch);
        }
    }

    fn describe(&self) -> (Addressee, &'static str) {
        let message = self.as_ref().expect(UNSENT);
        (message.addressee(), name_of(message))
    }

    fn detach(&mut self) -> Box<dyn Outgoing> {
        Box::new(self.take())
    }

    fn is_present(&self) -> bool {
        self.is_some()
    }

    fn discard(&mut self) {
        *self = None;
    }
}

impl<M> TellError<M> {
    fn leave_message_in(self, outgoing: &mut Option<M>) -> TellError<()> {
        self.map(|message| *outgoing = Some(message))
    }
}

/// Puts the message into the error of a send that has failed.
pub(crate) fn with_message<M>(sent: Sent, outgoing: &mut Option<M>) -> Result<(), TellError<M>> {
    let Err(why) = sent else { return Ok(()) };
    Err(why.map(|()| outgoing.take().expect(UNSENT)))
}

#[cold]
fn no_codec(name: &str) -> EncodeError {
    EncodeError::Unencodable(format!("`{name}` needs `#[message(remote)]` to cross nodes"))
}
