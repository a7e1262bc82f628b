//! The messages of entities, for code that does not know their type.

use std::any::Any;
use std::collections::VecDeque;
use std::sync::Arc;

use tracing::Span;
use umbel_actors::__private::derive::Access;
use umbel_actors::__private::methods::name_of;
use umbel_actors::__private::owned::Caller;
use umbel_actors::RemoteMessage;
use umbel_actors::codec::__private::check_value;
use umbel_actors::codec::EncodeError;

use super::encoding;

const ONE_TYPE: &str = "the entities of one name have one type of messages";

const IN_STEP: &str = "a queue has an unboxed message for each envelope without one";

/// A message of any type.
pub(super) trait AnyMessage: Any + Send {
    /// Returns the name of the message in dead letters.
    fn name(&self) -> &'static str;

    /// Returns whether a watch has sent the message. It asks again, so the message is never a dead letter.
    fn is_evaluation(&self) -> bool;

    /// Fails if the message would arrive changed on another node.
    fn check_intact(&self) -> Result<(), EncodeError>;

    fn encode(&self) -> Result<Vec<u8>, String>;
}

pub(super) type BoxedMessage = Box<dyn AnyMessage>;

/// The function [`decode`] for one type.
pub(super) type Decode = fn(&[u8]) -> Result<BoxedMessage, String>;

/// The messages of one queue that have no box of their own.
pub(super) trait Unboxed: Any + Send {
    fn pop_boxed(&mut self) -> BoxedMessage;
}

/// The message that a queue hands out. It must be taken before the queue is used again.
#[must_use]
pub(super) enum Next<'a> {
    Boxed(BoxedMessage),
    FirstOf(&'a mut dyn Unboxed),
}

/// The data that accompanies a message in a queue.
pub(super) struct Envelope {
    pub(super) caller: Option<Caller>,
    pub(super) span: Span,
    /// Identifies the message of a timer, and keeps an interval from sending its next one.
    pub(super) tick: Option<Arc<()>>,
}

impl<M: RemoteMessage> AnyMessage for M {
    fn name(&self) -> &'static str {
        name_of(self)
    }

    fn is_evaluation(&self) -> bool {
        matches!(M::access_of_message(self), Access::Evaluates(_))
    }

    fn check_intact(&self) -> Result<(), EncodeError> {
        check_value(self)
    }

    fn encode(&self) -> Result<Vec<u8>, String> {
        encoding::encode_value(self)
    }
}

impl dyn AnyMessage {
    pub(super) fn typed<M: RemoteMessage>(self: Box<Self>) -> M {
        *<Box<dyn Any>>::downcast(self).expect(ONE_TYPE)
    }
}

impl<M: RemoteMessage> Unboxed for VecDeque<M> {
    fn pop_boxed(&mut self) -> BoxedMessage {
        Box::new(self.pop_front().expect(IN_STEP))
    }
}

impl dyn Unboxed {
    pub(super) fn typed<M: RemoteMessage>(&mut self) -> &mut VecDeque<M> {
        <dyn Any>::downcast_mut(self).expect(ONE_TYPE)
    }
}

impl Next<'_> {
    pub(super) fn take<M: RemoteMessage>(self) -> M {
        match self {
            Self::Boxed(message) => message.typed(),
            Self::FirstOf(messages) => messages.typed().pop_front().expect(IN_STEP),
        }
    }

    pub(super) fn take_boxed(self) -> BoxedMessage {
        match self {
            Self::Boxed(message) => message,
            Self::FirstOf(messages) => messages.pop_boxed(),
        }
    }
}

impl Envelope {
    pub(super) fn new(caller: Option<Caller>) -> Self {
        Self { caller, span: Span::current(), tick: None }
    }
}

pub(super) fn decode<M: RemoteMessage>(bytes: &[u8]) -> Result<BoxedMessage, String> {
    Ok(Box::new(encoding::decode::<M>(bytes)?))
}
