//! The messages of the actor that runs entities.

use serde::ser::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use umbel_actors::__private::derive::{self, Codec, CrossesNodes};
use umbel_actors::ractor::message::{BoxedDowncastErr, BoxedMessage};
use umbel_actors::{Message, TellError, ractor};

use super::Entity;
use super::worker::Worker;

/// A message to a [`Worker`]. Its traits are written by hand, because the derive has no generic
/// remote messages.
pub(super) enum Mail<E: Entity> {
    /// A message for an entity, if the worker holds its shard under this epoch.
    Message { shard: u16, epoch: u64, key: E::Key, message: E::Message },
    /// An instruction from the worker's own node.
    Call(Call<E>),
}

type Call<E> = Box<dyn FnOnce(&mut Worker<E>) + Send>;

impl<E: Entity> Mail<E> {
    /// Creates a message. The address sets its epoch.
    pub(super) fn new(shard: u16, key: E::Key, message: E::Message) -> Self {
        Self::Message { shard, epoch: 0, key, message }
    }

    pub(super) fn call(call: impl FnOnce(&mut Worker<E>) + Send + 'static) -> Self {
        Self::Call(Box::new(call))
    }

    pub(super) fn not_sent(why: TellError<Self>) -> TellError<E::Message> {
        why.map(|mail| match mail {
            Self::Message { message, .. } => message,
            Self::Call(_) => unreachable!("an error returns the message that was sent"),
        })
    }
}

impl<E: Entity> Message for Mail<E> {
    const NAME: &'static str = E::Message::NAME;
    const FINGERPRINT: u32 = !E::Message::FINGERPRINT;
    const CODEC: Option<Codec<Self>> = derive::codec();

    fn set_epoch(&mut self, current: u64) {
        if let Self::Message { epoch, .. } = self {
            *epoch = current;
        }
    }
}

impl<E: Entity> CrossesNodes for Mail<E> {}

impl<E: Entity> ractor::Message for Mail<E> {
    fn from_boxed(boxed: BoxedMessage) -> Result<Self, BoxedDowncastErr> {
        derive::unpack(boxed)
    }

    fn box_message(self, to: &ractor::ActorId) -> Result<BoxedMessage, BoxedDowncastErr> {
        derive::pack(self, to)
    }
}

impl<E: Entity> Serialize for Mail<E> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Message { shard, epoch, key, message } => {
                (shard, epoch, key, message).serialize(serializer)
            }
            Self::Call(_) => Err(S::Error::custom("an instruction never leaves its node")),
        }
    }
}

impl<'de, E: Entity> Deserialize<'de> for Mail<E> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let (shard, epoch, key, message) = Deserialize::deserialize(deserializer)?;
        Ok(Self::Message { shard, epoch, key, message })
    }
}
